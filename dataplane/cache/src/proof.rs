//! Ties cached bytes to their object and its version, in case the id of a file gets a second meaning.
//!
//! Renames and moves change key and fingerprint, and keep the id. The store follows any such change if it has seen the former
//! ones under the same registration with the masters, because their state cannot have been replaced in between.

use crate::{CachedFile, Error, Store};
use forebay_types::{FileId, FileRef, Ino, Proof, Tag};
use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// How far the store believes the ids of files.
#[derive(Default)]
pub(crate) struct Trust {
    /// Counts the registrations.
    registration: AtomicU32,
    /// Content without proof is served only from this inode on.
    first_ino: AtomicU64,
    /// The present leader has found the lower inodes in its tables, and cannot have given them out again.
    inherited_below: AtomicU64,
}

impl Trust {
    /// Never 0, which files have after a restart.
    pub(crate) fn registration(&self) -> u16 {
        (self.registration.load(Relaxed) % u32::from(u16::MAX)) as u16 + 1
    }
}

impl Store {
    /// Notes that the masters may have another state than before.
    pub fn doubt_ids(&self) {
        self.trust.registration.fetch_add(1, Relaxed);
    }

    /// Notes that lower inodes are from before the cluster was restored.
    pub fn set_first_ino(&self, first: Ino) {
        self.trust.first_ino.store(first.0, Relaxed);
    }

    /// Notes that lower inodes are from before the term of the leader.
    pub fn set_inherited_below(&self, first: Ino) {
        self.trust.inherited_below.store(first.0, Relaxed);
    }

    /// The file with the id of `reference`, unless it may have the bytes of another object or version.
    pub fn get_proven(&self, reference: &FileRef) -> Option<Arc<CachedFile>> {
        self.get(reference.id)
            .filter(|file| self.is_proven(file, reference))
    }

    /// The cached file for `reference`. A file that may have the bytes of another object or version is replaced with an
    /// empty one, or fails with `Busy` while it has readers. May block on a disk.
    pub fn get_proven_or_create(&self, reference: &FileRef) -> Result<Arc<CachedFile>, Error> {
        let FileRef { id, mount, .. } = *reference;
        if let Some(other) = self.get(id).filter(|file| !self.is_proven(file, reference)) {
            tracing::debug!(file = %id, "dropping a cached file that may be of another object or version");
            self.free_if(&other, |_| true);
        }
        let file = self.get_or_create(id, mount, reference.size())?;
        self.is_proven(&file, reference)
            .then_some(file)
            .ok_or(Error::Busy(id))
    }

    /// The file with an id, if it was last described with the reference that has this tag.
    pub fn get_tagged(&self, id: FileId, tag: Tag) -> Option<Arc<CachedFile>> {
        let file = self.get(id).filter(|file| {
            file.state
                .lock()
                .description
                .proof
                .map(|proof| proof.tag(file.mount()))
                == Some(tag)
        })?;
        self.vouch(&file);
        Some(file)
    }

    /// Takes the word of the masters that another object has the bytes of this file.
    pub fn vouch(&self, file: &CachedFile) {
        file.state.lock().description.seen_in = self.trust.registration();
    }

    fn is_proven(&self, file: &CachedFile, reference: &FileRef) -> bool {
        if file.size() != reference.size() {
            return false;
        }
        let state = file.state.lock();
        match state.description.proof {
            // An unlocated reference was proven by its tag, or is from a client that reaches no master and learns no new ids.
            _ if !reference.is_located() => true,
            _ if state.description.seen_in == self.trust.registration() => true,
            Some(_) if file.mount() != reference.mount => false,
            Some(proof) => {
                let asked = Proof::of(&reference.key, &reference.fingerprint);
                let is_inherited = file.id().ino.0 < self.trust.inherited_below.load(Relaxed);
                match (proof.key == asked.key, proof.version == asked.version) {
                    (true, true) => true,
                    // Renamed. Size and time alone do not tell files apart.
                    (false, true) => is_inherited || !reference.fingerprint.etag.is_empty(),
                    // Moved to another store.
                    (true, false) => is_inherited,
                    (false, false) => false,
                }
            }
            None => {
                state.pages.count() == 0 || file.id().ino.0 >= self.trust.first_ino.load(Relaxed)
            }
        }
    }
}
