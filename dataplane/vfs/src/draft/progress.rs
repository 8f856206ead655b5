//! The state of a draft: how far its latest change has got, and who may change its bytes. Pure.

use std::sync::Arc;

/// Counts the changes of a draft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Revision(u64);

/// Who has the latest revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Only this process.
    Written,
    /// Only this process, and a program has learned why.
    Refused(Arc<str>),
    /// The workers, which persist it if this process does not.
    Dirty,
    /// The under store, but the masters may not know that.
    Uploaded,
    /// Everybody.
    Published,
}

/// Who owns the local file with the bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Custody {
    /// There is none yet: reads go to the published version, and the first change copies that.
    Unfetched,
    /// The draft, which changes it in place.
    Own,
    /// The cache, so the next change copies it.
    Frozen,
    /// The kernel writes to it, as version 0.2 has arranged. It is never replaced, and only copies are uploaded.
    Shared,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// Bytes or the size have changed.
    Wrote,
    /// The same, and all earlier bytes are known to be as they were.
    Appended,
    /// The size was set to 0.
    Emptied,
    /// A program has learned that the latest revision cannot be saved.
    Refused(Arc<str>),
    /// The workers have this revision.
    Accepted(Revision),
    Uploaded(Revision),
    /// The under store has lost the last upload.
    Erased,
    Published(Revision),
    /// The cache is about to get the local file.
    Froze,
    /// The draft continues in a new local file.
    Replaced,
    /// The draft continues with a later published version.
    Outdated,
    /// The same, although it has changes.
    Discarded,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) stage: Stage,
    pub(super) custody: Custody,
    latest: Revision,
    published: Revision,
    emptied: Revision,
    rewritten: Revision,
}

impl Progress {
    /// The revision of a dirty copy that an earlier process has left; see [`Progress::resumed`].
    pub(super) const INHERITED: Revision = Revision(1);

    /// A draft that equals the published version.
    pub(super) fn unchanged(custody: Custody) -> Progress {
        Progress {
            stage: Stage::Published,
            custody,
            latest: Revision::default(),
            published: Revision::default(),
            emptied: Revision::default(),
            rewritten: Revision::default(),
        }
    }

    /// A changed draft of an earlier process. It may have changed again since it became dirty.
    pub(super) fn resumed(custody: Custody) -> Progress {
        Progress::unchanged(custody)
            .after(Event::Wrote)
            .after(Event::Wrote)
    }

    /// News about a revision that is no longer the latest leaves the stage as it is.
    #[must_use]
    pub(super) fn after(mut self, event: Event) -> Progress {
        let is_latest = |revision| revision == self.latest;
        let is_local = matches!(self.stage, Stage::Written | Stage::Refused(_));
        match event {
            Event::Wrote | Event::Appended | Event::Emptied => {
                (self.latest, self.stage) = (Revision(self.latest.0 + 1), Stage::Written);
                if event != Event::Appended {
                    self.rewritten = self.latest;
                }
                if event == Event::Emptied {
                    self.emptied = self.latest;
                }
            }
            Event::Refused(reason) if is_local => self.stage = Stage::Refused(reason),
            Event::Accepted(revision) if is_latest(revision) && is_local => {
                self.stage = Stage::Dirty;
            }
            Event::Uploaded(revision) if is_latest(revision) && self.is_changed() => {
                self.stage = Stage::Uploaded;
            }
            Event::Erased if self.stage == Stage::Uploaded => self.stage = Stage::Written,
            Event::Published(revision) => {
                if is_latest(revision) {
                    self.stage = Stage::Published;
                }
                self.published = self.published.max(revision);
            }
            Event::Froze if self.custody == Custody::Own => self.custody = Custody::Frozen,
            Event::Replaced if self.custody != Custody::Shared => self.custody = Custody::Own,
            Event::Outdated if self.custody != Custody::Shared && !self.is_changed() => {
                self.custody = Custody::Unfetched;
            }
            Event::Discarded if self.custody != Custody::Shared => {
                (self.stage, self.custody) = (Stage::Published, Custody::Unfetched);
                self.published = self.latest;
            }
            _ => {}
        }
        self
    }

    pub(super) fn latest(&self) -> Revision {
        self.latest
    }

    pub(super) fn is_changed(&self) -> bool {
        self.stage != Stage::Published
    }

    /// Whether this revision, or a later one, is published.
    pub(super) fn has_published(&self, revision: Revision) -> bool {
        revision <= self.published
    }

    /// Whether it starts with the published version.
    pub(super) fn has_only_grown(&self) -> bool {
        self.rewritten <= self.published
    }

    /// Whether it was emptied since it was published.
    pub(super) fn is_emptied(&self) -> bool {
        self.emptied > self.published
    }

    /// Whether the local file may be changed in place.
    pub(super) fn is_writable(&self) -> bool {
        matches!(self.custody, Custody::Own | Custody::Shared)
    }
}

#[cfg(test)]
mod tests {
    use super::{Custody::*, Event::*, *};

    fn after(custody: Custody, events: &[Event]) -> Progress {
        let events = events.iter().cloned();
        events.fold(Progress::unchanged(custody), Progress::after)
    }

    #[test]
    fn only_news_about_the_latest_revision_advances_the_stage() {
        let (first, second) = (Revision(1), Revision(2));
        let (refused, stays_refused) = (Refused("full".into()), Stage::Refused("full".into()));
        let table: [(&[Event], Stage); 15] = [
            (&[], Stage::Published),
            (&[Refused("late".into())], Stage::Published),
            (&[Wrote], Stage::Written),
            (&[Wrote, Discarded], Stage::Published),
            (&[Wrote, refused.clone()], stays_refused),
            (&[Wrote, refused.clone(), Wrote], Stage::Written),
            (&[Wrote, refused.clone(), Accepted(first)], Stage::Dirty),
            (&[Wrote, Accepted(first), refused.clone()], Stage::Dirty),
            (&[Wrote, Wrote, Accepted(first)], Stage::Written),
            (&[Wrote, Uploaded(first), refused], Stage::Uploaded),
            (&[Wrote, Uploaded(first), Accepted(first)], Stage::Uploaded),
            (
                &[Wrote, Published(first), Uploaded(first)],
                Stage::Published,
            ),
            (
                &[Wrote, Published(first), Accepted(first)],
                Stage::Published,
            ),
            (&[Wrote, Emptied, Published(first)], Stage::Written),
            (&[Wrote, Emptied, Published(second)], Stage::Published),
        ];
        for (events, stage) in table {
            assert_eq!(after(Own, events).stage, stage, "{events:?}");
        }
    }

    #[test]
    fn custody_changes_only_where_no_bytes_are_lost() {
        let table: [(Custody, &[Event], Custody); 9] = [
            (Unfetched, &[Replaced], Own),
            (Unfetched, &[Froze], Unfetched),
            (Own, &[Froze], Frozen),
            (Own, &[Froze, Replaced], Own),
            (Own, &[Outdated], Unfetched),
            (Own, &[Wrote, Outdated], Own),
            (Own, &[Wrote, Discarded], Unfetched),
            (Frozen, &[Outdated], Unfetched),
            (Shared, &[Froze, Replaced, Outdated, Discarded], Shared),
        ];
        for (before, events, custody) in table {
            assert_eq!(after(before, events).custody, custody, "{events:?}");
        }
    }

    #[test]
    fn a_truncation_counts_until_a_later_revision_is_published() {
        let emptied = after(Own, &[Wrote, Emptied, Wrote, Published(Revision(1))]);
        assert!(emptied.is_emptied() && emptied.has_published(Revision(1)));
        assert!(!emptied.has_published(Revision(2)));
        assert!(!emptied.after(Published(Revision(2))).is_emptied());
        assert!(Progress::resumed(Own).latest() > Progress::INHERITED);
    }
}
