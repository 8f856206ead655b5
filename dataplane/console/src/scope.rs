//! What a caller may see. The host of the console decides that for each request, and no answer reaches beyond it.

use crate::text::shown;
use async_trait::async_trait;
use forebay_proto::convert::code_of;
use forebay_types::Code;
use http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use tonic::{Status, transport::Channel};

/// What the tenant of a claim reads in place of the error of a store.
pub(crate) const STORE_FAILS: &str = "cannot be served in full: tell the owner of its Dataset";

/// The host of the console: the operator, or `forebay ui`.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Authenticates a request. It is called first, for every route.
    async fn scope(&self, headers: &HeaderMap) -> Result<Scope, Refusal>;
}

/// Why a request gets no answer.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub status: StatusCode,
    /// One line with the remedy.
    pub message: String,
}

impl Refusal {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Refusal {
        Refusal {
            status,
            message: message.into(),
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, message)
    }
}

impl From<Status> for Refusal {
    fn from(failed: Status) -> Refusal {
        let status = match code_of(&failed) {
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::InvalidArgument | Code::IsDirectory | Code::NotDirectory => {
                StatusCode::BAD_REQUEST
            }
            Code::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Refusal::new(status, shown(failed.message().as_bytes()))
    }
}

#[derive(Clone, Default)]
pub struct Scope {
    /// The caller, for the audit log.
    pub who: String,
    /// Where a path without a namespace starts; empty without Kubernetes.
    pub namespace: String,
    pub clusters: Vec<Cluster>,
}

#[derive(Clone, Default)]
pub struct Cluster {
    pub name: String,
    /// `None`: its masters have no leader.
    pub leader: Option<Channel>,
    /// Datasets name it, but it does not exist. They show with their problem, and count nowhere.
    pub is_missing: bool,
    /// Whether the caller may see workers, capacity and all jobs. Otherwise only what belongs to `datasets`.
    pub is_whole: bool,
    pub prices: Vec<Price>,
    pub problems: Vec<Problem>,
    pub datasets: Vec<Dataset>,
}

impl Cluster {
    /// Whether the caller has only a claim in somebody else's store, whose URI the messages of the masters may name.
    pub(crate) fn hides_store_of(&self, dataset: &Dataset) -> bool {
        dataset.is_claim && !self.is_whole
    }

    /// A refusal of the masters about a path of `dataset`, as far as the caller may see it.
    pub(crate) fn shown_of(&self, dataset: &Dataset, refusal: impl Into<Refusal>) -> Refusal {
        let refusal = refusal.into();
        if !self.hides_store_of(dataset) {
            return refusal;
        }
        let cause = match refusal.status {
            StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST => "has no such path: check it",
            _ => STORE_FAILS,
        };
        Refusal::new(refusal.status, format!("claim {} {cause}", dataset.title()))
    }

    /// Whether a sum or list would be wrong without it. One that is starting must not keep the others from being shown.
    pub(crate) fn counts(&self) -> bool {
        !self.is_missing && (self.leader.is_some() || !self.datasets.is_empty())
    }
}

#[derive(Clone, Debug, Default)]
pub struct Dataset {
    /// Empty without Kubernetes, where each mount stands for a Dataset.
    pub namespace: String,
    pub name: String,
    /// Its directory in the tree of the cluster. The caller may see everything below.
    pub path: String,
    /// It stands for a claim of a StorageClass, whose directory is in a Dataset that the caller may be unable to see.
    pub is_claim: bool,
    pub problems: Vec<Problem>,
    pub pods: Vec<Pod>,
    pub warmups: Vec<Warmup>,
}

impl Dataset {
    /// How people know it.
    pub(crate) fn title(&self) -> String {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        shown(format!("{}{slash}{}", self.namespace, self.name).as_bytes())
    }
}

/// A condition of Kubernetes that needs attention.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// In CamelCase.
    pub reason: String,
    pub message: String,
}

/// A pod that mounts a Dataset.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    pub node: String,
    /// The name of its claim.
    pub claim: String,
}

#[derive(Clone, Debug, Default)]
pub struct Warmup {
    pub name: String,
    /// What the masters call it.
    pub key: String,
    pub waiting_pods: u32,
}

/// What a store charges, in dollars. `None`: the list price of Amazon S3 for buckets, and nothing for other stores.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Price {
    /// It applies to URIs that start with this; the longest match wins.
    pub uri: String,
    /// Also for HEAD requests.
    pub million_gets: Option<f64>,
    /// Also for writes.
    pub million_lists: Option<f64>,
    pub egress_per_gib: Option<f64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tenant_of_a_claim_does_not_read_the_errors_of_its_store() {
        let claim = Dataset {
            is_claim: true,
            ..Dataset::default()
        };
        for is_whole in [false, true] {
            let cluster = Cluster {
                is_whole,
                ..Cluster::default()
            };
            let failed = Status::unavailable("cannot list s3://owner/homes");
            let shown = cluster.shown_of(&claim, failed).message;
            assert_eq!(shown.contains("s3://"), is_whole, "{shown}");
        }
    }
}
