//! Records without gaps, in one slab for each profile.

use super::record::{Profile, Record};
use crate::{Summary, budget::HASH_SLOT, file::map};
use forebay_types::{FileId, MountId};
use hashbrown::HashTable;
use std::collections::HashMap;

/// Records of a chunk. The place of a record is the number of its chunk times this, plus its position.
const CHUNK: usize = 128;
/// Bytes that a slab takes beside its records.
const SLAB_BYTES: u64 = 256;

struct Chunk {
    profile: Profile,
    records: Vec<Record>,
}

#[derive(Default)]
pub(super) struct Slabs {
    chunks: Vec<Chunk>,
    /// Chunks of no slab.
    free: Vec<usize>,
    /// The chunks of each profile. All but the last are full.
    by_profile: HashMap<Profile, Vec<usize>>,
    places: HashTable<u32>,
}

fn id_at(chunks: &[Chunk], place: u32) -> FileId {
    let chunk = &chunks[place as usize / CHUNK];
    FileId {
        ino: chunk.records[place as usize % CHUNK].ino,
        version: chunk.profile.version,
    }
}

impl Slabs {
    pub(super) fn memory(&self) -> u64 {
        self.places.len() as u64 * (size_of::<Record>() as u64 + HASH_SLOT)
            + self.by_profile.len() as u64 * SLAB_BYTES
    }

    pub(super) fn put(&mut self, profile: Profile, record: Record) {
        let slab = self.by_profile.entry(profile.clone()).or_default();
        if slab
            .last()
            .is_none_or(|last| self.chunks[*last].records.len() == CHUNK)
        {
            let chunk = Chunk {
                profile,
                records: Vec::new(),
            };
            if let Some(free) = self.free.pop() {
                self.chunks[free] = chunk;
                slab.push(free);
            } else {
                slab.push(self.chunks.len());
                self.chunks.push(chunk);
            }
        }
        let last = slab[slab.len() - 1];
        let place = (last * CHUNK + self.chunks[last].records.len()) as u32;
        self.chunks[last].records.push(record);
        let hash = |place: &u32| map::hash(id_at(&self.chunks, *place));
        self.places.insert_unique(hash(&place), place, hash);
    }

    /// Removes a record. The last one of its slab takes its place.
    pub(super) fn take(&mut self, id: FileId) -> Option<(Profile, Record)> {
        let (place, _) = self
            .places
            .find_entry(map::hash(id), |place| id_at(&self.chunks, *place) == id)
            .ok()?
            .remove();
        let chunk = place as usize / CHUNK;
        let position = place as usize % CHUNK;
        let profile = self.chunks[chunk].profile.clone();
        let record = self.chunks[chunk].records[position];
        let slab = self
            .by_profile
            .get_mut(&profile)
            .expect("a record is in a slab");
        let last = slab[slab.len() - 1];
        let moved = self.chunks[last]
            .records
            .pop()
            .expect("no chunk of a slab is empty");
        let from = (last * CHUNK + self.chunks[last].records.len()) as u32;
        if from != place {
            self.chunks[chunk].records[position] = moved;
            *self
                .places
                .find_mut(map::hash(id_at(&self.chunks, place)), |it| *it == from)
                .expect("a record has a place") = place;
        }
        if self.chunks[last].records.is_empty() {
            self.chunks[last].records = Vec::new();
            self.free.extend(slab.pop());
        }
        if slab.is_empty() {
            self.by_profile.remove(&profile);
        }
        if self.places.len() < self.places.capacity() / 3 {
            self.places
                .shrink_to_fit(|place| map::hash(id_at(&self.chunks, *place)));
        }
        Some((profile, record))
    }

    /// Visits no record of other mounts.
    pub(super) fn summaries(&self, mounts: &dyn Fn(MountId) -> bool) -> Vec<Summary> {
        let mut summaries = Vec::new();
        for (profile, slab) in self
            .by_profile
            .iter()
            .filter(|(profile, _)| mounts(profile.mount))
        {
            for chunk in slab {
                summaries.extend(
                    self.chunks[*chunk]
                        .records
                        .iter()
                        .map(|record| record.summary(profile)),
                );
            }
        }
        summaries
    }
}
