//! Runs that are repeated because the cache may no longer be as they left it.

use super::*;

const ENDED: &str = "2026-01-10T02:40:00Z";

/// A policy whose first run has loaded everything.
fn complete(spec: &Value) -> Case {
    let run = Case::new(spec).starts().unwrap();
    Case::new(spec).knows(warmup(&run, Some(ENDED), 10, 0))
}

#[test]
fn pinned_files_and_those_of_every_node_follow_workers_and_frozen_lists() {
    for spec in [
        json!({"pin": true}),
        json!({"placement": {"everyNode": {}}}),
    ] {
        assert_eq!(complete(&spec).starts(), None);
        assert_eq!(
            complete(&spec).said(),
            "Accepted !Settled Succeeded !Healthy"
        );
        let replaced = Case {
            caches: "other",
            ..complete(&spec)
        };
        let joined = Case {
            workers: 3,
            caches: "more",
            ..complete(&spec)
        };
        let mut frozen = complete(&spec);
        frozen.dataset.as_mut().unwrap().spec.mounts[0].frozen = Some("v2".to_owned());
        for case in [replaced, joined, frozen] {
            assert_eq!(case.said(), "Accepted Starting !Waiting !Healthy");
            assert_eq!(case.plan().status.loaded_as_of, None);
            let run = case.starts().unwrap();
            assert_eq!(case.knows(warmup(&run, Some(NOW), 10, 0)).starts(), None);
        }
        let running = Case::new(&spec).knows(warmup("g3-s0", None, 4, 0));
        assert_eq!(running.starts(), None, "not before the run has ended");
    }
    let unpinned = Case {
        caches: "other",
        ..complete(&json!({}))
    };
    assert_eq!(unpinned.starts(), None);
}

#[test]
fn a_missing_worker_has_a_minute_to_return() {
    let missing = Case {
        workers: 1,
        caches: "fewer",
        ..complete(&json!({"pin": true}))
    };
    assert_eq!(missing.said(), "Accepted !Settled !Waiting !Healthy");
    assert_eq!(missing.plan().requeue_after, Some(Duration::from_mins(1)));
    assert!(missing.at("2026-01-10T02:46:00Z").starts().is_some());
}

#[test]
fn a_run_without_files_is_not_complete_and_follows_a_corrected_uri() {
    let after_empty = |run: &str| {
        let mut ended = warmup(run, Some(ENDED), 0, 0);
        ended.progress.files_total = 0;
        Case::new(&json!({})).knows(ended)
    };
    let empty = || after_empty(&after_empty("g3").starts().unwrap());
    assert_eq!(empty().said(), "Accepted !Settled !NoFiles !Healthy");
    assert_eq!(empty().plan().status.loaded_as_of, None);
    let mut corrected = empty();
    corrected.dataset.as_mut().unwrap().spec.mounts[0].uri = "s3://b/input".to_owned();
    assert!(corrected.starts().is_some());
}

#[test]
fn a_run_waits_for_its_file() {
    let case = || Case::new(&json!({"waitFor": "day=31/_SUCCESS"}));
    let Some(Call::Start(request)) = case().plan().call else {
        panic!("no run starts");
    };
    assert_eq!(request.wait_for, "/ns/d/day=31/_SUCCESS");
    let refused = case().tried(Call::Start(request), Some((99, Code::Busy)));
    assert_eq!(
        refused.said(),
        "!WaitingForFile !Waiting !Waiting !NotReady"
    );
    assert_eq!(refused.plan().requeue_after, Some(FILE_POLL));
}

#[test]
fn a_pod_that_comes_after_the_start_of_the_run_has_it_repeated() {
    let with_pod = |created| Case {
        newest_pod: Some(created),
        ..complete(&json!({}))
    };
    assert_eq!(with_pod("2026-01-10T01:59:59Z").starts(), None);
    for created in ["2026-01-10T02:00:00Z", ENDED] {
        assert_eq!(with_pod(created).starts().as_deref(), Some("g3-r1"));
        // Older pods need not wait for it.
        let as_of = with_pod(created).plan().status.loaded_as_of;
        assert_eq!(as_of, Some(Time(at("2026-01-10T02:00:00Z"))));
    }
    assert_eq!(with_pod(NOW).starts(), None, "not within the same second");
    let second = Duration::from_secs(1);
    assert_eq!(with_pod(NOW).plan().requeue_after, Some(second));
    let scheduled = Case {
        newest_pod: Some(ENDED),
        ..nightly()
    };
    let scheduled =
        scheduled.status(json!({"observedGeneration": 3, "nextRunTime": "2026-01-11T02:30:00Z"}));
    assert_eq!(scheduled.starts(), None, "the first run keeps its time");
    let scheduled = scheduled.knows(warmup("g3-t5", Some(ENDED), 10, 0));
    assert_eq!(scheduled.starts().as_deref(), Some("g3-t5-r1"));
}
