//! Walks a part of the tree, with several directories in parallel.

use super::{
    file_list::FileList,
    trail::{Trail, Visited},
};
use crate::{
    error::{Error, Result, blocking},
    sync::Call,
    tree::{DIR_BATCH, Namespace, Resolved},
};
use forebay_types::{Attr, Code, FileId, FileKind, Ino, MountId, Name, policy::is_within};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use std::{collections::BTreeMap, ffi::OsStr, os::unix::ffi::OsStrExt, sync::Arc};
use tokio::sync::mpsc;

/// Directories that are read concurrently.
const PARALLEL: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct File {
    pub id: FileId,
    pub size: u64,
}

#[derive(Debug)]
pub enum Found {
    Directory(Ino),
    Files(Vec<File>),
    /// A directory could not be read. The walk continues elsewhere.
    Failed(Ino, Error),
}

/// What to do with directories that were never listed, or whose listing is outdated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlisted {
    /// List them, as the policy of the mount demands.
    Load,
    /// List all after this call, unless their mount has `sync=never` or does not change.
    Relist(Call),
    /// As `Relist`, but only directories of which something is known.
    RelistKnown(Call),
    /// List only directories that were never listed.
    LoadOnce,
    /// Use what is known, because nothing else can be cached.
    Skip,
}

#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// On the path relative to the start of the walk.
    globs: Option<Arc<GlobSet>>,
    /// Only files modified at this time or later; nanoseconds since the Unix epoch.
    since_ns: Option<i64>,
    /// Only files modified before this time.
    before_ns: Option<i64>,
    /// Only files with this inode number or a higher one.
    first: Option<Ino>,
    /// Only directories of this mount.
    mount: Option<MountId>,
    /// Only these files. Their directories were listed when it was read.
    pub list: Option<Arc<FileList>>,
    /// Only files after its start.
    pub trail: Option<Arc<Trail>>,
    /// Only files of directories that have changed since.
    pub visited: Option<Arc<Visited>>,
}

impl Filter {
    /// Shell globs: `*` does not match `/`, `**` does. Without globs every file matches.
    pub fn new(globs: &[String]) -> Result<Filter> {
        if globs.is_empty() {
            return Ok(Filter::default());
        }
        let bad =
            |e: globset::Error| Error::new(Code::InvalidArgument, format!("invalid glob: {e}"));
        let mut set = GlobSetBuilder::new();
        for glob in globs {
            set.add(
                GlobBuilder::new(glob)
                    .literal_separator(true)
                    .build()
                    .map_err(bad)?,
            );
        }
        Ok(Filter {
            globs: Some(Arc::new(set.build().map_err(bad)?)),
            ..Filter::default()
        })
    }

    /// Everything in a mount, without the mounts inside it.
    pub fn within(mount: MountId) -> Filter {
        Filter {
            mount: Some(mount),
            ..Filter::default()
        }
    }

    #[must_use]
    pub fn since(self, since_ns: Option<i64>) -> Filter {
        Filter { since_ns, ..self }
    }

    #[must_use]
    pub fn before(self, before_ns: i64) -> Filter {
        let before_ns = Some(before_ns);
        Filter { before_ns, ..self }
    }

    #[must_use]
    pub fn from(self, first: Ino) -> Filter {
        let first = Some(first);
        Filter { first, ..self }
    }

    /// Whether a walk from `start` would find the file at `path`. Both are absolute.
    pub fn covers(&self, start: &[u8], path: &[u8], attr: &Attr) -> bool {
        let relative = || {
            let below = &path[start.strip_suffix(b"/").unwrap_or(start).len()..];
            let name = || path.rsplit(|byte| *byte == b'/').next();
            below
                .strip_prefix(b"/")
                .or_else(name)
                .unwrap_or_default()
                .to_vec()
        };
        is_within(path, start) && self.wants(attr, relative)
    }

    fn wants(&self, attr: &Attr, path: impl FnOnce() -> Vec<u8>) -> bool {
        self.since_ns.is_none_or(|since| attr.mtime_ns >= since)
            && self.before_ns.is_none_or(|before| attr.mtime_ns < before)
            && self.first.is_none_or(|first| attr.ino >= first)
            && (self.globs.is_none() && self.list.is_none() || self.wants_path(&path()))
    }

    fn wants_path(&self, path: &[u8]) -> bool {
        (self.globs.as_ref()).is_none_or(|globs| globs.is_match(OsStr::from_bytes(path)))
            && self.list.as_ref().is_none_or(|list| list.has_file(path))
    }
}

/// With their paths relative to the start of the walk, which end in `/` unless they are empty.
pub(super) type Directories = Vec<(Ino, Vec<u8>)>;

/// Sends everything at and below `start` to `out`; stops early if nobody listens.
pub async fn walk(
    namespace: Namespace,
    start: Resolved,
    filter: Filter,
    unlisted: Unlisted,
    out: mpsc::Sender<Found>,
) {
    if start.attr.kind == FileKind::File {
        let name = || {
            start
                .name
                .as_ref()
                .map_or_else(Vec::new, |name| name.as_bytes().to_vec())
        };
        if filter.wants(&start.attr, name) {
            let id = FileId {
                ino: start.attr.ino,
                version: start.attr.version,
            };
            // The receiver may be gone.
            let _ = out
                .send(Found::Files(vec![File {
                    id,
                    size: start.attr.size,
                }]))
                .await;
        }
        return;
    }
    let visit = |dir: Ino, path: Vec<u8>| {
        visit(
            namespace.clone(),
            dir,
            path,
            filter.clone(),
            unlisted,
            out.clone(),
        )
        .boxed()
    };
    // In the order of paths, so that only the siblings along the current paths wait.
    let mut waiting = BTreeMap::from([(Vec::new(), start.attr.ino)]);
    let mut running: FuturesUnordered<BoxFuture<Directories>> = FuturesUnordered::new();
    loop {
        while running.len() < PARALLEL
            && let Some((path, dir)) = waiting.pop_first()
        {
            running.push(visit(dir, path));
        }
        let Some(below) = running.next().await else {
            return;
        };
        if out.is_closed() {
            return;
        }
        waiting.extend(below.into_iter().map(|(dir, path)| (path, dir)));
    }
}

/// Reads a directory; returns its subdirectories. `path` ends in `/` unless it is empty.
async fn visit(
    namespace: Namespace,
    dir: Ino,
    path: Vec<u8>,
    filter: Filter,
    unlisted: Unlisted,
    out: mpsc::Sender<Found>,
) -> Directories {
    let mut below = Vec::new();
    if let Err(error) = read(&namespace, dir, path, filter, unlisted, &out, &mut below).await {
        // The receiver may be gone.
        let _ = out.send(Found::Failed(dir, error)).await;
    }
    below
}

async fn read(
    namespace: &Namespace,
    dir: Ino,
    path: Vec<u8>,
    filter: Filter,
    unlisted: Unlisted,
    out: &mpsc::Sender<Found>,
    below: &mut Directories,
) -> Result<()> {
    let state = namespace.meta().dir_state(dir)?;
    if filter.mount.is_some() && filter.mount != state.as_ref().and_then(|state| state.mount) {
        return Ok(());
    }
    let was_listed = state.is_none_or(|state| state.synced_ns.is_some());
    let sync = namespace.sync();
    match unlisted {
        // The files of a list were found when it was read, but may have been replaced.
        Unlisted::Relist(call) if filter.list.is_some() => {
            if was_listed && sync.follows_store(dir)? {
                sync.relist(dir, call).await?;
            }
        }
        _ if filter.list.is_some() => {}
        Unlisted::RelistKnown(_) if !was_listed && namespace.meta().is_shorter(dir, 0)? => {}
        Unlisted::Relist(call) | Unlisted::RelistKnown(call) if sync.follows_store(dir)? => {
            sync.relist_from_top(dir, call).await?;
        }
        Unlisted::LoadOnce if was_listed => {}
        Unlisted::Skip => {}
        _ => drop(sync.directory(dir).await?),
    }
    if out.send(Found::Directory(dir)).await.is_err() {
        return Ok(());
    }
    let visit = filter.visited.as_ref().zip(namespace.meta().attr(dir)?);
    if let Some(known) = visit.and_then(|(visited, attr)| visited.unchanged(&attr, &path)) {
        *below = known;
        return Ok(());
    }
    let mut after = None;
    let mut names = 0;
    loop {
        let meta = namespace.meta().clone();
        let own = path.clone();
        let wanted = filter.clone();
        let part = blocking(move || {
            meta.read_dir(dir, after.as_ref(), DIR_BATCH)
                .map(|entries| Part::of(&entries, &own, &wanted))
        })
        .await??;
        if let Some(trail) = &filter.trail {
            trail.sending(part.files.len());
        }
        if !part.files.is_empty() && out.send(Found::Files(part.files)).await.is_err() {
            return Ok(());
        }
        if let Some(trail) = &filter.trail {
            trail.sent(
                &path,
                part.last.as_ref().map(Name::as_bytes),
                &part.directories,
            );
        }
        below.extend(part.directories);
        (after, names) = (part.last, names + part.names);
        if after.is_none() {
            break;
        }
    }
    if let Some((visited, attr)) = visit {
        visited.put(attr, path, names, below);
    }
    Ok(())
}

/// What a walk wants of consecutive entries of a directory.
struct Part {
    files: Vec<File>,
    directories: Directories,
    names: usize,
    /// `None`: the directory has no more.
    last: Option<Name>,
}

impl Part {
    fn of(entries: &[(Name, Attr)], path: &[u8], filter: &Filter) -> Part {
        let mut part = Part {
            files: Vec::with_capacity(entries.len()),
            directories: Vec::new(),
            names: entries.len(),
            last: entries.get(DIR_BATCH - 1).map(|(name, _)| name.clone()),
        };
        for (
            name,
            attr @ &Attr {
                ino, version, size, ..
            },
        ) in entries.iter().map(|(name, attr)| (name.as_bytes(), attr))
        {
            if attr.kind == FileKind::Directory {
                let below = [path, name, b"/"].concat();
                if filter
                    .list
                    .as_ref()
                    .is_none_or(|list| list.has_directory(&below))
                {
                    part.directories.push((ino, below));
                }
            } else if filter.wants(attr, || [path, name].concat())
                && !filter
                    .trail
                    .as_ref()
                    .is_some_and(|trail| trail.skips(path, name, size))
            {
                part.files.push(File {
                    id: FileId { ino, version },
                    size,
                });
            }
        }
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_see_the_relative_path() {
        let globs = |globs: &[&str]| globs.iter().map(ToString::to_string).collect::<Vec<_>>();
        let wants = |all: &[&str], path: &[u8]| {
            let filter = Filter::new(&globs(all)).unwrap();
            filter.wants(&attr(7), || path.to_vec())
        };
        assert!(wants(&["*.bin"], b"a.bin"));
        assert!(!wants(&["*.bin"], b"d/a.bin"));
        assert!(wants(&["**/*.bin"], b"d/e/a.bin"));
        assert!(wants(&["**/*.bin"], b"a.bin"));
        assert!(wants(&["x", "d/*"], b"d/\xff"));
        assert!(wants(&[], b"a") && wants(&["**"], b"a") && wants(&["**"], b"d/a"));
        let error = Filter::new(&globs(&["a["])).unwrap_err();
        assert_eq!(error.code, Code::InvalidArgument);
    }

    #[test]
    fn old_files_can_be_left_out() {
        let filter = Filter::default().since(Some(7));
        assert!(filter.wants(&attr(7), Vec::new));
        assert!(!filter.wants(&attr(6), Vec::new));
    }

    fn attr(mtime_ns: i64) -> Attr {
        Attr {
            size: 1,
            ..Attr::new(Ino(9), FileKind::File, mtime_ns)
        }
    }
}
