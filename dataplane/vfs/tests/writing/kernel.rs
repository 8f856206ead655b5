//! Makes the calls of programs on a volume, with the locks that Linux holds meanwhile (`directory-locking.rst`).

use crate::{
    checker::{Files, Outcome},
    program::{COUNTER, Call, File},
};
use async_trait::async_trait;
use forebay_client::{Error, LockSession, Result};
use forebay_concurrency::Locks;
use forebay_types::{
    Access, Code, FileKind, Ino, LockFamily, LockKind, LockRange, Name, strict::Walker,
};
use forebay_vfs::{
    DraftId, Durability, Entry, Listed, LockRequest, Lockable, Locked, NewFile, Observer, Place,
    Start, Vfs, Volume, Writer,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::sleep;

const ACCESS: Access = Access {
    mode: 0o755,
    uid: 0,
    gid: 0,
};
/// How often a path is looked up for one `open`.
const OPENS: usize = 2;

pub(crate) struct Kernel {
    pub(crate) volume: Volume,
    /// `i_rwsem` of each directory: shared by lookups and listings, exclusive for changes.
    directories: Locks<Ino>,
    /// `s_vfs_rename_mutex`: held by each rename from one directory to another.
    renaming: tokio::sync::Mutex<()>,
    nodes: Mutex<Nodes>,
}

/// The numbers by which the kernel knows files. One stays with its file while that gets new inodes.
#[derive(Default)]
struct Nodes {
    count: u64,
    inodes: HashMap<DraftId, Ino>,
    by_inode: HashMap<Ino, DraftId>,
}

impl Nodes {
    fn allocate(&mut self) -> DraftId {
        self.count += 1;
        DraftId(self.count)
    }

    fn set(&mut self, node: DraftId, ino: Ino) {
        if let Some(former) = self.inodes.insert(node, ino) {
            self.by_inode.remove(&former);
        }
        self.by_inode.insert(ino, node);
    }

    fn of(&mut self, entry: &Entry) -> DraftId {
        let known = self.by_inode.get(&entry.attr.ino).copied();
        entry.draft.or(known).unwrap_or_else(|| {
            let node = self.allocate();
            self.set(node, entry.attr.ino);
            node
        })
    }
}

#[async_trait]
impl Observer for Kernel {
    async fn changed(&self, _: DraftId) {}

    fn published(&self, id: DraftId, ino: Ino) {
        self.nodes.lock().set(id, ino);
    }

    fn abandoned(&self, id: DraftId) {
        let mut nodes = self.nodes.lock();
        nodes.by_inode.retain(|_, node| *node != id);
    }

    async fn before_replacing(&self, _: Ino) -> Result<()> {
        Ok(())
    }
}

fn name(text: &str) -> Name {
    Name::new(text.to_owned()).unwrap()
}

fn missing() -> Error {
    Error::new(Code::NotFound, "no such file or directory")
}

impl Kernel {
    pub(crate) fn new(vfs: Vfs) -> Arc<Kernel> {
        let session = LockSession::new(vfs.namespace().master().clone(), fastrand::u64(1..));
        Arc::new_cyclic(|kernel: &Weak<Kernel>| Kernel {
            volume: Volume::new(Arc::new(vfs), Some(session), Some(kernel.clone())),
            directories: Locks::default(),
            renaming: tokio::sync::Mutex::default(),
            nodes: Mutex::default(),
        })
    }

    /// Makes a call of the program whose directory is `top`.
    pub(crate) async fn call(&self, top: &str, call: &Call) -> Outcome {
        let done = async {
            let top = self.directory(Ino::ROOT, top).await?;
            match call {
                Call::Write {
                    file,
                    text,
                    open_for,
                    syncs,
                } => {
                    let (_, writer) = self
                        .open(&self.place(top, file).await?, Start::Empty)
                        .await?;
                    let written = write(writer, text, *open_for, *syncs).await;
                    return Ok(written
                        .map_or_else(|error| Outcome::from_doubt(&error), |()| Outcome::Done));
                }
                Call::Count => return self.count(top).await,
                Call::Read(file) | Call::ReadElsewhere(file) => {
                    let text = self.read(&self.place(top, file).await?).await?;
                    return Ok(Outcome::Read(text));
                }
                Call::Remove(file) => self.remove(self.place(top, file).await?).await?,
                Call::Rename(from, to) => {
                    let from = self.place(top, from).await?;
                    self.rename(from, self.place(top, to).await?).await?;
                }
                Call::List(dir) => drop(self.list(self.directory(top, dir).await?).await?),
                Call::MakeDir(dir) => self.make_dir(top, dir).await.map(drop)?,
                Call::RemoveDir(dir) => self.remove((top, name(dir))).await?,
                Call::RenameDir(from, to) => {
                    self.rename((top, name(from)), (top, name(to))).await?;
                }
            }
            Ok(Outcome::Done)
        };
        done.await
            .unwrap_or_else(|error| Outcome::from_error(&error))
    }

    /// All files of a program, as `find` and `cat` show them.
    pub(crate) async fn files(&self, top: &str) -> Result<Files> {
        let mut files = Files::new();
        let mut dirs = vec![(String::new(), self.directory(Ino::ROOT, top).await?)];
        while let Some((prefix, dir)) = dirs.pop() {
            for Listed { name, attr, .. } in self.list(dir).await? {
                if attr.kind == FileKind::Directory {
                    dirs.push((format!("{prefix}{name}/"), attr.ino));
                } else {
                    files.insert(format!("{prefix}{name}"), self.read(&(dir, name)).await?);
                }
            }
        }
        Ok(files)
    }

    pub(crate) async fn make_dir(&self, parent: Ino, dir: &str) -> Result<Ino> {
        let _parent = self.directories.take(parent).await;
        let place = (parent, name(dir));
        if self.find(&place).await?.is_some() {
            return Err(Error::new(Code::AlreadyExists, "file exists"));
        }
        Ok(self.volume.create_dir(place, ACCESS).await?.ino)
    }

    /// The caller has the lock of the directory.
    async fn find(&self, (dir, name): &Place) -> Result<Option<Entry>> {
        self.volume.follow_writers(|| Some(*dir)).await;
        Ok(self.volume.lookup_strictly(*dir, name).await?.value)
    }

    async fn look_up(&self, place: &Place) -> Result<Entry> {
        let _dir = self.directories.of(place.0).read_owned().await;
        self.find(place).await?.ok_or_else(missing)
    }

    async fn directory(&self, parent: Ino, dir: &str) -> Result<Ino> {
        Ok(self.look_up(&(parent, name(dir))).await?.attr.ino)
    }

    async fn place(&self, top: Ino, file: &File) -> Result<Place> {
        let dir = match file.dir {
            Some(dir) => self.directory(top, dir).await?,
            None => top,
        };
        Ok((dir, name(&file.name)))
    }

    async fn list(&self, dir: Ino) -> Result<Vec<Listed>> {
        let _dir = self.directories.of(dir).read_owned().await;
        let number = |id: DraftId| Ino(u64::MAX - id.0);
        let listing = self.volume.read_dir_strictly(dir, number, Walker::default);
        listing.await?.entries(0).collect()
    }

    async fn count(&self, top: Ino) -> Result<Outcome> {
        let (node, writer) = self.open(&(top, name(COUNTER)), Start::Unfetched).await?;
        let owner = fastrand::u64(..u64::MAX);
        let flock = async |kind| loop {
            let attr = self.volume.draft_attr(node).unwrap();
            let on = Lockable {
                id: node,
                serial: attr.serial,
                ino: attr.ino,
                is_local: false,
            };
            let request = LockRequest {
                owner,
                family: LockFamily::Flock,
                range: LockRange::WHOLE,
                kind,
                pid: 1,
            };
            match self.volume.lock(on, request).await? {
                Locked::Granted(_) => return Result::Ok(()),
                Locked::Refused(_) => sleep(Duration::from_millis(20)).await,
            }
        };
        let counted = async {
            flock(LockKind::Exclusive).await?;
            let size = writer.size().unwrap();
            writer.write(size, b"+").await.map(|()| size)
        };
        let counted = counted.await;
        while flock(LockKind::Unlock).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
        // The other node takes the lock before `close` has published the byte.
        sleep(Duration::from_millis(500)).await;
        let saved = writer.sync(Durability::Crash).await;
        let _ = writer.close().await;
        Ok(saved
            .and(counted)
            .map_or_else(|error| Outcome::from_doubt(&error), Outcome::Counted))
    }

    async fn open(&self, place: &Place, start: Start) -> Result<(DraftId, Writer)> {
        again_if_stale(|| self.try_open(place, start)).await
    }

    async fn try_open(&self, place: &Place, start: Start) -> Result<(DraftId, Writer)> {
        let dir = self.directories.take(place.0).await;
        let Some(entry) = self.find(place).await? else {
            let new = NewFile {
                dir: place.0,
                name: Some(place.1.clone()),
                access: ACCESS,
                special: None,
                is_exclusive: false,
            };
            let node = self.nodes.lock().allocate();
            return Ok((node, self.volume.create(node, new).await?));
        };
        drop(dir);
        let node = self.nodes.lock().of(&entry);
        let find = || self.nodes.lock().inodes.get(&node).copied();
        let edit = self.volume.edit(node, find, start, None, |record| {
            record.place.as_ref() == Some(place)
        });
        Ok((node, edit.await?))
    }

    async fn read(&self, place: &Place) -> Result<String> {
        again_if_stale(|| self.try_read(place)).await
    }

    async fn try_read(&self, place: &Place) -> Result<String> {
        let entry = self.look_up(place).await?;
        let node = self.nodes.lock().of(&entry);
        let reader = if let Some(reader) = self.volume.open_draft(node) {
            reader
        } else {
            let ino = self.nodes.lock().inodes.get(&node).copied();
            self.volume.open(ino.ok_or_else(missing)?).await?
        };
        let bytes = reader.read(0..4096).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn remove(&self, place: Place) -> Result<()> {
        let _parent = self.directories.take(place.0).await;
        let entry = self.find(&place).await?.ok_or_else(missing)?;
        if entry.attr.kind != FileKind::Directory {
            return self.volume.remove(place, None).await;
        }
        let _victim = self.directories.take(entry.attr.ino).await;
        self.volume.remove_dir(place).await
    }

    async fn rename(&self, from: Place, to: Place) -> Result<()> {
        let mut _renaming = None;
        if from.0 != to.0 {
            _renaming = Some(self.renaming.lock().await);
        }
        let mut locks = Vec::new();
        // An ancestor comes first, and has the lower number here.
        for dir in BTreeSet::from([from.0, to.0]) {
            locks.push(self.directories.take(dir).await);
        }
        self.find(&from).await?.ok_or_else(missing)?;
        if from == to {
            return Ok(());
        }
        if let Some(Entry { attr, .. }) = self.find(&to).await?
            && attr.kind == FileKind::Directory
        {
            locks.push(self.directories.take(attr.ino).await);
        }
        self.volume.rename(&from, &to, false, None, None).await
    }
}

async fn write(writer: Writer, text: &str, open_for: Duration, syncs: bool) -> Result<()> {
    sleep(open_for).await;
    let durability = if syncs {
        Durability::PowerCut
    } else {
        Durability::Crash
    };
    let saved = async {
        if !text.is_empty() {
            writer.write(0, text.as_bytes()).await?;
        }
        writer.sync(durability).await
    };
    let saved = saved.await;
    // Programs learn nothing of the release.
    let _ = writer.close().await;
    saved
}

/// The kernel looks a path up again if its file was replaced, or has just been created by another node.
async fn again_if_stale<T, F: Future<Output = Result<T>>>(open: impl Fn() -> F) -> Result<T> {
    for _ in 1..OPENS {
        match open().await {
            Err(error) if matches!(error.code, Code::Stale | Code::AlreadyExists) => {}
            opened => return opened,
        }
    }
    open().await
}
