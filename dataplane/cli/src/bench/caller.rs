//! A caller runs one operation after the other on its own files.

use super::{
    acked::Acked,
    phase::{Budget, Tally, record},
};
use crate::{args::Operation, failure::Failure};
use forebay_client::{Error, Master, Session, Voter, call::error_of};
use forebay_proto::v1;
use forebay_types::{Access, Attr, Code, Ino, Name, Op};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The result of an operation; errors are counted.
type Done<T = ()> = Result<T, Error>;

pub(crate) const ACCESS: Access = Access {
    mode: 0o755,
    uid: 0,
    gid: 0,
};

/// Shared by all callers.
pub(crate) struct Bench {
    pub(crate) master: Master,
    pub(crate) session: Session,
    pub(crate) acked: Acked,
    /// Number of working directories. Caller n uses directory n modulo this.
    pub(crate) directories: u16,
}

/// A working directory.
#[derive(Clone)]
pub(crate) struct Dir {
    pub(crate) ino: Ino,
    /// Absolute, without a slash at the end.
    pub(crate) path: Arc<str>,
    /// Parent directory.
    pub(crate) parent: Ino,
}

struct File {
    name: Name,
    ino: Ino,
}

/// No other caller changes its files.
pub(crate) struct Caller {
    bench: Arc<Bench>,
    number: u16,
    dir: Dir,
    files: Vec<File>,
    /// Number of files that lookups and getattrs choose from.
    read_set: usize,
    /// Number of names used so far.
    made: u64,
    seed: u64,
}

impl Caller {
    pub(crate) fn new(bench: Arc<Bench>, number: u16, dir: Dir) -> Caller {
        let seed = 0x9e37_79b9_7f4a_7c15 ^ u64::from(number);
        Caller {
            bench,
            number,
            dir,
            files: Vec::new(),
            read_set: usize::MAX,
            made: 0,
            seed,
        }
    }

    pub(crate) fn files(&self) -> usize {
        self.files.len()
    }

    /// Limits lookups and getattrs to `files` of its files.
    pub(crate) fn limit_reads(&mut self, files: usize) {
        self.read_set = files;
    }

    /// Repeats the operation until the budget is used up, no files are left, or the cluster is
    /// unreachable.
    pub(crate) async fn run(
        &mut self,
        operation: Operation,
        budget: &Budget,
    ) -> Result<Tally, Failure> {
        let mut tally = Tally::new();
        // Only one caller per directory.
        let whole = matches!(operation, Operation::List | Operation::RenameDir);
        let idle = whole && self.number >= self.bench.directories;
        let lacks = |files: &[File]| files.is_empty() && needs_file(operation);
        while !(idle || lacks(&self.files)) && budget.take(Instant::now()) {
            let operation = match operation {
                Operation::Mix if self.files.is_empty() => Operation::Create,
                Operation::Mix => self.mixed(),
                one => one,
            };
            let started = Instant::now();
            match self.perform(operation, started, &mut tally).await? {
                Ok(()) => {
                    let ns = started.elapsed().as_nanos() as u64;
                    record(&mut tally.latency, ns);
                }
                Err(error) => {
                    tally.failed(&error);
                    // The client has already retried for seconds.
                    if error.code.is_transient() {
                        break;
                    }
                }
            }
        }
        Ok(tally)
    }

    /// The outer error ends the benchmark.
    async fn perform(
        &mut self,
        operation: Operation,
        started: Instant,
        tally: &mut Tally,
    ) -> Result<Done, Failure> {
        match operation {
            Operation::Create => {
                let name = self.name('f');
                let create = Op::Create {
                    parent: self.dir.ino,
                    name: name.clone(),
                    access: ACCESS,
                };
                let made = self.bench.session.apply_for_attr(create).await;
                self.keep(made, name)
            }
            Operation::Mkdir => {
                let name = self.name('d');
                let mkdir = Op::Mkdir {
                    parent: self.dir.ino,
                    name: name.clone(),
                    access: ACCESS,
                };
                match self.bench.session.apply(mkdir).await {
                    Ok(_) => self.bench.acked.created(&self.dir.path, &name).map(Ok),
                    Err(error) => Ok(Err(error)),
                }
            }
            Operation::Lookup => Ok(self.lookup().await),
            Operation::Getattr => Ok(self.getattr().await),
            Operation::Rename => self.rename().await,
            Operation::Remove => self.remove().await,
            Operation::List => Ok(self.list(started, tally).await),
            Operation::RenameDir => Ok(self.rename_dir().await),
            Operation::Mix => unreachable!("mixed() never returns Mix"),
        }
    }

    fn mixed(&mut self) -> Operation {
        match self.random() % 100 {
            0..50 => Operation::Lookup,
            50..80 => Operation::Getattr,
            80..90 => Operation::Create,
            90..95 => Operation::Rename,
            _ => Operation::Remove,
        }
    }

    fn keep(&mut self, made: Done<Attr>, name: Name) -> Result<Done, Failure> {
        match made {
            Ok(attr) => {
                self.bench.acked.created(&self.dir.path, &name)?;
                self.files.push(File {
                    name,
                    ino: attr.ino,
                });
                Ok(Ok(()))
            }
            Err(error) => Ok(Err(error)),
        }
    }

    async fn lookup(&mut self) -> Done {
        let file = self.file_to_read();
        let (parent, name) = (self.dir.ino.0, self.files[file].name.clone().into_bytes());
        let ask = |master: Voter| {
            let name = name.clone();
            async move {
                let request = v1::LookupRequest {
                    parent,
                    name,
                    whole: false,
                    strictly: false,
                };
                master.calls().lookup(request).await
            }
        };
        let answer = self.bench.master.ask("lookup", ask).await?;
        let found = answer.attr.map(|attr| attr.ino);
        self.same(file, found)
    }

    async fn getattr(&mut self) -> Done {
        let file = self.file_to_read();
        let ino = self.files[file].ino.0;
        let ask = |master: Voter| async move {
            let request = v1::GetAttrRequest { ino };
            master.calls().get_attr(request).await
        };
        let answer = self.bench.master.ask("getattr", ask).await?;
        let found = answer.attr.map(|attr| attr.ino);
        self.same(file, found)
    }

    /// An acknowledged file must exist.
    fn same(&self, file: usize, found: Option<u64>) -> Done {
        let File { name, ino } = &self.files[file];
        if found == Some(ino.0) {
            return Ok(());
        }
        let text = format!("{}/{name} is inode {ino}, found: {found:?}", self.dir.path);
        Err(Error::new(Code::Corrupt, text))
    }

    async fn rename(&mut self) -> Result<Done, Failure> {
        let file = self.any_file();
        let (old, new) = (self.files[file].name.clone(), self.name('r'));
        let renamed = self.bench.session.apply(rename(self.dir.ino, &old, &new));
        if let Err(error) = renamed.await {
            // Its name is unknown now.
            self.files.swap_remove(file);
            return Ok(Err(error));
        }
        self.bench.acked.renamed(&self.dir.path, &old, &new)?;
        self.files[file].name = new;
        Ok(Ok(()))
    }

    async fn remove(&mut self) -> Result<Done, Failure> {
        let file = self.any_file();
        let file = self.files.swap_remove(file);
        let remove = Op::Remove {
            parent: self.dir.ino,
            name: file.name.clone(),
        };
        match self.bench.session.apply(remove).await {
            Ok(_) => self.bench.acked.removed(&self.dir.path, &file.name).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    async fn list(&self, started: Instant, tally: &mut Tally) -> Done {
        let address = self.bench.master.address();
        let failed = |status| error_of(&address, "list", &status);
        let request = v1::ReadDirRequest {
            ino: self.dir.ino.0,
            ..v1::ReadDirRequest::default()
        };
        let listing = self.bench.master.metadata().read_dir(request).await;
        let mut batches = listing.map_err(failed)?.into_inner();
        let mut first: Option<Duration> = None;
        while let Some(batch) = batches.message().await.map_err(failed)? {
            first.get_or_insert_with(|| started.elapsed());
            tally.entries += batch.entries.len() as u64;
        }
        let ns = first.map_or(0, |first| first.as_nanos() as u64);
        record(&mut tally.first, ns);
        Ok(())
    }

    /// Renames back, because the callers of the directory look for it under its old name.
    async fn rename_dir(&mut self) -> Done {
        let own = self.dir.path.rsplit('/').next().unwrap_or_default();
        let bad = |_| Error::new(Code::Internal, "a working directory without a name");
        let own = Name::new(own.to_owned()).map_err(bad)?;
        let (parent, other) = (self.dir.parent, self.name('m'));
        let session = &self.bench.session;
        session.apply(rename(parent, &own, &other)).await?;
        session.apply(rename(parent, &other, &own)).await.map(drop)
    }

    /// A name that no file had before.
    fn name(&mut self, kind: char) -> Name {
        self.made += 1;
        let text = format!("{kind}{:02}-{:08}", self.number, self.made);
        Name::new(text).expect("letters and digits are a name")
    }

    fn any_file(&mut self) -> usize {
        (self.random() % self.files.len() as u64) as usize
    }

    fn file_to_read(&mut self) -> usize {
        (self.random() % self.files.len().min(self.read_set) as u64) as usize
    }

    /// splitmix64.
    fn random(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.seed;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

fn rename(dir: Ino, old: &Name, new: &Name) -> Op {
    Op::Rename {
        parent: dir,
        name: old.clone(),
        new_parent: dir,
        new_name: new.clone(),
        no_replace: true,
    }
}

/// Whether the operation works on existing files.
pub(crate) fn needs_file(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::Lookup | Operation::Getattr | Operation::Rename | Operation::Remove
    )
}
