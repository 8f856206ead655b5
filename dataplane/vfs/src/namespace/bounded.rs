//! Cached answers, each with its lease, in tables that are bounded in bytes.

use forebay_types::{Attr, FileRef, Ino, Name};
use quick_cache::{
    DefaultHashBuilder, Equivalent, OptionsBuilder, Weighter,
    sync::{Cache, DefaultLifecycle},
};
use std::{hash::Hash, time::Instant};

/// What names the bytes of a file.
#[derive(Clone)]
pub(super) struct KnownFile {
    pub(super) file: FileRef,
    /// Its directory, if that was received whole, with all its files.
    pub(super) dir: Option<Ino>,
}

/// A value and the end of its lease.
#[derive(Clone)]
pub(super) struct Cached<T> {
    pub(super) value: T,
    pub(super) until: Instant,
    /// The lease is void once the cache is in another epoch.
    pub(super) epoch: u64,
}

/// How long an answer is right.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) until: Instant,
    pub(super) epoch: u64,
}

impl Lease {
    pub(super) fn on<T>(self, value: T) -> Cached<T> {
        Cached {
            value,
            until: self.until,
            epoch: self.epoch,
        }
    }
}

/// A borrowed key of an entry; hashes like `(Ino, Name)`.
#[derive(Hash)]
pub(super) struct EntryKey<'a>(pub(super) Ino, pub(super) &'a Name);

impl Equivalent<(Ino, Name)> for EntryKey<'_> {
    fn equivalent(&self, key: &(Ino, Name)) -> bool {
        self.0 == key.0 && *self.1 == key.1
    }
}

/// Weighs a cached item: its bytes, with its share of the table.
#[derive(Clone)]
pub(super) struct Weight;

const TABLE_ROW: u64 = 64;

impl Weighter<(Ino, Name), Cached<Option<Ino>>> for Weight {
    fn weight(&self, key: &(Ino, Name), _: &Cached<Option<Ino>>) -> u64 {
        TABLE_ROW + 128 + key.1.as_bytes().len() as u64
    }
}

impl Weighter<Ino, Cached<Attr>> for Weight {
    fn weight(&self, _: &Ino, _: &Cached<Attr>) -> u64 {
        TABLE_ROW + 96
    }
}

impl Weighter<Ino, Cached<KnownFile>> for Weight {
    fn weight(&self, _: &Ino, known: &Cached<KnownFile>) -> u64 {
        let file = &known.value.file;
        let texts = file.key.len() + file.path.len() + file.fingerprint.etag.len();
        TABLE_ROW + 264 + (texts + file.signature.len()) as u64
    }
}

pub(super) fn bounded<K: Eq + Hash, V: Clone>(bytes: u64, shards: usize) -> Cache<K, V, Weight>
where
    Weight: Weighter<K, V>,
{
    let options = OptionsBuilder::new()
        .shards(shards)
        .estimated_items_capacity((bytes / 256).clamp(1_024, 131_072) as usize)
        .weight_capacity(bytes)
        .build()
        .expect("both capacities are set");
    Cache::with_options(
        options,
        Weight,
        DefaultHashBuilder::default(),
        DefaultLifecycle::default(),
    )
}

/// Divides `bytes` among entries, attributes, listings, and file references.
pub(super) fn split(bytes: u64) -> [u64; 4] {
    let eighth = bytes / 8;
    [2 * eighth, eighth, 3 * eighth, 2 * eighth]
}
