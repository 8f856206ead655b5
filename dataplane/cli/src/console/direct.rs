//! The console without Kubernetes. Access to the masters opens the whole cluster, and each mount stands for a Dataset.

use forebay_client::Master;
use forebay_console::{Backend, Cluster, Dataset, Refusal, Scope};
use forebay_proto::v1::Mount;
use hyper::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How long a page waits for a leader.
const PATIENCE: Duration = Duration::from_secs(2);
/// The style and the script of such a page follow within this time, and do not wait again.
const SAME_PAGE: Duration = Duration::from_secs(1);

pub(super) struct Whole {
    master: Master,
    /// A page shows that there is no leader. A command waits for one, or fails.
    serves_pages: bool,
    last: Mutex<Last>,
}

#[derive(Clone, Default)]
struct Last {
    /// `None`: the masters have never answered.
    datasets: Option<Vec<Dataset>>,
    failed: Option<Instant>,
}

fn dataset(mount: Mount) -> Dataset {
    let name = mount.path.strip_prefix('/').filter(|name| !name.is_empty());
    Dataset {
        name: name.unwrap_or(&mount.uri).to_owned(),
        path: mount.path,
        ..Dataset::default()
    }
}

impl Whole {
    pub(super) fn new(master: Master, serves_pages: bool) -> Whole {
        Whole {
            master,
            serves_pages,
            last: Mutex::default(),
        }
    }

    async fn datasets(&self) -> Result<Vec<Dataset>, Refusal> {
        let report = self.master.report().await;
        let report = report
            .map_err(|error| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
        let datasets: Vec<_> = report.mounts.into_iter().map(dataset).collect();
        self.last.lock().datasets = Some(datasets.clone());
        Ok(datasets)
    }

    /// The Datasets, and whether a master leads. Without one, they are the last known ones.
    async fn observe(&self) -> Result<(Vec<Dataset>, bool), Refusal> {
        let last = self.last.lock().clone();
        let Some(known) = last.datasets.filter(|_| self.serves_pages) else {
            return Ok((self.datasets().await?, true));
        };
        if last.failed.is_none_or(|at| at.elapsed() > SAME_PAGE) {
            if let Ok(Ok(datasets)) = timeout(PATIENCE, self.datasets()).await {
                return Ok((datasets, true));
            }
            self.last.lock().failed = Some(Instant::now());
        }
        Ok((known, false))
    }
}

#[async_trait::async_trait]
impl Backend for Whole {
    async fn scope(&self, _: &HeaderMap) -> Result<Scope, Refusal> {
        let (datasets, has_leader) = self.observe().await?;
        let cluster = Cluster {
            name: "this cluster".to_owned(),
            leader: has_leader.then(|| self.master.channel()),
            is_whole: true,
            datasets,
            ..Cluster::default()
        };
        Ok(Scope {
            who: "forebay ui".to_owned(),
            namespace: String::new(),
            clusters: vec![cluster],
        })
    }
}
