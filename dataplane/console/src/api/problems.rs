//! Gives each problem to the Dataset or cluster that shows it. Pure.

use super::snapshot::{Observed, Snapshot};
use crate::{query::encode, scope::Problem as Condition, text::shown, views::Finding};
use forebay_health::{Object, Problem, Reason};

fn finding(subject: String, id: &str, problem: &Problem) -> Finding {
    Finding {
        subject,
        id: id.to_owned(),
        reason: problem.reason.to_string(),
        message: shown(problem.cause.as_bytes()),
        remedy: problem.remedy.clone(),
    }
}

/// Adds the conditions that say more: Kubernetes also knows of pods, Secrets and mounts that were never made.
fn add_conditions(findings: &mut Vec<Finding>, subject: &str, id: &str, conditions: &[Condition]) {
    for Condition { reason, message } in conditions {
        if findings.iter().all(|it| it.reason != *reason) {
            findings.push(Finding {
                subject: subject.to_owned(),
                id: id.to_owned(),
                reason: reason.clone(),
                message: shown(message.as_bytes()),
                remedy: format!("see {reason} in docs/operate/troubleshooting.md"),
            });
        }
    }
}

pub(super) fn of_cluster(snapshot: &Snapshot) -> Vec<Finding> {
    let cluster = snapshot.cluster;
    let mut findings = Vec::new();
    if snapshot.failure.is_some() && !cluster.is_missing {
        findings.push(finding(
            cluster.name.clone(),
            "",
            &forebay_health::no_leader(),
        ));
    }
    for problem in snapshot
        .problems
        .iter()
        .filter(|it| it.object.path().is_none())
    {
        let subject = match &problem.object {
            Object::Cluster => cluster.name.clone(),
            part => format!("{part} of {}", cluster.name),
        };
        if cluster.is_whole || problem.reason == Reason::NoWorkers {
            findings.push(finding(subject, "", problem));
        }
    }
    add_conditions(&mut findings, &cluster.name, "", &cluster.problems);
    findings
}

pub(super) fn of_dataset(snapshot: &Snapshot, observed: &Observed) -> Vec<Finding> {
    let title = observed.dataset.title();
    let id = encode(observed.dataset.path.as_bytes());
    let mut findings = Vec::new();
    for problem in &snapshot.problems {
        let path = problem.object.path();
        if observed
            .mounts
            .iter()
            .any(|(mount, _)| Some(&*mount.path) == path)
        {
            findings.push(finding(title.clone(), &id, problem));
        } else if path.is_some()
            && path == observed.unseen_mount.as_deref()
            && problem.reason.fails_claims()
        {
            // Its cause names a store or a file of another tenant.
            findings.push(Finding {
                message: "the store of the Dataset that has this claim fails".to_owned(),
                remedy: "tell the owner of its StorageClass".to_owned(),
                ..finding(title.clone(), &id, problem)
            });
        }
    }
    add_conditions(&mut findings, &title, &id, &observed.dataset.problems);
    findings
}
