//! The report of a cluster, arranged by the Datasets of the caller.

use super::Result;
use crate::scope::{Cluster, Dataset, Refusal};
use forebay_proto::v1::{
    ActivityRequest, ActivityResponse, Mount, MountUsage, ReportRequest, Traffic,
    admin_client::AdminClient, insight_client::InsightClient, report_response::WorkerReport,
};
use forebay_rpc::MAX_MESSAGE;
use futures::future::join_all;
use http::StatusCode;
use std::{collections::HashMap, path::Path, time::Duration};
use tokio::time::timeout;
use tonic::transport::Channel;

/// One cluster that hangs must not keep the others from being shown.
const PATIENCE: Duration = Duration::from_secs(5);

impl Cluster {
    fn channel(&self) -> Result<Channel> {
        self.leader.clone().ok_or_else(|| self.no_leader())
    }

    fn no_leader(&self) -> Refusal {
        let text = format!(
            "no master leads {}: check that most of its masters run",
            self.name
        );
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    pub(super) fn admin(&self) -> Result<AdminClient<Channel>> {
        Ok(AdminClient::new(self.channel()?).max_decoding_message_size(MAX_MESSAGE))
    }

    pub(super) fn insight(&self) -> Result<InsightClient<Channel>> {
        Ok(InsightClient::new(self.channel()?).max_decoding_message_size(MAX_MESSAGE))
    }

    /// Finds the position of the innermost Dataset that contains a path.
    pub(super) fn finder(&self) -> impl Fn(&str) -> Option<usize> {
        let known: HashMap<_, _> = self
            .datasets
            .iter()
            .map(|it| it.path.as_str())
            .zip(0..)
            .collect();
        move |path| {
            Path::new(path)
                .ancestors()
                .find_map(|above| known.get(above.to_str()?).copied())
        }
    }
}

/// What is wanted besides the counters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    None,
    History,
    Workers,
}

pub(super) struct Snapshot<'a> {
    pub(super) cluster: &'a Cluster,
    /// Why figures are missing.
    pub(super) failure: Option<Refusal>,
    pub(super) datasets: Vec<Observed<'a>>,
    /// Empty unless the caller may see the whole cluster.
    pub(super) workers: Vec<WorkerReport>,
    /// Of the mounts of `datasets`.
    pub(super) activity: ActivityResponse,
}

pub(super) struct Observed<'a> {
    pub(super) dataset: &'a Dataset,
    pub(super) mounts: Vec<(Mount, MountUsage)>,
    pub(super) traffic: Traffic,
}

impl Observed<'_> {
    pub(super) fn sum(&self, of: fn(&MountUsage) -> u64) -> u64 {
        self.mounts
            .iter()
            .map(|(_, usage)| of(usage))
            .fold(0, u64::saturating_add)
    }
}

impl<'a> Snapshot<'a> {
    pub(super) async fn all(clusters: &'a [Cluster], detail: Detail) -> Vec<Snapshot<'a>> {
        join_all(clusters.iter().map(|cluster| Snapshot::of(cluster, detail))).await
    }

    /// The same for answers that would be wrong without one of the clusters.
    pub(super) async fn complete(
        clusters: &'a [Cluster],
        detail: Detail,
    ) -> Result<Vec<Snapshot<'a>>> {
        let mut all = Snapshot::all(clusters, detail).await;
        all.iter_mut()
            .find_map(|it| it.failure.take())
            .map_or(Ok(all), Err)
    }

    pub(super) async fn of(cluster: &'a Cluster, detail: Detail) -> Snapshot<'a> {
        let observed = |dataset| Observed {
            dataset,
            mounts: Vec::new(),
            traffic: Traffic::default(),
        };
        let datasets = cluster.datasets.iter().map(observed).collect();
        let mut snapshot = Snapshot {
            cluster,
            failure: None,
            datasets,
            workers: Vec::new(),
            activity: ActivityResponse::default(),
        };
        snapshot.failure = timeout(PATIENCE, snapshot.fill(detail))
            .await
            .unwrap_or_else(|_| Err(cluster.no_leader()))
            .err();
        snapshot
    }

    async fn fill(&mut self, detail: Detail) -> Result<()> {
        let report = self
            .cluster
            .admin()?
            .report(ReportRequest {})
            .await?
            .into_inner();
        let (find, mut mounts) = (self.cluster.finder(), Vec::new());
        for (mount, usage) in report.mounts.into_iter().zip(report.usage) {
            if let Some(at) = find(&mount.path) {
                mounts.push(mount.id);
                self.datasets[at].mounts.push((mount, usage));
            }
        }
        if self.cluster.is_whole {
            self.workers = report.workers;
        } else if mounts.is_empty() {
            return Ok(());
        }
        let request = ActivityRequest {
            mounts,
            with_history: detail == Detail::History,
            with_workers: detail == Detail::Workers,
            with_masters: false,
        };
        self.activity = self
            .cluster
            .insight()?
            .activity(request)
            .await?
            .into_inner();
        for observed in &mut self.datasets {
            observed.traffic = observed
                .mounts
                .iter()
                .filter_map(|(mount, _)| self.activity.mounts.get(&mount.id).copied())
                .sum();
        }
        Ok(())
    }
}
