//! Applies the cache settings of mounts to their files.
//!
//! Rules are evaluated once, when a file is [described](Store::describe) or the settings change, so an open costs the
//! same with any number of them. The key that this needs is kept in the index, not in memory.

use crate::{
    CachedFile, Share, Store, Summary,
    file::{Cause, FileState},
    index::{Index, Origin},
    maintenance::evict::AHEAD_ROUNDS,
};
use forebay_kv::Batch;
use forebay_types::{
    Claim, FileId, FileRef, Media, Medium, MountId, Proof,
    caching::{CacheSettings, Treatment},
    page::EXTENT_SIZE,
};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

/// The place of this worker among the homes of the extent of a file at an offset; 0 is the first.
pub type RankRule = Arc<dyn Fn(FileId, u64) -> usize + Send + Sync>;

/// What the store knows about all mounts.
pub(crate) struct Rules {
    mounts: BTreeMap<MountId, Arc<CacheSettings>>,
    rank: RankRule,
}

impl Rules {
    pub(crate) fn media(&self, mount: MountId) -> Media {
        self.mounts.get(&mount).map_or(Media::ALL, |it| it.media)
    }

    /// The claim that has a key.
    pub(crate) fn claim(&self, mount: MountId, key: Option<&[u8]>) -> Option<Claim> {
        self.mounts.get(&mount)?.claims.around(key?).cloned()
    }
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            mounts: BTreeMap::new(),
            rank: Arc::new(|_, _| 0),
        }
    }
}

/// How this worker's place among the homes of a file compares with its limits on replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Rank {
    /// It is among the minimum, or no other worker may be asked.
    Replica,
    #[default]
    Optional,
    /// It is beyond the maximum.
    Surplus,
}

/// What is known about a file apart from its bytes.
#[derive(Default)]
pub(crate) struct Description {
    pub(crate) treatment: Treatment,
    pub(crate) rank: Rank,
    /// Nothing about it may reach a disk. After a restart, that holds for a file in memory whose key the index lacks, until
    /// the settings of its mount are known.
    pub(crate) is_in_memory: bool,
    /// `None`: its object is unknown.
    pub(crate) proof: Option<Proof>,
    /// The registration under which it was last described.
    pub(crate) seen_in: u16,
    /// Seconds since the Unix epoch; 0: unknown.
    pub(crate) cached_s: u32,
    /// Unless the index has it.
    pub(crate) origin: Option<Box<Origin>>,
}

impl Description {
    pub(crate) fn is_known(&self) -> bool {
        self.proof.is_some()
    }

    /// Takes in a row of the index.
    pub(crate) fn restore(&mut self, origin: &Origin) {
        self.proof = Some(Proof::of(&origin.key, &origin.fingerprint));
        self.cached_s = origin.cached_s;
        self.is_in_memory = false;
    }

    /// Adds its row to a batch, if the index lacks it and may have it.
    pub(crate) fn record(&self, id: FileId, batch: &mut Batch) {
        if let Some(origin) = self.origin.as_ref().filter(|_| !self.is_in_memory) {
            Index::put_origin(batch, id, origin);
        }
    }

    /// The batch of [`Description::record`] was written.
    pub(crate) fn set_recorded(&mut self) {
        self.origin.take_if(|_| !self.is_in_memory);
    }

    /// Applies the settings of its mount, if they are known yet. Returns `false` if that takes [`Store::reassess_file`].
    pub(crate) fn assess_restored(
        &mut self,
        file: &CachedFile,
        origin: Option<&Origin>,
        rules: &Rules,
    ) -> bool {
        if !rules.mounts.contains_key(&file.mount()) {
            return true;
        }
        let before = (self.treatment, self.is_in_memory);
        self.assess(
            (file.id(), file.mount(), file.size()),
            origin.map(|origin| origin.key.as_slice()),
            rules,
        );
        let is_done = self.treatment.is_admitted && self.is_in_memory == before.1;
        if !is_done {
            (self.treatment, self.is_in_memory) = before;
        }
        is_done
    }

    fn assess(
        &mut self,
        (id, mount, size): (FileId, MountId, u64),
        key: Option<&[u8]>,
        rules: &Rules,
    ) {
        let default = CacheSettings::default();
        let known = rules.mounts.get(&mount);
        let settings = known.map_or(&default, |it| it);
        // Without the key, it cannot be told which rule matches first.
        self.treatment = key.map_or_default(|key| settings.treatment(key, size));
        self.is_in_memory = known.map_or(self.is_in_memory, |it| it.media == Media::MEMORY);
        self.rank = Rank::Optional;
        if settings.is_isolated {
            self.rank = Rank::Replica;
        } else if settings.has_replicas() {
            let extents = 0..size.div_ceil(EXTENT_SIZE).max(1);
            let mut best = usize::MAX;
            for extent in extents {
                best = best.min((rules.rank)(id, extent * EXTENT_SIZE));
                if best == 0 {
                    break;
                }
            }
            if settings
                .max_replicas
                .is_some_and(|max| best >= max as usize)
            {
                self.rank = Rank::Surplus;
            } else if settings.min_replicas > 1 && best < settings.min_replicas as usize {
                self.rank = Rank::Replica;
            }
        }
    }
}

impl Store {
    /// Tells the store the object of a file, before its first page and at every open, because a rename changes it. Cheap
    /// if that is no news, and never blocks on a disk. `now_s` is in seconds since the Unix epoch.
    pub fn describe(&self, file: &Arc<CachedFile>, reference: &FileRef, now_s: u32) {
        if !reference.is_located() {
            return;
        }
        let proof = Some(Proof::of(&reference.key, &reference.fingerprint));
        {
            let description = &mut file.state.lock().description;
            description.seen_in = self.trust.registration();
            if description.proof == proof {
                return;
            }
        }
        let rules = self.rules.read();
        let mut state = file.state.lock();
        let description = &mut state.description;
        description.proof = proof;
        if description.cached_s == 0 {
            description.cached_s = now_s;
        }
        description.origin = Some(Box::new(Origin {
            key: reference.place().to_vec(),
            fingerprint: reference.fingerprint.clone(),
            cached_s: description.cached_s,
        }));
        description.assess(
            (file.id(), file.mount(), file.size()),
            Some(reference.place()),
            &rules,
        );
        let is_recorded = state.recorded;
        let claim = rules.claim(file.mount(), Some(reference.place()));
        drop((state, rules));
        self.rebook(file, |booking| booking.claim = claim);
        if is_recorded {
            self.redescribed.lock().push(file.id());
            self.enlist(file);
        }
    }

    /// The share against which a file counts.
    pub fn share_of(&self, file: &FileRef) -> Share {
        Share {
            mount: file.mount,
            claim: self.rules.read().claim(file.mount, Some(file.place())),
        }
    }

    /// What the rules say about a file that is not cached.
    pub(crate) fn assess(&self, file: &FileRef) -> Description {
        let mut description = Description::default();
        description.assess(
            (file.id, file.mount, file.size()),
            Some(file.place()),
            &self.rules.read(),
        );
        description
    }

    /// Writes the keys of files that had their rows before.
    pub(crate) fn record_descriptions(&self) {
        let ids = std::mem::take(&mut *self.redescribed.lock());
        for file in ids.into_iter().filter_map(|id| self.find(id)) {
            let mut state = file.state.lock();
            let mut batch = Batch::default();
            state.description.record(file.id(), &mut batch);
            // If the write fails, the key stays in memory.
            if !state.retired && self.index().write(&batch).is_ok() {
                state.description.set_recorded();
            }
        }
    }

    /// Where the under store has a file, if it was described. The reference is not signed. May block on a disk.
    pub fn origin(&self, file: &CachedFile) -> Option<FileRef> {
        let Origin {
            key, fingerprint, ..
        } = self.origin_of(file)?;
        Some(FileRef::new(
            file.id(),
            file.mount(),
            key.into(),
            fingerprint,
        ))
    }

    fn origin_of(&self, file: &CachedFile) -> Option<Origin> {
        let in_memory = file.state.lock().description.origin.as_deref().cloned();
        in_memory.or_else(|| self.index().origin(file.id()))
    }

    /// Replaces the settings of all mounts; new files follow them at once. Returns the mounts whose cached files have
    /// to be [reassessed](Store::reassess). `ranks_changed`: `rank` differs from the last one.
    pub fn set_rules(
        &self,
        mounts: BTreeMap<MountId, Arc<CacheSettings>>,
        rank: RankRule,
        ranks_changed: bool,
    ) -> Vec<MountId> {
        let mut rules = self.rules.write();
        let changed = mounts.iter().filter(|(id, settings)| {
            rules.mounts.get(id) != Some(settings) || ranks_changed && settings.has_replicas()
        });
        let changed = changed.map(|(id, _)| *id).collect();
        *rules = Rules { mounts, rank };
        changed
    }

    /// Applies the settings to the cached files of these mounts, and frees those that they exclude. Call
    /// it in the background, once at a time.
    pub fn reassess(&self, mounts: &[MountId]) {
        for file in self.sweep(|mount| mounts.contains(&mount), |_| true) {
            if !self.reassess_file(&file) {
                self.free(file.id());
            }
        }
    }

    /// Returns whether the file may stay.
    pub(crate) fn reassess_file(&self, file: &Arc<CachedFile>) -> bool {
        let origin = self.origin_of(file);
        let media = self.media(file.mount());
        let rules = self.rules.read();
        let mut state = file.state.lock();
        let description = &mut state.description;
        let was_admitted = description.treatment.is_admitted;
        let was_in_memory = description.is_in_memory;
        // An open in between may have told a newer key.
        let origin = description.origin.as_deref().cloned().or(origin);
        let key = origin.as_ref().map(|origin| origin.key.as_slice());
        description.assess((file.id(), file.mount(), file.size()), key, &rules);
        let claim = rules.claim(file.mount(), key);
        let is_refused = was_admitted && !description.treatment.is_admitted;
        let has_moved = description.is_in_memory != was_in_memory;
        if has_moved {
            description.origin = origin.map(Box::new);
        }
        let may_stay = media.contains(state.tier.medium) && (state.pinned || !is_refused);
        let is_recorded = state.recorded;
        drop((state, rules));
        self.rebook(file, |booking| booking.claim = claim);
        if has_moved && is_recorded {
            let mut batch = Batch::default();
            Index::delete_origin(&mut batch, file.id());
            if let Err(error) = self.index().write(&batch) {
                tracing::warn!(file = %file.id(), %error, "the key of a file remains in the page index");
            }
            self.redescribed.lock().push(file.id());
        }
        self.enlist(file);
        may_stay
    }

    /// The media that may hold the files of a mount.
    pub fn media(&self, mount: MountId) -> Media {
        self.rules.read().media(mount)
    }

    /// The directory of a tier in memory, for records about files that must not reach a disk.
    pub fn memory_dir(&self) -> Option<PathBuf> {
        let tier = self.tiers.iter().find(|tier| tier.medium == Medium::Mem)?;
        Some(tier.dir.clone())
    }

    /// The shortest TTL in the rules of any mount.
    pub fn shortest_ttl(&self) -> Option<Duration> {
        let rules = self.rules.read();
        rules
            .mounts
            .values()
            .filter_map(|it| it.shortest_ttl())
            .min()
    }

    /// Frees the files whose TTL has passed, unless they are pinned. Returns their number.
    pub fn expire(&self, now_s: u32) -> usize {
        let has_expired = |state: &mut FileState| {
            let is_exempt = state.pinned || state.free_on_release;
            let description = &mut state.description;
            if description.cached_s == 0 {
                description.cached_s = now_s;
            }
            let ttl_s = description.treatment.ttl_s;
            !is_exempt && ttl_s > 0 && now_s.saturating_sub(description.cached_s) > ttl_s
        };
        let mut mounts = self.rules.read().mounts.clone();
        mounts.retain(|_, settings| settings.shortest_ttl().is_some());
        let is_due = |file: &Summary| {
            !file.is_pinned
                && file.treatment.ttl_s > 0
                && (file.cached_s == 0
                    || now_s.saturating_sub(file.cached_s) > file.treatment.ttl_s)
        };
        let files = self.sweep(|mount| mounts.contains_key(&mount), is_due);
        files
            .filter_map(|file| self.free_if(&file, has_expired))
            .count()
    }

    /// Gives a file the age of the copy that it is made from, or two replicas would keep each other beyond their TTL.
    pub fn backdate(&self, file: &CachedFile, cached_s: u32) {
        let description = &mut file.state.lock().description;
        if let Some(origin) = description.origin.as_mut().filter(|_| cached_s > 0) {
            origin.cached_s = origin.cached_s.min(cached_s);
            description.cached_s = origin.cached_s;
        }
    }

    /// Notes that a file is cached for a reader who has yet to open it, so that eviction leaves it time.
    pub fn expect_reader(&self, file: &CachedFile) {
        let mut state = file.state.lock();
        if state.cause == Cause::Read && state.uses == 0 {
            state.cause = Cause::Ahead(AHEAD_ROUNDS);
        }
    }

    /// Notes that somebody has asked for a file to be on this worker, so that it is kept like one that is at home here.
    pub fn request(&self, file: &Arc<CachedFile>) {
        file.state.lock().cause = Cause::Loaded;
        self.enlist(file);
    }
}
