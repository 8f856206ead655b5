//! Lets an `open` see what other nodes have closed before.
//!
//! Before a change returns elsewhere, this process has confirmed a *notice* for its directory. Where it has one, it catches
//! up with the leader before it answers. It does so everywhere if it has heard nothing for a while, because the leader may
//! have given up on it.
//!
//! The volumes of this process share its cache, but each has a kernel that lags. So they give notices to each other, too.

use super::Namespace;
use forebay_proto::{NOTICE_LASTS, NOTICE_PATIENCE, v1::Invalidation};
use forebay_types::Ino;
use parking_lot::RwLock;
use std::{
    cell::LazyCell,
    collections::HashMap,
    time::{Duration, Instant},
};

/// Less than the leader waits for a confirmation.
const SILENCE: Duration = NOTICE_PATIENCE.saturating_sub(Duration::from_millis(500));
/// For how long a kernel may still follow a name after its change was reported here.
const LAG: Duration = Duration::from_millis(250);
/// Directories with notices, beyond which all count as noticed.
const MOST: usize = 4_096;
/// Stands for all directories.
const EVERYWHERE: Ino = Ino(0);

/// A volume of this process, or all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Writer {
    Here(usize),
    Elsewhere,
}

/// Why a call has to catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    Notice,
    Silence,
}

/// The notices of one writer.
#[derive(Default)]
struct Given {
    /// When the last one of each directory has arrived.
    dirs: HashMap<Ino, Instant>,
    moved: Option<Instant>,
}

/// Pure.
struct Table {
    given: HashMap<Writer, Given>,
    /// The stream has had no gap up to this time.
    heard: Instant,
}

impl Table {
    fn new(now: Instant) -> Table {
        Table {
            given: HashMap::new(),
            heard: now,
        }
    }

    fn note(&mut self, writer: Writer, dir: Ino, is_move: bool, now: Instant) {
        let given = self.given.entry(writer).or_default();
        let has_room = given.dirs.len() < MOST;
        given
            .dirs
            .insert(if has_room { dir } else { EVERYWHERE }, now);
        if is_move {
            given.moved = Some(now);
        }
    }

    fn hear(&mut self, message: &Invalidation, now: Instant) {
        // After a gap, a notice may still be in the buffers.
        if now < self.heard + SILENCE {
            self.heard = now;
        }
        for notice in &message.notices {
            self.note(Writer::Elsewhere, Ino(notice.dir), notice.is_move, now);
        }
    }

    /// The cache has all changes from before `asked`.
    fn caught_up(&mut self, asked: Instant) {
        self.heard = self.heard.max(asked);
        self.given.retain(|_, given| {
            let lasts = |since: Instant| asked < since + NOTICE_LASTS + LAG;
            given.dirs.retain(|_, since| lasts(*since));
            !given.dirs.is_empty()
        });
    }

    fn of_others(&self, own: Writer) -> impl Iterator<Item = &Given> {
        let others = self.given.iter().filter(move |(writer, _)| **writer != own);
        others.map(|(_, given)| given)
    }

    /// `dir` gives `None` for a directory that is not known.
    fn doubt(&self, own: Writer, dir: impl FnOnce() -> Option<Ino>, now: Instant) -> Option<Doubt> {
        let dir = LazyCell::new(dir);
        let concerns = |given: &Given| {
            let has = |dir| given.dirs.contains_key(&dir);
            has(EVERYWHERE) || dir.is_none_or(has)
        };
        if self.of_others(own).any(concerns) {
            return Some(Doubt::Notice);
        }
        (now >= self.heard + SILENCE).then_some(Doubt::Silence)
    }
}

pub(super) struct Notices {
    table: RwLock<Table>,
}

impl Notices {
    pub(super) fn new() -> Notices {
        Notices {
            table: RwLock::new(Table::new(Instant::now())),
        }
    }

    pub(super) fn hear(&self, message: &Invalidation) {
        self.table.write().hear(message, Instant::now());
    }

    /// The stream may have missed notices.
    pub(super) fn missed(&self) {
        let mut table = self.table.write();
        table.note(Writer::Elsewhere, EVERYWHERE, false, Instant::now());
    }

    pub(super) fn caught_up(&self, asked: Instant) {
        self.table.write().caught_up(asked);
    }
}

impl Namespace {
    /// Gives the other volumes of this process a notice.
    pub(crate) fn give_notice(&self, writer: Writer, dir: Ino, is_move: bool) {
        let mut table = self.view.notices.table.write();
        table.note(writer, dir, is_move, Instant::now());
    }

    /// Catches up if another writer than `own` may have changed a directory. Returns whether a kernel may have outdated
    /// names of it. `dir` gives `None` for one that is not known. In an outage of the masters, the last known answers serve.
    pub(crate) async fn follow_writers(&self, own: Writer, dir: impl Fn() -> Option<Ino>) -> bool {
        let table = &self.view.notices.table;
        let doubt = || table.read().doubt(own, &dir, Instant::now());
        let Some(before) = doubt().filter(|_| self.session.is_some() && !self.is_in_outage())
        else {
            return false;
        };
        let caught_up = async {
            if self.view.progress.is_broken() {
                self.view.progress.resumed().await;
            }
            self.catch_up().await
        };
        let caught_up = async {
            tokio::select! {
                biased;
                () = self.outage() => {}
                _ = caught_up => {}
            }
        };
        Box::pin(caught_up).await;
        before == Doubt::Notice || doubt().is_some()
    }

    /// The directory of a file, if the cache knows it.
    pub fn directory_of(&self, ino: Ino) -> Option<Ino> {
        self.view.cache.directory_of(ino)
    }

    /// Whether a kernel may still know a directory by a name that another writer than `own` has taken from it.
    pub(crate) fn has_directory_just_moved(&self, own: Writer) -> bool {
        let table = self.view.notices.table.read();
        let mut moves = table.of_others(own).filter_map(|given| given.moved);
        moves.any(|at| at.elapsed() < LAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::v1::Notice;

    const OWN: Writer = Writer::Here(1);

    #[test]
    fn a_notice_ends_only_by_catching_up_after_its_time() {
        let start = Instant::now();
        let mut table = Table::new(start);
        let notice = Notice {
            dir: 7,
            ..Notice::default()
        };
        let message = Invalidation {
            notices: vec![notice],
            ..Invalidation::default()
        };
        table.hear(&message, start);
        table.note(OWN, Ino(8), false, start);
        let end = start + NOTICE_LASTS + LAG;
        table.caught_up(start + NOTICE_LASTS);
        let doubts = |table: &Table| {
            [Some(Ino(7)), Some(Ino(8)), None].map(|dir| table.doubt(OWN, || dir, end))
        };
        assert_eq!(
            doubts(&table),
            [Some(Doubt::Notice), None, Some(Doubt::Notice)]
        );
        table.caught_up(end);
        assert_eq!(doubts(&table), [None; 3]);
    }

    #[test]
    fn no_message_makes_up_for_a_gap() {
        let start = Instant::now();
        let mut table = Table::new(start);
        let late = start + SILENCE;
        table.hear(&Invalidation::default(), late);
        assert_eq!(table.doubt(OWN, || None, late), Some(Doubt::Silence));
        table.caught_up(late);
        assert_eq!(table.doubt(OWN, || None, late), None);
    }
}
