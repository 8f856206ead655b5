//! Since when comparisons with under stores are under way, as indexes of the journal. Clients change the under stores
//! meanwhile, and a comparison must not undo that.

use crate::error::{Error, Result};
use forebay_meta::{Command, Meta};
use forebay_types::{Code, MountId};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// The comparisons of a leader that are under way.
#[derive(Default)]
pub(crate) struct Moments {
    /// When they have begun, and their number.
    running: Mutex<BTreeMap<u64, usize>>,
    /// By mount, how many suspensions have begun, and how many have ended.
    suspensions: Mutex<HashMap<MountId, (u64, u64)>>,
}

/// When a comparison has begun; it is under way until the last clone is dropped.
pub(crate) struct Moment {
    pub(crate) index: u64,
    mount: MountId,
    /// The suspensions of the mount that had ended before.
    suspensions: u64,
    moments: Arc<Moments>,
}

/// Voids the comparisons of a mount that overlap with its lifetime, because directories get other keys.
pub(crate) struct Suspension {
    mount: MountId,
    moments: Arc<Moments>,
}

impl Moments {
    /// To be called before a key is read from the metadata.
    pub(crate) fn now(moments: &Arc<Moments>, meta: &Meta, mount: MountId) -> Moment {
        let (_, suspensions) = moments.suspensions_of(mount);
        let mut running = moments.running.lock();
        let index = meta.applied();
        *running.entry(index).or_default() += 1;
        Moment {
            index,
            mount,
            suspensions,
            moments: moments.clone(),
        }
    }

    /// The last command that had been applied when every comparison began.
    pub(crate) fn oldest(&self, meta: &Meta) -> u64 {
        let running = self.running.lock();
        let first = running.first_key_value().map(|(index, _)| *index);
        first.unwrap_or_else(|| meta.applied())
    }

    pub(crate) fn suspend(moments: &Arc<Moments>, mount: MountId) -> Suspension {
        moments.suspensions.lock().entry(mount).or_default().0 += 1;
        let moments = moments.clone();
        Suspension { mount, moments }
    }

    fn suspensions_of(&self, mount: MountId) -> (u64, u64) {
        self.suspensions
            .lock()
            .get(&mount)
            .copied()
            .unwrap_or_default()
    }
}

impl Drop for Suspension {
    fn drop(&mut self) {
        self.moments
            .suspensions
            .lock()
            .entry(self.mount)
            .or_default()
            .1 += 1;
    }
}

impl Clone for Moment {
    fn clone(&self) -> Moment {
        *self.moments.running.lock().entry(self.index).or_default() += 1;
        Moment {
            moments: self.moments.clone(),
            ..*self
        }
    }
}

impl Drop for Moment {
    fn drop(&mut self) {
        let mut running = self.moments.running.lock();
        if let Some(count) = running.get_mut(&self.index) {
            *count -= 1;
            if *count == 0 {
                running.remove(&self.index);
            }
        }
    }
}

/// Fails with `Renaming` if a comparison is void, and must be made again.
pub(crate) fn check(moment: Option<&Moment>) -> Result<()> {
    if moment
        .is_some_and(|moment| moment.moments.suspensions_of(moment.mount).0 != moment.suspensions)
    {
        return Err(Error::new(
            Code::Renaming,
            "a directory was renamed during the comparison",
        ));
    }
    Ok(())
}

/// A result of a comparison as of the moment at which it began; without one if nobody else changes the tree. Fails as
/// [`check`] does.
pub(crate) fn as_of(moment: Option<&Moment>, command: Command) -> Result<Command> {
    check(moment)?;
    Ok(match moment {
        Some(Moment { index, .. }) => Command::AsOf {
            index: *index,
            command: Box::new(command),
        },
        None => command,
    })
}
