//! A place for one volume of the node.

use super::{handover::Handover, volume::Served};
use forebay_proto::v1::Volume;
use parking_lot::Mutex;
use std::ops::{Deref, DerefMut};
use tokio::sync::MutexGuard;

/// What is in a place.
#[derive(Default)]
pub(super) enum VolumeState {
    /// There is none.
    #[default]
    None,
    /// A predecessor mounted it, and it is not served yet: its masters are unreachable, or it was declined.
    Waiting(Handover),
    /// It is served.
    Served(Served),
}

/// A place for one volume. Its lock is held while it is attached, taken over or detached: one at a time.
#[derive(Default)]
pub(super) struct Slot {
    state: tokio::sync::Mutex<VolumeState>,
    /// The volume when the lock was last released. While a volume is being taken over, which may last as long as its
    /// masters are unreachable, status requests must not report that there is none.
    volume: Mutex<Option<Volume>>,
    /// Why this version has declined to take the volume over, for as long as that waits.
    pub(super) declined: Mutex<Option<String>>,
}

impl Slot {
    pub(super) async fn lock(&self) -> Locked<'_> {
        Locked {
            state: self.state.lock().await,
            slot: self,
        }
    }

    /// The lock, unless it is held.
    pub(super) fn try_lock(&self) -> Option<Locked<'_>> {
        let state = self.state.try_lock().ok()?;
        Some(Locked { state, slot: self })
    }

    /// The volume when the lock was last released.
    pub(super) fn volume(&self) -> Option<Volume> {
        self.volume.lock().clone()
    }
}

/// The lock of a slot.
pub(super) struct Locked<'a> {
    state: MutexGuard<'a, VolumeState>,
    slot: &'a Slot,
}

impl Deref for Locked<'_> {
    type Target = VolumeState;

    fn deref(&self) -> &VolumeState {
        &self.state
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut VolumeState {
        &mut self.state
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if !matches!(*self.state, VolumeState::Waiting(_)) {
            *self.slot.declined.lock() = None;
        }
        *self.slot.volume.lock() = match &*self.state {
            VolumeState::None => None,
            VolumeState::Waiting(handover) => Some(handover.volume.clone()),
            VolumeState::Served(served) => Some(served.volume.clone()),
        };
    }
}
