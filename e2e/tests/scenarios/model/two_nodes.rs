//! Calls of two nodes on a few names, checked against the [promises](super::promises).

use super::{
    History, Verdict, await_verdict, await_within,
    bed::{Bed, Mode},
    processes::{BY_PATH, Outcome, Processes},
    promises::{PATHS, Promises, Stored, allow, resized},
    steps::{Call, Flags, Step},
};
use std::time::Duration;

pub(crate) const CALLS: [(Call, usize); 22] = [
    (Call::Save, 8),
    (Call::Append, 3),
    (Call::Cat, 6),
    (Call::Truncate, 5),
    (Call::Stat, 5),
    (Call::Chmod, 3),
    (Call::Mkdir, 2),
    (Call::Rmdir, 1),
    (Call::Unlink, 5),
    (Call::Rename, 10),
    (Call::RenameDirectory, 4),
    (Call::Exchange, 1),
    (Call::Link, 2),
    (Call::Open, 16),
    (Call::Write, 22),
    (Call::Read, 5),
    (Call::Resize, 4),
    (Call::Sync, 3),
    (Call::Restart, 4),
    (Call::Fstat, 3),
    (Call::Close, 7),
    (Call::Rest, 1),
];

const FILES: [(&str, &str); 2] = [("a", "901,902,"), ("d/a", "903,")];
const DIRECTORIES: [&str; 2] = ["d", "e"];
/// Bytes of each write: the number of its step, and a comma.
const WORD: usize = 4;
/// A closed file is uploaded after a second.
const REST: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy)]
struct Descriptor {
    name: usize,
    node: usize,
    process: usize,
    flags: Flags,
    file: usize,
    in_kernel: u64,
}

struct Run<'a> {
    bed: &'a mut dyn Bed,
    dir: &'a str,
    nodes: [Processes; 2],
    open: Vec<Descriptor>,
    promises: Promises,
    history: &'a History,
}

fn stored(bed: &dyn Bed, dir: &str) -> Stored {
    let all = bed.stored(dir).unwrap().into_iter();
    let files = all.filter(|(key, _)| !key.ends_with('/'));
    let text = |content: Vec<u8>| String::from_utf8_lossy(&content).replace('\0', ".");
    files.map(|(key, content)| (key, text(content))).collect()
}

/// The first one half of the time, so that calls meet.
fn path(number: usize) -> &'static str {
    PATHS[[0, 2, 1, 0, 2, 0, 3, 0, 1][number % 9]]
}

fn size_in(summary: &str) -> usize {
    summary.split(' ').next().unwrap().parse().unwrap()
}

impl Run<'_> {
    fn observe(&mut self) -> Verdict {
        let is_clean = self.bed.mode() != Mode::Back || self.bed.is_clean();
        self.promises.observe(stored(self.bed, self.dir), is_clean)
    }

    fn call(&mut self, node: usize, process: usize, expression: &str) -> Result<Outcome, String> {
        self.observe()?;
        self.nodes[node].call(BY_PATH, "catch_up()")?;
        let outcome = self.nodes[node].call(process, expression);
        let who = format!("{}{process}", ["A", "B"][node]);
        self.history.note(&who, expression, &outcome);
        Ok(outcome)
    }

    fn open(
        &mut self,
        name: usize,
        (node, process): (usize, usize),
        path: &str,
        flags: Flags,
    ) -> Result<Option<Descriptor>, String> {
        let expression = format!("open_as({name}, '{path}', {})", flags.in_python());
        let outcome = self.call(node, process, &expression)?;
        allow(
            &outcome,
            &["ENOENT", if flags.has("EXCL") { "EEXIST" } else { "" }],
        )?;
        if outcome.is_err() {
            return self.promises.found(node, path, &outcome).map(|()| None);
        }
        let in_kernel = self.nodes[node].call(process, &format!("node_of({name})"))?;
        let in_kernel = in_kernel.parse().unwrap();
        let same = self
            .open
            .iter()
            .find(|it| (it.node, it.in_kernel) == (node, in_kernel));
        let file = self
            .promises
            .open((node, path), flags, same.map(|it| it.file))?;
        let descriptor = Descriptor {
            name,
            node,
            process,
            flags,
            file,
            in_kernel,
        };
        self.open.push(descriptor);
        Ok(Some(descriptor))
    }

    fn by_descriptor(
        &mut self,
        number: usize,
        call: Call,
        used: Descriptor,
        words: usize,
    ) -> Verdict {
        let Descriptor { name, file, .. } = used;
        let word = format!("{number:03},");
        let offset = words * WORD;
        let expression = match call {
            Call::Write => format!("os.pwrite(fds[{name}], b'{word}', {offset})"),
            Call::Resize => format!("os.ftruncate(fds[{name}], {offset})"),
            Call::Read => format!("read({name}, 0, 1024)"),
            Call::Fstat => format!("summary(os.fstat(fds[{name}]))"),
            Call::Sync => format!("os.fsync(fds[{name}])"),
            _ => format!("close({name})"),
        };
        let outcome = self.call(used.node, used.process, &expression)?;
        allow(&outcome, &[if call == Call::Fstat { "" } else { "ESTALE" }])?;
        let write = |content: &str| {
            let at = if used.flags.has("APPEND") {
                content.len()
            } else {
                offset
            };
            let rest = content.get(at + WORD..).unwrap_or_default();
            format!("{}{word}{rest}", resized(content, at))
        };
        let promises = &mut self.promises;
        match (call, &outcome) {
            (Call::Write, Ok(_)) => promises.change(file, write),
            (Call::Resize, Ok(_)) => promises.change(file, |it| resized(it, offset)),
            (Call::Read, Ok(read)) => promises.saw(file, |it| it == read)?,
            (Call::Fstat, Ok(found)) => promises.saw(file, |it| it.len() == size_in(found))?,
            (Call::Sync, _) => promises.save(file, &outcome, &stored(self.bed, self.dir))?,
            (Call::Close, _) => {
                self.open.retain(|it| it.name != name);
                let is_twin = |it: &Descriptor| {
                    it.flags.writes() && (it.process, it.file) == (used.process, file)
                };
                if !used.flags.writes() {
                    allow(&outcome, &[])?;
                } else if self.open.iter().any(is_twin) {
                    promises.expose(file);
                } else {
                    promises.save(file, &outcome, &stored(self.bed, self.dir))?;
                }
                promises.close(file);
            }
            _ => {}
        }
        Ok(())
    }

    /// Opens a file, makes one call, and closes it.
    fn briefly(&mut self, number: usize, step: Step, flags: &'static str, call: Call) -> Verdict {
        let opened = self.open(
            number,
            (step.node, BY_PATH),
            path(step.paths[0]),
            Flags(flags),
        )?;
        let mut calls = opened
            .into_iter()
            .flat_map(|it| [(call, it), (Call::Close, it)]);
        calls.try_for_each(|(call, used)| self.by_descriptor(number, call, used, 0))
    }

    fn by_path(&mut self, step: Step) -> Verdict {
        let node = step.node;
        let path = path(step.paths[0]);
        let size = step.offset % 3 * WORD;
        let dir = DIRECTORIES[step.paths[0] % 2];
        let (expression, errors) = match step.call {
            Call::Truncate => (
                format!("os.truncate('{path}', {size})"),
                ["ENOENT", "ESTALE"],
            ),
            Call::Stat => (format!("summary(os.stat('{path}'))"), ["ENOENT"; 2]),
            Call::Chmod => (format!("os.chmod('{path}', 0o600)"), ["ENOENT"; 2]),
            Call::Unlink => (format!("os.unlink('{path}')"), ["ENOENT"; 2]),
            Call::Mkdir => (format!("os.mkdir('{dir}')"), ["EEXIST"; 2]),
            _ => (format!("os.rmdir('{dir}')"), ["ENOENT", "ENOTEMPTY"]),
        };
        let outcome = self.call(node, BY_PATH, &expression)?;
        allow(&outcome, &errors)?;
        if !matches!(step.call, Call::Mkdir | Call::Rmdir) {
            self.promises.found(node, path, &outcome)?;
        }
        match (step.call, outcome) {
            (Call::Truncate, outcome) if outcome != Err("ENOENT".to_owned()) => {
                self.promises.truncate(node, path, size);
            }
            (Call::Stat, Ok(found)) => self.promises.has_size(node, path, size_in(&found))?,
            (Call::Unlink, Ok(_)) => self.promises.unlink(node, path),
            _ => {}
        }
        Ok(())
    }

    fn rename(&mut self, step: Step) -> Verdict {
        let [from, to] = match step.call {
            Call::RenameDirectory => [0, 1].map(|it| DIRECTORIES[(step.paths[0] + it) % 2]),
            _ => step.paths.map(path),
        };
        let expression = match step.call {
            _ if from == to => return Ok(()),
            Call::Link if self.bed.mode() != Mode::Scratch => return Ok(()),
            Call::Link => format!("os.link('{from}', '{to}')"),
            Call::Exchange => format!("rename_with(2, '{from}', '{to}')"),
            _ => format!("os.rename('{from}', '{to}')"),
        };
        let outcome = self.call(step.node, BY_PATH, &expression)?;
        allow(&outcome, &["ENOENT", "ESTALE", "ENOTEMPTY", "EEXIST"])?;
        let promises = &mut self.promises;
        let node = step.node;
        let keeps_inodes =
            matches!(step.call, Call::Link | Call::Exchange) || promises.is_linked(to);
        if keeps_inodes && self.bed.mode() == Mode::Scratch {
            promises.follow(node, [from, to]);
        }
        match step.call {
            Call::Rename if outcome.is_ok() => promises.unlink(node, to),
            Call::Exchange => promises.rename(node, [to, from], outcome.is_ok()),
            Call::Link if outcome.is_ok() => promises.link([from, to]),
            _ => {}
        }
        promises.rename(node, [from, to], outcome.is_ok());
        Ok(())
    }

    fn take(&mut self, number: usize, step: Step) -> Verdict {
        use Call::*;
        match step.call {
            Rmdir | RenameDirectory if self.may_remove_under_writer(step) => {}
            Save => self.briefly(number, step, "WRONLY CREAT TRUNC", Write)?,
            Append => self.briefly(number, step, "WRONLY CREAT APPEND", Write)?,
            Cat => self.briefly(number, step, "RDONLY", Read)?,
            Open => {
                let by = (step.node, step.process);
                self.open(number, by, path(step.paths[0]), step.flags)?;
            }
            Write | Resize | Read | Fstat | Sync | Close => {
                let fit = self.open.iter().filter(|it| it.flags.allow(step.call));
                if let Some(used) = Step::pick(step.descriptor, fit).copied() {
                    self.by_descriptor(number, step.call, used, step.offset % 3)?;
                }
            }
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
            Rename | RenameDirectory | Exchange | Link => self.rename(step)?,
            Rest => {
                self.history.note_event("a rest");
                // Open files stay dirty for longer.
                let _ = await_within(REST, || self.check_clean());
            }
            Kill => {
                self.history.note_event("the FUSE host is killed");
                self.bed.kill_host();
                self.promises.expose_all();
            }
            Sabotage => self.bed.destroy(self.dir, path(step.paths[0])),
            _ => self.by_path(step)?,
        }
        Ok(())
    }

    /// A scratch mount has no write leases, so it does not promise to keep the directory of a file that another node writes.
    fn may_remove_under_writer(&self, step: Step) -> bool {
        let is_other_writer = |it: &Descriptor| it.node != step.node && it.flags.writes();
        let target = step.paths[0] + usize::from(step.call == Call::RenameDirectory);
        let target = format!("{}/", DIRECTORIES[target % 2]);
        self.bed.mode() == Mode::Scratch
            && self.open.iter().any(is_other_writer)
            && self.bed.stored(self.dir).unwrap().contains_key(&target)
    }

    fn check_clean(&self) -> Verdict {
        let is_clean = self.bed.is_clean();
        is_clean.then_some(()).ok_or("files stay dirty".to_owned())
    }

    /// Both nodes have to show what the store has.
    fn check_at_rest(&mut self) -> Verdict {
        while let Some(used) = self.open.first().copied() {
            self.by_descriptor(0, Call::Close, used, 0)?;
        }
        await_verdict(|| self.check_clean())?;
        self.observe()?;
        self.promises.check_at_rest()?;
        let stored = stored(self.bed, self.dir).into_iter();
        let stored: Vec<_> = stored.map(|(key, it)| format!("./{key}={it}")).collect();
        let files = "' '.join(sorted(f'{it[0]}={it[2]}' for it in walk() if len(it) == 3))";
        for node in 0..2 {
            let mut expected = stored.clone();
            expected.sort();
            let expected = expected.join(" ");
            if self.call(node, BY_PATH, files)? != Ok(expected.clone()) {
                return Err(format!("the store has {expected}"));
            }
        }
        Ok(())
    }
}

pub(crate) fn run(bed: &mut dyn Bed, dir: &str, steps: &[Step], history: &History) -> Verdict {
    bed.fill(dir, &FILES);
    let mut run = Run {
        nodes: [0, 1].map(|node| Processes::start(&bed.root(node).join(dir))),
        promises: Promises::new(bed.mode(), &stored(bed, dir)),
        open: Vec::new(),
        bed,
        dir,
        history,
    };
    for (number, step) in steps.iter().enumerate() {
        run.take(number, *step)?;
    }
    run.check_at_rest()
}
