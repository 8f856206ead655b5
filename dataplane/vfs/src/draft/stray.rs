//! A draft is a *stray* if the masters have lost their state since it got its place. Its key is still true, but the number of
//! its directory may be unknown to them, or stand for another path.

use super::{file::Draft, guard::Changing};
use bytes::Bytes;
use forebay_types::{Ino, MountId, Name};

impl Draft {
    /// Whether it is one in the era that starts with the inode `era`. Scratch files have no key to go by.
    pub(crate) fn is_stray(&self, era: Ino) -> bool {
        let state = self.state.lock();
        state.placed_in < Some(era) && !state.record.is_scratch()
    }

    /// Its directory, if it has this name.
    pub(crate) fn directory_of(&self, name: &Name) -> Option<Ino> {
        let state = self.state.lock();
        let (dir, own) = state.record.place.as_ref()?;
        (own == name).then_some(*dir)
    }
}

impl Changing<'_> {
    /// Puts it into the directory of `key`, unless it was renamed meanwhile. Needs no turn, which an upload may hold for long:
    /// a commit that names the former directory fails, and is repeated.
    pub(crate) fn return_to(self, (mount, dir): (MountId, Ino), key: &Bytes, era: Ino) {
        let state = &mut *self.edit();
        if let Some(place) = state
            .record
            .place
            .as_mut()
            .filter(|_| state.record.key == *key)
        {
            (place.0, state.record.mount, state.placed_in) = (dir, mount, Some(era));
        }
    }

    /// Takes it out of a directory that does not have its key, into one that the masters do not know. The draft of a
    /// predecessor stays, which may have been about to give it a new key.
    pub(crate) fn leave(self, dir: Ino, era: Ino) {
        let state = &mut *self.edit();
        if let Some(place) = state.record.place.as_mut().filter(|place| place.0 == dir)
            && state.placed_in.is_some_and(|placed_in| placed_in < era)
        {
            place.0 = Ino(era.0 - 1);
        }
    }
}
