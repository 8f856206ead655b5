//! The drafts of a volume, by id and by name. A draft gets and loses its users while the table is locked.

use super::{
    context::{DraftId, Place},
    file::Draft,
    name_index::NameIndex,
    progress::Answerer,
    users::Role,
};
use forebay_types::{Ino, Name};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};

#[derive(Default)]
pub(crate) struct Drafts {
    table: Mutex<HashMap<DraftId, Arc<Draft>>>,
    pub(crate) names: Arc<NameIndex>,
}

impl Draft {
    /// Whether it has a writer, or is dirty.
    pub(crate) fn is_written(&self) -> bool {
        let users = self.users();
        !users.is_abandoned && (users.savers() > 0 || self.is_dirty())
    }

    /// Whether calls by its name find it, as long as it is written.
    pub(crate) fn has_name(&self) -> bool {
        self.rules().by_name == Answerer::Draft
    }
}

impl Drafts {
    /// Adds a draft with its first user, if it has one.
    pub(crate) fn insert(&self, draft: Draft, role: Option<Role>) -> Arc<Draft> {
        let draft = Arc::new(draft);
        if let Some(role) = role {
            draft.users.lock().join(role);
        }
        self.table.lock().insert(draft.id, draft.clone());
        draft
    }

    /// Counts another user of a draft.
    pub(crate) fn join(&self, id: DraftId, role: Role) -> Option<Arc<Draft>> {
        let table = self.table.lock();
        let draft = table.get(&id).filter(|it| !it.users().is_abandoned)?;
        draft.users.lock().join(role);
        Some(draft.clone())
    }

    /// Abandons a draft if the caller is its last writer, and nothing else will save its changes.
    pub(crate) fn abandon(&self, draft: &Draft) -> bool {
        let _table = self.table.lock();
        let is_lost = draft.users().savers() == 1 && draft.is_changed() && !draft.is_dirty();
        draft.users.lock().is_abandoned |= is_lost;
        is_lost
    }

    /// Counts a user less. A writer that would be the last and leave unsaved changes stays unless it is `forced`; then the
    /// result is `false`.
    pub(crate) fn leave(&self, draft: &Draft, role: Role, forced: bool) -> bool {
        let table = self.table.lock();
        let is_last = role == Role::Writer && draft.users().savers() == 1;
        if is_last && !forced && draft.is_changed() && !draft.is_safe() {
            return false;
        }
        draft.users.lock().leave(role);
        drop(table);
        self.end_if_unused(draft.id);
        true
    }

    pub(super) fn end_if_unused(&self, id: DraftId) {
        let mut table = self.table.lock();
        let is_unused = |draft: &Arc<Draft>| {
            let users = draft.users();
            users.savers() + users.readers == 0 && !draft.is_dirty()
        };
        if table.get(&id).is_some_and(is_unused) {
            let ended = table.remove(&id);
            ended.iter().for_each(Draft::end);
            // Closing a large file takes a while.
            drop(table);
            drop(ended);
        }
    }

    pub(crate) fn get(&self, id: DraftId) -> Option<Arc<Draft>> {
        self.table.lock().get(&id).cloned()
    }

    /// Of the matching drafts with a name, one to which the name leads; with `or_read`, else one that is only read.
    pub(crate) fn find(
        &self,
        name: &Name,
        or_read: bool,
        is: impl Fn(&Draft) -> bool,
    ) -> Option<Arc<Draft>> {
        let table = self.table.lock();
        let mut ids = self.names.get(name);
        loop {
            let named = ids.iter().filter_map(|id| table.get(id));
            let found = best(named.filter(|draft| draft.has_name() && is(draft)), or_read);
            // A rename may have given the name to another draft meanwhile.
            let before = std::mem::replace(&mut ids, self.names.get(name));
            if found.is_some() || ids == before {
                return found;
            }
        }
    }

    /// The draft of a scratch file under any of its names. It is chosen as in `find`.
    pub(crate) fn with_serial(&self, serial: Ino, or_read: bool) -> Option<Arc<Draft>> {
        let table = self.table.lock();
        best(table.values().filter(|it| it.has_serial(serial)), or_read)
    }

    /// The draft with a name, even if it is only read.
    pub(crate) fn at(&self, dir: Ino, name: &Name) -> Option<Arc<Draft>> {
        self.find(name, true, |draft| draft.is_at(dir, name))
    }

    /// The drafts with a name, also those that have left it to another writer.
    pub(crate) fn all_at(&self, (dir, name): &Place) -> Vec<Arc<Draft>> {
        let ids = self.names.get(name).into_iter();
        let named = ids.filter_map(|id| self.get(id));
        named.filter(|it| it.is_at(*dir, name)).collect()
    }

    /// The drafts in a directory that are written.
    pub(crate) fn written_in(&self, dir: Ino) -> Vec<(Name, Arc<Draft>)> {
        let table = self.table.lock();
        let written = table.values().filter(|draft| draft.is_written());
        let named = written.filter_map(|draft| {
            let (_, name) = draft.place().filter(|(parent, _)| *parent == dir)?;
            Some((name, draft.clone()))
        });
        named.collect()
    }

    /// The drafts that are written.
    pub(crate) fn written(&self) -> Vec<Arc<Draft>> {
        let table = self.table.lock();
        table
            .values()
            .filter(|it| it.is_written())
            .cloned()
            .collect()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Draft>> {
        self.table.lock().values().cloned().collect()
    }
}

fn best<'a>(drafts: impl Iterator<Item = &'a Arc<Draft>>, or_read: bool) -> Option<Arc<Draft>> {
    let best = drafts.max_by_key(|draft| draft.is_written())?;
    (best.is_written() || (or_read && !best.users().is_abandoned)).then(|| best.clone())
}
