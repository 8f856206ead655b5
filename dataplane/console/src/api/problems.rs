//! What needs attention. The conditions of Kubernetes say that; without them, the report does. Pure.

use super::snapshot::{Observed, Snapshot};
use crate::{query::encode, scope::Problem, text::shown, views::Finding};
use forebay_proto::v1::{FreezeStatus, event_status::State};

/// A worker that is silent for this long has missed three heartbeats, also in the largest cluster.
const SILENT_MS: u64 = 32_000;
/// The words with which the remedy in a message starts.
const VERBS: &str = "add ask change check choose create delete enlarge free give grant install keep lower make mount raise remove restart run see set start upgrade use wait";

fn finding(subject: &str, id: &str, Problem { reason, message }: &Problem) -> Finding {
    let message = shown(message.as_bytes());
    let is_remedy = |rest: &str| {
        VERBS
            .split(' ')
            .any(|verb| rest.split(' ').next() == Some(verb))
    };
    let mut cuts = message
        .match_indices([':', ';'])
        .map(|(at, _)| (&message[..at], message[at + 1..].trim_start()));
    let fallback = match reason.as_str() {
        "EventsFailing" => {
            "check the queue or webhook; until then, changes show after the sync interval"
                .to_owned()
        }
        _ => format!("see {reason} in docs/operate/troubleshooting.md"),
    };
    let (what, remedy) = cuts
        .find(|(_, rest)| is_remedy(rest))
        .unwrap_or((&message, &fallback));
    Finding {
        subject: subject.to_owned(),
        id: id.to_owned(),
        reason: reason.clone(),
        message: what.to_owned(),
        remedy: remedy.to_owned(),
    }
}

fn problem(reason: &str, message: String) -> Problem {
    Problem {
        reason: reason.to_owned(),
        message,
    }
}

pub(super) fn of_cluster(snapshot: &Snapshot) -> Vec<Finding> {
    let mut problems = snapshot.cluster.problems.clone();
    if let Some(failure) = snapshot
        .failure
        .as_ref()
        .filter(|_| !snapshot.cluster.is_missing)
    {
        problems.push(problem(
            "NoAnswer",
            format!("figures are missing: {}", failure.message),
        ));
    } else if snapshot.cluster.is_whole && problems.is_empty() {
        if snapshot.workers.is_empty() {
            problems.push(problem(
                "NoWorkers",
                "no worker is registered, so nothing can be read: start a worker, or check the log of those that run".to_owned(),
            ));
        }
        for report in &snapshot.workers {
            let worker = report.worker.as_ref().map_or("", |worker| &worker.address);
            if report.heartbeat_age_ms > SILENT_MS {
                problems.push(problem(
                    "WorkerMissing",
                    format!("worker {worker} sends no heartbeats: check its node and its log"),
                ));
            }
            let faulty = report.tiers.iter().filter(|tier| !tier.fault.is_empty());
            problems.extend(faulty.map(|it| {
                problem(
                    "TierFaulty",
                    format!("tier {} of {worker}: {}; check its disk", it.dir, it.fault),
                )
            }));
        }
    }
    problems
        .iter()
        .map(|problem| finding(&snapshot.cluster.name, "", problem))
        .collect()
}

pub(super) fn of_dataset(
    Observed {
        dataset, mounts, ..
    }: &Observed,
) -> Vec<Finding> {
    let mut problems = dataset.problems.clone();
    for (mount, usage) in mounts.iter().filter(|_| dataset.problems.is_empty()) {
        problems.extend(
            usage
                .frozen
                .as_ref()
                .and_then(FreezeStatus::trouble)
                .map(|text| problem("FreezeBroken", text)),
        );
        if usage.stale_since_ns != 0 {
            let text = format!(
                "{} does not answer, so only cached files can be read: check the endpoint and the network",
                mount.uri
            );
            problems.push(problem("StoreUnreachable", text));
        }
        if let Some(dirty) = usage.dirty.as_ref().filter(|dirty| dirty.failed > 0) {
            problems.push(problem(
                "UploadsFailing",
                format!("{dirty}; check the store, and keep the workers running"),
            ));
        }
        if let Some(events) = usage
            .events
            .as_ref()
            .filter(|it| matches!(it.state(), State::Failed | State::MissingEvents))
        {
            problems.push(problem("EventsFailing", events.message.clone()));
        }
        if let Some(moving) = usage
            .moving
            .as_ref()
            .filter(|moving| !moving.error.is_empty())
        {
            problems.push(problem(
                "MoveFailing",
                format!(
                    "{}; check both stores, then run 'forebay fs move'",
                    moving.error
                ),
            ));
        }
        if let Some(rename) = usage.renames.iter().find(|rename| !rename.error.is_empty()) {
            problems.push(problem(
                "RenameFailing",
                format!(
                    "{}; check the store, or give the directory its former name",
                    rename.error
                ),
            ));
        }
    }
    problems
        .iter()
        .map(|problem| finding(&dataset.title(), &encode(dataset.path.as_bytes()), problem))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_problem_has_a_remedy() {
        let remedy = |message: &str| finding("", "", &problem("Reason", message.into())).remedy;
        assert_eq!(
            remedy("cannot list s3://b: denied: check the keys; or wait"),
            "check the keys; or wait"
        );
        assert_eq!(
            remedy("pod a: user unknown"),
            "see Reason in docs/operate/troubleshooting.md"
        );
    }
}
