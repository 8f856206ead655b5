//! What this worker has done since it started: by share for its heartbeats, and by file on request.

mod hot;
mod sample;

use forebay_cache::{
    PolicyKind, Share,
    policy::{Entry, Request, Role},
};
use forebay_proto::v1::{InspectResponse, Traffic};
use forebay_types::{FileId, FileRef, MountId, page::in_blocks};
use forebay_ufs::{Meter, SecondariesInUse};
use hot::HotFiles;
use parking_lot::Mutex;
use sample::Sample;
use std::{
    collections::{BTreeMap, HashMap, hash_map},
    time::Instant,
};

/// Who wants a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    /// A program; whether its node had all of the file.
    Open {
        is_whole: bool,
    },
    Peer,
    /// A warm-up, or another load on request.
    Load,
}

#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) requests: Meter,
    pub(crate) secondaries: SecondariesInUse,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    mounts: BTreeMap<MountId, Traffic>,
    /// The parts of that which belong to claims.
    claims: BTreeMap<Share, Traffic>,
    /// The number of requested loads that are running for each file.
    loads: HashMap<FileId, usize>,
    hot: HotFiles,
    sample: Option<Sample>,
}

fn traffic_of(requests: forebay_ufs::Requests) -> Traffic {
    Traffic {
        bytes_from_store: requests.bytes,
        gets: requests.read,
        heads: requests.stat,
        lists: requests.list,
        writes: requests.write,
        ..Traffic::default()
    }
}

impl State {
    /// `of_claim`: what only the claim gets, because the meter counts it for the mount.
    fn add(&mut self, share: Share, traffic: Traffic, of_claim: Traffic) {
        *self.mounts.entry(share.mount).or_default() += traffic;
        if share.claim.is_some() {
            *self.claims.entry(share).or_default() += [traffic, of_claim].into_iter().sum();
        }
    }
}

/// While it exists, what the under store sends of a file is no miss.
pub(crate) struct RunningLoad<'a> {
    activity: &'a Activity,
    file: FileId,
}

impl Drop for RunningLoad<'_> {
    fn drop(&mut self) {
        let mut state = self.activity.state.lock();
        if let hash_map::Entry::Occupied(mut loads) = state.loads.entry(self.file) {
            *loads.get_mut() -= 1;
            if *loads.get() == 0 {
                loads.remove();
            }
        }
    }
}

impl Activity {
    /// Starts to predict what other sizes of a cache with this policy would do.
    pub(crate) fn predict(&self, policy: PolicyKind) {
        self.state.lock().sample = Some(Sample::new(policy));
    }

    pub(crate) fn set_capacity(&self, bytes: u64) {
        if let Some(sample) = &mut self.state.lock().sample {
            sample.resize(bytes);
        }
    }

    /// `is_home` is called only for the few files of the sample.
    pub(crate) fn used(
        &self,
        file: &FileRef,
        share: Share,
        by: Use,
        is_home: impl FnOnce() -> bool,
    ) {
        let state = &mut *self.state.lock();
        if let Use::Open { is_whole } = by {
            let traffic = Traffic {
                opens: 1,
                opens_whole: is_whole.into(),
                bytes_opened: file.size(),
                bytes_read: if is_whole { file.size() } else { 0 },
                ..Traffic::default()
            };
            state.add(share, traffic, Traffic::default());
            state.hot.count(file.id.ino);
        }
        if let Some(sample) = state
            .sample
            .as_mut()
            .filter(|sample| sample.contains(file.id))
        {
            let entry = Entry {
                // The size may come from another node.
                weight: in_blocks(file.size().clamp(1, 1 << 46)),
                mount: file.mount,
                role: if is_home() { Role::Home } else { Role::Copy },
                is_requested: by == Use::Load,
            };
            sample.record(Request { id: file.id, entry }, by);
        }
    }

    pub(crate) fn count(&self, share: Share, traffic: Traffic) {
        self.state.lock().add(share, traffic, Traffic::default());
    }

    pub(crate) fn start_load(&self, file: FileId) -> RunningLoad<'_> {
        *self.state.lock().loads.entry(file).or_default() += 1;
        RunningLoad {
            activity: self,
            file,
        }
    }

    /// Counts bytes from the under store. Returns whether they are a miss.
    pub(crate) fn received_from_store(&self, file: FileId, share: Share, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let is_miss = !state.loads.contains_key(&file);
        let missed = Traffic {
            bytes_missed: if is_miss { bytes } else { 0 },
            ..Traffic::default()
        };
        let fetched = Traffic {
            bytes_from_store: bytes,
            ..Traffic::default()
        };
        state.add(share, missed, fetched);
        is_miss
    }

    /// The traffic of the claims that still exist. It is a part of that of their mounts.
    pub(crate) fn traffic_of_claims(
        &self,
        share_of: impl Fn(MountId, &[u8]) -> Share,
    ) -> BTreeMap<Share, Traffic> {
        let requests = self.requests.take_by_directory();
        let mut state = self.state.lock();
        for (mount, prefix, new) in requests {
            state.add(
                share_of(mount, &prefix),
                Traffic::default(),
                traffic_of(new),
            );
        }
        let exists = |share: &Share| {
            let claim = share.claim.as_deref().unwrap_or_default();
            share_of(share.mount, claim.as_bytes()) == *share
        };
        state.claims.retain(|share, _| exists(share));
        state.claims.clone()
    }

    /// The traffic of the mounts that still exist.
    pub(crate) fn traffic(&self, exists: impl Fn(MountId) -> bool) -> BTreeMap<MountId, Traffic> {
        self.requests.take(|mount, new| {
            *self.state.lock().mounts.entry(mount).or_default() += traffic_of(new);
        });
        let mut state = self.state.lock();
        state.mounts.retain(|mount, _| exists(*mount));
        state.mounts.clone()
    }

    pub(crate) fn forget_idle_files(&self) {
        self.state.lock().hot.forget_idle(Instant::now());
    }

    pub(crate) fn inspect(&self) -> InspectResponse {
        let state = self.state.lock();
        InspectResponse {
            facts: None,
            files: state.hot.opens().collect(),
            predictions: state.sample.as_ref().map_or_default(Sample::predictions),
        }
    }
}
