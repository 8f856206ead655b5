//! Decides when a request is so much slower than others that another connection would finish it first.

use std::time::Duration;

/// No request is given up sooner, because any connection may lose packets for a moment.
const GRACE: Duration = Duration::from_secs(2);
/// A request may take this many times as long as its peers.
const TOLERANCE: f64 = 20.0;
/// The weight that earlier requests keep when one is added.
const DECAY: f64 = 0.95;

/// How fast the latest requests to one store have delivered their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    bytes: f64,
    seconds: f64,
}

impl Pace {
    /// How often one range is requested again. A store that has become slow for all is not helped by more.
    pub const MAX_REPEATS: u32 = 3;

    /// Records a request that was waited for so long in all.
    pub fn finished(&mut self, bytes: u64, waited: Duration) {
        self.bytes = self.bytes * DECAY + bytes as f64;
        self.seconds = self.seconds * DECAY + waited.as_secs_f64();
    }

    /// How long in all a request may be waited for that has delivered `received` bytes. `None`: it has no peers.
    pub fn patience(&self, received: u64) -> Option<Duration> {
        let usual = received as f64 * self.seconds / self.bytes;
        Some(GRACE.saturating_add(Duration::try_from_secs_f64(TOLERANCE * usual).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_far_behind_its_peers_runs_out_of_time() {
        let mut pace = Pace::default();
        assert_eq!([0, 1_000].map(|bytes| pace.patience(bytes)), [None; 2]);
        pace.finished(1 << 20, Duration::from_secs(1));
        assert_eq!(pace.patience(0), Some(GRACE));
        assert_eq!(pace.patience(1 << 19), Some(Duration::from_secs(12)));
    }
}
