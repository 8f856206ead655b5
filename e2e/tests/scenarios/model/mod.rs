//! Random programs in writable mounts: on [one node](one_node) against a local directory, and on [two](two_nodes) against
//! the promises. A program that fails is shrunk, and printed call by call.
//!
//! The tests here use `forebay local`, and those in `node::model` a cluster. They run the seeds from `SEED` (0) on, until
//! `RUNS` programs have passed or `SECONDS` are over. `make model` starts with a new seed.

pub(crate) mod bed;
mod ledger;
pub(crate) mod one_node;
pub(crate) mod processes;
mod promises;
pub(crate) mod steps;
pub(crate) mod two_nodes;

use crate::{
    store::Store,
    writing::{BACK, THROUGH},
};
use bed::{Bed, OneMachine};
use processes::Outcome;
use std::{
    cell::RefCell,
    env, thread,
    time::{Duration, Instant},
};
use steps::{Call, Step, program};

/// Programs of each test in `make test`.
const RUNS: u64 = 4;
/// Programs that one bed runs. The store of the tests keeps their files in memory.
const USES: u64 = 20;
/// Includes the time after which another worker uploads the files of a lost node.
const PATIENCE: Duration = Duration::from_secs(30);

/// `Err`: the promise that is broken.
pub(crate) type Verdict = Result<(), String>;

/// The calls of a program so far, with their outcomes.
#[derive(Default)]
pub(crate) struct History(RefCell<Vec<String>>);

impl History {
    fn note(&self, who: &str, call: &str, outcome: &Outcome) {
        let (Ok(outcome) | Err(outcome)) = outcome;
        self.note_event(&format!("{who}: {call} -> {outcome}"));
    }

    fn note_event(&self, event: &str) {
        self.0.borrow_mut().push(event.to_owned());
    }
}

fn await_within(patience: Duration, check: impl Fn() -> Verdict) -> Verdict {
    let begun = Instant::now();
    loop {
        match check() {
            Err(_) if begun.elapsed() < patience => thread::park_timeout(Duration::from_millis(20)),
            verdict => return verdict,
        }
    }
}

fn await_verdict(check: impl Fn() -> Verdict) -> Verdict {
    await_within(PATIENCE, check)
}

fn setting(name: &str) -> Option<u64> {
    let value = env::var(name).ok().filter(|value| !value.is_empty())?;
    Some(
        value
            .parse()
            .unwrap_or_else(|_| panic!("{name} is no number")),
    )
}

/// A failure of [`search`].
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) steps: Vec<Step>,
    pub(crate) report: String,
}

/// Runs a program in a new directory of a bed.
pub(crate) type Runner = fn(&mut dyn Bed, &str, &[Step], &History) -> Verdict;

/// Leaves out ever smaller runs of steps, as long as the program still fails.
fn shrink(mut found: Found, mut attempt: impl FnMut(Vec<Step>) -> Option<Found>) -> Found {
    let limit = Duration::from_secs(setting("SHRINK_SECONDS").unwrap_or(120));
    let begun = Instant::now();
    for length in [32, 16, 8, 4, 2, 1, 1] {
        let mut end = found.steps.len();
        while end > 0 && begun.elapsed() < limit {
            let start = end.saturating_sub(length);
            let fewer = [&found.steps[..start], &found.steps[end..]].concat();
            found = attempt(fewer).unwrap_or(found);
            end = start;
        }
    }
    found
}

/// Returns the first program of `calls` that fails, as short as it can be made.
pub(crate) fn search<B: Bed>(
    start: impl Fn() -> B,
    calls: &[(Call, usize)],
    run: Runner,
) -> Option<Found> {
    let mut kept = None;
    let mut number = 0;
    let mut attempt = |steps: Vec<Step>| {
        number += 1;
        let reused = kept.take().filter(|_| number % USES != 0);
        let mut bed = reused.unwrap_or_else(&start);
        let history = History::default();
        let verdict = run(&mut bed, &format!("run{number}"), &steps, &history);
        kept = Some(bed).filter(Bed::is_usable);
        let report = format!("{}\nbut {}", history.0.take().join("\n"), verdict.err()?);
        Some(Found { steps, report })
    };
    let first = setting("SEED").unwrap_or(0);
    let begun = Instant::now();
    let limit = setting("SECONDS").map(Duration::from_secs);
    let runs = setting("RUNS").or(limit.map(|_| u64::MAX)).unwrap_or(RUNS);
    let seeds = (first..first.saturating_add(runs))
        .take_while(|_| limit.is_none_or(|limit| begun.elapsed() < limit));
    for seed in seeds {
        if let Some(found) = attempt(program(calls, seed)) {
            let Found { steps, report } = shrink(found, attempt);
            let report = format!("SEED={seed} fails:\n{report}");
            return Some(Found { steps, report });
        }
    }
    println!("{number} programs from SEED={first} on have passed");
    None
}

pub(crate) fn check<B: Bed>(start: impl Fn() -> B, calls: &[(Call, usize)], run: Runner) {
    if let Some(found) = search(start, calls, run) {
        panic!("{}", found.report);
    }
}

fn check_one_machine(store: impl Fn() -> Store) {
    check(
        || OneMachine::start(store()),
        &one_node::CALLS,
        one_node::run,
    );
}

#[test]
fn a_mount_that_writes_through_behaves_like_a_disk() {
    check_one_machine(|| Store::bucket(THROUGH));
    check_one_machine(|| Store::directory(THROUGH));
}

#[test]
fn a_mount_that_writes_back_behaves_like_a_disk() {
    check_one_machine(|| Store::bucket(BACK));
    check_one_machine(|| Store::directory(BACK));
}

#[test]
fn a_scratch_mount_behaves_like_a_disk() {
    check_one_machine(Store::scratch);
}
