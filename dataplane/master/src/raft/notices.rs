//! Decides whether a client has to confirm a notice before another one's change may return. Pure.
//!
//! A *notice* tells a client that others are changing a directory. For [`NOTICE_LASTS`] from then on, it catches up with the
//! leader before it opens anything there. So a writer waits for one confirmation in that time, and not for one per change.
//! The rename or removal of a directory concerns all paths below it, so each is confirmed by itself.

use forebay_meta::{Command, Meta};
use forebay_proto::{NOTICE_LASTS, NOTICE_PATIENCE, v1::Notice};
use forebay_types::{FileKind, Ino, Name, Op};
use std::collections::{BTreeSet, HashMap};
use tokio::time::Instant;

/// Those of one client.
#[derive(Default)]
pub(super) struct Notices {
    /// The last one of each directory, with its serial number.
    given: HashMap<Ino, (Instant, u64)>,
    unconfirmed: BTreeSet<u64>,
    /// It has let a writer wait in vain, and has not called since. Nobody waits for it.
    is_silent: bool,
    last_call: Option<Instant>,
}

impl Notices {
    /// Returns the serial number of the notice that covers a change. That is the one of `new` if this has to be sent.
    pub(super) fn cover(&mut self, new: Notice, now: Instant) -> u64 {
        let lasts = |since: &Instant| now < *since + NOTICE_LASTS;
        let dir = Ino(new.dir);
        if let Some((since, serial)) = self.given.get(&dir)
            && lasts(since)
            && !new.is_move
        {
            return *serial;
        }
        if self.given.len() == self.given.capacity() {
            self.given.retain(|_, (since, _)| lasts(since));
        }
        self.given.insert(dir, (now, new.serial));
        if !self.is_silent {
            self.unconfirmed.insert(new.serial);
        }
        new.serial
    }

    pub(super) fn is_awaited(&self, serial: u64) -> bool {
        self.unconfirmed.contains(&serial)
    }

    pub(super) fn confirm(&mut self, serials: &[u64]) {
        for serial in serials {
            self.unconfirmed.remove(serial);
        }
    }

    pub(super) fn note_call(&mut self, now: Instant) {
        self.last_call = Some(now);
        if std::mem::take(&mut self.is_silent) {
            // Nobody has waited for these, so they cover nothing.
            self.given.clear();
        }
    }

    /// Ends the wait for a notice. A client that still calls is merely slow, and relies on its later notices.
    pub(super) fn give_up(&mut self, serial: u64, now: Instant) {
        if self.unconfirmed.remove(&serial)
            && self.last_call.is_none_or(|at| now >= at + NOTICE_PATIENCE)
        {
            self.is_silent = true;
            self.unconfirmed.clear();
        }
    }
}

/// What a command that was just applied means for the names of other clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// No program waits for it.
    None,
    Names,
    /// A file in this directory. A comparison may have added its name already, for which nobody has waited.
    Published(Ino),
    MovedDirectory,
    /// One of these names may be that of a directory which was moved.
    Renamed(Vec<(Ino, Name)>),
}

impl Effect {
    pub(super) fn of(command: &Command) -> Effect {
        match command {
            Command::Op(op) | Command::Made { op, .. } | Command::Ahead { op, .. } => match op {
                Op::Publish { parent, .. } => Effect::Published(*parent),
                Op::RemoveDir { .. } => Effect::MovedDirectory,
                Op::Rename {
                    new_parent,
                    new_name,
                    ..
                } => Effect::Renamed(vec![(*new_parent, new_name.clone())]),
                Op::Exchange {
                    parent,
                    name,
                    other_parent,
                    other_name,
                } => Effect::Renamed(vec![
                    (*parent, name.clone()),
                    (*other_parent, other_name.clone()),
                ]),
                _ => Effect::Names,
            },
            Command::Renamed(rename) if rename.is_of_file() => Effect::Names,
            Command::Renamed(_) | Command::BeginRename { .. } => Effect::MovedDirectory,
            _ => Effect::None,
        }
    }

    /// The directories that need a notice, given the names that the command has changed.
    pub(super) fn directories(&self, changed: &[(Ino, Name)]) -> Vec<Ino> {
        match self {
            Effect::None => Vec::new(),
            Effect::Published(dir) if changed.is_empty() => vec![*dir],
            _ => changed.iter().map(|(dir, _)| *dir).collect(),
        }
    }

    pub(super) fn is_move(&self, meta: &Meta) -> bool {
        let is_directory = |(dir, name): &(Ino, Name)| {
            let found = meta.lookup(*dir, name).ok().flatten();
            found.is_some_and(|attr| attr.kind == FileKind::Directory)
        };
        match self {
            Effect::None | Effect::Names | Effect::Published(_) => false,
            Effect::MovedDirectory => true,
            Effect::Renamed(names) => names.iter().any(is_directory),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(serial: u64, is_move: bool) -> Notice {
        Notice {
            dir: 7,
            serial,
            is_move,
        }
    }

    #[test]
    fn one_notice_covers_the_changes_of_a_while_but_no_move() {
        let mut notices = Notices::default();
        let start = Instant::now();
        assert_eq!(notices.cover(notice(1, false), start), 1);
        assert_eq!(notices.cover(notice(2, false), start + NOTICE_LASTS / 2), 1);
        assert!(notices.is_awaited(1));
        notices.confirm(&[1]);
        assert!(!notices.is_awaited(1));
        assert_eq!(notices.cover(notice(3, false), start + NOTICE_LASTS), 3);
        assert_eq!(notices.cover(notice(4, true), start + NOTICE_LASTS), 4);
    }

    #[test]
    fn a_silent_client_is_awaited_once() {
        let mut notices = Notices::default();
        let now = Instant::now();
        notices.cover(notice(1, true), now);
        notices.give_up(1, now);
        notices.cover(notice(2, true), now);
        assert!(!notices.is_awaited(1) && !notices.is_awaited(2));
        notices.note_call(now);
        notices.cover(notice(3, false), now);
        assert!(notices.is_awaited(3));
    }

    #[test]
    fn a_slow_client_is_still_awaited_for_its_later_notices() {
        let mut notices = Notices::default();
        let start = Instant::now();
        let end = start + NOTICE_PATIENCE;
        notices.cover(notice(1, true), start);
        notices.note_call(start + NOTICE_PATIENCE / 2);
        notices.cover(notice(2, true), end);
        notices.give_up(1, end);
        assert!(!notices.is_awaited(1) && notices.is_awaited(2));
    }

    #[test]
    fn a_publication_needs_a_notice_although_its_name_is_known() {
        assert_eq!(Effect::Published(Ino(7)).directories(&[]), [Ino(7)]);
    }
}
