//! Since when comparisons with under stores are under way, as indexes of the journal. Clients change the under stores
//! meanwhile, and a comparison must not undo that.

use forebay_meta::{Command, Meta};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// When the comparisons of a leader have begun that are under way, and their number.
#[derive(Default)]
pub(crate) struct Moments(Mutex<BTreeMap<u64, usize>>);

/// When a comparison has begun; it is under way until the last clone is dropped.
pub(crate) struct Moment {
    pub(crate) index: u64,
    moments: Arc<Moments>,
}

impl Moments {
    /// To be called before the first request to the under store.
    pub(crate) fn now(moments: &Arc<Moments>, meta: &Meta) -> Moment {
        let mut running = moments.0.lock();
        let index = meta.applied();
        *running.entry(index).or_default() += 1;
        Moment {
            index,
            moments: moments.clone(),
        }
    }

    /// The last command that had been applied when every comparison began.
    pub(crate) fn oldest(&self, meta: &Meta) -> u64 {
        let running = self.0.lock();
        let first = running.first_key_value().map(|(index, _)| *index);
        first.unwrap_or_else(|| meta.applied())
    }
}

impl Clone for Moment {
    fn clone(&self) -> Moment {
        *self.moments.0.lock().entry(self.index).or_default() += 1;
        Moment {
            index: self.index,
            moments: self.moments.clone(),
        }
    }
}

impl Drop for Moment {
    fn drop(&mut self) {
        let mut running = self.moments.0.lock();
        if let Some(count) = running.get_mut(&self.index) {
            *count -= 1;
            if *count == 0 {
                running.remove(&self.index);
            }
        }
    }
}

/// A result of a comparison as of the moment at which it began; without one if nobody else changes the tree.
pub(crate) fn as_of(moment: Option<&Moment>, command: Command) -> Command {
    match moment {
        Some(Moment { index, .. }) => Command::AsOf {
            index: *index,
            command: Box::new(command),
        },
        None => command,
    }
}
