//! The time, the random numbers and the trace of the simulation that runs on this thread.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};
use tokio::time::{Instant, sleep};

thread_local! {
    static STATE: RefCell<(Instant, Vec<String>)> = RefCell::new((Instant::now(), Vec::new()));
    static DRAWN: Cell<u32> = const { Cell::new(0) };
}

pub(crate) fn start(seed: u64) {
    fastrand::seed(seed);
    DRAWN.set(0);
    STATE.set((Instant::now(), Vec::new()));
}

pub(crate) fn now() -> Duration {
    STATE.with_borrow(|(start, _)| start.elapsed())
}

pub(crate) fn now_ns() -> i64 {
    (Duration::from_hours(500_000) + now()).as_nanos() as i64
}

pub(crate) fn trace(text: &str) {
    let line = format!("{:9.3} {text}", now().as_secs_f64());
    STATE.with_borrow_mut(|(_, lines)| lines.push(line));
}

pub(crate) fn take_trace() -> Vec<String> {
    STATE.with_borrow_mut(|(_, lines)| std::mem::take(lines))
}

/// A number that this run has not had.
pub(crate) fn unique() -> u128 {
    u128::from(DRAWN.replace(DRAWN.get() + 1)) << 96
}

pub(crate) fn one_in(n: u32) -> bool {
    fastrand::u32(..n) == 0
}

pub(crate) fn pick<T: Copy>(all: &[T]) -> T {
    all[fastrand::usize(..all.len())]
}

pub(crate) async fn up_to(ms: u64) {
    sleep(Duration::from_millis(fastrand::u64(1..=ms))).await;
}

/// The way of a message.
pub(crate) async fn travel() {
    up_to(if one_in(40) { 600 } else { 10 }).await;
}
