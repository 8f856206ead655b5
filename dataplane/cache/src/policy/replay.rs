//! Replays requests through a policy, without disks.

use super::{Entry, Policy};
use crate::{file::map::FileMap, tier::watermark::Watermarks};
use forebay_types::FileId;

/// The defaults of a worker.
const WATERMARKS: Watermarks = Watermarks {
    high: 0.95,
    low: 0.90,
};

/// An open of a file that is then read completely.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub id: FileId,
    pub entry: Entry,
}

/// A tier with the default watermarks that evicts whole files.
pub struct SimulatedTier {
    policy: Box<dyn Policy>,
    /// The weights of the cached files.
    files: FileMap<u64>,
    capacity: u64,
    used: u64,
}

impl SimulatedTier {
    /// An empty tier of `capacity` bytes.
    pub fn new(policy: Box<dyn Policy>, capacity: u64) -> SimulatedTier {
        SimulatedTier {
            policy,
            files: FileMap::default(),
            capacity,
            used: 0,
        }
    }

    /// The number of cached files.
    pub fn files(&self) -> usize {
        self.policy.len()
    }

    /// Takes effect with the next file that is added.
    pub fn resize(&mut self, capacity: u64) {
        self.capacity = capacity;
    }

    /// Drops the other files, as if they had never been read.
    pub fn retain(&mut self, is_kept: impl Fn(FileId) -> bool) {
        self.files.retain(|id, weight| {
            if !is_kept(*id) {
                self.policy.remove(*id);
                self.used -= *weight;
            }
            is_kept(*id)
        });
    }

    /// Returns whether the file was cached.
    pub fn read(&mut self, Request { id, entry }: Request) -> bool {
        self.policy.touch(id);
        if self.files.insert(id, entry.weight).is_some() {
            return true;
        }
        self.policy.weigh(id, entry);
        self.used += entry.weight;
        let [high, low] =
            [WATERMARKS.high, WATERMARKS.low].map(|it| (self.capacity as f64 * it) as u64);
        let mut goes_on = self.used > high;
        while goes_on && self.used > low {
            let victims = self.policy.victims(self.used - low, &mut |_| true);
            for victim in &victims.files {
                self.used -= self.files.remove(victim).unwrap_or(0);
            }
            goes_on = victims.more;
        }
        false
    }
}

/// The share of the requested bytes that were cached.
pub fn replay(tier: &mut SimulatedTier, requests: &[Request]) -> f64 {
    let (mut hit, mut all) = (0, 0);
    for request in requests {
        hit += request.entry.weight * u64::from(tier.read(*request));
        all += request.entry.weight;
    }
    hit as f64 / all.max(1) as f64
}
