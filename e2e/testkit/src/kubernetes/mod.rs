//! Forebay on a real Kubernetes cluster: a throw-away one on this machine, or an existing one.

pub mod bucket;
mod kubectl;
mod reader;
mod throw_away;
mod trial;

pub use kubectl::Kubectl;
pub use reader::Reader;
pub use throw_away::{IMAGE, ThrowAway};
pub use trial::{MANIFESTS, PATIENCE, Trial, secret};
