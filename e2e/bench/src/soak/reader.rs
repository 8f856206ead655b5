//! Programs that read a volume, and compare everything with what the store had.

use super::{
    history::{Version, Window, length},
    mapping::Mapping,
    place::Volume,
    scene::{Promise, Scene},
    store::{COLD, DIRECTORIES},
    tally::Action,
};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use rustix::{
    fs::{Advice, fadvise},
    io::Errno,
};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::Duration,
};

/// No answer takes longer, whatever happens: after a minute there is an error at least.
const LONGEST: Duration = Duration::from_secs(75);
/// Between two actions of a reader, in milliseconds.
const PAUSE: std::ops::Range<u64> = 40..200;
/// Between two cold reads.
const COLD_PAUSE: Duration = Duration::from_secs(1);
/// Files that are held open at a time.
const HELD: usize = 8;
/// Most bytes at a time.
const PIECE: u64 = 256 << 10;

/// What a reader does all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    /// Lists directories, opens files, reads them and closes them again.
    Visits,
    /// Keeps files open or mapped for long.
    Holds,
    /// Measures how long a page takes that no cache has.
    Measures,
}

impl Habit {
    pub(super) const ALL: [Habit; 3] = [Habit::Visits, Habit::Holds, Habit::Measures];

    pub(super) fn name(self) -> &'static str {
        match self {
            Habit::Visits => "opens and lists",
            Habit::Holds => "holds files open",
            Habit::Measures => "reads cold pages",
        }
    }
}

/// A program that reads one volume.
pub(super) struct Reader {
    scene: Arc<Scene>,
    volume: Volume,
    root: PathBuf,
    rng: SmallRng,
}

/// A file as it is read.
enum Handle {
    Open(File),
    Mapped(Mapping),
}

/// A file that a reader has open.
struct Opened {
    key: String,
    handle: Handle,
    /// When it was opened.
    at: Window,
    /// What it may be; the first bytes decide.
    may: Vec<Version>,
}

impl Reader {
    pub(super) fn new(scene: Arc<Scene>, volume: Volume, root: &Path, seed: u64) -> Reader {
        Reader {
            scene,
            volume,
            root: root.to_owned(),
            rng: SmallRng::seed_from_u64(seed),
        }
    }

    /// Reads until the run ends.
    pub(super) fn run(mut self, habit: Habit) {
        let mut held = Vec::new();
        while !self.scene.has_ended() {
            match habit {
                Habit::Visits => self.visit(),
                Habit::Holds => self.hold(&mut held),
                Habit::Measures => self.measure(),
            }
            let pause = match habit {
                Habit::Measures => COLD_PAUSE,
                _ => Duration::from_millis(self.rng.random_range(PAUSE)),
            };
            thread::sleep(pause);
        }
    }

    /// Lists everything and reads every byte, once: with nothing else going on, all must be as it is in the store.
    pub(super) fn read_all(mut self) {
        for directory in DIRECTORIES {
            self.list(directory);
            for key in self.keys(directory, true) {
                if let Some(mut opened) = self.open(&key, false) {
                    self.read_through(&mut opened);
                }
            }
        }
    }

    fn visit(&mut self) {
        if self.rng.random_ratio(1, 6) {
            let directory = DIRECTORIES
                .choose(&mut self.rng)
                .copied()
                .unwrap_or_default();
            self.list(directory);
            return;
        }
        let key = self.any_key();
        let mapped = self.rng.random_ratio(1, 4);
        let Some(mut opened) = self.open(&key, mapped) else {
            return;
        };
        if self.rng.random_ratio(1, 2) {
            self.read_through(&mut opened);
        } else {
            for _ in 0..4 {
                if !self.read_anywhere(&mut opened, None) {
                    break;
                }
            }
        }
    }

    fn hold(&mut self, held: &mut Vec<Opened>) {
        if held.len() < HELD {
            let key = self.any_key();
            let mapped = self.rng.random();
            // Whole in the cache, the kernel reads it without us from now on.
            if let Some(mut first) = self.open(&key, false)
                && self.read_through(&mut first)
            {
                drop(first);
                held.extend(self.open(&key, mapped));
            }
            return;
        }
        let chosen = self.rng.random_range(0..held.len());
        let goes_on = self.read_anywhere(&mut held[chosen], Some(Action::Held));
        // Each is held for two minutes or so.
        if !goes_on || self.rng.random_ratio(1, 120) {
            held.swap_remove(chosen);
        }
    }

    /// Any key that was there at some time.
    fn any_key(&mut self) -> String {
        let directory = DIRECTORIES
            .choose(&mut self.rng)
            .copied()
            .unwrap_or_default();
        let keys = self.keys(directory, false);
        keys.choose(&mut self.rng).cloned().unwrap_or_default()
    }

    /// The keys of a directory: those that are there, or all that ever were.
    fn keys(&self, directory: &str, there: bool) -> Vec<String> {
        let history = self.scene.history(self.volume.dataset).read();
        let prefix = format!("{directory}/");
        let keys = history.keys_below(&prefix);
        let keys = keys.filter(|key| !there || history.last(key).is_some());
        keys.map(str::to_owned).collect()
    }

    /// Does something, and how long it took.
    fn timed<T>(
        &self,
        action: Action,
        act: impl FnOnce() -> io::Result<T>,
    ) -> (Window, io::Result<T>) {
        let from = self.scene.now();
        let done = act();
        let window = from..=self.scene.now();
        self.scene
            .over(self.volume, action, &window, done.as_ref().err());
        let took = length(&window);
        if took > LONGEST {
            let what = format!("{} took {:.0} s", action.name(), took.as_secs_f64());
            self.complain(Promise::Answers, &window, &what);
        }
        (window, done)
    }

    fn complain(&self, promise: Promise, window: &Window, what: &str) {
        self.scene
            .complain(promise, window, &format!("{}: {what}", self.volume));
    }

    fn list(&mut self, directory: &str) {
        let path = self.root.join(directory);
        let (window, listed) = self.timed(Action::List, || names(&path));
        let names = match listed {
            Ok(names) => names,
            Err(error) => {
                self.judge_path(directory, &window, &error);
                return;
            }
        };
        let dataset = self.volume.dataset;
        self.scene.listed(dataset, directory, &window);
        let visible = self.scene.visible(dataset, directory, &window);
        let history = self.scene.history(dataset).read();
        let wrong = history.differences(&format!("{directory}/"), &names, &visible);
        drop(history);
        let since = visible.start().as_secs_f64();
        if !wrong.missing.is_empty() {
            let what = format!(
                "a listing of {directory} lacks {:?}, there since {since:.1} s at least",
                wrong.missing
            );
            self.complain(Promise::Names, &window, &what);
        }
        if !wrong.surplus.is_empty() {
            let what = format!(
                "a listing of {directory} shows {:?}, not there since {since:.1} s at least",
                wrong.surplus
            );
            self.complain(Promise::Fresh, &window, &what);
        }
    }

    fn open(&mut self, key: &str, mapped: bool) -> Option<Opened> {
        let path = self.root.join(key);
        let (at, opened) = self.timed(Action::Open, || {
            let file = File::open(&path)?;
            let size = file.metadata()?.len();
            Ok((file, size))
        });
        let (file, size) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                self.judge_path(key, &at, &error);
                return None;
            }
        };
        let dataset = self.volume.dataset;
        let visible = self.scene.visible(dataset, key, &at);
        let states = self.scene.history(dataset).read().states(key, &visible);
        let mut may: Vec<Version> = states.into_iter().flatten().collect();
        may.retain(|version| version.size == size);
        if may.is_empty() {
            let since = visible.start().as_secs_f64();
            let what = format!("{key} has {size} bytes, as no version of it since {since:.1} s");
            self.complain(Promise::Fresh, &at, &what);
            return None;
        }
        let handle = if mapped {
            Handle::Mapped(Mapping::new(file, size).ok()?)
        } else {
            Handle::Open(file)
        };
        Some(Opened {
            key: key.to_owned(),
            handle,
            at,
            may,
        })
    }

    /// Reads all of it in order; whether that went well.
    fn read_through(&mut self, opened: &mut Opened) -> bool {
        let size = opened.size();
        let offsets = (0..size).step_by(PIECE as usize);
        let mut pieces = offsets.map(|offset| (offset, PIECE.min(size - offset)));
        pieces.all(|(offset, len)| self.read(opened, Action::Sequential, offset, len))
    }

    /// Reads a piece anywhere; whether it is worth while to go on.
    fn read_anywhere(&mut self, opened: &mut Opened, action: Option<Action>) -> bool {
        let size = opened.size();
        let offset = self.rng.random_range(0..size);
        let len = self.rng.random_range(1..=(size - offset).min(PIECE));
        let action = action.unwrap_or(match opened.handle {
            Handle::Open(_) => Action::Random,
            Handle::Mapped(_) => Action::Mapped,
        });
        if let Handle::Open(file) = &opened.handle {
            // The kernel asks for the pages again.
            let _ = fadvise(file, 0, None, Advice::DontNeed);
        }
        self.read(opened, action, offset, len)
    }

    fn read(&mut self, opened: &mut Opened, action: Action, offset: u64, len: u64) -> bool {
        let mut bytes = vec![0; len as usize];
        let (window, done) = self.timed(action, || match &opened.handle {
            Handle::Open(file) => file.read_exact_at(&mut bytes, offset),
            Handle::Mapped(mapping) => mapping.read_exact_at(&mut bytes, offset),
        });
        match done {
            Ok(()) => self.compare(opened, &window, offset, &bytes),
            Err(error) => {
                self.judge_read(opened, &window, offset, &error);
                false
            }
        }
    }

    /// Whether the bytes are of the version that was opened.
    fn compare(&self, opened: &mut Opened, window: &Window, offset: u64, bytes: &[u8]) -> bool {
        let expected = opened.may.clone();
        opened.may.retain(|version| version.has(offset, bytes));
        if !opened.may.is_empty() {
            return true;
        }
        let Some(version) = expected.last() else {
            return false;
        };
        let at = version.first_difference(offset, bytes).unwrap_or(offset);
        let wrong = &bytes[(at - offset) as usize..];
        // Enough to know them by.
        let wrong = &wrong[..wrong.len().min(64)];
        let history = self.scene.history(self.volume.dataset).read();
        let found = match history.whose(at, wrong) {
            _ if wrong.iter().all(|byte| *byte == 0) => "zeros".to_owned(),
            Some((key, found)) => format!("those of version {} of {key}", found.number),
            None => "those of no version".to_owned(),
        };
        drop(history);
        let numbers: Vec<u64> = expected.iter().map(|version| version.number).collect();
        let Opened {
            key, at: opened, ..
        } = opened;
        let what = format!(
            "{key} at {at}: the bytes are {found} and not those of version {numbers:?}, opened at {:.1} s",
            opened.end().as_secs_f64()
        );
        self.complain(Promise::Bytes, window, &what);
        false
    }

    /// An open file may fail if the store has replaced it since, or if the store has a fault.
    fn judge_read(&self, opened: &Opened, window: &Window, offset: u64, error: &io::Error) {
        let dataset = self.volume.dataset;
        let since = self.scene.unnoticed(dataset, &opened.key, &opened.at)..=*window.end();
        let history = self.scene.history(self.volume.dataset).read();
        let replaced = history.changed(&opened.key, &since);
        drop(history);
        let mapped = matches!(opened.handle, Handle::Mapped(_));
        let stale = mapped || Errno::from_io_error(error) == Some(Errno::STALE);
        let excused = self.excused(window, error, mapped);
        if !(replaced && stale || excused) {
            let at = opened.at.end().as_secs_f64();
            let what = format!("{} at {offset}, opened at {at:.1} s: {error}", opened.key);
            self.complain(
                Promise::Errors(error.raw_os_error().unwrap_or_default()),
                window,
                &what,
            );
        }
    }

    /// A path may be missing in the store, or the store has a fault.
    fn judge_path(&self, path: &str, window: &Window, error: &io::Error) {
        let dataset = self.volume.dataset;
        if error.kind() == io::ErrorKind::NotFound {
            let visible = self.scene.visible(dataset, path, window);
            let states = self.scene.history(dataset).read().states(path, &visible);
            let directory = DIRECTORIES.contains(&path);
            if directory || states.iter().all(Option::is_some) {
                let since = visible.start().as_secs_f64();
                let what = format!("{path} is missing, there since {since:.1} s at least");
                self.complain(Promise::Names, window, &what);
            }
        } else if !(self.excused(window, error, false) || self.overtaken(path, window, error)) {
            self.complain(
                Promise::Errors(error.raw_os_error().unwrap_or_default()),
                window,
                &format!("{path}: {error}"),
            );
        }
    }

    /// Whether an open failed because the store has replaced the file meanwhile, or while the masters could not know: the
    /// kernel looks the path up again only once.
    fn overtaken(&self, path: &str, window: &Window, error: &io::Error) -> bool {
        let dataset = self.volume.dataset;
        let since = self.scene.unnoticed(dataset, path, window)..=*window.end();
        let history = self.scene.history(dataset).read();
        Errno::from_io_error(error) == Some(Errno::STALE) && history.changed(path, &since)
    }

    /// Whether a fault of the store explains the error.
    fn excused(&self, window: &Window, error: &io::Error, mapped: bool) -> bool {
        let errors = [Errno::AGAIN, Errno::TIMEDOUT, Errno::ACCESS, Errno::BUSY];
        let known =
            mapped || Errno::from_io_error(error).is_some_and(|errno| errors.contains(&errno));
        known && self.scene.allows_errors(self.volume.dataset, window)
    }

    /// One page of an object that is far larger than all caches.
    fn measure(&mut self) {
        let dataset = self.volume.dataset;
        let Some(version) = self.scene.history(dataset).read().last(COLD) else {
            return;
        };
        let offset = self.rng.random_range(0..version.size >> 20) << 20;
        let path = self.root.join(COLD);
        let mut bytes = vec![0; 4096];
        let (window, done) = self.timed(Action::Cold, || {
            File::open(&path)?.read_exact_at(&mut bytes, offset)
        });
        match done {
            Ok(()) if version.has(offset, &bytes) => {}
            Ok(()) => self.complain(
                Promise::Bytes,
                &window,
                &format!("{COLD} at {offset}: wrong bytes"),
            ),
            Err(error) => self.judge_path(COLD, &window, &error),
        }
    }
}

impl Opened {
    fn size(&self) -> u64 {
        self.may.first().map_or(0, |version| version.size)
    }
}

fn names(directory: &Path) -> io::Result<BTreeSet<String>> {
    let name =
        |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    fs::read_dir(directory)?.map(name).collect()
}
