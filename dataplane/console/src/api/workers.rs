//! Workers, what they are busy with, and jobs.

use super::{
    Result, now_ns, paged,
    snapshot::{Detail, Snapshot},
};
use crate::{
    query::Query,
    scope::{STORE_FAILS, Scope},
    text::shown,
    views::{JobRow, Paged, TierRow, Top, TopRow, WorkerRow},
};
use forebay_proto::v1::{
    JobProgress, JobsRequest, Traffic, Worker,
    job::State,
    report_response::{Missing, WorkerReport},
};
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

/// The jobs whose subject and errors are all within one mount. Only those are shown to a tenant.
const OF_ONE_MOUNT: [&str; 7] = [
    "load",
    "warm-up",
    "follow",
    "rename",
    "replicate",
    "move",
    "survey",
];

pub(crate) async fn list(scope: &Scope, query: &Query) -> Result<Paged<WorkerRow>> {
    let whole: Vec<_> = scope
        .clusters
        .iter()
        .filter(|cluster| cluster.is_whole)
        .cloned()
        .collect();
    let mut rows = Vec::new();
    for snapshot in Snapshot::complete(&whole, Detail::Workers).await? {
        let mut drains = snapshot
            .cluster
            .admin()?
            .jobs(JobsRequest {})
            .await?
            .into_inner()
            .jobs;
        drains.retain(|job| {
            job.kind == "drain"
                && !matches!(job.state(), State::Done | State::Failed | State::Cancelled)
        });
        let live: HashMap<_, _> = snapshot
            .activity
            .workers
            .iter()
            .map(|it| (it.id, it))
            .collect();
        // This leader has never heard from them.
        let known: HashSet<_> = snapshot
            .report
            .workers
            .iter()
            .filter_map(|it| Some(it.worker.as_ref()?.id))
            .collect();
        let unheard = snapshot
            .report
            .missing_workers
            .into_iter()
            .filter(|it| !known.contains(&it.id));
        let unheard = unheard.map(|Missing { id, address, name }| WorkerReport {
            worker: Some(Worker {
                id,
                address,
                ..Worker::default()
            }),
            name,
            ..WorkerReport::default()
        });
        for report in snapshot.report.workers.into_iter().chain(unheard) {
            let worker = report.worker.unwrap_or_default();
            let active = live.get(&worker.id).copied();
            let name = shown(report.name.as_bytes());
            let state = match drains
                .iter()
                .find(|job| job.subject == name || job.subject == worker.address)
            {
                _ if active.is_none() => "missing",
                _ if report.tiers.iter().any(|tier| !tier.fault.is_empty()) => "faulty",
                Some(job) if job.state() == State::Watching => "drained",
                Some(_) => "draining",
                None if report.tiers.iter().any(|tier| !tier.bound.is_empty()) => "full",
                None => "ready",
            };
            let tiers = report.tiers.into_iter().map(|tier| TierRow {
                medium: shown(tier.medium.as_bytes()),
                dir: shown(tier.dir.as_bytes()),
                used_bytes: tier.used,
                quota_bytes: tier.quota,
                fault: shown(tier.fault.as_bytes()),
                bound: shown(tier.bound.as_bytes()),
            });
            let facts = active.and_then(|it| it.facts.as_ref());
            rows.push(WorkerRow {
                node: name.clone(),
                name,
                address: shown(worker.address.as_bytes()),
                version: facts.map_or_else(String::new, |it| shown(it.version.as_bytes())),
                cluster: snapshot.cluster.name.clone(),
                state: state.to_owned(),
                tiers: tiers.collect(),
                scrub: match facts {
                    Some(facts) if facts.is_scrubbing => "running".to_owned(),
                    Some(facts) => format!("{} passes", facts.scrubs),
                    None => "unknown".to_owned(),
                },
                corrupt_pages: report.counters.unwrap_or_default().corrupt_pages,
                traffic: active.and_then(|it| it.traffic).unwrap_or_default(),
            });
        }
    }
    rows.sort_by_cached_key(|row| (row.state == "ready", row.name.clone()));
    paged(rows, query)
}

pub(crate) async fn top(scope: &Scope) -> Result<Top> {
    let mut top = Top {
        time_ns: now_ns(),
        ..Top::default()
    };
    for Snapshot {
        cluster,
        datasets,
        activity,
        ..
    } in Snapshot::complete(&scope.clusters, Detail::Workers).await?
    {
        top.datasets.extend(datasets.iter().map(|it| TopRow {
            name: it.dataset.title(),
            traffic: it.traffic,
        }));
        let workers = activity.workers.iter().map(|it| TopRow {
            name: shown(it.node.as_bytes()),
            traffic: it.traffic.unwrap_or_default(),
        });
        top.workers
            .extend(workers.filter(|row| cluster.is_whole || row.traffic != Traffic::default()));
        top.files.extend(activity.files.iter().map(|file| TopRow {
            name: shown(&file.path),
            traffic: Traffic {
                opens: file.opens,
                bytes_opened: file.opens.saturating_mul(file.size),
                ..Traffic::default()
            },
        }));
    }
    Ok(top)
}

pub(super) fn job_row(started_ns: i64, progress: &JobProgress) -> JobRow {
    JobRow {
        started_ns,
        files_done: progress.files_done,
        files_total: progress.files_total,
        bytes_done: progress.bytes_done,
        errors: progress
            .failures
            .iter()
            .map(|it| format!("{}: {}", shown(&it.path), shown(it.reason.as_bytes())))
            .collect(),
        ..JobRow::default()
    }
}

pub(crate) async fn jobs(scope: &Scope, query: &Query) -> Result<Paged<JobRow>> {
    let mut rows = Vec::new();
    for cluster in &scope.clusters {
        let jobs = cluster
            .admin()?
            .jobs(JobsRequest {})
            .await?
            .into_inner()
            .jobs;
        let find = cluster.finder();
        for job in jobs {
            let dataset = find(&String::from_utf8_lossy(&job.subject))
                .filter(|_| OF_ONE_MOUNT.contains(&&*job.kind))
                .map(|at| &cluster.datasets[at]);
            if cluster.is_whole || dataset.is_some() {
                let state = job.state().as_str_name().to_ascii_lowercase();
                let mut row = job_row(job.started_ns, &job.progress.unwrap_or_default());
                row.errors
                    .extend((!job.error.is_empty()).then(|| shown(job.error.as_bytes())));
                if !row.errors.is_empty() && dataset.is_some_and(|it| cluster.hides_store_of(it)) {
                    row.errors = vec![format!("the claim {STORE_FAILS}")];
                }
                rows.push(JobRow {
                    kind: job.kind,
                    subject: shown(&job.subject),
                    state,
                    ..row
                });
            }
        }
    }
    rows.sort_by_key(|row| Reverse(row.started_ns));
    paged(rows, query)
}
