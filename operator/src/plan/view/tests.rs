use super::*;
use v1::quorum_response::Member as ReportedMember;

fn answer(id: u64, leader: u64, term: u64) -> v1::QuorumResponse {
    let member = |id| ReportedMember {
        id,
        // Master 2 came back with an empty disk.
        node: if id == 2 { 7 << 8 | 2 } else { id },
        voter: true,
        ..ReportedMember::default()
    };
    v1::QuorumResponse {
        id,
        leader,
        term,
        members: (1..=3).map(member).collect(),
        ..v1::QuorumResponse::default()
    }
}

#[test]
fn the_newest_term_determines_the_leader() {
    let mut view = View::default();
    view.set_quorum(&[answer(1, 1, 4), answer(2, 7 << 8 | 2, 5), answer(3, 0, 6)]);
    let quorum = view.quorum.clone().unwrap();
    assert_eq!((quorum.leader, quorum.term), (2, 5));
    assert_eq!(view.following, [1, 2].into());
    view.set_quorum(&[answer(3, 0, 6)]);
    assert_eq!(view.quorum, None);
}

#[test]
fn members_are_those_that_the_leader_reports() {
    let mut leader = answer(1, 1, 5);
    leader.members.truncate(1);
    for answers in [
        [leader.clone(), answer(3, 1, 5)],
        [answer(3, 1, 5), leader.clone()],
    ] {
        let mut view = View::default();
        view.set_quorum(&answers);
        assert_eq!(view.quorum.unwrap().members.len(), 1, "3 was removed");
    }
}

#[test]
fn a_removed_store_is_in_use_until_the_masters_report_otherwise() {
    let path = "/a/b".to_owned();
    let view = |secondary: Option<&str>, uses_former_secondary| {
        let option = secondary.map(|uri| ("secondary".to_owned(), uri.to_owned()));
        let mut view = View::default();
        view.set_report(v1::ReportResponse {
            mounts: vec![v1::Mount {
                path: path.clone(),
                sync: "60s".to_owned(),
                options: option.into_iter().collect(),
                ..v1::Mount::default()
            }],
            usage: vec![v1::MountUsage {
                uses_former_secondary,
                is_spreading: uses_former_secondary,
                ..v1::MountUsage::default()
            }],
            ..v1::ReportResponse::default()
        });
        view
    };
    let mut called = view(Some("s3://old"), false);
    let done = view(None, false);
    let change = Change {
        at: Timestamp::default(),
        row: done.table.get(&path).cloned(),
    };
    for _ in 0..2 {
        called.apply_changes([(&path, &change)]);
        assert_eq!(called.table, view(None, true).table);
    }
    assert_ne!(called.table, done.table);
}

#[test]
fn changed_credentials_concern_the_dataset() {
    let view = |credentials: &'static str| {
        let mount = |path: &str, credentials_id| v1::Mount {
            path: path.to_owned(),
            uri: "s3://b".to_owned(),
            sync: "60s".to_owned(),
            credentials_id,
            ..v1::Mount::default()
        };
        let mut view = View::default();
        view.set_report(v1::ReportResponse {
            mounts: vec![
                mount("/a/b", credentials.into()),
                mount("/a/c", "same".into()),
            ],
            ..v1::ReportResponse::default()
        });
        view
    };
    let (view, other) = (view("old"), view("new"));
    assert_eq!(view.changed_datasets(&other), [Key::new("a", "b")].into());
    assert!(!view.differs(&other));
}

#[test]
fn usage_is_reported_rarely_and_progress_at_once() {
    let look = |second: i64, files: u64, done: u64| {
        let mut view = View {
            seen: Timestamp::from_second(second).unwrap(),
            quorum: Some(Quorum {
                leader: 1,
                term: 1,
                members: Vec::new(),
            }),
            ..View::default()
        };
        let mount = v1::Mount {
            id: 7,
            path: "/a/b".to_owned(),
            uri: "s3://b".to_owned(),
            sync: "60s".to_owned(),
            ..v1::Mount::default()
        };
        let usage = v1::MountUsage {
            mount: 7,
            files,
            ..v1::MountUsage::default()
        };
        view.set_report(v1::ReportResponse {
            mounts: vec![mount],
            usage: vec![usage],
            ..v1::ReportResponse::default()
        });
        let warmup = v1::warmups_response::Warmup {
            name: "W".to_owned(),
            eta_s: files,
            progress: Some(v1::JobProgress {
                files_done: done,
                ..v1::JobProgress::default()
            }),
            ..v1::warmups_response::Warmup::default()
        };
        view.set_warmups(v1::WarmupsResponse {
            warmups: vec![warmup],
        });
        view
    };
    let least = SignedDuration::from_secs(20);
    let mut first = look(100, 1, 1);
    first.keep_usage(&View::default(), least);
    assert_eq!(first.usage["/a/b"].files, 1);
    let mut second = look(119, 2, 1);
    second.keep_usage(&first, least);
    assert_eq!(second.usage["/a/b"].files, 1);
    assert!(
        second.changed_datasets(&first).is_empty() && second.changed_warmups(&first).is_empty()
    );
    let mut third = look(120, 3, 2);
    third.keep_usage(&second, least);
    assert_eq!(third.usage["/a/b"].files, 3);
    assert_eq!(third.changed_datasets(&second), [Key::new("a", "b")].into());
    assert_eq!(third.changed_warmups(&second), ["W".to_owned()].into());
    let silent = {
        let mut view = View::default();
        view.keep_usage(&third, least);
        view
    };
    assert_eq!(silent.usage, third.usage);
    assert!(!third.availability_changed(&second) && silent.availability_changed(&third));
}

#[test]
fn conditions_tolerate_a_lost_response() {
    let at = |second| Timestamp::from_second(second).unwrap();
    let grace = |since: Option<i64>, now| {
        let view = View {
            leaderless_since: since.map(at),
            ..View::default()
        };
        view.grace(at(now)).map(|left| left.as_secs())
    };
    assert_eq!(grace(None, 100), None, "there is a leader");
    assert_eq!(grace(Some(100), 100), Some(10));
    assert_eq!(grace(Some(100), 109), Some(1));
    assert_eq!(grace(Some(100), 110), None);
    assert_eq!(grace(Some(100), 50), Some(10), "the clock was set back");
}

#[test]
fn impossible_sizes_do_not_overflow() {
    let tier = |used| v1::Tier {
        used,
        ..v1::Tier::default()
    };
    let worker = v1::report_response::WorkerReport {
        tiers: vec![tier(u64::MAX), tier(1)],
        ..v1::report_response::WorkerReport::default()
    };
    let mut view = View::default();
    view.set_report(v1::ReportResponse {
        workers: vec![worker],
        ..v1::ReportResponse::default()
    });
    assert_eq!(view.used(), i64::MAX as u64);
}

#[test]
fn the_masters_decide_which_workers_are_live() {
    let report = |age| v1::report_response::WorkerReport {
        worker: Some(v1::Worker {
            address: format!("10.0.0.1:{age}"),
            ..v1::Worker::default()
        }),
        heartbeat_age_ms: age,
        is_dead: age == 5_000,
        ..v1::report_response::WorkerReport::default()
    };
    let mut view = View::default();
    view.set_report(v1::ReportResponse {
        workers: vec![report(4_999), report(5_000)],
        ..v1::ReportResponse::default()
    });
    assert_eq!(view.live_workers().len(), 1);
}
