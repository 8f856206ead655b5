//! The overview, and Datasets.

use super::{
    Result, limits, paged, problems,
    snapshot::{Detail, Observed, Snapshot},
    workers::job_row,
};
use crate::{
    query::{Query, encode},
    scope::Scope,
    tables::format::{ago, count, size},
    text::shown,
    views::{DatasetDetails, DatasetRow, JobRow, Minute, MountRow, Overview, Paged},
};
use forebay_proto::v1::{Mount, MountUsage, WarmupsRequest};
use forebay_types::mount_option as option;
use std::cmp::Reverse;

fn row(snapshot: &Snapshot, observed: &Observed) -> DatasetRow {
    DatasetRow {
        name: observed.dataset.title(),
        id: encode(observed.dataset.path.as_bytes()),
        problems: problems::of_dataset(snapshot, observed).len(),
        files: observed.sum(|usage| usage.files),
        bytes: observed.sum(|usage| usage.bytes),
        is_listed: observed.sum(|usage| usage.unlisted) == 0,
        unique_bytes: observed.sum(|usage| usage.unique_bytes),
        cached_bytes: observed.sum(|usage| usage.cached_bytes),
        traffic: observed.traffic,
    }
}

/// Those with problems first, then the busiest.
fn rows(snapshots: &[Snapshot]) -> Vec<DatasetRow> {
    let mut rows: Vec<_> = snapshots
        .iter()
        .flat_map(|snapshot| snapshot.datasets.iter().map(move |it| row(snapshot, it)))
        .collect();
    rows.sort_by_cached_key(|row| {
        (
            Reverse((row.problems > 0, row.traffic.bytes_read)),
            row.name.clone(),
        )
    });
    rows
}

/// The last hour of all clusters, oldest first.
fn history(snapshots: &[Snapshot]) -> Vec<Minute> {
    let mut minutes = Vec::<Minute>::new();
    for (age, sample) in snapshots
        .iter()
        .flat_map(|it| it.activity.history.iter().rev().enumerate())
    {
        if age == minutes.len() {
            minutes.push(Minute {
                end_ns: sample.time_ns,
                seconds: sample.seconds,
                ..Minute::default()
            });
        }
        minutes[age].traffic += sample.traffic.unwrap_or_default();
    }
    minutes.reverse();
    minutes
}

pub(crate) async fn overview(scope: &Scope, query: &Query) -> Result<Overview> {
    let snapshots = Snapshot::all(&scope.clusters, Detail::History).await;
    let datasets = || {
        snapshots
            .iter()
            .flat_map(|snapshot| snapshot.datasets.iter().map(move |it| (snapshot, it)))
    };
    let of_datasets = datasets().flat_map(|(snapshot, it)| problems::of_dataset(snapshot, it));
    let workers = snapshots.iter().flat_map(|it| &it.report.workers);
    let tiers = workers
        .filter(|it| !it.is_dead)
        .flat_map(|worker| &worker.tiers);
    let once = datasets().filter(|(_, it)| !it.is_counted_twice());
    Ok(Overview {
        problems: paged(
            snapshots
                .iter()
                .flat_map(problems::of_cluster)
                .chain(of_datasets)
                .collect(),
            query,
        )?,
        capacity_bytes: tiers.map(|tier| tier.quota).reduce(u64::saturating_add),
        cached_bytes: once
            .map(|(_, it)| it.sum(|usage| usage.cached_bytes))
            .fold(0, u64::saturating_add),
        limits: limits::rows(&snapshots),
        history: history(&snapshots),
        datasets: paged(rows(&snapshots), &Query::default())?,
    })
}

pub(crate) async fn list(scope: &Scope, query: &Query) -> Result<Paged<DatasetRow>> {
    let mut rows = rows(&Snapshot::all(&scope.clusters, Detail::None).await);
    let name = query.text("name");
    rows.retain(|row| row.name.contains(name.trim()));
    paged(rows, query)
}

pub(crate) async fn details(scope: &Scope, query: &Query) -> Result<DatasetDetails> {
    let (cluster, dataset) = scope.around(&scope.path(query)?)?;
    let snapshot = Snapshot::of(cluster, Detail::History).await;
    let observed = snapshot
        .datasets
        .iter()
        .find(|it| it.dataset.path == dataset.path)
        .expect("it is of this cluster");
    let mut problems = problems::of_dataset(&snapshot, observed);
    let mut warmups = Vec::new();
    if snapshot.failure.is_some() {
        problems.extend(problems::of_cluster(&snapshot));
    } else if !dataset.warmups.is_empty() {
        for run in cluster
            .admin()?
            .warmups(WarmupsRequest {})
            .await?
            .into_inner()
            .warmups
        {
            let progress = run.progress.unwrap_or_default();
            warmups.extend(
                dataset
                    .warmups
                    .iter()
                    .find(|it| it.key == run.name)
                    .map(|known| JobRow {
                        kind: "warm-up".to_owned(),
                        subject: match known.waiting_pods {
                            0 => known.name.clone(),
                            pods => format!("{} (waiting pods: {pods})", known.name),
                        },
                        state: match progress.files_failed {
                            _ if run.ended_ns == 0 => "running",
                            0 => "done",
                            _ => "failed",
                        }
                        .to_owned(),
                        ..job_row(run.started_ns, &progress)
                    }),
            );
        }
    }
    Ok(DatasetDetails {
        summary: row(&snapshot, observed),
        problems,
        history: history(std::slice::from_ref(&snapshot)),
        mounts: observed
            .mounts
            .iter()
            .map(|(mount, usage)| mount_row(mount, usage))
            .collect(),
        pods: paged(dataset.pods.clone(), query)?,
        warmups,
    })
}

fn mount_row(mount: &Mount, usage: &MountUsage) -> MountRow {
    let option = |key: &str| mount.options.get(key).cloned();
    let events = usage.events.as_ref().map(|it| {
        let state = it
            .state()
            .as_str_name()
            .to_ascii_lowercase()
            .replace('_', " ");
        format!(
            "{}, {state}; last one {}, {} waiting, {} missed",
            it.source,
            ago(it.last_event_ns),
            it.backlog,
            it.missed
        )
    });
    let moving = usage.moving.as_ref().map(|it| {
        let run = if it.is_running {
            "running".to_owned()
        } else {
            format!("last run {}", ago(it.last_run_ns))
        };
        format!(
            "to {}, {run}; {} files, {} left; {} sources kept",
            it.to,
            count(it.files_left),
            size(it.bytes_left),
            count(it.sources_kept)
        )
    });
    let facts = [
        (
            "Sync",
            (usage.frozen.is_none() && !mount.uri.is_empty() && option(option::COMMIT).is_none())
                .then(|| format!("{}; last listing {}", mount.sync, ago(usage.last_sync_ns))),
        ),
        ("Commit", option(option::COMMIT)),
        ("List", usage.frozen.as_ref().map(ToString::to_string)),
        ("Write", option(option::WRITE)),
        (
            "Not uploaded",
            usage.dirty.as_ref().map(ToString::to_string),
        ),
        ("Cache quota", option(option::CACHE_QUOTA)),
        ("Cache rules", option(option::CACHE_RULES)),
        ("Events", events),
        ("Secondary store", option(option::SECONDARY)),
        ("Move", moving),
    ];
    MountRow {
        path: shown(mount.path.as_bytes()),
        uri: shown(mount.uri.as_bytes()),
        facts: facts
            .into_iter()
            .filter_map(|(name, fact)| Some((name.to_owned(), shown(fact?.as_bytes()))))
            .collect(),
    }
}
