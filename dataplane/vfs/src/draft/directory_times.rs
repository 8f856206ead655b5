//! The times of directories, as programs of this node see them.
//!
//! The masters learn of a new file when it is published, and change the time of its directory then. Programs expect the
//! time to change when they create the file, and not afterwards: Python caches a listing while it stays the same, and
//! `tar` fails if it changes. Pure.

use forebay_types::{Attr, FileKind, Ino};
use parking_lot::Mutex;
use quick_cache::unsync::Cache;

/// Directories that are remembered.
const REMEMBERED: usize = 16_384;

#[derive(Clone, Copy)]
struct Times {
    mtime_ns: i64,
    ctime_ns: i64,
    /// They stand for the masters' times as long as the masters know no later change than this.
    until_ns: i64,
    /// Files that are being published.
    publishing: u32,
    /// A program has set the modification time.
    is_set: bool,
}

pub(crate) struct DirectoryTimes(Mutex<Cache<Ino, Times>>);

impl Default for DirectoryTimes {
    fn default() -> DirectoryTimes {
        DirectoryTimes(Mutex::new(Cache::new(REMEMBERED)))
    }
}

impl DirectoryTimes {
    /// Records that a program has changed the names of a directory.
    pub(crate) fn touch(&self, dir: Ino, now_ns: i64) {
        self.put(dir, (now_ns, now_ns), false);
    }

    /// Records the attributes of a directory that a program has just changed; `is_set`: also the modification time.
    pub(crate) fn set(&self, dir: &Attr, is_set: bool) {
        let known = self.0.lock().peek(&dir.ino).copied();
        let (mtime_ns, is_set) = match known {
            Some(known) if !is_set => (known.mtime_ns, known.is_set),
            _ => (dir.mtime_ns, is_set),
        };
        self.put(dir.ino, (mtime_ns, dir.ctime_ns), is_set);
    }

    fn put(&self, dir: Ino, (mtime_ns, ctime_ns): (i64, i64), is_set: bool) {
        let mut all = self.0.lock();
        let known = all.peek(&dir).map(|it| (it.until_ns, it.publishing));
        let (until_ns, publishing) = known.unwrap_or_default();
        let times = Times {
            mtime_ns,
            ctime_ns,
            until_ns: until_ns.max(ctime_ns),
            publishing,
            is_set,
        };
        all.insert(dir, times);
    }

    /// Keeps the times that are shown of `dir` until [`DirectoryTimes::published`].
    pub(super) fn publishing(&self, dir: &Attr) {
        let mut all = self.0.lock();
        let known = all.peek(&dir.ino).filter(|times| times.stand_for(dir));
        let mut times = known.copied().unwrap_or(Times {
            mtime_ns: dir.mtime_ns,
            ctime_ns: dir.ctime_ns,
            until_ns: dir.ctime_ns,
            publishing: 0,
            is_set: false,
        });
        times.publishing += 1;
        all.insert(dir.ino, times);
    }

    /// The modification time that a program has set.
    pub(super) fn to_restore(&self, dir: Ino) -> Option<i64> {
        let times = self.0.lock().peek(&dir).copied()?;
        times.is_set.then_some(times.mtime_ns)
    }

    /// `ctime_ns`: what the masters have now, if that is known.
    pub(super) fn published(&self, dir: Ino, ctime_ns: Option<i64>) {
        if let Some(mut times) = self.0.lock().peek_mut(&dir) {
            times.publishing = times.publishing.saturating_sub(1);
            times.until_ns = times.until_ns.max(ctime_ns.unwrap_or_default());
        }
    }

    /// The masters' attributes with these times, unless another node has changed the directory since.
    pub(crate) fn show(&self, mut attr: Attr) -> Attr {
        if attr.kind == FileKind::Directory
            && let Some(times) = self.0.lock().get(&attr.ino)
            && times.stand_for(&attr)
        {
            (attr.mtime_ns, attr.ctime_ns) = (times.mtime_ns, times.ctime_ns);
        }
        attr
    }
}

impl Times {
    fn stand_for(&self, dir: &Attr) -> bool {
        self.publishing > 0 || dir.ctime_ns <= self.until_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(changed_ns: i64) -> Attr {
        Attr::new(Ino(5), FileKind::Directory, changed_ns)
    }

    #[test]
    fn only_programs_and_other_nodes_change_the_time() {
        let times = DirectoryTimes::default();
        let shown = |masters| times.show(dir(masters)).mtime_ns;
        times.touch(Ino(5), 20);
        assert_eq!(shown(10), 20);
        times.publishing(&dir(10));
        assert_eq!((shown(30), times.to_restore(Ino(5))), (20, None));
        times.published(Ino(5), Some(30));
        assert_eq!((shown(30), shown(40)), (20, 40));

        let set = Attr {
            mtime_ns: 1,
            ..dir(50)
        };
        times.set(&set, true);
        times.publishing(&set);
        times.publishing(&dir(60));
        assert_eq!(
            times.to_restore(Ino(5)),
            Some(1),
            "the other may have looked already"
        );
        times.published(Ino(5), Some(60));
        assert_eq!((shown(70), times.to_restore(Ino(5))), (1, Some(1)));
    }
}
