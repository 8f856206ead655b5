//! Makes the calls of programs on a volume, with the locks that Linux holds meanwhile (`directory-locking.rst`).

use crate::{
    checker::{Files, Outcome},
    program::{COUNTER, Call, File, LOG, MOVED},
    replaced_directories::ReplacedDirectories,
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
    /// `i_rwsem` of each file, which an append holds.
    appending: Locks<DraftId>,
    nodes: Mutex<Nodes>,
    /// The directories, with their generations, that have `S_DEAD`. Linux keeps such an inode while a program uses it.
    dead: Mutex<BTreeSet<(Ino, u64)>>,
    /// The part of the FUSE host that gives directories their generations.
    replaced: ReplacedDirectories,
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
            appending: Locks::default(),
            nodes: Mutex::default(),
            dead: Mutex::default(),
            replaced: ReplacedDirectories::default(),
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
                    moves,
                } => {
                    let (_, writer) = self
                        .open(&self.place(top, file).await?, Start::Empty)
                        .await?;
                    if *moves && writer.write(0, text.as_bytes()).await.is_ok() {
                        let [from, to] = MOVED.map(|dir| (top, name(dir)));
                        // The other node may have taken either name.
                        let _ = self.rename(from, to).await;
                    }
                    return Ok(closed(write(writer, text, *open_for, *syncs).await));
                }
                Call::Count => return self.count(top).await,
                Call::Append(line) => return self.append(top, line).await,
                Call::Create(file, open_for) => {
                    let writer = self
                        .create_exclusively(self.place(top, file).await?)
                        .await?;
                    return Ok(closed(write(writer, "", *open_for, false).await));
                }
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
                    if self
                        .dead
                        .lock()
                        .contains(&self.show(&(dir, name.clone()), attr.ino))
                    {
                        let text = format!("the kernel takes {prefix}{name} for removed");
                        return Err(Error::new(Code::Internal, text));
                    }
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
        self.require_free(&place).await?;
        Ok(self.volume.create_dir(place, ACCESS).await?.ino)
    }

    async fn create_exclusively(&self, place: Place) -> Result<Writer> {
        let _parent = self.directories.take(place.0).await;
        self.require_free(&place).await?;
        Ok(self.create(place, true).await?.1)
    }

    async fn create(&self, (dir, name): Place, is_exclusive: bool) -> Result<(DraftId, Writer)> {
        let new = NewFile {
            dir,
            name: Some(name),
            access: ACCESS,
            special: None,
            is_exclusive,
        };
        let node = self.nodes.lock().allocate();
        Ok((node, self.volume.create(node, new).await?))
    }

    async fn require_free(&self, place: &Place) -> Result<()> {
        match self.find(place).await? {
            Some(_) => Err(Error::new(Code::AlreadyExists, "file exists")),
            None => Ok(()),
        }
    }

    /// The inode that the kernel gets for a directory.
    fn show(&self, place: &Place, dir: Ino) -> (Ino, u64) {
        (dir, self.replaced.show(entry_of(place), dir))
    }

    /// As [`Kernel::find`], with the kernel's inode if the name is that of a directory.
    async fn find_inode(&self, place: &Place) -> Result<(Option<Entry>, Option<(Ino, u64)>)> {
        let found = self.find(place).await?;
        let dir = found.filter(|it| it.attr.kind == FileKind::Directory);
        if dir.is_none() {
            self.replaced.forget(entry_of(place));
        }
        Ok((found, dir.map(|it| self.show(place, it.attr.ino))))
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

    async fn append(&self, top: Ino, line: &str) -> Result<Outcome> {
        let (node, writer) = self.open(&(top, name(LOG)), Start::Fetched).await?;
        let appended = {
            let _alone = self.appending.take(node).await;
            writer.write(writer.size().unwrap(), line.as_bytes()).await
        };
        let saved = write(writer, "", Duration::ZERO, false).await;
        Ok(closed(appended.and(saved)))
    }

    async fn open(&self, place: &Place, start: Start) -> Result<(DraftId, Writer)> {
        again_if_stale(|| self.try_open(place, start)).await
    }

    async fn try_open(&self, place: &Place, start: Start) -> Result<(DraftId, Writer)> {
        let dir = self.directories.take(place.0).await;
        let Some(entry) = self.find(place).await? else {
            return self.create(place.clone(), false).await;
        };
        let node = self.nodes.lock().of(&entry);
        drop(dir);
        // The `open` is a request of its own.
        tokio::task::yield_now().await;
        let _name_stays = self.volume.keep_name(place.clone()).await;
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
        let (found, dir) = self.find_inode(&place).await?;
        found.ok_or_else(missing)?;
        let Some(victim) = dir else {
            let _no_opening = self.volume.take_name(&place).await;
            return self.volume.remove(place, None).await;
        };
        let _victim = self.directories.take(victim.0).await;
        self.volume.remove_dir(place.clone()).await?;
        self.replaced.remove(entry_of(&place));
        self.dead.lock().insert(victim);
        Ok(())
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
        self.find_inode(&from).await?.0.ok_or_else(missing)?;
        if from == to {
            return Ok(());
        }
        let (_, victim) = self.find_inode(&to).await?;
        if let Some((dir, _)) = victim {
            locks.push(self.directories.take(dir).await);
        }
        let _source = self.volume.take_name(&from).await;
        let _target = self.volume.take_name(&to).await;
        self.volume.rename(&from, &to, false, None, None).await?;
        self.replaced.rename(entry_of(&from), entry_of(&to));
        self.dead.lock().extend(victim);
        Ok(())
    }
}

fn entry_of((dir, name): &Place) -> (Ino, &[u8]) {
    (*dir, name.as_bytes())
}

/// The outcome of a call whose `open` has succeeded.
fn closed(saved: Result<()>) -> Outcome {
    saved.map_or_else(|error| Outcome::from_doubt(&error), |()| Outcome::Done)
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
