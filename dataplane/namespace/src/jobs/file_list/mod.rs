//! Lists of files to load (`docs/internals/reading.md`).
//!
//! A list is read once, as a stream. That brings its files into the tree, and leaves a hash of each path, with which a
//! [walk](super::walk) selects them.

mod roots;

use crate::{
    error::{Error, Result, blocking},
    tree::Namespace,
};
use bytes::Bytes;
use forebay_types::{Attr, Code, FileKind, FileRef, Ino, Name, path_list::PathList};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use roots::Roots;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    pin::pin,
};

/// Most paths of a list.
const MAX_PATHS: usize = 10_000_000;
/// Files that are looked up together.
const BATCH: usize = 16_384;
/// Directories that are looked at concurrently.
const PARALLEL: usize = 16;
/// A directory with more files of the list is listed. For fewer, the store is asked one by one.
const FEW: usize = 8;
/// Missing files whose lines are kept; others are only counted.
const MAX_MISSING: usize = 1_000;

/// The files of a list, by their paths relative to the directory that is loaded.
#[derive(Debug, Default)]
pub struct FileList {
    /// Sorted.
    files: Vec<u64>,
    /// The paths end in `/`.
    directories: HashSet<u64>,
    /// The first entries that name no file, and why.
    pub missing: Vec<(Vec<u8>, Error)>,
    /// The number of all such entries.
    pub missing_count: u64,
}

fn hash(path: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(path)
}

fn path_of(directories: &[Name], name: &[u8]) -> Vec<u8> {
    let directories = directories.iter().flat_map(|name| [name.as_bytes(), b"/"]);
    directories.chain([name]).collect::<Vec<_>>().concat()
}

/// The file at an absolute path. The store is asked, unless its mount has `sync=never`.
pub async fn find_now(namespace: &Namespace, path: &[u8]) -> Result<FileRef> {
    let mut names = crate::paths::segments(path)?;
    let name = names.pop();
    let dir = descend(namespace, Ino::ROOT, &names).await?;
    let name = name.ok_or_else(|| Error::new(Code::IsDirectory, "it is a directory"))?;
    if namespace.sync().follows_store(dir)? {
        namespace.sync().compare_name(dir, &name).await?;
    }
    let attr = namespace.lookup(dir, &name).await?.0;
    namespace.file(file_or_why(attr)?, false)
}

impl FileList {
    /// The present version of the list at an absolute path, as [`find_now`] gives it.
    pub async fn find(namespace: &Namespace, path: &[u8]) -> Result<FileRef> {
        let found = find_now(namespace, path);
        let what = || {
            format!(
                "cannot read the file list {}",
                String::from_utf8_lossy(path)
            )
        };
        found.await.map_err(|error| error.context(what()))
    }

    /// Reads a version that [`FileList::find`] has returned. `start`: the absolute path of the directory that is loaded.
    pub async fn read(namespace: &Namespace, start: &[u8], list: &FileRef) -> Result<FileList> {
        if list.size() == 0 {
            return Ok(FileList::default());
        }
        if list.scratch_content().is_some() {
            let text = "a file list cannot be in a scratch mount: put it into a store";
            return Err(Error::new(Code::Unsupported, text));
        }
        let store = namespace.mounts().store(list.mount)?;
        let body = store
            .read(&list.key, 0..list.size(), &list.fingerprint)
            .await?;
        FileList::parse(namespace, start, body.bytes.map_err(Error::from)).await
    }

    /// Parses a file list from any text. `start`: the absolute path of the directory that is loaded.
    pub async fn parse(
        namespace: &Namespace,
        start: &[u8],
        text: impl Stream<Item = Result<Bytes>>,
    ) -> Result<FileList> {
        let top = namespace.resolve(start).await?.attr;
        if top.kind != FileKind::Directory {
            let text = "a file list selects files of a directory: name one";
            return Err(Error::new(Code::NotDirectory, text));
        }
        let mounts = namespace.meta().mounts();
        let roots = Roots::new(start, mounts.iter().map(|(_, mount)| &*mount.spec));
        let mut finder = Finder {
            namespace,
            top: top.ino,
            list: FileList::default(),
            waiting: BTreeMap::new(),
            seen: HashMap::new(),
        };
        let mut lines = PathList::default();
        let mut count = 0;
        let mut text = pin!(text.chain(stream::iter([Ok(Bytes::from_static(b"\n"))])));
        while let Some(part) = text.try_next().await? {
            let paths = lines.push(&part);
            let paths = paths.map_err(|bad| Error::new(Code::InvalidArgument, bad.to_string()))?;
            count += paths.len();
            if count > MAX_PATHS {
                let text = "the list has more than 10 million paths: split it";
                return Err(Error::new(Code::InvalidArgument, text));
            }
            for line in paths {
                match roots.locate(&line) {
                    Ok(names) => finder.add(names).await?,
                    Err(why) => finder
                        .list
                        .miss(line, Error::new(Code::InvalidArgument, why)),
                }
            }
        }
        finder.find_waiting().await?;
        let mut list = finder.list;
        blocking(move || {
            list.files.sort_unstable();
            list.files.shrink_to_fit();
            list
        })
        .await
    }

    pub(super) fn has_file(&self, path: &[u8]) -> bool {
        self.files.binary_search(&hash(path)).is_ok()
    }

    pub(super) fn has_directory(&self, path: &[u8]) -> bool {
        self.directories.contains(&hash(path))
    }

    fn miss(&mut self, entry: Vec<u8>, why: Error) {
        self.missing_count += 1;
        if self.missing.len() < MAX_MISSING {
            self.missing.push((entry, why));
        }
    }
}

/// Brings the files of a list into the tree. They may have been committed a moment ago.
struct Finder<'a> {
    namespace: &'a Namespace,
    top: Ino,
    list: FileList,
    /// The names of files, by the names that lead to their directory.
    waiting: BTreeMap<Vec<Name>, Vec<Name>>,
    /// How many files each directory has had so far.
    seen: HashMap<u64, usize>,
}

impl Finder<'_> {
    async fn add(&mut self, mut names: Vec<Name>) -> Result<()> {
        let name = names.pop().expect("a path has a name");
        self.list
            .files
            .push(hash(&path_of(&names, name.as_bytes())));
        self.waiting.entry(names).or_default().push(name);
        if self.list.files.len().is_multiple_of(BATCH) {
            self.find_waiting().await?;
        }
        Ok(())
    }

    async fn find_waiting(&mut self) -> Result<()> {
        let mut finds = Vec::new();
        for (way, names) in std::mem::take(&mut self.waiting) {
            let above = (1..=way.len()).map(|depth| hash(&path_of(&way[..depth], b"")));
            self.list.directories.extend(above);
            let seen = self.seen.entry(hash(&path_of(&way, b""))).or_default();
            let ask = match *seen {
                before if before > FEW => Ask::Nothing,
                before if before + names.len() > FEW => Ask::Directory,
                _ => Ask::Names,
            };
            *seen += names.len();
            finds.push(missing_in(self.namespace, self.top, way, names, ask));
        }
        let mut finds = stream::iter(finds).buffered(PARALLEL);
        while let Some(missing) = finds.try_next().await? {
            for (path, why) in missing {
                self.list.miss(path, why);
            }
        }
        Ok(())
    }
}

/// What the store is asked about files of one directory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ask {
    Names,
    Directory,
    /// The directory was listed for earlier ones.
    Nothing,
}

/// Returns the paths of the `names` that are no files. Fails only if another attempt may succeed.
async fn missing_in(
    namespace: &Namespace,
    top: Ino,
    way: Vec<Name>,
    names: Vec<Name>,
    ask: Ask,
) -> Result<Vec<(Vec<u8>, Error)>> {
    let found = async {
        let dir = descend(namespace, top, &way).await?;
        revalidate(namespace, dir, &names, ask).await.map(|()| dir)
    };
    let dir = match found.await {
        Err(error) if error.code.is_transient() => return Err(error),
        dir => dir,
    };
    let meta = namespace.meta().clone();
    blocking(move || {
        let why = |name| file_or_why(meta.lookup(dir.clone()?, name)?);
        let missing = |name| Some((path_of(&way, Name::as_bytes(name)), why(name).err()?));
        names.iter().filter_map(missing).collect()
    })
    .await
}

async fn revalidate(namespace: &Namespace, dir: Ino, names: &[Name], ask: Ask) -> Result<()> {
    let mount = namespace
        .meta()
        .dir_state(dir)?
        .and_then(|state| state.mount);
    let mount = mount.and_then(|mount| namespace.meta().mount(mount));
    let can_list = mount.is_none_or(|mount| !mount.spec.is_unlisted());
    if ask == Ask::Names || !can_list {
        for name in names {
            look_up(namespace, dir, name).await?;
        }
    } else if ask == Ask::Directory && namespace.sync().follows_store(dir)? {
        namespace.sync().compare_directory(dir).await?;
    } else if ask == Ask::Directory {
        namespace.sync().directory(dir).await?;
    }
    Ok(())
}

/// The store is asked for a name that the tree lacks.
async fn look_up(namespace: &Namespace, dir: Ino, name: &Name) -> Result<Option<Attr>> {
    if namespace.meta().lookup(dir, name)?.is_none() && namespace.sync().follows_store(dir)? {
        namespace.sync().compare_name(dir, name).await?;
        return Ok(namespace.meta().lookup(dir, name)?);
    }
    Ok(namespace.lookup(dir, name).await?.0)
}

async fn descend(namespace: &Namespace, mut dir: Ino, way: &[Name]) -> Result<Ino> {
    for name in way {
        let found = look_up(namespace, dir, name).await?;
        let found = found.filter(|attr| attr.kind == FileKind::Directory);
        let missing = || Error::new(Code::NotFound, format!("there is no directory '{name}'"));
        dir = found.ok_or_else(missing)?.ino;
    }
    Ok(dir)
}

fn file_or_why(found: Option<Attr>) -> Result<Ino> {
    match found {
        Some(attr) if attr.kind == FileKind::File => Ok(attr.ino),
        Some(_) => Err(Error::new(
            Code::IsDirectory,
            "it is a directory: name its files",
        )),
        None => Err(Error::new(Code::NotFound, "no such file")),
    }
}
