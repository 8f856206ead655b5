//! The state of a draft: how far its latest change has got, who may change its bytes, and what ties it to its name. Pure.

use std::sync::Arc;

/// Counts the changes of a draft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Revision(u64);

/// Who has the latest revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Only this process.
    Written,
    /// Only this process, because it could not be saved for this reason.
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
}

/// What a draft is to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tie {
    /// The under store has nothing under the name.
    New,
    /// It continues the version that has the name, as far as this process knows.
    Current,
    /// Another writer has replaced, moved or removed that version while the draft had no changes.
    Superseded,
    /// Its upload has met another version, so it has got a name beside that.
    ConflictCopy,
    /// It has no name.
    Unlinked,
}

/// Who answers a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answerer {
    Draft,
    Masters,
}

/// What `fsync` and `close` do with the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Save {
    /// They save them as the mode of the mount says.
    ByMode,
    /// They upload them in every mode, to report the conflict.
    AtOnce,
    /// They save them, and fail with `Stale`, even if there are none.
    AndFail,
    Never,
}

/// What each call does with a draft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    /// Every call by its name, and listings.
    pub(crate) by_name: Answerer,
    /// Renames and removals, once they have found it.
    pub(crate) moves: Answerer,
    /// Changes of attributes. While the content has changed, they wait in the draft in any case.
    pub(crate) attributes: Answerer,
    pub(crate) save: Save,
}

impl Tie {
    /// The one table of what calls do in each state. Reads and writes do the same in all.
    pub(crate) fn rules(self) -> Rules {
        use Answerer::{Draft, Masters};
        let (by_name, moves, attributes, save) = match self {
            Tie::New => (Draft, Draft, Draft, Save::ByMode),
            Tie::Current => (Draft, Masters, Masters, Save::ByMode),
            Tie::Superseded => (Masters, Masters, Masters, Save::AtOnce),
            Tie::ConflictCopy => (Draft, Masters, Masters, Save::AndFail),
            Tie::Unlinked => (Masters, Draft, Draft, Save::Never),
        };
        Rules {
            by_name,
            moves,
            attributes,
            save,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// Bytes or the size have changed.
    Wrote,
    /// Bytes or the size have changed, and all earlier bytes are known to be as they were.
    Appended,
    /// The size was set to 0.
    Emptied,
    /// The latest revision cannot be saved.
    Refused(Arc<str>),
    /// A `close` or `fsync` has returned that.
    Told,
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
    /// The draft continues with a later published version, although it has changes.
    Discarded,
    /// The under store has a version under its name that it continues, or nothing.
    Based {
        has_version: bool,
    },
    /// Its name has been found to lead elsewhere.
    Superseded,
    /// It has got a name beside another version.
    Conflicted,
    Unlinked,
    /// It has got a whole new record.
    Tied(Tie),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) stage: Stage,
    pub(super) custody: Custody,
    pub(super) tie: Tie,
    /// A failure that no program has learned of, and that no later save has made good.
    pub(super) owes_error: bool,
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
            tie: Tie::Current,
            owes_error: false,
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
            Event::Refused(reason) => {
                self.owes_error = true;
                if is_local {
                    self.stage = Stage::Refused(reason);
                }
            }
            Event::Told => self.owes_error = false,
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
            Event::Replaced => self.custody = Custody::Own,
            Event::Outdated if !self.is_changed() => {
                self.custody = Custody::Unfetched;
            }
            Event::Discarded => {
                (self.stage, self.custody) = (Stage::Published, Custody::Unfetched);
                self.published = self.latest;
            }
            Event::Based { has_version }
                if matches!(self.tie, Tie::New | Tie::Current | Tie::Superseded) =>
            {
                self.tie = if has_version { Tie::Current } else { Tie::New };
            }
            Event::Superseded if self.tie == Tie::Current && !self.is_changed() => {
                self.tie = Tie::Superseded;
            }
            Event::Conflicted if self.tie != Tie::Unlinked => self.tie = Tie::ConflictCopy,
            Event::Unlinked => self.tie = Tie::Unlinked,
            Event::Tied(tie) => self.tie = tie,
            _ => {}
        }
        self.owes_error &= !matches!(self.stage, Stage::Dirty | Stage::Published);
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
        self.custody == Custody::Own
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
        let first = Revision(1);
        let second = Revision(2);
        let refused = Refused("full".into());
        let stays_refused = Stage::Refused("full".into());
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
        let table: [(Custody, &[Event], Custody); 8] = [
            (Unfetched, &[Replaced], Own),
            (Unfetched, &[Froze], Unfetched),
            (Own, &[Froze], Frozen),
            (Own, &[Froze, Replaced], Own),
            (Own, &[Outdated], Unfetched),
            (Own, &[Wrote, Outdated], Own),
            (Own, &[Wrote, Discarded], Unfetched),
            (Frozen, &[Outdated], Unfetched),
        ];
        for (before, events, custody) in table {
            assert_eq!(after(before, events).custody, custody, "{events:?}");
        }
    }

    #[test]
    fn each_event_leads_each_tie_to_the_next() {
        use Tie::{ConflictCopy as Copy, Current, New, Superseded as Old, Unlinked as Gone};
        let before = [New, Current, Old, Copy, Gone];
        let table: [(&[Event], [Tie; 5]); 7] = [
            (&[Wrote, Published(Revision(1)), Froze, Emptied], before),
            (
                &[Based { has_version: true }],
                [Current, Current, Current, Copy, Gone],
            ),
            (&[Based { has_version: false }], [New, New, New, Copy, Gone]),
            (&[Superseded], [New, Old, Old, Copy, Gone]),
            (&[Wrote, Superseded], before),
            (&[Conflicted], [Copy, Copy, Copy, Copy, Gone]),
            (&[Unlinked], [Gone; 5]),
        ];
        for (events, ties) in table {
            let found = before.map(|tie| after(Own, &[&[Tied(tie)], events].concat()).tie);
            assert_eq!(found, ties, "{events:?}");
        }
    }

    #[test]
    fn an_error_stays_until_it_is_told_or_the_content_is_saved() {
        let table: [(&[Event], bool); 6] = [
            (&[], true),
            (&[Wrote, Emptied], true),
            (&[Wrote, Published(Revision(1))], true),
            (&[Told], false),
            (&[Accepted(Revision(1))], false),
            (&[Wrote, Published(Revision(2))], false),
        ];
        for (events, is_owed) in table {
            let all = [&[Wrote, Refused("full".into())], events].concat();
            assert_eq!(after(Own, &all).owes_error, is_owed, "{events:?}");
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
