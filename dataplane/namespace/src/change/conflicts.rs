//! The conflict copies that this leader has seen made, so that people hear of them.

use super::publication::winners_of;
use crate::{error::Result, metrics::Metrics, start::Start};
use bytes::Bytes;
use forebay_meta::Meta;
use forebay_types::{Ino, MountId, Name};
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};

/// How many are remembered.
const MOST: usize = 1_000;

pub struct Conflicts {
    meta: Arc<Meta>,
    metrics: Arc<Metrics>,
    /// The latest first.
    places: Mutex<VecDeque<(Ino, Name)>>,
}

impl Conflicts {
    pub(super) fn new(start: &Start) -> Conflicts {
        Conflicts {
            meta: start.meta.clone(),
            metrics: start.metrics.clone(),
            places: Mutex::default(),
        }
    }

    /// To be called for a name that a file gets. Does nothing unless it is that of a conflict copy.
    pub(super) fn note(&self, dir: Ino, name: &Name) {
        if winners_of(name).next().is_none() {
            return;
        }
        let (place, mut places) = ((dir, name.clone()), self.places.lock());
        if !places.contains(&place) {
            self.metrics.conflict_copies.inc();
            places.push_front(place);
            places.truncate(MOST);
        }
    }

    /// Those that nobody has removed or renamed yet: the mount, and the path within it.
    pub fn unresolved(&self) -> Result<Vec<(MountId, Bytes)>> {
        let places = self.places.lock().clone();
        let mut copies = Vec::new();
        for (dir, name) in places {
            let mount = self.meta.dir_state(dir)?.and_then(|state| state.mount);
            if let Some((id, mount)) = mount.and_then(|id| Some((id, self.meta.mount(id)?)))
                && let Some(path) = self.meta.path(dir)?
                && self.meta.lookup(dir, &name)?.is_some()
            {
                let path = [&path[..], b"/", name.as_bytes()].concat();
                let within = path.iter().skip(mount.spec.path.len());
                copies.push((id, within.skip_while(|it| **it == b'/').copied().collect()));
            }
        }
        Ok(copies)
    }
}
