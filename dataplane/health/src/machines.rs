//! The problems of masters, workers and their disks.

use crate::{LATE_S, Object, Problem, Reason, age_s};
use forebay_proto::v1::{ReportResponse, report_response::WorkerReport};

pub(crate) fn problems(report: &ReportResponse) -> Vec<Problem> {
    // On Kubernetes, settings are fields of the CacheCluster.
    let either = |on_kubernetes, elsewhere| {
        if report.has_operator {
            on_kubernetes
        } else {
            elsewhere
        }
    };
    let mut problems = Vec::new();
    let live = || report.workers.iter().filter(|worker| !worker.is_dead);
    if live().next().is_none() && !report.is_settling {
        problems.push(Problem::new(
            Reason::NoWorkers,
            Object::Cluster,
            "no worker is registered, so nothing can be read",
            "start a worker, or check the log of those that run",
        ));
    }
    for master in &report.missing_masters {
        problems.push(Problem::new(
            Reason::MastersDown,
            Object::Master(master.id),
            format!("it does not answer at {}, and the cluster stops without more than half of its masters", master.address),
            either("check its pod and its node", "start it again, or remove it with 'forebay quorum remove'"),
        ));
    }
    for worker in &report.missing_workers {
        problems.push(Problem::new(
            Reason::WorkersDown,
            Object::Worker(worker.name.clone()),
            "it sends no heartbeats, so its files are fetched from the stores again",
            either(
                "check its pod and its node",
                "start it again; one that stays away is forgotten after an hour",
            ),
        ));
    }
    problems.extend(live().flat_map(of_tiers));
    for worker in live() {
        let at_s = worker.counters.unwrap_or_default().corrupt_at_s;
        if at_s != 0 && age_s(report, at_s.cast_signed()) < 60 * 60 {
            problems.push(Problem::new(
                Reason::CorruptPages,
                Object::Worker(worker.name.clone()),
                "within the last hour, it has dropped cached data with a wrong checksum",
                "check its disks and its memory",
            ));
        }
    }
    if report.backup_due_s != 0 && age_s(report, report.backup_due_s) > LATE_S {
        problems.push(Problem::new(
            Reason::BackupLate,
            Object::Cluster,
            "a scheduled backup of the metadata is more than half an hour late",
            "see the condition Degraded of the CacheCluster, and check that the operator runs",
        ));
    }
    if !report.disk_warning.is_empty() {
        problems.push(Problem::new(
            Reason::MasterDiskFilling,
            Object::Cluster,
            &report.disk_warning,
            either(
                "raise spec.masters.storage.size, or delete a Dataset",
                "enlarge the disk, or remove a mount",
            ),
        ));
    }
    if !report.loss.is_empty() {
        problems.push(Problem::new(
            Reason::MetadataLost,
            Object::Cluster,
            &report.loss,
            either(
                "see docs/operate/backup.md",
                "see 'forebay release-lost --help'",
            ),
        ));
    }
    problems
}

fn of_tiers(worker: &WorkerReport) -> impl Iterator<Item = Problem> {
    worker.tiers.iter().filter_map(|tier| {
        let (reason, cause, remedy) = if !tier.fault.is_empty() {
            (
                Reason::TierFailed,
                &tier.fault,
                "free space on its disk, or replace the disk",
            )
        } else if !tier.bound.is_empty() {
            (
                Reason::FilesLimited,
                &tier.bound,
                tier.bound_remedy.as_str(),
            )
        } else {
            return None;
        };
        let cause = format!("tier {}: {cause}", tier.dir);
        Some(Problem::new(
            reason,
            Object::Worker(worker.name.clone()),
            cause,
            remedy,
        ))
    })
}
