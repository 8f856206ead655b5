//! The console without Kubernetes. Access to the masters opens the whole cluster, and each mount stands for a Dataset.

use forebay_client::Master;
use forebay_console::{Backend, Cluster, Dataset, Refusal, Scope};
use hyper::{HeaderMap, StatusCode};

pub(super) struct Whole(pub(super) Master);

#[async_trait::async_trait]
impl Backend for Whole {
    async fn scope(&self, _: &HeaderMap) -> Result<Scope, Refusal> {
        let report =
            self.0.report().await.map_err(|error| {
                Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())
            })?;
        let datasets = report.mounts.into_iter().map(|mount| Dataset {
            name: mount
                .path
                .strip_prefix('/')
                .filter(|name| !name.is_empty())
                .unwrap_or(&mount.uri)
                .to_owned(),
            path: mount.path,
            ..Dataset::default()
        });
        let cluster = Cluster {
            name: "this cluster".to_owned(),
            leader: Some(self.0.channel()),
            is_whole: true,
            datasets: datasets.collect(),
            ..Cluster::default()
        };
        Ok(Scope {
            who: "forebay ui".to_owned(),
            namespace: String::new(),
            clusters: vec![cluster],
        })
    }
}
