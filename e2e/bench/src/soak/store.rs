//! The object stores of the datasets, and the programs that change them.

use super::{history::Version, place::Dataset, scene::Scene};
use forebay_testkit::s3::{Backend, Memory, Missing, Query, S3Server};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use std::{
    io,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

/// The directories of a dataset that are listed and read. Nothing ever changes in the first one.
pub(super) const DIRECTORIES: [&str; 3] = ["still", "one", "two"];
/// An object far larger than all caches.
pub(super) const COLD: &str = "cold/big";
const COLD_SIZE: u64 = 8 << 30;
/// Objects of a directory in which nothing changes, and most of one in which all do.
const STILL: u64 = 6;
const SLOTS: u64 = 12;
/// Bytes of an object: below a page and above.
const SIZES: RangeInclusive<u64> = 20_000..=2_500_000;
/// Between two changes of a dataset, in milliseconds.
const PAUSE: RangeInclusive<u64> = 300..=1_500;

/// A bucket and its server.
pub(super) struct Store {
    pub(super) server: S3Server,
    dataset: Dataset,
    objects: Arc<Memory>,
    numbers: Arc<AtomicU64>,
}

impl Store {
    /// Serves a filled bucket. `numbers` counts the versions of all buckets.
    pub(super) fn start(
        scene: &Scene,
        dataset: Dataset,
        numbers: &Arc<AtomicU64>,
    ) -> anyhow::Result<Store> {
        let objects = Arc::new(Memory::new(&[&dataset.name()]));
        let backend: Arc<dyn Backend> = objects.clone();
        let store = Store {
            server: S3Server::start(backend, None)?,
            dataset,
            objects,
            numbers: Arc::clone(numbers),
        };
        let writer = store.writer(0);
        writer.put(scene, COLD, COLD_SIZE)?;
        for directory in DIRECTORIES {
            let count = if directory == DIRECTORIES[0] {
                STILL
            } else {
                SLOTS
            };
            for slot in 0..count {
                // Sizes differ, so that one of them tells the version.
                let size = SIZES.end() - 200_000 * slot;
                writer.put(scene, &key(directory, slot), size)?;
            }
        }
        Ok(store)
    }

    pub(super) fn get(&self, key: &str) -> Option<Vec<u8>> {
        let found = self.objects.open(&self.dataset.name(), key).ok()?;
        found.content.bytes(0..found.meta.size).ok()
    }

    /// The number of conflict copies below a prefix.
    pub(super) fn conflicts(&self, prefix: String) -> anyhow::Result<u64> {
        let query = Query {
            prefix,
            delimiter: None,
            after: None,
            limit: usize::MAX,
        };
        let objects = self.objects.list(&self.dataset.name(), &query)?.objects;
        let conflicts = objects.iter().filter(|(key, _)| key.contains(".conflict-"));
        Ok(conflicts.count() as u64)
    }

    /// A program that changes the bucket.
    pub(super) fn writer(&self, seed: u64) -> Writer {
        Writer {
            dataset: self.dataset,
            objects: Arc::clone(&self.objects),
            numbers: Arc::clone(&self.numbers),
            rng: SmallRng::seed_from_u64(seed),
        }
    }
}

fn key(directory: &str, slot: u64) -> String {
    format!("{directory}/f{slot:02}")
}

/// Puts, replaces and removes objects of one bucket.
pub(super) struct Writer {
    dataset: Dataset,
    objects: Arc<Memory>,
    numbers: Arc<AtomicU64>,
    rng: SmallRng,
}

impl Writer {
    /// Changes objects until the run ends.
    pub(super) fn run(mut self, scene: &Scene) -> io::Result<()> {
        while !scene.has_ended() {
            let directory = DIRECTORIES[self.rng.random_range(1..DIRECTORIES.len())];
            // The first one stays: without any object there is no directory.
            let slot = self.rng.random_range(0..SLOTS);
            let key = key(directory, slot);
            let there = scene.history(self.dataset).read().last(&key).is_some();
            if there && slot > 0 && self.rng.random_ratio(1, 3) {
                self.change(scene, &key, None)?;
            } else {
                let size = self.rng.random_range(SIZES);
                self.put(scene, &key, size)?;
            }
            thread::sleep(Duration::from_millis(self.rng.random_range(PAUSE)));
        }
        Ok(())
    }

    fn put(&self, scene: &Scene, key: &str, size: u64) -> io::Result<()> {
        let number = self.numbers.fetch_add(1, Ordering::Relaxed);
        self.change(scene, key, Some(Version { number, size }))
    }

    fn change(&self, scene: &Scene, key: &str, version: Option<Version>) -> io::Result<()> {
        let history = scene.history(self.dataset);
        history.write().begin(key, version, scene.now());
        let bucket = self.dataset.name();
        let changed: Result<(), Missing> = match version {
            Some(version) => self
                .objects
                .put(&bucket, key, version.content())
                .map(|_| ()),
            None => self.objects.delete(&bucket, key),
        };
        history.write().end(key, scene.now());
        changed.map_err(io::Error::other)
    }
}
