//! The connections that carry bytes to and from one worker. Clouds limit the rate of each, and a core encrypts only one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

const MAX_LANES: usize = 8;
/// Bytes under way with which a connection is busy.
const BUSY: u64 = 256 << 10;
/// A connection is closed if it was not chosen for this long.
pub(crate) const IDLE: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Lanes<C>(Vec<Lane<C>>);

#[derive(Debug)]
struct Lane<C> {
    connection: C,
    load: Arc<AtomicU64>,
    used: Instant,
}

/// Counts the bytes of a call against its connection, until it is dropped.
#[derive(Debug)]
pub(crate) struct Load(Arc<AtomicU64>, u64);

impl Drop for Load {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

impl<C: Clone> Lanes<C> {
    pub(crate) fn new() -> Lanes<C> {
        Lanes(Vec::new())
    }

    /// The first connection that is not busy, else a new one, else the least busy.
    pub(crate) fn choose(
        &mut self,
        bytes: u64,
        now: Instant,
        connect: impl FnOnce() -> C,
    ) -> (C, Load) {
        if self.0.len() < MAX_LANES && self.0.iter().all(|lane| lane.load.load(Relaxed) >= BUSY) {
            self.0.push(Lane {
                connection: connect(),
                load: Arc::default(),
                used: now,
            });
        }
        let lane = self
            .0
            .iter_mut()
            .min_by_key(|lane| lane.load.load(Relaxed) / BUSY)
            .expect("there is at least one");
        lane.used = now;
        lane.load.fetch_add(bytes, Relaxed);
        (lane.connection.clone(), Load(lane.load.clone(), bytes))
    }

    /// Calls that are under way keep their connection.
    pub(crate) fn close_idle(&mut self, now: Instant) {
        self.0
            .retain(|lane| now.saturating_duration_since(lane.used) < IDLE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_follow_the_load() {
        let (mut lanes, now) = (Lanes::new(), Instant::now());
        let (chosen, loads): (Vec<_>, Vec<_>) =
            (0..10).map(|new| lanes.choose(BUSY, now, || new)).unzip();
        assert_eq!(chosen, [0, 1, 2, 3, 4, 5, 6, 7, 0, 1]);
        drop(loads);
        let small = [(); 3].map(|()| lanes.choose(4096, now + IDLE, || 99));
        assert!(small.iter().all(|(lane, _)| *lane == 0));
        lanes.close_idle(now + IDLE);
        assert_eq!(lanes.0.len(), 1);
    }
}
