//! What this worker has done since it started: by mount for its heartbeats, and by file on request.

mod hot;
mod sample;

use forebay_cache::{
    PolicyKind,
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
    bytes_opened_whole: BTreeMap<u32, u64>,
    /// The number of requested loads that are running for each file.
    loads: HashMap<FileId, usize>,
    hot: HotFiles,
    sample: Option<Sample>,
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
    pub(crate) fn used(&self, file: &FileRef, by: Use, is_home: impl FnOnce() -> bool) {
        let state = &mut *self.state.lock();
        if let Use::Open { is_whole } = by {
            let traffic = state.mounts.entry(file.mount).or_default();
            traffic.opens += 1;
            traffic.opens_whole += u64::from(is_whole);
            traffic.bytes_opened = traffic.bytes_opened.saturating_add(file.size());
            if is_whole {
                let bytes = state.bytes_opened_whole.entry(file.mount.0).or_default();
                *bytes = bytes.saturating_add(file.size());
                traffic.bytes_read = traffic.bytes_read.saturating_add(file.size());
            }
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

    pub(crate) fn received_from_peer(&self, mount: MountId, bytes: u64) {
        self.state
            .lock()
            .mounts
            .entry(mount)
            .or_default()
            .bytes_from_peers += bytes;
    }

    pub(crate) fn read(&self, mount: MountId, bytes: u64) {
        let mut state = self.state.lock();
        let traffic = state.mounts.entry(mount).or_default();
        traffic.bytes_read = traffic.bytes_read.saturating_add(bytes);
    }

    pub(crate) fn start_load(&self, file: FileId) -> RunningLoad<'_> {
        *self.state.lock().loads.entry(file).or_default() += 1;
        RunningLoad {
            activity: self,
            file,
        }
    }

    /// Counts bytes from the under store. Returns whether they are a miss.
    pub(crate) fn received_from_store(&self, file: &FileRef, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let is_miss = !state.loads.contains_key(&file.id);
        if is_miss {
            state.mounts.entry(file.mount).or_default().bytes_missed += bytes;
        }
        is_miss
    }

    /// The traffic of the mounts that still exist.
    pub(crate) fn traffic(&self, exists: impl Fn(MountId) -> bool) -> BTreeMap<MountId, Traffic> {
        self.requests.take(|mount, new| {
            *self.state.lock().mounts.entry(mount).or_default() += Traffic {
                bytes_from_store: new.bytes,
                gets: new.read,
                heads: new.stat,
                lists: new.list,
                writes: new.write,
                ..Traffic::default()
            };
        });
        let mut state = self.state.lock();
        state
            .bytes_opened_whole
            .retain(|mount, _| exists(MountId(*mount)));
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
            bytes_opened_whole: state.bytes_opened_whole.clone(),
            files: state.hot.opens().collect(),
            predictions: state.sample.as_ref().map_or_default(Sample::predictions),
        }
    }
}
