//! Backups, and masters that have lost their metadata.

use super::*;
use crate::plan::{
    cluster::task::{Ended, Request},
    view::Disk::{self, Empty, Joining, Kept},
};

fn with_backups(auth: &Value) -> Case {
    let mut case = Case::default();
    let backup = json!({"uri": "s3://b", "schedule": {"cron": "0 * * * *"}, "auth": auth});
    case.cluster.spec.masters.backup = serde_json::from_value(backup).unwrap();
    let last = json!({"time": "1970-01-01T00:00:00Z", "uri": "s3://b", "name": "n", "bytes": 1});
    let masters = json!({"replicas": 3, "ready": 3, "term": 1, "clusterId": "C", "featureLevel": 1, "lastBackup": last});
    case.cluster.status = serde_json::from_value(json!({"masters": masters})).unwrap();
    case
}

fn public() -> Case {
    with_backups(&json!({"anonymous": true}))
}

fn lose(mut case: Case, disks: &[Disk]) -> Case {
    case.view = View {
        disks: (1..).zip(disks.iter().copied()).collect(),
        ..View::default()
    };
    case
}

fn fail(case: &mut Case) {
    let task = case.plan().task.unwrap();
    let error = Some("no answer".to_owned());
    case.tasks.ended = Some(Ended {
        task,
        at: case.now,
        error,
    });
}

#[test]
fn healing_starts_only_when_every_master_answers_and_is_empty() {
    for (disks, healed, reason, says) in [
        (
            &[Empty, Empty, Empty][..],
            Some(1),
            Reason::Recovering,
            "from s3://b",
        ),
        (&[Joining, Joining, Empty], Some(3), Reason::Recovering, ""),
        (
            &[Empty, Empty],
            None,
            Reason::QuorumLost,
            "demo-master-3 does not answer",
        ),
        (
            &[Joining, Kept, Joining],
            None,
            Reason::QuorumLost,
            "demo-master-2 -- forebay quorum force",
        ),
        (&[Empty, Kept], None, Reason::NoLeader, ""),
        (&[], None, Reason::NoLeader, ""),
    ] {
        let plan = lose(public(), disks).plan();
        assert_eq!(
            (plan.task.map(|task| task.master), plan.findings[0].reason),
            (healed, reason),
            "{disks:?}"
        );
        assert!(
            plan.findings[0].message.contains(says),
            "{:?}",
            plan.findings[0]
        );
        assert_eq!(plan.status.masters.unwrap().cluster_id.unwrap(), "C");
    }
    assert_eq!(
        lose(Case::default(), &[Empty; 3]).plan().task,
        None,
        "a new cluster"
    );
}

#[test]
fn healing_waits_for_its_backups_unless_they_are_given_up() {
    let mut case = lose(public(), &[Empty; 3]);
    let request = |case: &Case| match case.plan().task.unwrap().request {
        Request::Heal(it) => (it.store.is_some(), it.needs_backup, it.level),
        Request::Backup { .. } => panic!("a backup without a leader"),
    };
    assert_eq!(request(&case), (true, true, 1));
    fail(&mut case);
    let without_secret = lose(
        with_backups(&json!({"secretRef": {"name": "absent"}})),
        &[Empty; 3],
    );
    for plan in [case.plan(), without_secret.plan()] {
        assert_eq!(
            (plan.task, plan.findings[0].reason),
            (None, Reason::RecoveryFailed)
        );
    }
    case.cluster.spec.masters.backup = None;
    assert_eq!(request(&case), (false, true, 1));
}

#[test]
fn a_backup_is_due_from_its_time_until_it_succeeds() {
    let mut case = public();
    let state = |case: &Case| {
        let plan = case.plan();
        (
            plan.task.is_some(),
            plan.backup_due.is_some_and(|at| at <= case.now),
            plan.findings[2].reason,
        )
    };
    assert_eq!(state(&case), (false, false, Reason::Healthy));
    case.now += case.plan().requeue_after.unwrap();
    assert_eq!(state(&case), (true, true, Reason::Healthy));
    fail(&mut case);
    assert_eq!(state(&case), (false, true, Reason::BackupFailed));
    case.now += case.plan().requeue_after.unwrap();
    assert_eq!(state(&case), (true, true, Reason::BackupFailed));
    case.tasks.is_running = true;
    assert!(!state(&case).0);
}

#[test]
fn another_identity_counts_only_when_workers_accept_it() {
    let mut case = public();
    case.view.cluster = Some(("other".to_owned(), 2));
    let id = |case: &Case| case.plan().status.masters.unwrap().cluster_id.unwrap();
    assert_eq!(id(&case), "other");
    case.view.workers.clear();
    assert_eq!(
        (&id(&case)[..], case.plan().findings[0].reason),
        ("C", Reason::RecoveryFailed)
    );
}

fn restoring() -> Case {
    let mut case = lose(Case::default(), &[Empty; 3]);
    let source = json!({"uri": "s3://old", "cluster": "OLD", "auth": {"anonymous": true}});
    case.cluster.spec.masters.restore_from = serde_json::from_value(source).unwrap();
    case
}

fn heal_request(case: &Case) -> (Option<String>, String) {
    let Request::Heal(request) = case.plan().task.unwrap().request else {
        panic!("a backup without a leader");
    };
    (
        request.store.map(|it| it.mount.unwrap().uri),
        request.from_cluster,
    )
}

#[test]
fn restore_from_acts_only_until_the_cluster_has_run() {
    let mut case = restoring();
    let from_old = (Some("s3://old".to_owned()), "OLD".to_owned());
    assert_eq!(heal_request(&case), from_old);
    assert_eq!(
        case.applied()[1]["data"]["master.cluster"],
        "U",
        "the masters wait"
    );
    case.cluster.status = Some(case.plan().status);
    assert_eq!(heal_request(&case), from_old);
    for starting in [&[Empty, Empty][..], &[Kept, Joining, Empty]] {
        let plan = lose(restoring(), starting).plan();
        assert_eq!(
            (plan.task, plan.findings[0].reason),
            (None, Reason::MastersStarting)
        );
    }

    let source = case.cluster.spec.masters.restore_from.take();
    assert_eq!(heal_request(&case), (None, String::new()), "given up");
    case.cluster.spec.masters.restore_from = source;

    case.view = Case::default().view;
    case.view.cluster = Some(("U".to_owned(), 2));
    case.cluster.status = Some(case.plan().status);
    assert_eq!(
        heal_request(&lose(case, &[Empty; 3])),
        (None, String::new())
    );
}

#[test]
fn restored_disks_precede_restore_from() {
    let plan = lose(restoring(), &[Empty, Disk::Restored, Empty]).plan();
    assert_eq!(
        (plan.task, plan.findings[0].reason),
        (None, Reason::Recovering)
    );
}

#[test]
fn the_first_backup_of_an_empty_cluster_mentions_those_of_others() {
    let mut case = public();
    let masters = case
        .cluster
        .status
        .as_mut()
        .unwrap()
        .masters
        .as_mut()
        .unwrap();
    case.tasks.last_backup = masters.last_backup.take();
    assert_eq!(case.plan().note, None);
    case.tasks.last_backup.as_mut().unwrap().other_clusters = vec!["OLD".to_owned()];
    assert!(
        case.plan()
            .note
            .unwrap()
            .1
            .contains("backups of cluster OLD")
    );
    case.cluster.status = Some(case.plan().status);
    assert_eq!(case.plan().note, None, "only once");
}
