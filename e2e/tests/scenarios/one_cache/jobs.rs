//! `forebay jobs`.

use super::{Cluster, MIB};
use crate::{
    world::{World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use serde_json::Value;
use std::path::Path;

fn jobs(mount: &Path, args: &[&str]) -> Forebay {
    Forebay::new("jobs").unwrap().args(args).arg(mount)
}

/// The newest job of a kind, once it is in this state.
pub(crate) fn when(mount: &Path, kind: &str, state: &str) -> Value {
    let mut found = None;
    eventually(&format!("a {kind} is {state}"), PATIENCE, || {
        let lines = jobs(mount, &["list", "--json"]).output().unwrap();
        let mut jobs = lines.lines().map(|line| line.parse::<Value>().unwrap());
        found = jobs.rfind(|job| job["kind"] == kind);
        found.as_ref().is_some_and(|job| job["state"] == state)
    });
    found.unwrap()
}

pub(crate) fn cancel(mount: &Path, job: &Value) {
    let id = job["id"].to_string();
    let said = jobs(mount, &["cancel", &id]).output().unwrap();
    assert_eq!(said, format!("job {id} is cancelled\n"));
}

#[test]
fn loads_and_warm_ups_are_listed_and_can_be_cancelled() {
    let world = World::new();
    world.put("set/quick", 1, MIB);
    world.put("set/slow", 2, MIB);
    let cluster = Cluster::start(world, 1, 64 * MIB, &[]);
    let mount = cluster.at(0, "");
    let hold = Fault::new(Effect::Hold).on(Op::Get).below("set/slow");
    let _hold = cluster.world.server.inject(hold);

    let mut load = cluster.command("fs", &["load", "/set"]).spawn().unwrap();
    eventually("one file is loaded", PATIENCE, || {
        when(&mount, "load", "running")["files_done"] == 1
    });
    let table = jobs(&mount, &["list"]).output().unwrap();
    assert!(
        table.contains("load  running    1/2") && table.contains("/set"),
        "{table}"
    );
    cancel(&mount, &when(&mount, "load", "running"));
    assert_eq!(load.wait(PATIENCE).unwrap().code(), Some(1));
    assert!(load.stderr().contains("was cancelled"), "{}", load.stderr());

    let spec = v1::WarmupSpec {
        path: "/set".into(),
        follow: true,
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("set", "1", spec.clone());
    cancel(&mount, &when(&mount, "warm-up", "running"));
    // The operator repeats its request.
    cluster.warm_up("set", "1", spec);
    when(&mount, "warm-up", "cancelled");
    assert!(!jobs(&mount, &["list"]).output().unwrap().contains("follow"));

    let refusal = jobs(&mount, &["cancel", "7"]).output().unwrap_err();
    assert!(
        refusal.to_string().contains("there is no job 7"),
        "{refusal}"
    );
}

#[test]
fn a_warm_up_that_cannot_fit_counts_what_stayed_and_names_the_limit() {
    let world = World::new();
    super::fill(&world, "set", 64, 2 * MIB);
    let cluster = Cluster::start(world, 1, 64 * MIB, &[]);
    let spec = v1::WarmupSpec {
        path: "/set".into(),
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("set", "1", spec);
    let job = when(&cluster.at(0, ""), "warm-up", "failed");
    assert!(job["bytes_done"].as_u64().unwrap() <= 64 * MIB, "{job}");
    let reason = job["failures"][0]["reason"].as_str().unwrap();
    assert!(reason.contains("the tiers hold 64"), "{reason}");
}
