use super::*;
use forebay_meta::Usage;

const SECOND: Duration = Duration::from_secs(1);

fn worker(id: u64) -> v1::RegisterRequest {
    let tier = v1::Tier {
        used: 5,
        ..v1::Tier::default()
    };
    v1::RegisterRequest {
        worker: Some(v1::Worker {
            id,
            address: format!("127.0.0.1:{id}"),
            capacity: 10,
            joined_s: 0,
            zone: None,
        }),
        tiers: vec![tier],
        ..v1::RegisterRequest::default()
    }
}

fn beat(worker: u64) -> v1::HeartbeatRequest {
    v1::HeartbeatRequest {
        worker,
        ..v1::HeartbeatRequest::default()
    }
}

#[test]
fn silent_workers_are_dead_until_they_register_again() {
    let start = Instant::now();
    let workers = Workers::new(1, false, start);
    let interval = workers.register(worker(9), None, start).unwrap();
    workers.register(worker(3), None, start).unwrap();
    let ids = |at| workers.live(at).iter().map(|w| w.id.0).collect::<Vec<_>>();
    assert_eq!(ids(start), [3, 9]);
    let later = start + 2 * interval;
    assert!(workers.heartbeat(beat(9), None, later).is_some());
    let late = start + heartbeat_interval::dead_after(interval);
    assert_eq!(ids(late), [9]);
    assert!(workers.heartbeat(beat(3), None, late).is_none(), "given up");
    assert!(
        workers.heartbeat(beat(4), None, late).is_none(),
        "never seen"
    );
    workers.register(worker(3), None, late).unwrap();
    assert_eq!(ids(late), [3, 9]);
}

#[test]
fn a_node_has_one_worker_and_speaks_for_no_other() {
    let now = Instant::now();
    let workers = Workers::new(1, false, now);
    let register = |node: &str, id, at| workers.register(worker(id), Some(node.to_owned()), at);
    register("a", 1, now).unwrap();
    register("b", 2, now).unwrap();
    assert_eq!(register("b", 1, now).unwrap_err().code, Code::Busy);
    assert!(workers.heartbeat(beat(1), Some("b"), now).is_none());
    assert!(workers.heartbeat(beat(1), Some("a"), now).is_some());
    // It has lost its disk.
    register("b", 3, now).unwrap();
    let ids = |at| workers.live(at).iter().map(|w| w.id.0).collect::<Vec<_>>();
    assert_eq!(ids(now), [1, 3]);
    // Its disk is in another node by now.
    let late = now + heartbeat_interval::dead_after(SECOND);
    register("c", 1, late).unwrap();
    assert_eq!(ids(late), [1]);
}

#[test]
fn sizes_that_no_node_can_have_are_refused() {
    let now = Instant::now();
    let workers = Workers::new(1, false, now);
    workers.register(worker(3), None, now).unwrap();
    let tier = v1::Tier {
        used: u64::MAX,
        ..v1::Tier::default()
    };
    let wrong = v1::HeartbeatRequest {
        tiers: vec![tier.clone()],
        ..beat(3)
    };
    assert!(
        workers.heartbeat(wrong, None, now).is_none(),
        "register again"
    );
    assert_eq!(workers.report(now)[0].tiers[0].used, 5);
    let wrong = v1::RegisterRequest {
        tiers: vec![tier],
        ..worker(3)
    };
    let error = workers.register(wrong, None, now).unwrap_err();
    assert_eq!(error.code, Code::InvalidArgument);
    let mut wrong = worker(4);
    wrong.worker.as_mut().unwrap().capacity = u64::MAX;
    workers.register(wrong, None, now).unwrap_err();
    assert_eq!(workers.live(now).len(), 1);
}

#[test]
fn what_a_heartbeat_leaves_out_stays() {
    let now = Instant::now();
    let workers = Workers::new(1, false, now);
    workers.register(worker(3), None, now).unwrap();
    let counters = v1::WorkerCounters {
        ufs_requests: 7,
        ..v1::WorkerCounters::default()
    };
    let news = v1::HeartbeatRequest {
        counters: Some(counters),
        ..beat(3)
    };
    workers.heartbeat(news, None, now);
    workers.heartbeat(beat(3), None, now);
    let report = &workers.report(now + SECOND)[0];
    assert_eq!(report.tiers[0].used, 5);
    assert_eq!(report.counters, Some(counters));
    assert_eq!(report.heartbeat_age_ms, 1_000);
}

#[test]
fn a_silent_worker_keeps_its_secondary_stores_in_use_for_a_while() {
    let start = Instant::now();
    let workers = Workers::new(1, false, start);
    let mounts = vec![v1::MountCounters {
        mount: 1,
        secondaries: vec![7],
        ..v1::MountCounters::default()
    }];
    workers
        .register(
            v1::RegisterRequest {
                mounts,
                ..worker(3)
            },
            None,
            start,
        )
        .unwrap();
    let silent = start + MAYBE_RUNNING / 2;
    assert!(!workers.is_live(WorkerId(3), silent));
    assert_eq!(workers.secondaries(silent), [(MountId(1), 7)].into());
    assert!(workers.secondaries(start + MAYBE_RUNNING).is_empty());
}

#[test]
fn what_live_workers_have_of_a_mount_is_known() {
    let start = Instant::now();
    let workers = Workers::new(1, false, start);
    let counters = |mount, cached_bytes| v1::MountCounters {
        mount,
        cached_bytes,
        home_bytes: cached_bytes,
        ..v1::MountCounters::default()
    };
    let register = |id| v1::RegisterRequest {
        mounts: vec![counters(1, 10), counters(2, 20)],
        ..worker(id)
    };
    let interval = workers.register(register(3), None, start).unwrap();
    workers.register(register(9), None, start).unwrap();
    let cached = |mount, at| {
        let reported = workers.usage(at).remove(&(MountId(mount), None));
        let usage = reported
            .unwrap_or_default()
            .with_metadata(MountId(mount), Usage::default());
        usage.cached_bytes
    };
    assert_eq!((cached(1, start), cached(2, start)), (20, 40));
    let later = start + 2 * interval;
    let news = v1::HeartbeatRequest {
        mounts: vec![counters(2, 5)],
        ..beat(9)
    };
    workers.heartbeat(news, None, later);
    workers.heartbeat(beat(9), None, later);
    assert_eq!((cached(1, later), cached(2, later)), (10, 25));
    let late = start + heartbeat_interval::dead_after(interval);
    assert_eq!((cached(1, late), cached(2, late)), (0, 5), "3 is dead");
}

#[test]
fn a_worker_with_a_long_interval_stays_alive_when_many_others_die() {
    let start = Instant::now();
    let workers = Workers::new(1, false, start);
    for id in 1..=5_000 {
        workers.register(worker(id), None, start).unwrap();
    }
    assert_eq!(workers.heartbeat(beat(1), None, start), Some(5 * SECOND));
    let later = start + 10 * SECOND;
    assert_eq!(workers.heartbeat(beat(1), None, later), Some(5 * SECOND));
    let late = start + 20 * SECOND;
    workers.publish(Vec::new, late);
    assert_eq!(workers.live(late).len(), 1);
    assert_eq!(workers.heartbeat(beat(1), None, late), Some(SECOND));
}

#[test]
fn a_new_leader_waits_as_long_as_the_heartbeats_of_its_workers_take() {
    let start = Instant::now();
    let workers = Workers::new(2, true, start);
    let patience = |w: &Workers| w.settled_at() - start;
    let waits = |interval| heartbeat_interval::settling(interval);
    assert_eq!(patience(&workers), waits(SECOND)[0]);
    let soon = start + SECOND;
    workers.register(worker(7), None, soon).unwrap();
    assert_eq!(patience(&workers), waits(SECOND)[0], "a new one");
    let returning = |id| v1::RegisterRequest {
        heartbeat_ms: 5_000,
        ..worker(id)
    };
    // The pace stays until it is known how many there are.
    let interval = workers.register(returning(1), None, soon).unwrap();
    assert_eq!(interval, 5 * SECOND);
    let [least, more, most] = waits(interval);
    assert_eq!(patience(&workers), least);
    let late = start + least.saturating_sub(more / 2);
    workers.register(returning(2), None, late).unwrap();
    assert_eq!(workers.settled_at(), late + more, "they still come");
    workers.publish(Vec::new, soon);
    assert_eq!(workers.version(soon), None);
    for id in 3.. {
        let now = start + patience(&workers).saturating_sub(more / 2);
        workers.register(returning(id), None, now).unwrap();
        if patience(&workers) == most {
            break;
        }
    }
    let settled = workers.settled_at();
    workers.publish(Vec::new, settled);
    assert!(workers.version(settled).is_some());
    assert_eq!(workers.heartbeat(beat(1), None, settled), Some(SECOND));
}

#[test]
fn few_workers_are_published_at_once_and_many_in_batches() {
    let start = Instant::now();
    let workers = Workers::new(1, false, start);
    let number = |at| {
        workers.publish(Vec::new, at);
        workers.version(at).unwrap().number
    };
    for id in 1..=99 {
        workers.register(worker(id), None, start).unwrap();
        assert_eq!(number(start), id);
    }
    workers.register(worker(100), None, start).unwrap();
    assert_eq!(number(start), 100);
    for id in 101..=2_000 {
        workers.register(worker(id), None, start).unwrap();
        assert_eq!(number(start), 100);
    }
    assert_eq!(number(start + SECOND), 101);
    assert_eq!(workers.count(), 2_000);
}

#[test]
fn a_worker_without_an_address_is_refused() {
    let now = Instant::now();
    let workers = Workers::new(1, false, now);
    let mut nameless = worker(1);
    nameless.worker.as_mut().unwrap().address = "nowhere".into();
    let error = workers.register(nameless, None, now).unwrap_err();
    assert_eq!(error.code, Code::InvalidArgument);
    let nobody = v1::RegisterRequest::default();
    let error = workers.register(nobody, None, now).unwrap_err();
    assert_eq!(error.code, Code::InvalidArgument);
}
