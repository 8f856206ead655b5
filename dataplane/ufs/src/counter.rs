//! Counters of requests, shared by the calls that run at the same time.

use crate::under_store::Requests;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Directories whose requests wait to be taken. Those of further ones count only in the sum.
const DIRECTORIES: usize = 16_384;

/// The live form of [`Requests`].
#[derive(Debug, Default)]
pub(crate) struct Counter {
    list: AtomicU64,
    stat: AtomicU64,
    read: AtomicU64,
    write: AtomicU64,
    retried: AtomicU64,
    bytes: AtomicU64,
    unanswered: AtomicU64,
    by_directory: Mutex<BTreeMap<Vec<u8>, Requests>>,
}

impl Counter {
    pub(crate) fn list(&self) {
        self.list.fetch_add(1, Relaxed);
    }

    pub(crate) fn stat(&self) {
        self.stat.fetch_add(1, Relaxed);
    }

    pub(crate) fn read(&self) {
        self.read.fetch_add(1, Relaxed);
    }

    pub(crate) fn write(&self) {
        self.write.fetch_add(1, Relaxed);
    }

    pub(crate) fn retried(&self) {
        self.retried.fetch_add(1, Relaxed);
    }

    pub(crate) fn bytes(&self, count: usize) {
        self.bytes.fetch_add(count as u64, Relaxed);
    }

    pub(crate) fn missed_answer(&self) {
        self.unanswered.fetch_add(1, Relaxed);
    }

    /// Says for which key or prefix a request is that is counted.
    pub(crate) fn attribute(&self, key: &[u8], kind: fn(&mut Requests) -> &mut u64) {
        let directory = &key[..key
            .iter()
            .rposition(|it| *it == b'/')
            .map_or(0, |at| at + 1)];
        let mut all = self.by_directory.lock();
        if all.len() < DIRECTORIES || all.contains_key(directory) {
            *kind(all.entry(directory.to_vec()).or_default()) += 1;
        }
    }

    /// What was attributed below `base` since the last call, by the prefix that follows it.
    pub(crate) fn take_by_directory(&self, base: &[u8]) -> Vec<(Vec<u8>, Requests)> {
        let all = std::mem::take(&mut *self.by_directory.lock()).into_iter();
        all.filter_map(|(prefix, requests)| Some((prefix.strip_prefix(base)?.to_vec(), requests)))
            .collect()
    }

    pub(crate) fn get(&self) -> Requests {
        Requests {
            list: self.list.load(Relaxed),
            stat: self.stat.load(Relaxed),
            read: self.read.load(Relaxed),
            write: self.write.load(Relaxed),
            retried: self.retried.load(Relaxed),
            unanswered: self.unanswered.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
        }
    }
}
