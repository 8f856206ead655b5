//! Real volumes, workers and a master in one process, under programs that a seed decides (`docs/internals/simulation.md`).

#![expect(clippy::unwrap_used, reason = "a test")]

mod checker;
mod cluster;
mod kernel;
mod process;
mod program;
#[expect(dead_code, reason = "no program exchanges names")]
#[path = "../../../fuse/src/fs/replaced_directories.rs"]
mod replaced_directories;
mod round;
mod store;

use futures::{StreamExt as _, stream};
use program::Round;
use std::{
    ops::Range,
    time::{Duration, Instant},
};
use tracing_subscriber::EnvFilter;

/// Rounds that run at the same time. Each waits for timers during a part of its time.
const AT_ONCE: usize = 2;

async fn run(seeds: Range<u64>, limit: Duration) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("off"));
    let log = tracing_subscriber::fmt().with_env_filter(filter);
    let _ = log.with_ansi(false).with_thread_names(true).try_init();
    let started = Instant::now();
    let seeds = seeds.take_while(|_| started.elapsed() < limit);
    let rounds = stream::iter(seeds).map(|seed| async move {
        let round = Round::of(seed);
        let trouble = format!(
            "{:?}, killed: {:?}, faults: {}",
            round.mode,
            round.victim,
            round.faults.is_some()
        );
        let programs = round.programs.len();
        let begun = Instant::now();
        let broken = round::run(round).await;
        let time = begun.elapsed();
        println!(
            "seed {seed} ({trouble}): {} of {programs} programs fail, {time:.0?}",
            broken.len()
        );
        for rule in &broken {
            println!("{rule}");
        }
        (seed, programs, broken.is_empty())
    });
    let mut rounds: Vec<_> = rounds.buffer_unordered(AT_ONCE).collect().await;
    let programs: usize = rounds.iter().map(|(_, programs, _)| programs).sum();
    println!("{programs} programs in {:.0?}", started.elapsed());
    rounds.retain(|(.., has_passed)| !has_passed);
    if let Some((seed, ..)) = rounds.first() {
        panic!(
            "{} seeds have failed: repeat one with 'make simulate OF=writing SEED={seed}'",
            rounds.len()
        );
    }
}

#[tokio::test]
async fn the_fixed_seeds_keep_all_rules() {
    run(0..9, Duration::MAX).await;
}

#[tokio::test]
#[ignore = "make simulate"]
async fn more_seeds_of_writing() {
    let (seeds, limit) = forebay_testkit::seeds::asked_for(100);
    run(seeds, limit).await;
}
