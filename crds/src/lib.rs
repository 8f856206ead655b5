//! The Kubernetes API of Forebay: the types behind `forebay.io/v1alpha1`.
//!
//! A spec is what a user wants, a status is what was observed and can be rebuilt at any time. The
//! comments on fields are what `kubectl explain` shows; the rules on them are CEL, checked by the
//! API server, and answer in words. [`crds`] makes the definitions of them that a Kubernetes
//! cluster installs; `yaml/` holds these, and a test keeps it so.
//!
//! Nothing here talks to an API server, knows the data plane, or decides what is done.

#![warn(missing_docs)]
#![expect(
    unreachable_pub,
    reason = "KubeSchema copies every struct into a function, where its pub reaches nobody"
)]

mod access;
mod auth;
mod backup;
mod cache;
mod cache_cluster;
mod claim;
mod cluster_status;
mod crd;
mod dataset;
mod duration;
mod events;
mod gateway;
mod limits;
mod mount;
mod mount_option;
mod object_ref;
mod percent;
mod pod;
mod pod_identity;
mod price;
mod quantity;
mod revision;
mod schema;
mod secondary;
mod store;
mod tier;
mod warmup_policy;

pub use access::Access;
pub use auth::Auth;
pub use backup::{Backup, BackupStatus, RestoreFrom};
pub use cache::*;
pub use cache_cluster::*;
pub use claim::SourceClaim;
pub use cluster_status::*;
pub use crd::{crds, unobserved};
pub use dataset::*;
pub use duration::{Delay, Duration, SyncPolicy};
pub use events::*;
pub use gateway::{Gateway, GatewayStatus, GatewayTls};
pub use limits::NamespaceLimits;
pub use mount::{Mount, SecretRef, Strict};
pub use mount_option::{OptionValue, option_name, untyped_options};
pub use object_ref::ObjectRef;
pub use percent::Percent;
pub use pod::*;
pub use pod_identity::PodIdentityGrant;
pub use price::Price;
pub use quantity::Quantity;
pub use revision::{FrozenStatus, RevisionStatus};
pub use secondary::*;
pub use store::Store;
pub use tier::*;
pub use warmup_policy::*;
