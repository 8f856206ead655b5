//! The report of a cluster, arranged by the Datasets of the caller.

use super::Result;
use crate::scope::{Cluster, Dataset, Refusal};
use forebay_health::Problem;
use forebay_proto::v1::{
    ActivityRequest, ActivityResponse, Mount, MountUsage, ReportRequest, ReportResponse, Traffic,
    admin_client::AdminClient, insight_client::InsightClient,
};
use forebay_rpc::MAX_MESSAGE;
use forebay_types::mount_option::WRITE;
use futures::future::join_all;
use http::StatusCode;
use std::{collections::HashMap, mem::take, path::Path, time::Duration};
use tokio::time::timeout;
use tonic::transport::Channel;

/// One cluster that hangs must not keep the others from being shown.
const PATIENCE: Duration = Duration::from_secs(4);

impl Cluster {
    fn channel(&self) -> Result<Channel> {
        self.leader.clone().ok_or_else(|| self.no_leader())
    }

    fn no_leader(&self) -> Refusal {
        let text = format!("{}: {}", self.name, forebay_health::no_leader().message());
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
    /// Without its mounts. It has workers, masters and other tenants only if the caller may see the whole cluster.
    pub(super) report: ReportResponse,
    /// Of the whole cluster, also those that the caller may not see.
    pub(super) problems: Vec<Problem>,
    /// Of the mounts of `datasets`.
    pub(super) activity: ActivityResponse,
}

pub(super) struct Observed<'a> {
    pub(super) dataset: &'a Dataset,
    /// A claim has one, with the path of its directory.
    pub(super) mounts: Vec<(Mount, MountUsage)>,
    /// Of a claim: the path of the mount around it, unless the caller sees that.
    pub(super) unseen_mount: Option<String>,
    pub(super) traffic: Traffic,
}

impl Observed<'_> {
    /// Whether its figures are also among those of another Dataset of the caller.
    pub(super) fn is_counted_twice(&self) -> bool {
        self.dataset.is_claim && self.unseen_mount.is_none()
    }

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

    /// For answers that would be wrong without one of the clusters.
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
            unseen_mount: None,
            traffic: Traffic::default(),
        };
        let datasets = cluster.datasets.iter().map(observed).collect();
        let mut snapshot = Snapshot {
            cluster,
            failure: None,
            datasets,
            report: ReportResponse::default(),
            problems: Vec::new(),
            activity: ActivityResponse::default(),
        };
        snapshot.failure = timeout(PATIENCE, snapshot.fill(detail))
            .await
            .unwrap_or_else(|_| Err(cluster.no_leader()))
            .err();
        snapshot
    }

    async fn fill(&mut self, detail: Detail) -> Result<()> {
        let report = self.cluster.admin()?.report(ReportRequest {}).await?;
        let mut request = self.arrange(report.into_inner());
        if !self.cluster.is_whole && request.mounts.is_empty() && request.claims.is_empty() {
            return Ok(());
        }
        request.with_history = detail == Detail::History;
        request.with_workers = detail == Detail::Workers;
        self.activity = self
            .cluster
            .insight()?
            .activity(request)
            .await?
            .into_inner();
        let ActivityResponse { mounts, claims, .. } = &self.activity;
        for observed in &mut self.datasets {
            let traffic = observed.mounts.iter().filter_map(|(mount, _)| {
                if observed.dataset.is_claim {
                    claims.get(&mount.path)
                } else {
                    mounts.get(&mount.id)
                }
            });
            observed.traffic = traffic.copied().sum();
        }
        Ok(())
    }

    /// Keeps what the caller may see of a report. Returns the request for the activity of that.
    fn arrange(&mut self, mut report: ReportResponse) -> ActivityRequest {
        self.problems = forebay_health::problems(&report);
        let find = self.cluster.finder();
        let mut request = ActivityRequest::default();
        for (mount, usage) in take(&mut report.mounts)
            .into_iter()
            .zip(take(&mut report.usage))
        {
            let around = find(&mount.path);
            for (path, of_claim) in &usage.claims {
                let found = find(path).map(|at| &mut self.datasets[at]);
                if let Some(claim) = found.filter(|it| it.dataset.is_claim) {
                    request.claims.push(path.clone());
                    claim.unseen_mount = around.is_none().then(|| mount.path.clone());
                    claim
                        .mounts
                        .push((as_claim(&mount, path), of_claim.clone()));
                }
            }
            if let Some(at) = around {
                request.mounts.push(mount.id);
                self.datasets[at].mounts.push((mount, usage));
            }
        }
        if self.cluster.is_whole {
            self.report = report;
        } else {
            let own = |namespace: &String| {
                self.cluster
                    .datasets
                    .iter()
                    .any(|it| it.namespace == *namespace)
            };
            report.tenants.retain(|namespace, _| own(namespace));
            self.report.tenants = report.tenants;
        }
        request
    }
}

/// What the tenant of a claim may know of the mount around it.
fn as_claim(mount: &Mount, path: &str) -> Mount {
    let write = mount.options.get_key_value(WRITE);
    Mount {
        path: path.to_owned(),
        options: write
            .map(|(name, mode)| (name.clone(), mode.clone()))
            .into_iter()
            .collect(),
        ..Mount::default()
    }
}
