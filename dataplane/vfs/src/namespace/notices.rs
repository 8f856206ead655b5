//! Lets an `open` see what other nodes have closed before.
//!
//! Before a change returns elsewhere, this process has confirmed a *notice* for its directory. Where it has one, it catches
//! up with the leader before it answers. It does so everywhere if it has heard nothing for a while, because the leader may
//! have given up on it.

use super::Namespace;
use forebay_proto::{NOTICE_LASTS, NOTICE_PATIENCE, v1::Invalidation};
use forebay_types::Ino;
use parking_lot::RwLock;
use quick_cache::sync::Cache;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::time::timeout;

/// Less than the leader waits for a confirmation.
const SILENCE: Duration = NOTICE_PATIENCE.saturating_sub(Duration::from_millis(500));
/// How long a call waits for a leader that is merely silent.
const PATIENCE: Duration = Duration::from_secs(1);
/// For how long a kernel may still follow a name after its change was reported here.
const LAG: Duration = Duration::from_millis(250);
/// Directories with notices, beyond which all count as noticed. As many changed inodes are remembered.
const MOST: usize = 4_096;
/// Stands for all directories.
const EVERYWHERE: Ino = Ino(0);

/// Why a call has to catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    Notice,
    Silence,
}

/// Pure.
struct Table {
    /// When the last notice of each directory has arrived.
    dirs: HashMap<Ino, Instant>,
    /// The stream has had no gap up to this time.
    heard: Instant,
    moved: Option<Instant>,
}

impl Table {
    fn hear(&mut self, message: &Invalidation, now: Instant) {
        // After a gap, a notice may still be in the buffers.
        if now < self.heard + SILENCE {
            self.heard = now;
        }
        for notice in &message.notices {
            let has_room = self.dirs.len() < MOST;
            let dir = if has_room {
                Ino(notice.dir)
            } else {
                EVERYWHERE
            };
            self.dirs.insert(dir, now);
            if notice.is_move {
                self.moved = Some(now);
            }
        }
    }

    /// The cache has all changes from before `asked`.
    fn caught_up(&mut self, asked: Instant) {
        self.heard = self.heard.max(asked);
        self.dirs.retain(|_, since| asked < *since + NOTICE_LASTS);
    }

    /// `dir` gives `None` for a directory that is not known.
    fn doubt(&self, dir: impl FnOnce() -> Option<Ino>, now: Instant) -> Option<Doubt> {
        let is_noticed = |dir| {
            [dir, EVERYWHERE]
                .iter()
                .any(|it| self.dirs.contains_key(it))
        };
        if !self.dirs.is_empty() && dir().is_none_or(is_noticed) {
            return Some(Doubt::Notice);
        }
        (now >= self.heard + SILENCE).then_some(Doubt::Silence)
    }
}

pub(super) struct Notices {
    table: RwLock<Table>,
    /// When inodes were reported as changed.
    changed: Cache<Ino, Instant>,
}

impl Notices {
    pub(super) fn new() -> Notices {
        let table = Table {
            dirs: HashMap::new(),
            heard: Instant::now(),
            moved: None,
        };
        Notices {
            table: RwLock::new(table),
            changed: Cache::new(MOST),
        }
    }

    pub(super) fn hear(&self, message: &Invalidation) {
        let now = Instant::now();
        self.table.write().hear(message, now);
        for ino in &message.inodes {
            self.changed.insert(Ino(*ino), now);
        }
    }

    pub(super) fn caught_up(&self, asked: Instant) {
        self.table.write().caught_up(asked);
    }
}

impl Namespace {
    /// Catches up if another node may have changed a directory, and returns whether it may. `dir` gives `None` for one that
    /// is not known. Without masters, the last known answers serve.
    pub async fn follow_writers(&self, dir: impl FnOnce() -> Option<Ino>) -> bool {
        let notices = &self.view.notices;
        let doubt = notices.table.read().doubt(dir, Instant::now());
        // Without a stream, nothing is cached.
        let Some(doubt) =
            doubt.filter(|_| self.session.is_some() && !self.view.progress.is_broken())
        else {
            return false;
        };
        let caught_up = Box::pin(async {
            tokio::select! {
                biased;
                () = self.cut_off() => {}
                _ = self.catch_up() => {}
            }
        });
        if doubt == Doubt::Notice {
            caught_up.await;
        } else if timeout(PATIENCE, caught_up).await.is_err() {
            notices.table.write().heard = Instant::now();
        }
        true
    }

    /// The directory of a file, if the cache knows it.
    pub fn directory_of(&self, ino: Ino) -> Option<Ino> {
        self.view.cache.directory_of(ino)
    }

    /// Whether a kernel may still know an inode by a name that it has lost.
    pub fn has_just_changed(&self, ino: Ino) -> bool {
        let changed = self.view.notices.changed.get(&ino);
        changed.is_some_and(|at| at.elapsed() < LAG)
    }

    /// Whether a kernel may still know a directory by a name that another node has taken from it.
    pub fn has_directory_just_moved(&self) -> bool {
        let moved = self.view.notices.table.read().moved;
        moved.is_some_and(|at| at.elapsed() < LAG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::v1::Notice;

    fn table(start: Instant) -> Table {
        Table {
            dirs: HashMap::new(),
            heard: start,
            moved: None,
        }
    }

    #[test]
    fn a_notice_ends_only_by_catching_up_after_its_time() {
        let start = Instant::now();
        let mut table = table(start);
        let notice = Notice {
            dir: 7,
            ..Notice::default()
        };
        let message = Invalidation {
            notices: vec![notice],
            ..Invalidation::default()
        };
        table.hear(&message, start);
        let end = start + NOTICE_LASTS;
        table.caught_up(start + NOTICE_LASTS / 2);
        let doubts =
            |table: &Table| [Some(Ino(7)), Some(Ino(8)), None].map(|dir| table.doubt(|| dir, end));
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
        let mut table = table(start);
        let late = start + SILENCE;
        table.hear(&Invalidation::default(), late);
        assert_eq!(table.doubt(|| None, late), Some(Doubt::Silence));
        table.caught_up(late);
        assert_eq!(table.doubt(|| None, late), None);
    }
}
