//! Lists directories and trees.

use super::{
    staged::is_abandoned,
    tree::{Tree, is_staged},
};
use crate::{
    error::{Error, Result},
    retry::Attempts,
    under_store::{Depth, ListPage},
};
use forebay_types::Code;
use futures::{
    FutureExt as _, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream, FuturesUnordered},
};
use hdfs_native::client::{FileStatus, ListStatusIterator};
use std::{
    collections::HashSet,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
};

/// Entries of one page, as many as a NameNode sends at once by default.
const PAGE: usize = 1000;

/// A directory that is being listed.
struct Directory {
    /// Common prefix of its keys.
    prefix: Vec<u8>,
    path: String,
    entries: Option<ListStatusIterator>,
    /// Hashes of the paths that were given out. After a failure the listing starts again, and these are skipped. Their
    /// order tells nothing: HDFS compares signed bytes.
    seen: HashSet<[u64; 2]>,
    hashers: [RandomState; 2],
}

impl Directory {
    fn new(prefix: Vec<u8>, path: String) -> Directory {
        Directory {
            prefix,
            path,
            entries: None,
            seen: HashSet::new(),
            hashers: Default::default(),
        }
    }

    /// The next entries, and whether there may be more.
    async fn page(&mut self, tree: &Tree) -> Result<(Vec<FileStatus>, bool)> {
        tree.counter.list();
        let action = format!("list {}", tree.uri(&self.path));
        let mut attempts = Attempts::default();
        let mut page = Vec::new();
        loop {
            let found = &mut page;
            let directory = &mut *self;
            let request = |client: hdfs_native::Client| async move {
                let Directory {
                    path,
                    entries,
                    seen,
                    hashers,
                    ..
                } = directory;
                let entries = entries.get_or_insert_with(|| client.list_status_iter(path, false));
                while found.len() < PAGE {
                    let Some(entry) = entries.next().await.transpose()? else {
                        return Ok(false);
                    };
                    // A file is listed as itself.
                    let hash = hashers
                        .each_ref()
                        .map(|hasher| hasher.hash_one(&entry.path));
                    if entry.path != *path && seen.insert(hash) {
                        found.push(entry);
                    }
                }
                Ok(true)
            };
            match tree.namenodes.request(&action, request).await {
                Ok(more) => return Ok((without_staged(tree, page).await, more)),
                Err(failure) => {
                    self.entries = None;
                    attempts.next(&tree.namenodes.policy, failure).await?;
                    tree.counter.retried();
                }
            }
        }
    }
}

/// Hides unfinished uploads. A writable mount also deletes those that killed processes have left.
async fn without_staged(tree: &Tree, mut entries: Vec<FileStatus>) -> Vec<FileStatus> {
    let staged: Vec<_> = entries.extract_if(.., |it| is_staged(&it.path)).collect();
    for file in staged {
        if tree.is_writable
            && is_abandoned(&file)
            && let Err(error) = tree.delete(&file.path).await
        {
            tracing::warn!(%error, "cannot delete an abandoned upload");
            break;
        }
    }
    entries
}

type Listed = (Directory, Result<(Vec<FileStatus>, bool)>);

/// A walk over a directory or a tree.
struct Walk {
    tree: Arc<Tree>,
    depth: Depth,
    parallel: usize,
    /// What is left, the deepest last: memory grows with the depth of the tree and its largest directories, not with its size.
    todo: Vec<Directory>,
    running: FuturesUnordered<BoxFuture<'static, Listed>>,
    /// A directory was missing: it was deleted, or the whole mount is missing.
    missing: bool,
    /// The first error of a directory: returned at the end.
    unreadable: Option<Error>,
}

impl Walk {
    async fn next(&mut self) -> Result<Option<ListPage>> {
        loop {
            while self.running.len() < self.parallel
                && let Some(mut directory) = self.todo.pop()
            {
                let tree = self.tree.clone();
                let listing = async move {
                    let page = directory.page(&tree).await;
                    (directory, page)
                };
                self.running.push(listing.boxed());
            }
            let Some((directory, listed)) = self.running.next().await else {
                if let Some(error) = self.unreadable.take() {
                    return Err(error);
                }
                if std::mem::take(&mut self.missing) {
                    let root = self.tree.check_root().await;
                    root.map_err(Error::into_unavailable)?;
                }
                return Ok(None);
            };
            match listed {
                Ok((entries, more)) => {
                    let page = self.page(directory, entries, more);
                    if !page.is_empty() {
                        return Ok(Some(page));
                    }
                }
                Err(error) if error.code == Code::NotFound => self.missing = true,
                Err(error) => {
                    self.unreadable.get_or_insert(error);
                }
            }
        }
    }

    fn page(&mut self, directory: Directory, entries: Vec<FileStatus>, more: bool) -> ListPage {
        let prefix = directory.prefix.clone();
        if more {
            self.todo.push(directory);
        }
        let mut page = ListPage::default();
        for entry in entries {
            let name = entry.path.rsplit('/').next().unwrap_or_default();
            let mut key = [&prefix, name.as_bytes()].concat();
            if !entry.isdir {
                page.objects.push(self.tree.object(key, &entry));
                continue;
            }
            key.push(b'/');
            match self.depth {
                Depth::Recursive => self.todo.push(Directory::new(key, entry.path)),
                Depth::Directory => page.add_directory(key.into(), self.tree.owners.access(&entry)),
            }
        }
        page
    }
}

/// Lists the directory `prefix`, at most `parallel` directories at a time.
pub(super) fn list(
    tree: Arc<Tree>,
    prefix: &[u8],
    depth: Depth,
    parallel: usize,
) -> BoxStream<'static, Result<ListPage>> {
    let Some(path) = tree.directory(prefix) else {
        return stream::empty().boxed();
    };
    let walk = Walk {
        tree,
        depth,
        parallel,
        todo: vec![Directory::new(prefix.to_vec(), path)],
        running: FuturesUnordered::new(),
        missing: false,
        unreadable: None,
    };
    let pages = stream::try_unfold(walk, async |mut walk| {
        let page = walk.next().await?;
        Ok(page.map(|page| (page, walk)))
    });
    pages.boxed()
}
