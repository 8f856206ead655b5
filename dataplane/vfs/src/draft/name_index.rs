//! The drafts of a volume by name, so that a lookup does not visit each dirty file.

use super::context::DraftId;
use forebay_types::Name;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::HashMap,
    ops::{Deref, DerefMut},
    sync::Arc,
};

/// Without their directories, because strays are looked for by the name alone. No other lock is taken while this one is held.
#[derive(Default)]
pub(crate) struct NameIndex(Mutex<HashMap<Name, Vec<DraftId>>>);

impl NameIndex {
    pub(crate) fn get(&self, name: &Name) -> Vec<DraftId> {
        self.0.lock().get(name).cloned().unwrap_or_default()
    }

    fn rename(&self, id: DraftId, from: Option<&Name>, to: Option<&Name>) {
        let mut all = self.0.lock();
        // Only one entry: a draft that has ended may outlive the start of another with its id.
        if let Some(from) = from
            && let Some(ids) = all.get_mut(from)
            && let Some(at) = ids.iter().position(|it| *it == id)
        {
            ids.swap_remove(at);
            if ids.is_empty() {
                all.remove(from);
            }
        }
        if let Some(to) = to {
            all.entry(to.clone()).or_default().push(id);
        }
    }
}

pub(super) trait Named {
    fn name(&self) -> Option<&Name>;
}

/// A mutex that updates the index before it is released, so that no change of a name can miss that.
pub(super) struct Indexed<T> {
    id: DraftId,
    index: Arc<NameIndex>,
    /// With the name that the index has.
    value: Mutex<(T, Option<Name>)>,
}

pub(super) struct Locked<'a, T: Named> {
    of: &'a Indexed<T>,
    value: MutexGuard<'a, (T, Option<Name>)>,
}

impl<T: Named> Indexed<T> {
    pub(super) fn new(index: Arc<NameIndex>, id: DraftId, value: T) -> Indexed<T> {
        let name = value.name().cloned();
        index.rename(id, None, name.as_ref());
        Indexed {
            id,
            index,
            value: Mutex::new((value, name)),
        }
    }

    pub(super) fn lock(&self) -> Locked<'_, T> {
        Locked {
            of: self,
            value: self.value.lock(),
        }
    }
}

impl<T> Drop for Indexed<T> {
    fn drop(&mut self) {
        self.index
            .rename(self.id, self.value.get_mut().1.as_ref(), None);
    }
}

impl<T: Named> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value.0
    }
}

impl<T: Named> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value.0
    }
}

impl<T: Named> Drop for Locked<'_, T> {
    fn drop(&mut self) {
        let (value, indexed) = &mut *self.value;
        if value.name() != indexed.as_ref() {
            self.of
                .index
                .rename(self.of.id, indexed.as_ref(), value.name());
            *indexed = value.name().cloned();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Named for Option<Name> {
        fn name(&self) -> Option<&Name> {
            self.as_ref()
        }
    }

    #[test]
    fn the_index_follows_two_drafts_with_one_id() {
        let (index, id) = (Arc::<NameIndex>::default(), DraftId(7));
        let [old, new] = ["old", "new"].map(|name| Name::new(name).unwrap());
        let [ended, draft] = [(); 2].map(|()| Indexed::new(index.clone(), id, Some(old.clone())));
        drop(ended);
        assert_eq!(index.get(&old), [id]);
        *draft.lock() = Some(new.clone());
        assert_eq!((index.get(&old), index.get(&new)), (vec![], vec![id]));
        *draft.lock() = None;
        assert!(index.0.lock().is_empty());
    }
}
