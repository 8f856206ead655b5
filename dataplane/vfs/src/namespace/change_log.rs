//! The last changes of the namespace: an answer that was asked for before a change and arrives after it must not be
//! cached. Pure.

use forebay_types::{Ino, Name, Op};
use std::collections::VecDeque;

/// Changes that are remembered; a question older than all of them is taken to be affected.
const REMEMBERED: usize = 4096;

/// The journal index of a change that may be the latest of all.
pub(super) const UNKNOWN_INDEX: u64 = u64::MAX;

/// What changed in the namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MetadataChange {
    /// A name in a directory, and the directory's listing.
    Entry(Ino, Name),
    /// An inode's attributes.
    Inode(Ino),
}

impl MetadataChange {
    /// What an operation may change.
    pub(super) fn by(op: &Op) -> Vec<MetadataChange> {
        let entry = |dir: &Ino, name: &Name| {
            [
                MetadataChange::Entry(*dir, name.clone()),
                MetadataChange::Inode(*dir),
            ]
        };
        match op {
            Op::Create { parent, name, .. }
            | Op::Mkdir { parent, name, .. }
            | Op::Remove { parent, name }
            | Op::RemoveDir { parent, name }
            | Op::FormerPublish(parent, name, ..)
            | Op::Publish { parent, name, .. } => entry(parent, name).into(),
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                ..
            }
            | Op::Exchange {
                parent,
                name,
                other_parent: new_parent,
                other_name: new_name,
            } => [entry(parent, name), entry(new_parent, new_name)].concat(),
            Op::Link { ino, parent, name } => {
                [&entry(parent, name)[..], &[MetadataChange::Inode(*ino)]].concat()
            }
            Op::SetAttr { ino, .. } | Op::SetXattr { ino, .. } => vec![MetadataChange::Inode(*ino)],
        }
    }
}

/// The latest changes, numbered in their order.
#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    next: u64,
    /// Each with an upper bound of its index in the journal.
    recent: VecDeque<(MetadataChange, u64)>,
}

impl ChangeLog {
    /// The number of the next change, taken when a question is asked.
    pub(super) fn mark(&self) -> u64 {
        self.next
    }

    /// Records a change whose index in the journal is `index` at most.
    pub(super) fn push(&mut self, change: MetadataChange, index: u64) {
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back((change, index));
        self.next += 1;
    }

    /// Everything may have changed.
    pub(super) fn push_all(&mut self) {
        self.recent.clear();
        self.next += 1;
    }

    /// Whether a change since `mark` matches `affects`, ignoring changes up to the journal index `reflected`. Also true if
    /// the log no longer has all changes since `mark`.
    pub(super) fn any_since(
        &self,
        mark: u64,
        reflected: u64,
        affects: impl Fn(&MetadataChange) -> bool,
    ) -> bool {
        let since = (self.next - mark) as usize;
        let mut recent = self.recent.iter().rev().take(since);
        since > self.recent.len()
            || recent.any(|(change, index)| *index > reflected && affects(change))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inode(n: u64) -> impl Fn(&MetadataChange) -> bool {
        move |c| *c == MetadataChange::Inode(Ino(n))
    }

    #[test]
    fn only_later_changes_count() {
        let mut changes = ChangeLog::default();
        changes.push(MetadataChange::Inode(Ino(1)), 5);
        let mark = changes.mark();
        assert!(!changes.any_since(mark, 0, inode(1)));
        changes.push(MetadataChange::Inode(Ino(2)), 5);
        assert!(!changes.any_since(mark, 0, inode(1)));
        assert!(changes.any_since(mark, 0, inode(2)));
    }

    #[test]
    fn what_is_no_longer_remembered_counts_as_changed() {
        let mut changes = ChangeLog::default();
        let mark = changes.mark();
        for _ in 0..=REMEMBERED {
            changes.push(MetadataChange::Inode(Ino(2)), 5);
        }
        assert!(changes.any_since(mark, 0, inode(1)));
        let mark = changes.mark();
        changes.push_all();
        assert!(changes.any_since(mark, 0, inode(1)));
        assert!(!changes.any_since(changes.mark(), 0, inode(1)));
    }
}
