//! The namespace, its jobs and its clients on a paused clock, with stores that are as slow and careless as real ones
//! (`docs/internals/simulation.md`).

#![expect(clippy::unwrap_used, reason = "a test")]

mod bugs;
mod chance;
mod cluster;
mod examples;
mod scenario;
mod store;
mod tables;
mod users;
mod workers;
mod writer;

use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// Runs work on a new paused clock. Returns its result and all that has happened.
fn simulate<T>(seed: u64, work: impl AsyncFnOnce() -> T) -> (T, Vec<String>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        chance::start(seed);
        (work().await, chance::take_trace())
    })
}

/// `of`: the name of the scenario for `make simulate`.
fn run(
    of: &str,
    scenario: impl AsyncFn() -> Result<(), String>,
    seeds: Range<u64>,
    limit: Duration,
) {
    let started = Instant::now();
    let is_alone = seeds.end - seeds.start == 1;
    let mut failed = Vec::new();
    let mut count = 0;
    for seed in seeds.take_while(|_| started.elapsed() < limit) {
        let (verdict, trace) = simulate(seed, &scenario);
        if is_alone {
            println!("{}", trace.join("\n"));
        }
        if let Err(why) = verdict {
            println!("seed {seed}: {why} ({})", trace[0].trim());
            failed.push(seed);
        }
        count += 1;
        if count % 1_000 == 0 {
            println!("{count} seeds, {} failed", failed.len());
        }
    }
    println!("{count} seeds in {:.0?}", started.elapsed());
    assert!(
        failed.is_empty(),
        "{} seeds have failed: see one with 'make simulate OF={of} SEED={}'",
        failed.len(),
        failed[0]
    );
}

#[test]
fn the_fixed_seeds_keep_all_rules() {
    run("stores", scenario::run, 0..1_500, Duration::MAX);
    for rare in [9_090, 32_833, 46_910, 56_452, 60_082, 104_712, 127_067] {
        run("stores", scenario::run, rare..rare + 1, Duration::MAX);
    }
}

#[test]
fn a_seed_decides_everything() {
    for seed in 0..200 {
        let stores = |seed| simulate(seed, scenario::run);
        assert_eq!(stores(seed), stores(seed), "seed {seed}");
        assert_ne!(stores(seed), stores(seed + 1));
    }
    for seed in 0..50 {
        let tables = |seed| simulate(seed, tables::run);
        assert_eq!(tables(seed), tables(seed), "seed {seed}");
    }
}

#[test]
fn no_commit_is_lost_and_no_query_is_stale() {
    run("tables", tables::run, 0..300, Duration::MAX);
    // An upload creates the directory of a key while the store answers a HEAD for that.
    run("tables", tables::run, 1_420..1_421, Duration::MAX);
}

#[test]
#[ignore = "make simulate"]
fn more_seeds_of_stores() {
    run_more("stores", scenario::run);
}

#[test]
#[ignore = "make simulate"]
fn more_seeds_of_tables() {
    run_more("tables", tables::run);
}

/// Runs the seeds that the environment names.
fn run_more(of: &str, scenario: impl AsyncFn() -> Result<(), String>) {
    let (seeds, limit) = forebay_testkit::seeds::asked_for(10_000);
    run(of, scenario, seeds, limit);
}
