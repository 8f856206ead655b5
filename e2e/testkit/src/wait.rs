//! Waiting for what other processes bring about.

use anyhow::ensure;
use std::{
    thread,
    time::{Duration, Instant},
};

pub(crate) const PATIENCE: Duration = Duration::from_mins(1);

pub(crate) fn wait(what: &str, is_done: impl Fn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let end = Instant::now() + PATIENCE;
    while !is_done()? {
        ensure!(Instant::now() < end, "not within {PATIENCE:?}: {what}");
        thread::park_timeout(Duration::from_millis(20));
    }
    Ok(())
}
