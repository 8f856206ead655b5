//! A whole file that nobody uses, in 32 bytes and a profile that it shares with others.

use crate::{
    CachedFile, Summary,
    account::{Booking, HomeExtents},
    file::Cause,
    rules::{Description, Rank},
    tier::Tier,
};
use forebay_types::{
    ContentVersion, FileId, Ino, MountId, Proof,
    caching::Treatment,
    page::{EXTENT_SIZE, page_count},
};
use std::sync::Arc;

/// The fields are those of a [`CachedFile`].
#[derive(Clone, Copy)]
pub(super) struct Record {
    pub(super) ino: Ino,
    size: u32,
    proof: Option<Proof>,
    cached_s: u32,
    generation: u32,
    seen_in: u16,
    uses: u16,
}

const _: () = assert!(size_of::<Record>() == 32);

/// Those that have few values.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Profile {
    pub(super) mount: MountId,
    pub(super) version: ContentVersion,
    tier: u8,
    treatment: Treatment,
    booking: Booking,
    rank: Rank,
    cause: Cause,
    recalls: u8,
    is_home: bool,
    is_pinned: bool,
    is_verified: bool,
    is_in_memory: bool,
}

/// `None`: there is more to know about the file.
pub(super) fn pack(file: &mut CachedFile) -> Option<(Profile, Record)> {
    let id = file.id();
    let mount = file.mount();
    let size = file.size();
    let state = file.state.get_mut();
    let is_settled =
        state.created && state.recorded && state.description.origin.is_none() && !state.untrimmed;
    let is_wanted = state.retired || state.busy || state.free_on_release || state.leases > 0;
    if !is_settled || is_wanted || !state.pages.is_full() || !(1..=EXTENT_SIZE).contains(&size) {
        return None;
    }
    let Description {
        treatment,
        rank,
        is_in_memory,
        proof,
        seen_in,
        cached_s,
        ..
    } = state.description;
    let profile = Profile {
        mount,
        version: id.version,
        tier: state.tier.number.try_into().ok()?,
        treatment,
        booking: state.booking.clone(),
        rank,
        cause: state.cause,
        recalls: state.recalls,
        is_home: state.homes.has(0),
        is_pinned: state.pinned,
        is_verified: state.pages.is_verified(),
        is_in_memory,
    };
    Some((
        profile,
        Record {
            ino: id.ino,
            size: size as u32,
            proof,
            cached_s,
            generation: state.generation,
            seen_in,
            uses: state.uses,
        },
    ))
}

impl Record {
    fn id(self, profile: &Profile) -> FileId {
        FileId {
            ino: self.ino,
            version: profile.version,
        }
    }

    pub(super) fn unpack(self, profile: &Profile, tiers: &[Arc<Tier>]) -> CachedFile {
        let mut file = CachedFile::new(
            self.id(profile),
            profile.mount,
            self.size.into(),
            Arc::clone(&tiers[usize::from(profile.tier)]),
            HomeExtents::Few(profile.is_home.into()),
        );
        let state = file.state.get_mut();
        for page in 0..page_count(self.size.into()) {
            state.pages.insert(page, profile.is_verified);
        }
        state.description = Description {
            treatment: profile.treatment,
            rank: profile.rank,
            is_in_memory: profile.is_in_memory,
            proof: self.proof,
            seen_in: self.seen_in,
            cached_s: self.cached_s,
            origin: None,
        };
        state.booking = profile.booking.clone();
        (state.created, state.recorded) = (true, true);
        (state.pinned, state.has_copies) = (profile.is_pinned, !profile.is_home);
        (state.cause, state.recalls) = (profile.cause, profile.recalls);
        (state.generation, state.uses) = (self.generation, self.uses);
        file
    }

    pub(super) fn summary(self, profile: &Profile) -> Summary {
        Summary {
            id: self.id(profile),
            mount: profile.mount,
            size: self.size.into(),
            cached_bytes: self.size.into(),
            treatment: profile.treatment,
            cached_s: self.cached_s,
            generation: self.generation,
            is_pinned: profile.is_pinned,
            is_leaving: false,
            is_home: profile.is_home,
            tier: Some(profile.tier.into()),
        }
    }
}
