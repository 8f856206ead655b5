//! A directory as an [`UnderStore`].

use super::{
    file::{failed, file_system, has_entries, is_absent, object, usable},
    inotify::Inotify,
    modes,
    reading::Reading,
    root::{LISTING, Root},
    threads::{Threads, ended_early},
    walk::Walk,
    writer::{at, is_upload},
};
use crate::{
    access::View,
    counter::Counter,
    description::{Description, Detail},
    error::{Error, Result},
    events::ChangeSource,
    under_store::{Body, Depth, ListPage, Object, Requests, UnderStore},
    writer::StoreWriter,
};
use async_trait::async_trait;
use forebay_types::{Access, Code, Fingerprint};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use parking_lot::Mutex;
use rustix::{
    fd::OwnedFd,
    fs::{FileType, Stat},
};
use std::{
    ffi::OsStr,
    ops::Range,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Once, OnceLock},
};
use tokio::{
    sync::{Semaphore, mpsc},
    task::{JoinHandle, spawn_blocking},
};

/// Pieces of a listing that wait for their reader.
const QUEUE: usize = 2;

/// A local directory. Clones share the counters.
#[derive(Clone, Debug)]
pub struct LocalStore {
    pub(super) root: Root,
    pub(super) view: View,
    pub(super) counter: Arc<Counter>,
    pub(super) threads: Threads,
    /// Held while a file takes its place.
    pub(super) publishing: Arc<Mutex<()>>,
    /// Who asks whether it is alive.
    asking: Arc<Semaphore>,
    /// The file system on which the root last had entries.
    file_system: Arc<Mutex<Option<String>>>,
    /// Set when events are first asked for.
    pub(super) inotify: Arc<OnceLock<Arc<Inotify>>>,
}

impl LocalStore {
    /// The directory `root`, an absolute path.
    pub fn new(root: impl Into<PathBuf>) -> LocalStore {
        LocalStore::at(
            Root {
                path: root.into().into(),
                claim: None,
                hidden_link: Arc::new(Once::new()),
            },
            Threads::new(),
        )
    }

    /// A directory of the claim that is mounted at `claim`.
    pub(super) fn in_claim(claim: &Path, directory: &str) -> LocalStore {
        LocalStore::at(
            Root {
                path: claim.join(directory.trim_end_matches('/')).into(),
                claim: Some(claim.into()),
                hidden_link: Arc::new(Once::new()),
            },
            Threads::of_claim(claim),
        )
    }

    fn at(root: Root, threads: Threads) -> LocalStore {
        LocalStore {
            view: root.claim.as_ref().map_or(View::Store, |_| View::Pods),
            root,
            counter: Arc::default(),
            threads,
            publishing: Arc::default(),
            asking: Arc::new(Semaphore::new(1)),
            file_system: Arc::default(),
            inotify: Arc::default(),
        }
    }

    /// Where `key` is; [`Code::NotFound`] for keys that no path can have, so that no key leads
    /// out of the root.
    pub(super) fn path(&self, key: &[u8]) -> Result<PathBuf> {
        let plain = |segment: &[u8]| !matches!(segment, b"" | b"." | b"..");
        if key.contains(&0) || !key.split(|b| *b == b'/').all(plain) {
            return Err(self.missing(key));
        }
        Ok(self.root.path.join(OsStr::from_bytes(key)))
    }

    fn missing(&self, key: &[u8]) -> Error {
        Error::new(
            Code::NotFound,
            format!(
                "no file '{}' in {}",
                key.escape_ascii(),
                self.root.path.display()
            ),
        )
    }

    /// Opens the root, relative to which an answer is found, so that all of it is of one file system.
    pub(super) fn open_root(&self) -> Result<OwnedFd> {
        let opened = self.root.enter(LISTING);
        opened.map_err(|errno| failed("open", &self.root.path, errno).into_unavailable())
    }

    /// What a path leads to, with the mode and owner to report. Blocks.
    pub(super) fn look_up(
        &self,
        root: &OwnedFd,
        path: &Path,
    ) -> rustix::io::Result<(Stat, Option<Access>)> {
        let (stat, access) = modes::find(&self.root, root, path)?;
        Ok((stat, (self.view != View::Pods).then_some(access)))
    }

    /// Blocks. Waking a thread costs more than a `stat`, so one looks for all keys.
    pub(super) fn find_all(&self, keys: Vec<Vec<u8>>) -> Result<ListPage> {
        let root = self.open_root()?;
        let mut page = ListPage::default();
        let wanted = keys.len();
        for key in keys {
            self.counter.stat();
            let Ok(path) = self.path(&key) else { continue };
            if path
                .file_name()
                .is_some_and(|name| is_upload(name.as_bytes()))
            {
                continue;
            }
            self.watch(&key);
            match self.look_up(&root, &path) {
                Ok((stat, access)) => match FileType::from_raw_mode(stat.st_mode) {
                    FileType::RegularFile => page.objects.push(object(key, &stat, access)),
                    FileType::Directory => {
                        page.add_directory([&key[..], b"/"].concat().into(), access);
                    }
                    _ => {}
                },
                Err(errno) if is_absent(errno) => {}
                Err(errno) => return Err(failed("stat", &path, errno)),
            }
        }
        if page.objects.len() + page.prefixes.len() < wanted {
            self.prove(&root)?;
        }
        Ok(page)
    }

    pub(crate) fn file_system(&self) -> Option<String> {
        self.file_system.lock().clone()
    }

    pub(crate) fn expect_file_system(&self, id: &str) {
        *self.file_system.lock() = Some(id.to_owned());
    }

    /// Refuses to write into the bare mount point of a disk or share.
    pub(super) fn require_mounted(&self) -> Result<()> {
        let root = self.open_root()?;
        let now = file_system(&root).ok();
        if now == *self.file_system.lock() {
            return Ok(());
        }
        self.prove(&root)
    }

    /// As [`LocalStore::path`], with the root for the empty key.
    pub(super) fn path_or_root(&self, key: &[u8]) -> Result<PathBuf> {
        if key.is_empty() {
            Ok(self.root.path.to_path_buf())
        } else {
            self.path(key)
        }
    }

    /// Whether what was not found below `root` is deleted, not unmounted.
    fn prove(&self, root: &OwnedFd) -> Result<()> {
        let failed = |errno| failed("list", &self.root.path, errno).into_unavailable();
        let now = file_system(root).map_err(failed)?;
        let has_entries = has_entries(root).map_err(failed)?;
        let mut known = self.file_system.lock();
        if has_entries {
            *known = Some(now);
        } else if known.as_ref().is_some_and(|known| *known != now) {
            let text = format!(
                "{} is empty and on another file system than before: mount the disk or share with the data, or create a file there to accept the new one",
                self.root.path.display()
            );
            return Err(Error::new(Code::Unavailable, text));
        }
        Ok(())
    }
}

#[async_trait]
impl UnderStore for LocalStore {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        self.counter.list();
        let directory = match prefix.strip_suffix(b"/") {
            None if prefix.is_empty() => Ok(self.root.path.to_path_buf()),
            // Only whole directories: a prefix in the middle of a name lists nothing here.
            None => Err(self.missing(prefix)),
            Some(key) => self.path(key),
        };
        let Ok(directory) = directory else {
            return stream::empty().boxed();
        };
        let (sender, receiver) = mpsc::channel(QUEUE);
        let prefix = prefix.to_vec();
        let store = self.clone();
        let threads = self.threads.clone();
        let begin = async move {
            let permit = threads.permit().await?;
            // Once the stream and with it the receiver is dropped, the next send ends the walk.
            let walk = spawn_blocking(move || {
                let _permit = permit;
                store.watch(&prefix);
                let mut walk = Walk::new(store.open_root()?, store.root.clone(), depth, sender);
                walk.run(&directory, prefix)?;
                store.prove(walk.root())
            });
            Ok((threads, receiver, walk))
        };
        let pages = |listing: (Threads, mpsc::Receiver<ListPage>, JoinHandle<Result<()>>)| {
            stream::try_unfold(listing, async |(threads, mut receiver, walk)| {
                let Some(page) = threads.in_time(receiver.recv()).await? else {
                    // The listing is complete only if the walk came to its end.
                    threads.in_time(walk).await?.map_err(ended_early)??;
                    return Ok(None);
                };
                Ok(Some((page, (threads, receiver, walk))))
            })
        };
        stream::once(begin).map_ok(pages).try_flatten().boxed()
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        self.counter.stat();
        let store = self.clone();
        let key = key.to_vec();
        let threads = self.threads.clone();
        threads
            .run(move || {
                let path = store.path(&key)?;
                store.watch(&key);
                let root = store.open_root()?;
                match store.look_up(&root, &path) {
                    Ok((stat, access))
                        if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile =>
                    {
                        Ok(object(key, &stat, access))
                    }
                    Err(errno) if !is_absent(errno) => Err(failed("stat", &path, errno)),
                    _ => {
                        store.prove(&root)?;
                        Err(store.missing(&key))
                    }
                }
            })
            .await
    }

    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        self.counter.stat();
        let Some(key) = prefix.strip_suffix(b"/") else {
            return Ok(false);
        };
        let store = self.clone();
        let key = key.to_vec();
        let looking = self.threads.run(move || {
            let Ok(path) = store.path(&key) else {
                return Ok(false);
            };
            store.watch(&key);
            let root = store.open_root()?;
            match store.root.stat_from(&root, &path) {
                Ok(stat) => Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory),
                Err(errno) if is_absent(errno) => store.prove(&root).map(|()| false),
                Err(errno) => Err(failed("stat", &path, errno)),
            }
        });
        looking.await
    }

    async fn directory_access(&self, prefix: &[u8]) -> Result<Option<Access>> {
        let key = prefix.strip_suffix(b"/").unwrap_or(prefix);
        let (Ok(path), View::Store | View::Options) = (self.path_or_root(key), self.view) else {
            return Ok(None);
        };
        let store = self.clone();
        let looking =
            self.threads
                .run(move || match store.look_up(&store.open_root()?, &path) {
                    Ok((stat, access)) => Ok(access
                        .filter(|_| FileType::from_raw_mode(stat.st_mode) == FileType::Directory)),
                    Err(errno) if is_absent(errno) => Ok(None),
                    Err(errno) => Err(failed("stat", &path, errno)),
                });
        looking.await
    }

    async fn describe(
        &self,
        key: &[u8],
        _: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        if detail == Detail::Shown {
            return Ok(Description::default());
        }
        let path = self.path_or_root(key)?;
        let root = self.root.clone();
        self.threads
            .run(move || modes::describe(&root, &path).map_err(|error| at("stat", &path, &error)))
            .await
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        self.counter.read();
        let path = self.path(key)?;
        let root = self.root.clone();
        let wanted = expected.clone();
        let part = range.clone();
        let threads = self.threads.clone();
        let opening = self
            .threads
            .run(move || Ok(threads.hold(Reading::open(&root, path, part, wanted)?)));
        let reading = opening.await?;
        if range.start >= range.end || range.end > expected.size {
            return Err(Error::new(
                Code::InvalidArgument,
                format!(
                    "range {}..{} is not within {} bytes",
                    range.start, range.end, expected.size
                ),
            ));
        }
        let fingerprint = reading.expected.clone();
        let counter = self.counter.clone();
        let threads = self.threads.clone();
        let bytes = stream::try_unfold(Some(reading), move |state| {
            let counter = counter.clone();
            let threads = threads.clone();
            async move {
                let Some(mut state) = state else {
                    return Ok(None);
                };
                let reading = threads.run(move || {
                    Ok((
                        state.piece()?,
                        Some(state).filter(|it| !it.range.is_empty()),
                    ))
                });
                let (piece, state) = reading.await?;
                counter.bytes(piece.len());
                Ok(Some((piece, state)))
            }
        });
        Ok(Body {
            fingerprint,
            bytes: bytes.boxed(),
        })
    }

    async fn probe(&self) -> Result<()> {
        let root = self.root.clone();
        self.threads.run(move || usable(&root)).await
    }

    async fn alive(&self) -> Result<()> {
        // A file system that hangs holds one thread, however often it is asked.
        let Ok(asking) = self.asking.clone().try_acquire_owned() else {
            let text = format!("{} has not responded for a while", self.root.path.display());
            return Err(Error::new(Code::Timeout, text));
        };
        let root = self.root.clone();
        self.threads
            .run(move || {
                let answered = usable(&root);
                drop(asking);
                answered
            })
            .await
    }

    fn writer(&self) -> Option<&dyn StoreWriter> {
        Some(self)
    }

    fn changes(&self) -> Option<&dyn ChangeSource> {
        Some(self)
    }

    fn requests(&self) -> Requests {
        self.counter.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use rustix::fs::{CWD, Mode};
    use std::{fs, os::unix::fs::symlink};

    async fn names(store: &LocalStore, prefix: &str, depth: Depth) -> Vec<String> {
        let pages: Vec<_> = store
            .list(prefix.as_bytes(), depth)
            .try_collect()
            .await
            .unwrap();
        let text = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
        let mut names: Vec<_> = pages
            .iter()
            .flat_map(|p| {
                p.objects
                    .iter()
                    .map(|o| text(&o.key))
                    .chain(p.prefixes.iter().map(text))
            })
            .collect();
        names.sort();
        names
    }

    #[tokio::test]
    async fn links_are_followed_but_never_in_circles() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("a/b")).unwrap();
        fs::write(dir.path().join("a/b/file"), "x").unwrap();
        symlink("a/b/file", dir.path().join("link")).unwrap();
        symlink("nowhere", dir.path().join("broken")).unwrap();
        symlink("self", dir.path().join("self")).unwrap();
        symlink("..", dir.path().join("a/up")).unwrap();
        symlink("../..", dir.path().join("a/b/top")).unwrap();
        symlink("a", dir.path().join("again")).unwrap();
        let store = LocalStore::new(dir.path());
        assert_eq!(
            names(&store, "", Depth::Recursive).await,
            ["a/b/file", "again/b/file", "link"]
        );
        assert_eq!(
            names(&store, "", Depth::Directory).await,
            ["a/", "again/", "link"]
        );
        assert_eq!(names(&store, "a/b/", Depth::Directory).await, ["a/b/file"]);
    }

    #[tokio::test]
    async fn keys_are_found_as_a_listing_shows_them() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("d")).unwrap();
        for name in ["f", ".forebay-upload-1"] {
            fs::write(dir.path().join(name), "x").unwrap();
        }
        let store = LocalStore::new(dir.path());
        let keys = || {
            ["f", "d", "absent", ".forebay-upload-1", ".."]
                .map(Vec::from)
                .into()
        };
        let listed = store.list(b"", Depth::Directory).try_next().await.unwrap();
        assert_eq!(store.list_keys(keys()).await.ok(), listed);
        drop(dir);
        assert_eq!(
            store.list_keys(keys()).await.unwrap_err().code,
            Code::Unavailable
        );
    }

    #[tokio::test]
    async fn an_overwrite_of_the_same_size_and_time_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        fs::write(&path, vec![1; 3 << 20]).unwrap();
        let time = fs::metadata(&path).unwrap().modified().unwrap();
        let store = LocalStore::new(dir.path());
        let print = store.stat(b"f").await.unwrap().fingerprint;
        let mut body = store.read(b"f", 0..3 << 20, &print).await.unwrap().bytes;
        assert_eq!(body.next().await.unwrap().unwrap(), vec![1; 1 << 20]);
        // The clock of a file system may be coarse: overwrite until it has ticked.
        while store.stat(b"f").await.unwrap().fingerprint == print {
            fs::write(&path, vec![2; 3 << 20]).unwrap();
            fs::File::open(&path).unwrap().set_modified(time).unwrap();
        }
        assert_eq!(body.next().await.unwrap().unwrap_err().code(), Code::Stale);
        assert_eq!(
            store.read(b"f", 0..1, &print).await.err().unwrap().code(),
            Code::Stale
        );
    }

    #[tokio::test]
    async fn keys_never_lead_out_of_the_root() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("root")).unwrap();
        fs::write(dir.path().join("secret"), "x").unwrap();
        let store = LocalStore::new(dir.path().join("root"));
        for key in [
            "../secret",
            "/etc/passwd",
            "a/../../secret",
            "",
            ".",
            "x//y",
            "x/",
        ] {
            assert_eq!(
                store.stat(key.as_bytes()).await.unwrap_err().code(),
                Code::NotFound,
                "{key}"
            );
        }
        assert!(names(&store, "../", Depth::Directory).await.is_empty());
    }

    #[tokio::test]
    async fn a_missing_root_is_an_error_and_no_empty_listing() {
        let store = LocalStore::new("/nowhere/at/all");
        assert_eq!(store.probe().await.unwrap_err().code(), Code::NotFound);
        for prefix in ["", "below/"] {
            let listed = store.list(prefix.as_bytes(), Depth::Directory);
            let listed: Result<Vec<_>> = listed.try_collect().await;
            assert_eq!(listed.unwrap_err().code(), Code::Unavailable);
        }
        assert_eq!(
            store.stat(b"f").await.unwrap_err().code(),
            Code::Unavailable
        );
    }

    #[tokio::test]
    async fn an_empty_root_is_believed_on_the_file_system_that_had_the_data() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("f");
        fs::write(&file, "x").unwrap();
        let store = LocalStore::new(dir.path());
        assert_eq!(names(&store, "", Depth::Directory).await, ["f"]);
        let here = store.file_system().unwrap();
        fs::remove_file(&file).unwrap();
        assert!(names(&store, "", Depth::Directory).await.is_empty());
        assert_eq!(store.stat(b"f").await.unwrap_err().code(), Code::NotFound);
        // The data was on a disk that is not mounted now.
        store.expect_file_system("another");
        for prefix in ["", "d/"] {
            let listed = store.list(prefix.as_bytes(), Depth::Directory);
            let error = listed.try_collect::<Vec<_>>().await.unwrap_err();
            assert_eq!(error.code(), Code::Unavailable, "{error}");
            assert!(error.message.contains("mount the disk"), "{error}");
        }
        let error = store.stat(b"f").await.unwrap_err();
        assert_eq!(error.code(), Code::Unavailable, "{error}");
        // With other data it has been replaced.
        fs::write(dir.path().join("g"), "x").unwrap();
        assert_eq!(names(&store, "", Depth::Directory).await, ["g"]);
        assert_eq!(store.file_system().unwrap(), here);
        assert_eq!(store.stat(b"f").await.unwrap_err().code(), Code::NotFound);
    }

    #[tokio::test]
    async fn one_thread_asks_a_directory_that_hangs() {
        let dir = tempfile::tempdir().unwrap();
        let store = LocalStore::new(dir.path());
        store.alive().await.unwrap();
        let hangs = store.asking.clone().try_acquire_owned().unwrap();
        assert_eq!(store.alive().await.unwrap_err().code(), Code::Timeout);
        drop(hangs);
        store.alive().await.unwrap();
        fs::remove_dir(dir.path()).unwrap();
        assert_eq!(store.alive().await.unwrap_err().code(), Code::NotFound);
    }

    #[tokio::test]
    async fn names_need_not_be_utf8_and_pipes_are_left_out() {
        let dir = tempfile::tempdir().unwrap();
        let name = OsStr::from_bytes(b"\xff\n\xfe");
        fs::write(dir.path().join(name), "x").unwrap();
        rustix::fs::mknodat(CWD, dir.path().join("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        let store = LocalStore::new(dir.path());
        let pages: Vec<_> = store
            .list(b"", Depth::Directory)
            .try_collect()
            .await
            .unwrap();
        assert_eq!(pages.len(), 1);
        assert_eq!(pages[0].objects[0].key.as_ref(), b"\xff\n\xfe");
        assert!(store.stat(b"\xff\n\xfe").await.is_ok());
        assert_eq!(
            store.stat(b"pipe").await.unwrap_err().code(),
            Code::NotFound
        );
    }
}
