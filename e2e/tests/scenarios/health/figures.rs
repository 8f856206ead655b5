//! Figures mean what they say.

use super::bed::Bed;
use crate::world::eventually;
use forebay_testkit::s3::{Effect, Fault, Op};
use std::time::Duration;

const MIB: u64 = 1 << 20;
const PATIENCE: Duration = Duration::from_mins(1);

fn fs(bed: &Bed, args: &str) -> String {
    bed.command("fs").args(args.split(' ')).output().unwrap()
}

#[test]
fn outdated_versions_do_not_count_as_cached() {
    let bed = Bed::start("s3://data");
    let put = |name: &str, seed| bed.world.put(name, seed, MIB);
    put("d/kept", 1);
    put("d/replaced", 2);
    fs(&bed, "load /");
    let await_cached = |bytes: u64| {
        eventually("the share is right", PATIENCE, || {
            bed.console("datasets")["rows"][0]["unique_bytes"] == bytes
        });
    };
    await_cached(2 * MIB);
    put("d/replaced", 3);
    fs(&bed, "sync /d");
    await_cached(MIB);
    let directory = &bed.console("files?path=/")["entries"][0];
    assert_eq!(
        [&directory["size"], &directory["cached_bytes"]],
        [2 * MIB, MIB]
    );
}

#[test]
fn a_load_whose_files_fail_is_not_done() {
    let bed = Bed::start("s3://data");
    bed.world.put("file", 1, MIB);
    let _denied = bed
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get));
    bed.command("fs").args(["load", "/"]).output().unwrap_err();
    eventually("it has failed", PATIENCE, || {
        bed.console("jobs")["rows"][0]["state"] == "failed"
    });
}

#[test]
fn free_names_the_worker_that_it_skips() {
    let bed = Bed::start("--workers=2 s3://data");
    let address = bed.kill("worker", |_| true).address.unwrap();
    bed.await_at("report", "WorkersDown", true);
    let freed = fs(&bed, "free /");
    assert!(
        freed.contains("down") && freed.contains(&address),
        "{freed}"
    );
    let first = &bed.console("workers")["rows"][0];
    assert!(first["name"].as_str().unwrap().starts_with(&address));
    assert_eq!(first["state"], "missing");
}

#[test]
fn a_load_of_names_has_loaded_no_bytes() {
    let bed = Bed::start("s3://data");
    bed.world.put("file", 1, MIB);
    let listed = fs(&bed, "load --metadata-only /");
    assert!(listed.contains("1.0 MiB"), "{listed}");
    let job = &bed.console("jobs")["rows"][0];
    assert_eq!([&job["files_done"], &job["bytes_done"]], [1, 0]);
}
