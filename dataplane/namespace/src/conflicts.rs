//! The conflict copies that this leader has seen enter the tree, so that people hear of them.

use crate::{error::Result, metrics::Metrics};
use bytes::Bytes;
use forebay_meta::{Command, Meta};
use forebay_types::{Ino, MountId, Name};
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};

/// How many are remembered.
const MOST: usize = 1_000;

/// The names that a conflict copy may have lost. In a table directory, it has got a `_` in front.
pub(crate) fn winners_of(name: &Name) -> impl Iterator<Item = Name> {
    let name = name.as_bytes();
    let parts = name
        .iter()
        .rposition(|byte| *byte == b'.')
        .map(|at| name.split_at(at));
    let plain = parts.and_then(|(plain, rest)| {
        let time = rest.strip_prefix(b".conflict-")?;
        time.last()?.is_ascii_digit().then_some(plain)
    });
    let both = [plain, plain.and_then(|plain| plain.strip_prefix(b"_"))];
    both.into_iter()
        .filter_map(|name| Name::new(name?.to_vec()).ok())
}

pub struct Conflicts {
    meta: Arc<Meta>,
    metrics: Arc<Metrics>,
    /// The latest first.
    places: Mutex<VecDeque<(Ino, Name)>>,
}

impl Conflicts {
    pub(crate) fn new(meta: Arc<Meta>, metrics: Arc<Metrics>) -> Conflicts {
        Conflicts {
            meta,
            metrics,
            places: Mutex::default(),
        }
    }

    /// To be called for a name that a file gets. Does nothing unless it is that of a conflict copy.
    pub(crate) fn note(&self, dir: Ino, name: &Name) {
        if winners_of(name).next().is_none() {
            return;
        }
        let place = (dir, name.clone());
        let mut places = self.places.lock();
        if !places.contains(&place) {
            self.metrics.conflict_copies.inc();
            places.push_front(place);
            places.truncate(MOST);
        }
    }

    /// To be called for the result of a comparison. Another machine may have made a copy, or a worker that then died.
    pub(crate) fn note_compared(&self, command: &Command) {
        let (Command::UpsertEntries {
            parent: dir,
            entries,
        }
        | Command::FinishSync { dir, entries, .. }) = command
        else {
            return;
        };
        let is_writable = || {
            let state = self.meta.dir_state(*dir).ok().flatten();
            let mount = state.and_then(|state| self.meta.mount(state.mount?));
            mount.is_some_and(|mount| mount.spec.is_writable())
        };
        for entry in entries {
            if winners_of(&entry.name).next().is_some() && is_writable() {
                self.note(*dir, &entry.name);
            }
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
