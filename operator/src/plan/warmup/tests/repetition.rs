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
fn a_pod_that_comes_after_the_run_has_it_repeated() {
    let with_pod = |created| Case {
        newest_pod: Some(created),
        ..complete(&json!({}))
    };
    assert_eq!(with_pod(ENDED).starts(), None);
    assert_eq!(with_pod(NOW).starts().as_deref(), Some("g3-r1"));
    let scheduled = Case {
        newest_pod: Some(NOW),
        ..nightly()
    };
    let scheduled =
        scheduled.status(json!({"observedGeneration": 3, "nextRunTime": "2026-01-11T02:30:00Z"}));
    assert_eq!(scheduled.starts(), None, "the first run keeps its time");
    let scheduled = scheduled.knows(warmup("g3-t5", Some(ENDED), 10, 0));
    assert_eq!(scheduled.starts().as_deref(), Some("g3-t5-r1"));
}
