//! The seeds that `make simulate` asks for.

use std::{ops::Range, time::Duration};

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// Reads `SEED`, or `FROM` and `SEEDS`, and the time limit in `MINUTES`. Without them, `count` seeds follow a random one.
pub fn asked_for(count: u64) -> (Range<u64>, Duration) {
    if let Some(seed) = number("SEED") {
        return (seed..seed + 1, Duration::MAX);
    }
    let first = number("FROM").unwrap_or_else(|| fastrand::u32(..).into());
    let minutes = number("MINUTES");
    let count = number("SEEDS").unwrap_or(minutes.map_or(count, |_| u32::MAX.into()));
    let limit = minutes.map_or(Duration::MAX, Duration::from_mins);
    (first..first + count, limit)
}
