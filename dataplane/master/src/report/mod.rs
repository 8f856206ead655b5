//! The report of the leader: the facts from which [`forebay_health`] lists the problems of the cluster.

pub(crate) mod hanging;
pub(crate) mod masters;
mod usage;

use crate::{
    access::Authorizer,
    leader::leadership::Leadership,
    metrics::Metrics,
    raft::{
        node_id,
        proposer::{Proposer, now_ns},
    },
    recovery::report::unreleased,
    workers::roster::Roster,
};
use forebay_namespace::error::Result;
use forebay_proto::v1::{ReportResponse, report_response::Missing};
use forebay_types::WorkerId;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

const EXPORT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Reporter {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
}

impl Reporter {
    /// Fails unless this master leads.
    pub(crate) async fn report(&self) -> Result<ReportResponse> {
        let term = self.leadership.confirmed_term().await?;
        let meta = term.namespace.meta();
        let now = Instant::now();
        let of_mounts = usage::of_mounts(&term, &self.authorizer, now).await?;
        let roster = Roster::read(term.workers(), meta, now)?;
        let mut names = roster.names();
        let mut workers = term.workers().report(now);
        workers.retain_mut(|report| {
            let worker = report.worker.clone().unwrap_or_default();
            let name = names.remove(&WorkerId(worker.id));
            // The disk of one that has left may have the only copy of a file.
            let counts = name.is_some() || report.counters.is_some_and(|it| it.unsent_files > 0);
            report.name = name.unwrap_or(worker.address);
            counts
        });
        let is_settling = now < term.workers().settled_at();
        let members = self.proposer.raft().members();
        let silent = members
            .iter()
            .filter(|it| term.other_masters.is_missing(it.id));
        let missing_masters = silent.map(|member| Missing {
            id: node_id::master_of(member.id),
            address: self
                .leadership
                .address(member)
                .map_or_default(|it| it.to_string()),
            name: String::new(),
        });
        let own = node_id::master_of(self.leadership.node());
        Ok(ReportResponse {
            cluster: term.cluster.clone(),
            workers,
            inodes: meta.inode_count()?,
            journal_index: self.proposer.raft().status().applied,
            problems: meta.problem_count(),
            has_gateway_access: term.announced.has_gateway_access(),
            has_volume_pods: term.announced.has_pods(),
            zones_revision: term.workers().zones_revision(),
            level: meta.level().0,
            loss: unreleased(meta)?.unwrap_or_default(),
            awaits_policy: meta.awaits_policy(),
            disk_warning: self.proposer.disk().warning(own, meta).unwrap_or_default(),
            missing_workers: if is_settling {
                Vec::new()
            } else {
                roster.missing()
            },
            missing_masters: missing_masters.collect(),
            is_settling,
            has_operator: meta.policy().is_some(),
            hanging_calls: term.hanging_calls.current(now),
            now_ns: now_ns(),
            backup_due_s: *term.announced.backup_due_s.read(),
            ..of_mounts
        })
    }

    /// Keeps the metric of problems current, for alerts. Never ends.
    pub(crate) async fn export(self, metrics: Arc<Metrics>) {
        loop {
            sleep(EXPORT_INTERVAL).await;
            // A master that does not lead knows of none.
            let report = self.report().await;
            metrics.record_problems(&report.map_or_default(|it| forebay_health::problems(&it)));
        }
    }
}
