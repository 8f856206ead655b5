//! Recognizes readers that open the files of a directory or a tree in order, and says which files come next.
//!
//! A file that had to be fetched may be the first of many: its next neighbours are remembered, and nothing
//! is loaded. Only when one of them is opened, too, the following files are loaded ahead, and twice as many
//! with each further one. Among many unrelated opens one such hit may be chance, so there it takes several in
//! close succession, and more after each reader that was proven and then got lost among them.
//!
//! Read-ahead leaves a directory only after the reader has gone on to the next one by itself. From then on the
//! window grows by one with each file, so a reader that stops leaves hardly more unread than it has read.

use super::Advice;
use forebay_types::{FileRef, Ino};
use std::collections::VecDeque;

/// Neighbours that are remembered of a file that may be the first.
const FIRST: usize = 4;
/// Hits that prove an order among unrelated opens, …
const PROOF: usize = 3;
/// … and as many as it takes after many errors.
const MAX_PROOF: usize = 8;
/// A reader must prove its order anew after this many unrelated fetches: among more, it finds its next file by chance.
const GAP: u64 = READERS as u64;
/// After this many unrelated opens at the latest, another one is taken for the first of many.
const MAX_BACKOFF: u32 = 256;
/// Most files that are loaded ahead of a reader in a directory …
const MAX_FILES: usize = 64;
/// … in a tree, where the next ones may have to be listed first …
const MAX_TREE_FILES: usize = 256;
/// … and most bytes.
const MAX_BYTES: u64 = 64 << 20;
/// Larger files are fetched while they are read.
const SMALL: u64 = 8 << 20;
/// Readers that are followed; the least recently seen one is replaced.
const READERS: usize = 16;
/// Opens that are remembered, and skipped files of each reader.
const REMEMBERED: usize = 64;
/// Read-ahead in a tree pauses while the reader has skipped more than one byte for this many that it has opened.
const OPENED_PER_SKIPPED: u64 = 8;

/// The readers of a node.
#[derive(Debug, Default)]
pub(super) struct InOrder {
    readers: Vec<Reader>,
    /// Numbers readers and opens.
    clock: u64,
    /// Fetched files in a row that belonged to no reader.
    strangers: u32,
    /// All such files.
    unrelated: u64,
    /// Hits that are needed beyond [`PROOF`].
    distrust: usize,
    /// The latest opens with their numbers: a reader may be faster than the answer about its next files.
    recent: VecDeque<(u64, Ino)>,
}

#[derive(Debug)]
struct Reader {
    id: u64,
    /// The furthest file that it has opened.
    last: Ino,
    /// The files after that.
    next: VecDeque<Expected>,
    /// Files before it that are not opened yet: the threads of a program overtake each other.
    skipped: VecDeque<Expected>,
    /// Files that are loaded once the order is proven.
    withheld: Vec<FileRef>,
    /// Files to load ahead; 0 until the order is proven.
    window: usize,
    /// It was seen to go from one directory to the next.
    walks_tree: bool,
    supply: Supply,
    opened_files: usize,
    opened_bytes: u64,
    skipped_bytes: u64,
    seen: u64,
    /// [`InOrder::unrelated`] at its last open.
    unrelated: u64,
}

#[derive(Clone, Copy, Debug)]
struct Expected {
    ino: Ino,
    /// See [`weight`].
    bytes: u64,
}

/// What is known of the files after the expected ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Supply {
    More,
    Asked,
    /// The masters have named no more.
    Ended,
    /// The masters have named no more, and were asked whether this file of another directory follows.
    Probed(Ino),
}

/// A request for the files after `after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    reader: u64,
    /// Earlier opens say nothing about the answer.
    since: u64,
    pub after: Ino,
    pub count: usize,
    pub scope: Scope,
}

/// Where the files after another one are looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// In the same directory.
    Directory,
    /// Also in other directories, until the first unlisted directory.
    Listed,
    /// Also in directories that have to be listed first.
    Tree,
}

/// Bytes that are loaded ahead for a file.
fn weight(file: &FileRef) -> u64 {
    if file.size() <= SMALL { file.size() } else { 0 }
}

impl InOrder {
    /// Whether a reader whose order is proven has this file ahead.
    pub(super) fn expects(&self, ino: Ino) -> bool {
        let mut proven = self.readers.iter().filter(|reader| reader.window > 0);
        proven.any(|reader| reader.expects(ino, false))
    }

    /// Records that a file was opened. `fetched`: it was not whole in the cache.
    pub(super) fn opened(&mut self, ino: Ino, fetched: bool) -> Advice {
        self.clock += 1;
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back((self.clock, ino));
        self.readers
            .retain(|reader| reader.window > 0 || self.clock - reader.seen <= REMEMBERED as u64);
        let is_lost = |reader: &mut Reader| self.unrelated - reader.unrelated > GAP;
        for lost in self.readers.extract_if(.., is_lost) {
            if lost.window > 0 && lost.opened_files < 2 * MAX_PROOF {
                self.distrust = (self.distrust + 1).min(MAX_PROOF - PROOF);
            }
        }
        let is_noisy = self.strangers as usize > FIRST;
        // Readers that expect the same file are one.
        let same = self
            .readers
            .extract_if(.., |reader| reader.expects(ino, is_noisy));
        let Some(mut reader) =
            same.max_by_key(|reader| (!reader.is_paused(), reader.walks_tree, reader.window))
        else {
            return if fetched {
                self.stranger(ino)
            } else {
                Advice::default()
            };
        };
        let is_prompt = !is_noisy && self.clock - reader.seen <= FIRST as u64;
        let is_proven =
            is_prompt && self.distrust == 0 || reader.opened_files + 1 >= PROOF + self.distrust;
        if reader.window > 0 || is_proven {
            reader.window = reader.window.max(FIRST);
            if self.unrelated == reader.unrelated {
                self.strangers = 0;
            }
        }
        if reader.opened_files == MAX_FILES {
            self.distrust = 0;
        }
        let is_alone = self.unrelated == reader.unrelated;
        reader.seen = self.clock;
        reader.unrelated = self.unrelated;
        reader.open(ino, is_alone || reader.opened_files >= 2 * MAX_PROOF);
        let advice = reader.advise();
        self.readers.push(reader);
        advice
    }

    /// A file that may be the first of many. While that keeps being wrong, it is asked ever more rarely.
    fn stranger(&mut self, ino: Ino) -> Advice {
        let mut advice = Advice::default();
        for reader in &mut self.readers {
            if reader.supply == Supply::Ended && reader.pays() {
                reader.supply = Supply::Probed(ino);
                advice
                    .questions
                    .push(reader.question(reader.last, FIRST, Scope::Listed));
            }
        }
        self.strangers = self.strangers.wrapping_add(1);
        self.unrelated += 1;
        if self.strangers <= 8
            || self.strangers.is_power_of_two()
            || self.strangers.is_multiple_of(MAX_BACKOFF)
        {
            if self.readers.len() >= READERS {
                self.readers.remove(0);
            }
            let reader = Reader::new(self.clock, ino, self.unrelated);
            advice
                .questions
                .push(reader.question(ino, FIRST, Scope::Directory));
            self.readers.push(reader);
        }
        advice
    }

    /// Takes in the answer to a question.
    pub(super) fn learn(&mut self, question: Question, files: Vec<FileRef>) -> Advice {
        let Some(reader) = self.readers.iter_mut().find(|r| r.id == question.reader) else {
            return Advice::default();
        };
        let is_named = |ino| files.iter().any(|file| file.id.ino == ino);
        reader.supply = match (question.scope, reader.supply) {
            (Scope::Listed, Supply::Probed(ino)) if is_named(ino) => {
                reader.enter_tree();
                Supply::More
            }
            (Scope::Listed, _) => return Advice::default(),
            (Scope::Directory, _) if files.len() < question.count => Supply::Ended,
            (Scope::Tree, _) if files.is_empty() => Supply::Ended,
            _ => Supply::More,
        };
        reader.expect(files);
        if reader.walks_tree {
            for (_, ino) in self.recent.iter().filter(|(at, _)| *at >= question.since) {
                reader.open(*ino, true);
            }
        }
        reader.advise()
    }
}

impl Reader {
    fn new(id: u64, last: Ino, unrelated: u64) -> Reader {
        Reader {
            id,
            last,
            next: VecDeque::new(),
            skipped: VecDeque::new(),
            withheld: Vec::new(),
            window: 0,
            walks_tree: false,
            supply: Supply::Asked,
            opened_files: 0,
            opened_bytes: 0,
            skipped_bytes: 0,
            seen: id,
            unrelated,
        }
    }

    /// Among unrelated opens only the nearest files count, or each chance hit would make the next one more likely.
    fn expects(&self, ino: Ino, is_noisy: bool) -> bool {
        let reach = if is_noisy { FIRST } else { usize::MAX };
        let mut files = self
            .next
            .iter()
            .take(reach)
            .chain(self.skipped.iter().rev().take(reach));
        files.any(|file| file.ino == ino)
    }

    fn bytes_ahead(&self) -> u64 {
        self.next.iter().map(|file| file.bytes).sum()
    }

    fn pays(&self) -> bool {
        self.skipped_bytes <= self.opened_bytes / OPENED_PER_SKIPPED
    }

    fn is_paused(&self) -> bool {
        self.walks_tree && !self.pays()
    }

    fn enter_tree(&mut self) {
        // Subdirectories may come before the files that were expected.
        self.next.clear();
        self.withheld.clear();
        self.window = self.window.min(self.opened_files).max(FIRST);
        self.walks_tree = true;
    }

    /// Adds the next files, as far as their bytes fit.
    fn expect(&mut self, files: Vec<FileRef>) {
        let mut ahead = self.bytes_ahead();
        for file in files {
            let ino = file.id.ino;
            let bytes = weight(&file);
            ahead += bytes;
            if ahead > MAX_BYTES {
                self.supply = Supply::More;
                break;
            }
            self.next.push_back(Expected { ino, bytes });
            if bytes > 0 {
                self.withheld.push(file);
            }
        }
    }

    /// Counts the open of a file, if it is expected. The window grows only if that `is_telling`.
    fn open(&mut self, ino: Ino, is_telling: bool) {
        if let Some(position) = self.next.iter().position(|file| file.ino == ino) {
            for file in self.next.drain(..=position) {
                self.withheld.retain(|withheld| withheld.id.ino != file.ino);
                self.skipped_bytes += file.bytes;
                self.skipped.push_back(file);
            }
            self.last = ino;
            if let Supply::Probed(_) = self.supply {
                self.supply = Supply::Ended;
            }
            self.window = if !is_telling {
                self.window
            } else if self.walks_tree {
                (self.window + 1).min(MAX_TREE_FILES)
            } else {
                (self.window * 2).min(MAX_FILES)
            };
        }
        let position = self.skipped.iter().rposition(|file| file.ino == ino);
        if let Some(file) = position.and_then(|position| self.skipped.remove(position)) {
            self.skipped_bytes -= file.bytes;
            self.opened_files += 1;
            self.opened_bytes += file.bytes;
        }
        self.skipped
            .drain(..self.skipped.len().saturating_sub(REMEMBERED));
    }

    fn advise(&mut self) -> Advice {
        let mut advice = Advice::default();
        if self.is_paused() {
            return advice;
        }
        if self.window > 0 {
            advice.load = std::mem::take(&mut self.withheld);
        }
        if self.supply == Supply::More
            && self.next.len() <= self.window / 2
            && self.bytes_ahead() <= MAX_BYTES / 2
        {
            self.supply = Supply::Asked;
            let after = self.next.back().map_or(self.last, |file| file.ino);
            let scope = if self.walks_tree {
                Scope::Tree
            } else {
                Scope::Directory
            };
            advice.questions.push(self.question(
                after,
                self.window.max(FIRST) - self.next.len(),
                scope,
            ));
        }
        advice
    }

    fn question(&self, after: Ino, count: usize, scope: Scope) -> Question {
        Question {
            reader: self.id,
            since: self.seen.saturating_sub(FIRST as u64),
            after,
            count,
            scope,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::{ContentVersion, FileId};
    use std::{
        collections::BTreeSet,
        hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    };

    /// Reads a tree of the files 1 to 1000, `fan` to a directory, with immediate answers. Returns how many were
    /// loaded before they were opened, and how many were loaded and never opened.
    fn read(order: impl Iterator<Item = u64>, fan: u64, size: u64) -> (usize, usize) {
        let mut readers = InOrder::default();
        let mut unread = BTreeSet::new();
        let mut opened = BTreeSet::new();
        let mut hits = 0;
        let file = |ino| {
            FileRef::unlocated(
                FileId {
                    ino: Ino(ino),
                    version: ContentVersion(1),
                },
                size,
            )
        };
        for ino in order {
            let hit = unread.remove(&ino);
            hits += usize::from(hit);
            opened.insert(ino);
            let mut pending = vec![readers.opened(Ino(ino), !hit)];
            while let Some(Advice {
                load, questions, ..
            }) = pending.pop()
            {
                unread.extend(
                    load.iter()
                        .map(|file| file.id.ino.0)
                        .filter(|ino| !opened.contains(ino)),
                );
                for question in questions {
                    let end = match question.scope {
                        Scope::Directory => question.after.0.next_multiple_of(fan),
                        Scope::Listed | Scope::Tree => 1000,
                    };
                    let files = (question.after.0 + 1..=end).take(question.count);
                    pending.push(readers.learn(question, files.map(file).collect()));
                }
            }
        }
        (hits, unread.len())
    }

    #[test]
    fn files_in_order_are_loaded_after_the_second() {
        assert_eq!(read(1..=1000, 1000, 100), (998, 0));
    }

    #[test]
    fn files_in_random_order_load_hardly_anything_in_vain() {
        for fan in [1, 5, 1000] {
            let unread = |seed: u64| {
                let mut files: Vec<u64> = (1..=1000).collect();
                files.sort_by_key(|file| {
                    BuildHasherDefault::<DefaultHasher>::default().hash_one((seed, file))
                });
                read(files.into_iter().take(200), fan, 100).1
            };
            let unread: usize = (0..50).map(unread).sum();
            assert!(
                unread < 200,
                "{unread} for 10,000 files with {fan} to a directory"
            );
        }
    }

    #[test]
    fn a_shuffled_epoch_loads_less_than_one_percent_ahead() {
        for files in [250, 1000] {
            let loaded = |seed: u64| {
                let mut order: Vec<u64> = (1..=files).collect();
                order.sort_by_key(|file| {
                    BuildHasherDefault::<DefaultHasher>::default().hash_one((seed, file))
                });
                let (hits, unread) = read(order.into_iter(), files, 100);
                (hits + unread) as u64
            };
            let loaded: u64 = (0..100).map(loaded).sum();
            assert!(loaded < files, "{loaded} in 100 epochs of {files} files");
        }
    }

    #[test]
    fn the_bytes_ahead_are_bounded_and_large_files_are_left_out() {
        for fan in [5, 1000] {
            let ahead = read(1..=100, fan, SMALL).1 as u64 * SMALL;
            assert!(ahead > MAX_BYTES / 2 && ahead <= MAX_BYTES, "{ahead} bytes");
            assert_eq!(read(1..=100, fan, SMALL + 1), (0, 0));
        }
    }

    #[test]
    fn readers_in_parallel_are_followed() {
        let both = (1..=300_u64).flat_map(|n| [n, n + 500]);
        let (hits, _) = read(both, 1000, 100);
        assert!(hits > 590, "{hits}");
        let ten = (1..=100_u64).flat_map(|n| (0..10).map(move |k| 100 * k + n));
        let (hits, _) = read(ten, 100, 100);
        assert!(hits > 930, "{hits}");
    }

    #[test]
    fn a_tree_is_read_ahead_from_its_second_directory_on() {
        assert_eq!(read(1..=50, 50, 100), (48, 0));
        assert_eq!(read(1..=1000, 50, 100), (997, 0));
        assert_eq!(read(1..=1000, 1, 100), (998, 0));
        let (_, unread) = read(1..=20, 5, 100);
        assert!(unread <= 20, "{unread}");
    }

    #[test]
    fn threads_that_overtake_each_other_are_one_reader() {
        let swapped = (0..250_u64).flat_map(|n| [1, 3, 2, 4].map(|k| 4 * n + k));
        let (hits, _) = read(swapped, 10, 100);
        assert!(hits > 980, "{hits}");
    }

    #[test]
    fn a_reader_of_every_second_file_is_followed_within_each_directory() {
        assert_eq!(read((1..=1000).step_by(2), 10, 100).0, 300);
    }

    #[test]
    fn one_file_of_each_directory_does_not_load_the_others() {
        for fan in [2, 4, 10] {
            let (_, unread) = read((1..=1000).step_by(fan as usize), fan, 100);
            assert_eq!(unread, 0, "{fan} to a directory");
        }
    }
}
