//! What a seed decides: the mode of the mount, its troubles, and the calls of the programs. Pure.

use fastrand::Rng;
use std::{fmt, time::Duration};

/// The programs of a round. They run at the same time, each in a directory of its own.
#[derive(Clone, Copy)]
struct Shape {
    programs: usize,
    /// Of a program on each node.
    threads: usize,
    /// Of a thread.
    calls: usize,
    /// Threads never pause, and use only names that all of them use.
    is_crowded: bool,
}

/// Little is overwritten, so a loss shows.
const SHORT: Shape = Shape {
    programs: 96,
    threads: 2,
    calls: 4,
    is_crowded: false,
};
/// Many calls wait for each other, so a cycle shows.
const CROWDED: Shape = Shape {
    programs: 6,
    threads: 3,
    calls: 100,
    is_crowded: true,
};

/// Starts the paths that only one thread uses, and that no rename of a directory changes.
pub(crate) const PRIVATE: &str = "private";
/// Starts the names in directories that only one thread uses.
pub(crate) const OWN: &str = "own";
/// The file that programs of both nodes lock. It starts the names of its conflict copies, too.
pub(crate) const COUNTER: &str = "counter";
/// The file to which programs of one node append while they rotate it. It starts its later names, too.
pub(crate) const LOG: &str = "log";
/// Starts the names that everybody tries to create exclusively, and that nobody removes.
pub(crate) const ONCE: &str = "once";
pub(crate) const DIRECTORIES: [&str; 3] = ["p", "q", "r"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Through,
    Back,
    Scratch,
}

/// What is killed while the programs run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    Leader,
    /// A FUSE host that only stands still, until the leader has given up on it.
    Stalled,
    /// Its successor knows nothing of its drafts.
    FuseHost,
    Worker,
    /// A FUSE host and its worker, with the disk.
    Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    Node(usize),
    /// Uses the store directly.
    Outside,
}

/// A file, in the directory of its program or in one of [`DIRECTORIES`] there.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) dir: Option<&'static str>,
    pub(crate) name: String,
}

impl File {
    pub(crate) fn at_top(name: &str) -> File {
        File {
            dir: None,
            name: name.to_owned(),
        }
    }

    pub(crate) fn is_private(&self) -> bool {
        self.name.starts_with(PRIVATE)
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.dir {
            Some(dir) => write!(f, "{dir}/{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// Creates or empties the file, writes nothing or a text that no other call writes, and closes it.
    Write {
        file: File,
        text: String,
        /// How long it stays open before the text is written.
        open_for: Duration,
        syncs: bool,
        /// Its directory gets the other name of [`MOVED`] between two writes.
        moves: bool,
    },
    Read(File),
    /// Reads the file on the other node.
    ReadElsewhere(File),
    /// Opens or creates the [`COUNTER`], locks it, appends a byte, unlocks it and closes it a moment later.
    Count,
    /// Opens or creates the [`LOG`], and appends a line that no other call appends.
    Append(String),
    /// Creates an empty file with `O_EXCL`, and closes it after a while.
    Create(File, Duration),
    Remove(File),
    Rename(File, File),
    List(&'static str),
    MakeDir(&'static str),
    RemoveDir(&'static str),
    RenameDir(&'static str, &'static str),
}

pub(crate) struct Thread {
    pub(crate) caller: Caller,
    /// Each with the pause before it.
    pub(crate) calls: Vec<(Duration, Call)>,
}

pub(crate) struct Round {
    pub(crate) mode: Mode,
    /// With the share of the calls that have ended by then, in percent.
    pub(crate) victim: Option<(Victim, usize)>,
    /// Decides the faults of the store. `None`: it has none.
    pub(crate) faults: Option<u64>,
    pub(crate) programs: Vec<Vec<Thread>>,
}

impl Round {
    pub(crate) fn of(seed: u64) -> Round {
        let rng = &mut Rng::with_seed(seed);
        let modes = [Mode::Back, Mode::Through, Mode::Back, Mode::Scratch];
        let mode = modes[seed as usize % modes.len()];
        let victims = [
            Victim::Leader,
            Victim::Stalled,
            Victim::FuseHost,
            Victim::Worker,
            Victim::Node,
        ];
        // The only copy of a scratch file is lost with its node.
        let victims = &victims[..victims.len() - usize::from(mode == Mode::Scratch)];
        let victim = victims.get(rng.usize(..2 * victims.len()));
        let shape = if seed % 8 == 2 { CROWDED } else { SHORT };
        // A kill would end a cycle of waits.
        let victim = victim.filter(|_| !shape.is_crowded);
        Round {
            mode,
            victim: victim.map(|victim| (*victim, rng.usize(10..90))),
            faults: (rng.u8(..3) == 0).then(|| rng.u64(..)),
            programs: (0..shape.programs)
                .map(|number| {
                    let mut threads = program(rng, mode, shape);
                    match number % 8 {
                        0 => threads.extend((0..2).map(counter)),
                        2 => threads.extend(rivals(rng, mode)),
                        4 => threads.extend(loggers(rng)),
                        6 => threads.extend(movers(rng)),
                        7 => threads.extend(chasers()),
                        _ => {}
                    }
                    threads
                })
                .collect(),
        }
    }
}

fn counter(node: usize) -> Thread {
    Thread {
        caller: Caller::Node(node),
        calls: vec![(Duration::ZERO, Call::Count); 4],
    }
}

/// Threads that all want the same names. With `through`, one of them is another machine.
fn rivals(rng: &mut Rng, mode: Mode) -> Vec<Thread> {
    let mut callers = vec![Caller::Node(0), Caller::Node(1)];
    callers.extend((mode == Mode::Through).then_some(Caller::Outside));
    let thread = |caller| {
        let mut moment = || Duration::from_millis(rng.u64(..200));
        let mut calls = vec![
            (moment(), Call::Create(File::at_top("once.file"), moment())),
            (moment(), Call::MakeDir("once.dir")),
        ];
        match caller {
            Caller::Node(0) => {
                calls.push((moment(), Call::Create(File::at_top("once.any"), moment())));
            }
            Caller::Node(_) => calls.push((moment(), Call::MakeDir("once.any"))),
            // A bucket can have a file and a directory of one name.
            Caller::Outside => {}
        }
        rng.shuffle(&mut calls);
        // The winner of the directory claims all of it for a moment.
        let mut inside = ["once.a", "once.b", "once.c"].map(|name| File {
            dir: Some("once.dir"),
            name: name.to_owned(),
        });
        rng.shuffle(&mut inside);
        let made = calls
            .iter()
            .position(|it| matches!(it.1, Call::MakeDir("once.dir")));
        for file in inside.into_iter().filter(|_| caller != Caller::Outside) {
            let create = Call::Create(file, Duration::from_millis(rng.u64(..200)));
            calls.insert(made.unwrap() + 1, (Duration::ZERO, create));
        }
        Thread { caller, calls }
    };
    callers.into_iter().map(thread).collect()
}

/// Two threads of one node append to the log, and a third one rotates it.
fn loggers(rng: &mut Rng) -> [Thread; 3] {
    let caller = Caller::Node(rng.usize(..2));
    let mut thread = |call: &dyn Fn(usize) -> Call| Thread {
        caller,
        calls: (0..4)
            .map(|turn| (Duration::from_millis(rng.u64(..50)), call(turn)))
            .collect(),
    };
    let rotated = |turn| File::at_top(&format!("{LOG}.{turn}"));
    [
        thread(&|turn| Call::Append(format!("a{turn}\n"))),
        thread(&|turn| Call::Append(format!("b{turn}\n"))),
        thread(&|turn| Call::Rename(File::at_top(LOG), rotated(turn))),
    ]
}

/// The two names of the directory of [`movers`] and [`chasers`].
pub(crate) const MOVED: [&str; 2] = ["here", "there"];

/// One node writes files in a directory and renames it, and the other one renames it back.
fn movers(rng: &mut Rng) -> [Thread; 3] {
    let [here, there] = MOVED;
    let mut moment = || Duration::from_millis(rng.u64(..300));
    let mut writes = vec![(Duration::ZERO, Call::MakeDir(here))];
    for turn in 0..4 {
        let write = Call::Write {
            file: File {
                dir: Some(here),
                name: format!("{OWN}.{turn}"),
            },
            text: format!("m.{turn:03}"),
            open_for: moment(),
            syncs: false,
            moves: false,
        };
        writes.push((Duration::ZERO, write));
    }
    // The target exists, so the other node can start its rename during this one.
    let away = [(); 4].map(|()| {
        [
            (moment(), Call::MakeDir(there)),
            (Duration::ZERO, Call::RenameDir(here, there)),
        ]
    });
    // Tried so often that it follows at once.
    let back = (Duration::from_millis(20), Call::RenameDir(there, here));
    [(0, writes), (0, away.concat()), (1, vec![back; 32])].map(|(node, calls)| Thread {
        caller: Caller::Node(node),
        calls,
    })
}

/// As with [`movers`], but the writer renames the directory of its open file itself, so its `close` follows at once.
fn chasers() -> [Thread; 2] {
    let [here, there] = MOVED;
    let write = |turn: usize| Call::Write {
        file: File {
            dir: Some(here),
            name: format!("{OWN}.{turn}"),
        },
        text: format!("c.{turn:03}"),
        open_for: Duration::ZERO,
        syncs: false,
        moves: turn > 0,
    };
    let calls = (0..3).flat_map(|turn| [Call::MakeDir(MOVED[turn.min(1)]), write(turn)]);
    let away = calls.map(|call| (Duration::ZERO, call)).collect();
    let back = (Duration::from_millis(50), Call::RenameDir(there, here));
    [(0, away), (1, vec![back; 32])].map(|(node, calls)| Thread {
        caller: Caller::Node(node),
        calls,
    })
}

fn program(rng: &mut Rng, mode: Mode, shape: Shape) -> Vec<Thread> {
    let mut callers = [Caller::Node(0), Caller::Node(1)].repeat(shape.threads);
    if mode != Mode::Scratch && rng.u8(..4) == 0 {
        callers.push(Caller::Outside);
    }
    let thread = |(number, caller)| {
        let mut author = Author {
            rng: rng.fork(),
            is_crowded: shape.is_crowded,
            number,
            made: 0,
            own: Vec::new(),
        };
        let calls = (0..shape.calls).map(|_| (author.pause(), author.call(caller)));
        let mut calls: Vec<_> = calls.collect();
        // What a call has done to a private file shows on the other node at once.
        for at in (0..calls.len()).rev() {
            if let Call::Write { file, .. } | Call::Remove(file) | Call::Rename(_, file) =
                &calls[at].1
                && file.is_private()
            {
                let read = (Duration::ZERO, Call::ReadElsewhere(file.clone()));
                calls.insert(at + 1, read.clone());
                calls.insert(at, read);
            }
        }
        Thread { caller, calls }
    };
    callers.into_iter().enumerate().map(thread).collect()
}

/// Makes up the calls of one thread.
struct Author {
    rng: Rng,
    is_crowded: bool,
    number: usize,
    /// Counts its names and texts.
    made: usize,
    /// The files in directories whose names no other thread uses.
    own: Vec<File>,
}

impl Author {
    /// Some pauses last until a dirty file is being uploaded.
    fn pause(&mut self) -> Duration {
        Duration::from_millis(match self.rng.u8(..16) {
            _ if self.is_crowded => 0,
            0 => self.rng.u64(900..1_200),
            1..6 => self.rng.u64(..50),
            _ => 0,
        })
    }

    fn call(&mut self, caller: Caller) -> Call {
        if caller == Caller::Outside {
            let file = self.shared();
            return self.write(file);
        }
        match self.rng.u8(..20) {
            0..2 => Call::MakeDir(self.dir()),
            2..4 => Call::RemoveDir(self.dir()),
            4..6 => Call::RenameDir(self.dir(), self.dir()),
            6 => Call::List(self.dir()),
            _ if self.is_crowded => self.call_on(Author::shared, Author::shared),
            7..10 => self.call_on(Author::private, Author::private),
            10..14 => self.call_on(Author::own, Author::fresh),
            _ => self.call_on(Author::shared, Author::shared),
        }
    }

    fn call_on(&mut self, old: fn(&mut Author) -> File, new: fn(&mut Author) -> File) -> Call {
        match self.rng.u8(..8) {
            0 => Call::Read(old(self)),
            1 => Call::Remove(old(self)),
            2..4 => Call::Rename(old(self), new(self)),
            _ => {
                let file = new(self);
                self.write(file)
            }
        }
    }

    fn write(&mut self, file: File) -> Call {
        let is_marker = self.rng.u8(..5) == 0;
        Call::Write {
            file,
            text: if is_marker {
                String::new()
            } else {
                self.unique()
            },
            open_for: self.pause().min(Duration::from_millis(50)),
            syncs: self.rng.u8(..8) == 0,
            moves: false,
        }
    }

    /// All have the same length, so two writers of one open file leave one of their texts.
    fn unique(&mut self) -> String {
        self.made += 1;
        format!("{}.{:03}", self.number, self.made)
    }

    fn dir(&mut self) -> &'static str {
        self.rng.choice(DIRECTORIES).unwrap()
    }

    fn shared(&mut self) -> File {
        File {
            dir: (self.rng.u8(..4) > 0).then(|| self.dir()),
            name: self.rng.choice(["x", "y", "z"]).unwrap().to_owned(),
        }
    }

    fn private(&mut self) -> File {
        File::at_top(&format!("{PRIVATE}{}.{}", self.number, self.rng.u8(..2)))
    }

    fn fresh(&mut self) -> File {
        let file = File {
            dir: Some(self.dir()),
            name: format!("{OWN}{}", self.unique()),
        };
        self.own.push(file.clone());
        file
    }

    fn own(&mut self) -> File {
        let known = self.rng.choice(&self.own).cloned();
        known.unwrap_or_else(|| self.shared())
    }
}
