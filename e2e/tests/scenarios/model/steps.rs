//! What a random program consists of.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// Opens a path, replaces its content, and closes it.
    Save,
    Append,
    Cat,
    Truncate,
    Stat,
    Chmod,
    Mkdir,
    Rmdir,
    Unlink,
    Rename,
    RenameDirectory,
    RenameNoReplace,
    Exchange,
    /// Only in a scratch mount.
    Link,
    Symlink,
    /// Reads the whole tree.
    Walk,
    Open,
    Write,
    Read,
    Resize,
    /// Writes through a mapping, and syncs it.
    Map,
    Sync,
    /// Syncs a file, and then empties it.
    Restart,
    Fstat,
    Fchmod,
    Duplicate,
    Flock,
    Fcntl,
    Close,
    /// Closes a descriptor, whose file the kernel releases at the next `Unpark`.
    Park,
    Unpark,
    /// Starts a child that inherits the descriptors. It writes to one at the next `EndHeir`.
    Fork,
    EndHeir,
    /// Gives dirty files the time to be uploaded.
    Rest,
    /// Kills the FUSE host, and starts its successor.
    Kill,
    /// Deletes an object behind the back of the check, which has to notice that.
    Sabotage,
}

/// The flags of `Open`.
const OPENS: [&str; 12] = [
    "RDONLY",
    "RDONLY",
    "WRONLY",
    "RDWR",
    "WRONLY APPEND",
    "RDWR APPEND",
    "WRONLY CREAT",
    "RDWR CREAT",
    "WRONLY CREAT APPEND",
    "RDWR CREAT APPEND",
    "WRONLY CREAT TRUNC",
    "RDWR CREAT EXCL",
];

const LARGE: usize = 17 << 20;
/// Steps of a program.
const LENGTH: usize = 100;
const NUMBERS: std::ops::Range<usize> = 0..360;

/// A call with all arguments that any call may need. A number selects among what exists when the step is taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) call: Call,
    pub(crate) node: usize,
    pub(crate) process: usize,
    pub(crate) descriptor: usize,
    pub(crate) paths: [usize; 2],
    pub(crate) flags: Flags,
    pub(crate) offset: usize,
    pub(crate) size: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Flags(pub(crate) &'static str);

impl Flags {
    pub(crate) fn has(self, flag: &str) -> bool {
        self.0.contains(flag)
    }

    pub(crate) fn reads(self) -> bool {
        !self.has("WRONLY")
    }

    pub(crate) fn writes(self) -> bool {
        !self.has("RDONLY")
    }

    /// Whether a descriptor with these flags can take a call.
    pub(crate) fn allow(self, call: Call) -> bool {
        match call {
            Call::Write | Call::Resize | Call::Sync | Call::Fork => self.writes(),
            Call::Read => self.reads(),
            Call::Map => self.reads() && self.writes(),
            _ => true,
        }
    }

    pub(crate) fn in_python(self) -> String {
        let flags: Vec<_> = self.0.split(' ').map(|it| format!("os.O_{it}")).collect();
        flags.join("|")
    }
}

impl Step {
    /// One of `all`, if there are any.
    pub(crate) fn pick<T>(number: usize, all: impl IntoIterator<Item = T>) -> Option<T> {
        let all: Vec<_> = all.into_iter().collect();
        let at = number.checked_rem(all.len())?;
        all.into_iter().nth(at)
    }
}

/// Mostly a few, and rarely more than a part of an upload.
fn bytes(random: &mut StdRng) -> usize {
    let ranges = [
        (1..200, 120),
        (1..70_000, 50),
        (4_080..4_112, 10),
        (1..3 << 20, 10),
        (LARGE..LARGE + 4_096, 1),
    ];
    let (range, _) = ranges.choose_weighted(random, |it| it.1).unwrap();
    random.random_range(range.clone())
}

/// A program of the calls, each of which has a weight. It neglects some at random, so that the others meet more often.
pub(crate) fn program(calls: &[(Call, usize)], seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut calls = calls.to_vec();
    for (call, weight) in &mut calls {
        if matches!(call, Call::Open | Call::Write) || random.random_bool(0.5) {
            *weight *= 8;
        }
    }
    let step = |_| Step {
        call: calls.choose_weighted(random, |it| it.1).unwrap().0,
        node: random.random_range(0..2),
        process: random.random_range(0..2),
        descriptor: random.random_range(NUMBERS),
        paths: [(); 2].map(|()| random.random_range(NUMBERS)),
        flags: Flags(OPENS.choose(random).unwrap()),
        offset: if random.random() { bytes(random) } else { 0 },
        size: bytes(random),
    };
    (0..LENGTH).map(step).collect()
}
