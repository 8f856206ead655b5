//! Runs the eviction policy on a sample of the files, at several sizes of the cache. Pure.

use super::Use;
use forebay_cache::{
    PolicyKind,
    policy::{self, Request, Role, SimulatedTier},
};
use forebay_proto::v1::Prediction;
use forebay_types::FileId;
use xxhash_rust::xxh3::xxh3_64;

/// The simulated sizes, in percent of the real one.
const PERCENTS: [u32; 4] = [50, 100, 200, 400];
/// The sample is halved when a simulation has more files.
const MAX_FILES: usize = 8_192;

pub(super) struct Sample {
    /// One in 2^`shift` files belongs to it.
    shift: u32,
    capacity: u64,
    caches: [(SimulatedTier, Prediction); 4],
}

fn is_sampled(id: FileId, shift: u32) -> bool {
    xxh3_64(&id.ino.0.to_le_bytes()).trailing_zeros() >= shift
}

impl Sample {
    pub(super) fn new(kind: PolicyKind) -> Sample {
        let cache = |percent| {
            (
                SimulatedTier::new(policy::new(kind), 0),
                Prediction {
                    percent,
                    ..Prediction::default()
                },
            )
        };
        Sample {
            shift: 0,
            capacity: 0,
            caches: PERCENTS.map(cache),
        }
    }

    pub(super) fn resize(&mut self, capacity: u64) {
        self.capacity = capacity;
        for (tier, prediction) in &mut self.caches {
            tier.resize(((capacity / 100) >> self.shift).saturating_mul(prediction.percent.into()));
        }
    }

    pub(super) fn contains(&self, id: FileId) -> bool {
        is_sampled(id, self.shift)
    }

    /// Records the use of a file of the sample. A load fills the caches, and no reader waits for its fetch.
    pub(super) fn record(&mut self, request: Request, by: Use) {
        let is_open = matches!(by, Use::Open { .. });
        for (tier, prediction) in &mut self.caches {
            let is_fetched =
                !tier.read(request) && request.entry.role == Role::Home && by != Use::Load;
            prediction.opens += u64::from(is_open) << self.shift;
            prediction.fetches += u64::from(is_fetched) << self.shift;
        }
        if self.caches.iter().any(|(tier, _)| tier.files() > MAX_FILES) {
            self.shift += 1;
            for (tier, _) in &mut self.caches {
                tier.retain(|id| is_sampled(id, self.shift));
            }
            self.resize(self.capacity);
        }
    }

    pub(super) fn predictions(&self) -> Vec<Prediction> {
        self.caches
            .iter()
            .map(|(_, prediction)| *prediction)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::{ContentVersion, Ino, MountId};

    #[test]
    fn a_sample_predicts_what_all_files_would_do_at_twice_the_size() {
        const FILES: u64 = 100_000;
        let capacity = FILES * 4096 / 5;
        let kind = PolicyKind::Steady;
        let skewed = |n: u64| (xxh3_64(&n.to_be_bytes()) % FILES).pow(3) / FILES.pow(2);
        for workload in [|n| n % FILES, skewed] {
            let mut sample = Sample::new(kind);
            let mut whole = SimulatedTier::new(policy::new(kind), 2 * capacity);
            sample.resize(capacity);
            let mut fetches = 0;
            for n in 0..4 * FILES {
                let id = FileId {
                    ino: Ino(workload(n)),
                    version: ContentVersion(1),
                };
                let entry = policy::Entry {
                    weight: 4096,
                    mount: MountId(1),
                    role: Role::Home,
                    is_requested: false,
                };
                fetches += u64::from(!whole.read(Request { id, entry }));
                if sample.contains(id) {
                    sample.record(Request { id, entry }, Use::Open { is_whole: false });
                }
            }
            let twice = sample.predictions()[2];
            let predicted = twice.fetches as f64 / twice.opens as f64;
            let real = fetches as f64 / (4 * FILES) as f64;
            assert!(
                sample.shift >= 3 && (predicted - real).abs() < 0.05,
                "{predicted} for {real}"
            );
        }
    }
}
