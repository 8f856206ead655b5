//! The drafts of a volume, by id and by name, and who uses them.

use super::turns::Turns;
use crate::draft::{Draft, DraftId, NameIndex};
use forebay_types::{Ino, Name};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};

#[derive(Default)]
pub(super) struct Drafts {
    table: Mutex<HashMap<DraftId, Row>>,
    pub(super) names: Arc<NameIndex>,
    /// Held while a writer opens a file, or saves it at its end.
    pub(super) openings: Turns<DraftId>,
}

struct Row {
    draft: Arc<Draft>,
    /// Writers, until they have finished closing.
    writers: u32,
    readers: u32,
    /// What was written is given up: nobody can open it any more.
    is_abandoned: bool,
}

/// How a draft is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Reader,
    Writer,
}

impl Row {
    /// Whether its name leads to it.
    fn is_shown(&self) -> bool {
        !self.is_abandoned && (self.writers > 0 || self.draft.is_dirty())
    }

    fn count(&mut self, role: Role) {
        match role {
            Role::Reader => self.readers += 1,
            Role::Writer => {
                self.writers += 1;
                self.draft.count_writer(1);
            }
        }
    }
}

impl Drafts {
    /// Adds a draft with its first user, if it has one.
    pub(super) fn insert(&self, draft: Draft, role: Option<Role>) -> Arc<Draft> {
        let draft = Arc::new(draft);
        let mut row = Row {
            draft: draft.clone(),
            writers: 0,
            readers: 0,
            is_abandoned: false,
        };
        if let Some(role) = role {
            row.count(role);
        }
        self.table.lock().insert(draft.id, row);
        draft
    }

    /// Counts another user of a draft.
    pub(super) fn join(&self, id: DraftId, role: Role) -> Option<Arc<Draft>> {
        let mut table = self.table.lock();
        let row = table.get_mut(&id).filter(|row| !row.is_abandoned)?;
        row.count(role);
        Some(row.draft.clone())
    }

    /// Abandons a draft if the caller is its last writer, and nothing else will save its changes.
    pub(super) fn abandon(&self, id: DraftId) -> bool {
        let mut table = self.table.lock();
        let row = table.get_mut(&id).filter(|row| {
            let draft = &row.draft;
            row.writers == 1 && draft.is_changed() && !draft.is_dirty()
        });
        row.map(|row| row.is_abandoned = true).is_some()
    }

    /// Counts a user less. A writer that would be the last and leave unsaved changes stays unless it is `forced`; then the
    /// result is `false`.
    pub(super) fn leave(&self, id: DraftId, role: Role, forced: bool) -> bool {
        let mut table = self.table.lock();
        let Some(row) = table.get_mut(&id) else {
            return true;
        };
        let is_unsaved = || row.draft.is_changed() && !row.draft.is_safe();
        match role {
            Role::Writer if !forced && row.writers == 1 && is_unsaved() => return false,
            Role::Writer => row.writers -= 1,
            Role::Reader => row.readers -= 1,
        }
        drop(table);
        self.end_if_unused(id);
        true
    }

    pub(super) fn end_if_unused(&self, id: DraftId) {
        let mut table = self.table.lock();
        let is_unused = |row: &Row| row.writers + row.readers == 0 && !row.draft.is_dirty();
        if table.get(&id).is_some_and(is_unused) {
            let ended = table.remove(&id);
            // Closing a large file takes a while.
            drop(table);
            drop(ended);
        }
    }

    pub(super) fn get(&self, id: DraftId) -> Option<Arc<Draft>> {
        Some(self.table.lock().get(&id)?.draft.clone())
    }

    /// The same, if its name leads to it.
    pub(super) fn get_shown(&self, id: DraftId) -> Option<Arc<Draft>> {
        best(self.table.lock().get(&id).into_iter(), false)
    }

    /// Of the matching drafts with a name, one to which the name leads; with `or_read`, else one that is only read.
    pub(super) fn find(
        &self,
        name: &Name,
        or_read: bool,
        is: impl Fn(&Draft) -> bool,
    ) -> Option<Arc<Draft>> {
        let table = self.table.lock();
        let mut ids = self.names.get(name);
        loop {
            let found = best(
                ids.iter()
                    .filter_map(|id| table.get(id))
                    .filter(|row| is(&row.draft)),
                or_read,
            );
            // A rename may have given the name to another draft meanwhile.
            let before = std::mem::replace(&mut ids, self.names.get(name));
            if found.is_some() || ids == before {
                return found;
            }
        }
    }

    /// The same for a scratch file under any of its names.
    pub(super) fn with_serial(&self, serial: Ino, or_read: bool) -> Option<Arc<Draft>> {
        best(
            self.table
                .lock()
                .values()
                .filter(|row| row.draft.has_serial(serial)),
            or_read,
        )
    }

    /// The draft with a name, even if it is only read.
    pub(super) fn at(&self, dir: Ino, name: &Name) -> Option<Arc<Draft>> {
        self.find(name, true, |draft| draft.is_at(dir, name))
    }

    /// The drafts in a directory to which their names lead.
    pub(super) fn shown_in(&self, dir: Ino) -> Vec<(Name, Arc<Draft>)> {
        let table = self.table.lock();
        let shown = table.values().filter(|row| row.is_shown());
        let named = shown.filter_map(|row| {
            let (_, name) = row.draft.place().filter(|(parent, _)| *parent == dir)?;
            Some((name, row.draft.clone()))
        });
        named.collect()
    }

    /// The drafts to which their names lead.
    pub(super) fn shown(&self) -> Vec<Arc<Draft>> {
        self.table
            .lock()
            .values()
            .filter(|row| row.is_shown())
            .map(|row| row.draft.clone())
            .collect()
    }

    pub(super) fn all(&self) -> Vec<Arc<Draft>> {
        let table = self.table.lock();
        table.values().map(|row| row.draft.clone()).collect()
    }
}

fn best<'a>(rows: impl Iterator<Item = &'a Row>, or_read: bool) -> Option<Arc<Draft>> {
    let best = rows.max_by_key(|row| row.is_shown())?;
    (best.is_shown() || (or_read && !best.is_abandoned)).then(|| best.draft.clone())
}
