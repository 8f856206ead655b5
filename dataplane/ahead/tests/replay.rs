//! Replays the reads of real programs, and checks that each guess spares them waits at a bounded cost in bytes.
//!
//! A request is answered at once, so a *wait* is a read whose bytes nobody had requested. A pattern of bytes has a comment,
//! the name and size of its file, and then the offset and length of each read. `--nocapture` shows the figures.

#![expect(
    clippy::unwrap_used,
    reason = "the lint spares test functions, not what they share"
)]

use forebay_ahead::{
    Guess,
    bytes::{self, Cached},
    files::{self, Advice, Directory, Scope},
};
use forebay_types::{ContentVersion, FileId, FileRef, Ino, page::PIECE_SIZE};
use std::{collections::BTreeSet, ops::Range};

#[derive(Debug, Default)]
struct Cost {
    waits: u64,
    bytes: u64,
}

fn file(ino: u64, name: &'static str, size: u64) -> FileRef {
    let id = FileId {
        ino: Ino(ino),
        version: ContentVersion(1),
    };
    FileRef {
        key: name.into(),
        ..FileRef::unlocated(id, size)
    }
}

fn numbers(line: &str) -> Vec<u64> {
    line.split(' ').map(|it| it.parse().unwrap()).collect()
}

/// The numbers of the cached pieces.
#[derive(Default)]
struct Pieces(BTreeSet<u64>);

fn pieces(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / PIECE_SIZE..bytes.end.div_ceil(PIECE_SIZE)
}

impl Cached for Pieces {
    fn absent(&self, bytes: Range<u64>) -> Vec<Range<u64>> {
        let absent: Vec<_> = pieces(&bytes).filter(|it| !self.0.contains(it)).collect();
        let runs = absent.chunk_by(|a, b| a + 1 == *b);
        runs.map(|run| run[0] * PIECE_SIZE..(run[run.len() - 1] + 1) * PIECE_SIZE)
            .collect()
    }

    fn has_room(&self) -> bool {
        true
    }
}

/// Also returns the bytes that were read.
fn replay_bytes(pattern: &'static str, without: Option<Guess>) -> (Cost, u64) {
    let mut lines = pattern.lines().skip(1);
    let (name, size) = lines.next().unwrap().split_once(' ').unwrap();
    let mut planner = bytes::Planner::new(&file(2, name, size.parse().unwrap()), 0);
    let mut cached = Pieces::default();
    let mut waits = 0;
    let mut needed = 0;
    for line in lines.map(numbers) {
        let read = line[0]..line[0] + line[1];
        needed += line[1];
        waits += u64::from(!cached.absent(read.clone()).is_empty());
        let plan = planner.read(&read, &cached);
        let ahead = plan.ahead.iter().filter(|_| plan.guess != without);
        cached
            .0
            .extend(ahead.chain([&plan.wanted]).flat_map(pieces));
    }
    let bytes = cached.0.len() as u64 * PIECE_SIZE;
    (Cost { waits, bytes }, needed)
}

fn replay_files(pattern: &str, has_neighbours: bool) -> (Cost, u64) {
    let mut lines = pattern.lines().skip(1).map(numbers);
    let opens = lines.next().unwrap();
    // The directory and size of each file.
    let mut tree = Vec::new();
    for (dir, sizes) in (0..).zip(lines) {
        tree.extend(sizes.iter().map(|kib| (Ino(1 << 32 | dir), kib << 10)));
    }
    let beside = |ino: Ino| {
        let dir = tree[ino.0 as usize].0;
        let all = (0..).zip(&tree).filter(move |(_, it)| it.0 == dir);
        all.map(|(ino, (_, size))| (Ino(ino), *size))
    };
    let mut planner = files::Planner::default();
    let mut cached = BTreeSet::new();
    let mut waits = 0;
    for ino in opens.iter().copied().map(Ino) {
        let is_miss = cached.insert(ino);
        waits += u64::from(is_miss);
        let directory = || {
            let files = beside(ino).collect();
            has_neighbours.then_some(Directory {
                ino: tree[ino.0 as usize].0,
                files,
            })
        };
        let mut pending = vec![planner.opened(ino, is_miss, directory)];
        while let Some(Advice {
            load,
            neighbours,
            questions,
        }) = pending.pop()
        {
            cached.extend(load.iter().map(|it| it.id.ino).chain(neighbours));
            for question in questions {
                let next = beside(question.after).filter(|(ino, _)| *ino > question.after);
                let count = if question.scope == Scope::Listed {
                    0
                } else {
                    question.count
                };
                let next = next.take(count).map(|(ino, size)| file(ino.0, "", size));
                pending.push(planner.learn(question, next.collect()));
            }
        }
    }
    let bytes = cached.iter().map(|ino| tree[ino.0 as usize].1).sum();
    let needed = opens.iter().map(|ino| tree[*ino as usize].1).sum();
    (Cost { waits, bytes }, needed)
}

/// A guess pays if it spares a third of the waits, and the program then fetches at most `factor` times its bytes.
fn assert_pays(guess: Guess, (with, needed): (Cost, u64), without: &Cost, factor: u64) {
    println!("{guess:?}: {with:?} instead of {without:?}, for {needed} bytes");
    assert!(3 * with.waits <= 2 * without.waits, "{guess:?}");
    assert!(
        with.bytes <= factor * needed.max(without.bytes),
        "{guess:?}"
    );
}

#[test]
fn each_guess_about_bytes_pays_for_its_program() {
    for (guess, pattern, factor) in [
        (Guess::Stream, include_str!("patterns/tar.txt"), 1),
        (Guess::Stride, include_str!("patterns/series.txt"), 2),
        (Guess::Columns, include_str!("patterns/scan.txt"), 2),
        (Guess::Block, include_str!("patterns/lookups.txt"), 2),
        (Guess::Block, include_str!("patterns/tpch.txt"), 3),
    ] {
        let (without, _) = replay_bytes(pattern, Some(guess));
        assert_pays(guess, replay_bytes(pattern, None), &without, factor);
    }
}

#[test]
fn sparse_readers_fetch_a_bounded_multiple_of_what_they_read() {
    for (pattern, factor) in [
        (include_str!("patterns/wide.txt"), 2),
        (include_str!("patterns/narrow.txt"), 4),
        (include_str!("patterns/series.txt"), 10),
    ] {
        let (cost, needed) = replay_bytes(pattern, None);
        assert!(cost.bytes <= factor * needed, "{cost:?} for {needed}");
    }
}

#[test]
fn neighbours_pay_for_an_import() {
    let pattern = include_str!("patterns/import.txt");
    let (without, _) = replay_files(pattern, false);
    assert_pays(Guess::Neighbours, replay_files(pattern, true), &without, 2);
}
