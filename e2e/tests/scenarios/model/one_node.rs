//! The same calls on a mount and on a directory of the local disk. Each must have the same result on both. The store must
//! have what was acknowledged and nothing that is half written, and at rest the whole tree.

use super::{
    History, Verdict, await_verdict,
    bed::{Bed, Mode, Objects, write_files},
    ledger::{Effects, Ledger, Tree},
    processes::{BY_PATH, Outcome, Processes},
    steps::{Call, Flags, Step},
};
use std::{
    fs,
    os::unix::{ffi::OsStringExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

pub(crate) const CALLS: [(Call, usize); 33] = [
    (Call::Save, 6),
    (Call::Append, 3),
    (Call::Cat, 3),
    (Call::Truncate, 3),
    (Call::Stat, 2),
    (Call::Chmod, 2),
    (Call::Mkdir, 4),
    (Call::Rmdir, 2),
    (Call::Unlink, 4),
    (Call::Rename, 10),
    (Call::RenameDirectory, 3),
    (Call::RenameNoReplace, 2),
    (Call::Exchange, 2),
    (Call::Link, 4),
    (Call::Symlink, 1),
    (Call::Walk, 2),
    (Call::Open, 22),
    (Call::Write, 18),
    (Call::Read, 6),
    (Call::Resize, 5),
    (Call::Map, 1),
    (Call::Sync, 4),
    (Call::Restart, 4),
    (Call::Fstat, 4),
    (Call::Fchmod, 1),
    (Call::Duplicate, 1),
    (Call::Flock, 2),
    (Call::Fcntl, 2),
    (Call::Close, 6),
    (Call::Park, 5),
    (Call::Unpark, 5),
    (Call::Fork, 1),
    (Call::EndHeir, 1),
];

/// What the under store has at first; in a bucket, the directories have no markers.
const FILES: [(&str, &str); 4] = [("a/a/a", "1,"), ("a/b", "2,"), ("b/a", "3,"), ("c", "4,")];
const NAMES: [&str; 3] = ["a", "b", "c"];
const LOCKS: [&str; 3] = [
    "fcntl.LOCK_SH | fcntl.LOCK_NB",
    "fcntl.LOCK_EX | fcntl.LOCK_NB",
    "fcntl.LOCK_UN",
];

#[derive(Clone, Copy)]
struct Descriptor {
    name: usize,
    process: usize,
    flags: Flags,
    /// On the local disk.
    ino: u64,
}

struct Run<'a> {
    bed: &'a mut dyn Bed,
    dir: &'a str,
    reference: PathBuf,
    /// On the disk, and in the mount.
    sides: [Processes; 2],
    open: Vec<Descriptor>,
    ledger: Ledger,
    history: &'a History,
}

/// By the keys that an under store would have.
pub(crate) fn tree(root: &Path) -> Tree {
    let entries = WalkDir::new(root).min_depth(1).into_iter();
    let entries = entries.map(Result::unwrap).map(|entry| {
        let path = entry.path();
        let kind = entry.file_type();
        let (suffix, content) = if kind.is_dir() {
            ("/", Vec::new())
        } else if kind.is_symlink() {
            let target = path.read_link().unwrap();
            (".rclonelink", target.into_os_string().into_vec())
        } else {
            ("", fs::read(path).unwrap())
        };
        let key = path.strip_prefix(root).unwrap().display();
        let ino = entry.metadata().unwrap().ino();
        (format!("{key}{suffix}"), (ino, content))
    });
    entries.collect()
}

impl Run<'_> {
    /// Makes a call on both sides, and returns their common outcome.
    fn call(&mut self, process: usize, expression: &str) -> Result<Outcome, String> {
        let [expected, found] = self.sides.each_mut().map(|it| it.call(process, expression));
        self.history.note(&process.to_string(), expression, &found);
        if found != expected {
            return Err(format!("a disk has {expected:?}"));
        }
        Ok(found)
    }

    /// Two of three times a file that exists, so that calls meet. Otherwise any name in a directory that exists.
    fn path(&self, number: usize, wants_directory: bool) -> String {
        let entries = WalkDir::new(&self.reference).sort_by_file_name();
        let (dirs, files): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .map(Result::unwrap)
            .partition(|entry| entry.file_type().is_dir());
        let existing = if wants_directory { &dirs[1..] } else { &files };
        let existing = Step::pick(number / 3, existing).filter(|_| number % 3 < 2);
        let path = existing.map_or_else(
            || {
                dirs[number / 9 % dirs.len()]
                    .path()
                    .join(NAMES[number / 3 % 3])
            },
            |entry| entry.path().to_owned(),
        );
        let path = path.strip_prefix(&self.reference).unwrap();
        path.display().to_string()
    }

    fn ino(&self, path: &str) -> Option<u64> {
        Some(self.reference.join(path).metadata().ok()?.ino())
    }

    fn by_path(&mut self, number: usize, step: Step) -> Result<Effects, String> {
        let Step { call, offset, .. } = step;
        let is_new = |call| matches!(call, Call::Mkdir | Call::Symlink);
        let wants_directory = matches!(call, Call::Rmdir | Call::RenameDirectory);
        let [first, second] = step.paths;
        let first = if is_new(call) {
            first / 3 * 3 + 2
        } else {
            first
        };
        let [path, other] = [first, second].map(|it| self.path(it, wants_directory));
        let data = format!("noise({number}, {})", step.size);
        let expression = match call {
            Call::Save => format!("save('{path}', 'wb', {data})"),
            Call::Append => format!("save('{path}', 'ab', {data})"),
            Call::Cat => format!("cat('{path}')"),
            Call::Truncate => format!("os.truncate('{path}', {offset})"),
            Call::Stat => format!("summary(os.stat('{path}'))"),
            Call::Chmod => format!("os.chmod('{path}', {:#o})", 0o700 | (number % 0o100)),
            Call::Mkdir => format!("os.mkdir('{path}')"),
            Call::Rmdir => format!("os.rmdir('{path}')"),
            Call::Unlink => format!("os.unlink('{path}')"),
            Call::Rename | Call::RenameDirectory => format!("os.rename('{path}', '{other}')"),
            Call::RenameNoReplace => format!("rename_with(1, '{path}', '{other}')"),
            Call::Exchange => format!("rename_with(2, '{path}', '{other}')"),
            Call::Link if self.bed.mode() == Mode::Scratch => {
                format!("os.link('{path}', '{other}', follow_symlinks=False)")
            }
            Call::Symlink => format!("os.symlink('{}', '{path}')", NAMES[number % NAMES.len()]),
            Call::Walk => "walk()".to_owned(),
            _ => return Ok(Effects::default()),
        };
        let has_succeeded = self.call(BY_PATH, &expression)?.is_ok();
        let acknowledged = match call {
            Call::Save | Call::Append | Call::Truncate => self.ino(&path),
            Call::Symlink => {
                let link = self.reference.join(&path).symlink_metadata();
                link.ok().map(|link| link.ino())
            }
            _ => None,
        };
        let moves = [
            Call::Rename,
            Call::RenameDirectory,
            Call::RenameNoReplace,
            Call::Exchange,
            Call::Link,
        ];
        Ok(Effects {
            acknowledged: acknowledged.filter(|_| has_succeeded),
            may_save_all: moves.contains(&call),
            ..Effects::default()
        })
    }

    fn open(&mut self, name: usize, step: Step) -> Verdict {
        let Step { process, flags, .. } = step;
        // Half of the time a file that is open already, if it still has a name.
        let wanted =
            Step::pick(step.descriptor / 2, &self.open).filter(|_| step.descriptor % 2 == 1);
        let known = wanted.and_then(|wanted| {
            let mut all = tree(&self.reference).into_iter();
            all.find_map(|(key, (ino, _))| (ino == wanted.ino).then_some(key))
        });
        let path = known.unwrap_or_else(|| self.path(step.paths[0], false));
        let expression = format!("open_as({name}, '{path}', {})", flags.in_python());
        if !self.reference.join(&path).is_dir() && self.call(process, &expression)?.is_ok() {
            self.open.push(Descriptor {
                name,
                process,
                flags,
                ino: self.ino(&path).unwrap(),
            });
        }
        Ok(())
    }

    fn by_descriptor(&mut self, number: usize, step: Step) -> Result<Effects, String> {
        let Step { offset, size, .. } = step;
        let fit = self.open.iter().filter(|it| it.flags.allow(step.call));
        let Some(used) = Step::pick(step.descriptor, fit).copied() else {
            return Ok(Effects::default());
        };
        let name = used.name;
        let data = format!("noise({number}, {size})");
        let kind = LOCKS[size % LOCKS.len()];
        let expression = match step.call {
            Call::Write => format!("os.pwrite(fds[{name}], {data}, {offset})"),
            Call::Read => format!("read({name}, {offset}, {size})"),
            Call::Resize => format!("os.ftruncate(fds[{name}], {offset})"),
            Call::Map => format!("write_mapped({name}, {offset}, {data})"),
            Call::Sync => format!("os.fsync(fds[{name}])"),
            Call::Fstat => format!("summary(os.fstat(fds[{name}]))"),
            Call::Fchmod => format!("os.fchmod(fds[{name}], {:#o})", 0o700 | (number % 0o100)),
            Call::Duplicate => format!("duplicate({name}, {number})"),
            Call::Flock => format!("fcntl.flock(fds[{name}], {kind})"),
            Call::Fcntl => format!("fcntl.lockf(fds[{name}], {kind}, {size})"),
            Call::Close => format!("close({name})"),
            Call::Park => format!("park({name})"),
            _ => format!("fork({name}, {data})"),
        };
        let outcome = self.call(used.process, &expression)?;
        let mut effects = Effects {
            has_pieces: matches!(step.call, Call::Write | Call::Map),
            ..Effects::default()
        };
        match step.call {
            Call::Sync => effects.acknowledged = Some(used.ino),
            Call::Map => {
                effects.acknowledged = (outcome != Ok("0".to_owned())).then_some(used.ino);
                effects.exposed.push(used.ino);
            }
            Call::Duplicate => self.open.push(Descriptor {
                name: number,
                ..used
            }),
            Call::Close | Call::Park => {
                self.open.retain(|it| it.name != name);
                let is_twin = |it: &Descriptor| {
                    it.flags.writes() && (it.process, it.ino) == (used.process, used.ino)
                };
                if used.flags.writes() && self.open.iter().any(is_twin) {
                    effects.exposed.push(used.ino);
                } else if used.flags.writes() {
                    effects.acknowledged = Some(used.ino);
                }
            }
            Call::Fork => effects.exposed = self.inodes(),
            _ => {}
        }
        Ok(effects)
    }

    fn inodes(&self) -> Vec<u64> {
        let all = tree(&self.reference).into_values();
        all.map(|(ino, _)| ino).collect()
    }

    fn take(&mut self, number: usize, step: Step) -> Verdict {
        use Call::*;
        let mut effects = Effects::default();
        match step.call {
            Open => self.open(number, step)?,
            Write | Read | Resize | Map | Sync | Fstat | Fchmod | Duplicate | Flock | Fcntl
            | Close | Park | Fork => effects = self.by_descriptor(number, step)?,
            Restart => {
                for call in [Sync, Resize] {
                    self.take(
                        number,
                        Step {
                            call,
                            offset: 0,
                            ..step
                        },
                    )?;
                }
            }
            Unpark => drop(self.call(step.process, "unpark()")?),
            EndHeir => {
                drop(self.call(step.process, "end_heir()")?);
                effects.has_pieces = true;
            }
            Kill => {
                self.history.note_event("the FUSE host is killed");
                self.bed.kill_host();
                // The successor does not know which descriptors were closed last.
                effects.exposed = self.inodes();
            }
            Sabotage => self.bed.destroy(self.dir, &self.path(step.paths[0], false)),
            _ => effects = self.by_path(number, step)?,
        }
        self.ledger.record(&tree(&self.reference), &effects);
        if self.bed.mode() == Mode::Back {
            return Ok(());
        }
        self.check_ledger()
    }

    fn check_ledger(&self) -> Verdict {
        let stored = self.bed.stored(self.dir);
        stored.map_or(Ok(()), |stored| self.ledger.check(&stored))
    }

    fn check_at_rest(&mut self) -> Verdict {
        for process in 0..BY_PATH {
            drop(self.call(process, "end()")?);
        }
        let tree = tree(&self.reference).into_iter();
        let tree: Objects = tree.map(|(key, (_, content))| (key, content)).collect();
        await_verdict(|| {
            let stored = self.bed.stored(self.dir).unwrap_or_else(|| tree.clone());
            let mut keys = stored.keys().chain(tree.keys());
            match keys.find(|key| stored.get(*key) != tree.get(*key)) {
                Some(key) => Err(format!("at rest, the store differs from the tree in {key}")),
                None if self.bed.is_clean() => Ok(()),
                None => Err("files stay dirty".to_owned()),
            }
        })?;
        self.call(BY_PATH, "walk()").map(drop)
    }
}

/// One program of eight ends with the loss of its node, if the bed can stand that.
pub(crate) fn run(bed: &mut dyn Bed, dir: &str, steps: &[Step], history: &History) -> Verdict {
    let disk = tempfile::tempdir().unwrap();
    let reference = disk.path().join(dir);
    write_files(&reference, &FILES);
    bed.fill(dir, &FILES);
    let mut run = Run {
        sides: [&reference, &bed.root(0).join(dir)].map(|at| Processes::start(at)),
        ledger: Ledger::new(&tree(&reference), bed.mode() == Mode::Back),
        open: Vec::new(),
        bed,
        dir,
        reference,
        history,
    };
    for (number, step) in steps.iter().enumerate() {
        run.take(number, *step)?;
    }
    if steps.first().is_some_and(|it| it.descriptor % 8 == 7) && run.bed.lose_node() {
        history.note_event("the node is lost");
        return await_verdict(|| run.check_ledger());
    }
    run.check_at_rest()
}
