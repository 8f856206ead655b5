//! The console: a JSON API on clusters, and web pages that show the same answers (`docs/internals/architecture.md`).
//!
//! Its host says what the caller may see ([`Backend`]). `api` asks the masters about that alone, and returns [`views`].
//! [`tables`] arranges those for pages and terminals alike.

mod api;
mod pages;
mod prices;
mod query;
mod routes;
mod scope;
pub mod tables;
mod text;
pub mod views;

pub use prices::Rates;
pub use query::encode;
pub use routes::{ACTION_HEADER, ROUTES, refuse, respond};
pub use scope::{Backend, Cluster, Dataset, Pod, Price, Problem, Refusal, Scope, Warmup};

/// The name of the console's Service and ServiceAccounts on Kubernetes, and the audience of their tokens.
pub const NAME: &str = "forebay-console";
/// Carries such a token, because the proxy of the API server removes `Authorization`.
pub const TOKEN_HEADER: &str = "x-forebay-token";
/// Their annotation with the namespace of the Service.
pub const SERVICE_ANNOTATION: &str = "forebay.io/console-namespace";
