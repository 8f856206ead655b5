//! Walks directories in the order of their keys, as S3 lists them.
//!
//! A directory sorts as `name/`, so it has to wait for names such as `name-2` and `name.txt`, which follow it in the order of
//! names. A walk reads only the directories that its page needs, from the position at which it starts.

use crate::error::Result;
use forebay_meta::Listed;
use forebay_types::{Attr, FileKind, Ino, Name};
use std::collections::VecDeque;

/// Fewest names that are read at once.
const MIN_BATCH: usize = 16;

pub(super) trait Directories: Sync {
    /// Brings a directory up to date. `false`: it is gone.
    fn open(&self, dir: Ino) -> impl Future<Output = Result<bool>> + Send;

    /// Up to `limit` entries after a name, in the order of names.
    fn read(
        &self,
        dir: Ino,
        after: Option<Name>,
        limit: usize,
    ) -> impl Future<Output = Result<Vec<Entry>>> + Send;

    fn find(&self, dir: Ino, name: &Name) -> Result<Option<Attr>>;

    /// Whether an entry is left out.
    fn hides(&self, _name: &Name, _kind: FileKind) -> bool {
        false
    }

    /// Whether a directory is listed although it has entries.
    fn has_marker(&self, dir: &Attr) -> Result<bool>;
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Query<'a> {
    pub(super) prefix: &'a [u8],
    pub(super) delimiter: &'a [u8],
    pub(super) after: &'a [u8],
    /// No later key is listed.
    pub(super) last: Option<&'a [u8]>,
    pub(super) limit: usize,
}

/// A key with its file or empty directory, or a common prefix without.
pub(super) type Found = (Vec<u8>, Option<Listed>);

pub(super) type Entry = (Name, Listed);

/// A directory that is being read.
struct Level {
    dir: Ino,
    key: Vec<u8>,
    read: VecDeque<Entry>,
    /// Where reading continues; `None` at the end.
    rest: Option<Position>,
    /// Each has the name of the one before it as a prefix, and so the smaller key.
    waiting: Vec<Entry>,
}

struct Position(Option<Name>);

fn is_directory(listed: &Listed) -> bool {
    listed.attr.kind == FileKind::Directory
}

fn unread(attr: Attr) -> Listed {
    Listed {
        attr,
        content: None,
        stored_mtime_ns: None,
        stored_access: None,
        uploaded_ns: None,
    }
}

impl Level {
    /// Skips most names whose keys, and all keys below them, are less than `key` followed by `lower`.
    fn seek(tree: &impl Directories, dir: Ino, key: Vec<u8>, lower: &[u8]) -> Result<Level> {
        let first = lower.split(|byte| *byte == b'/').next().unwrap_or_default();
        let mut read = VecDeque::new();
        let mut waiting = Vec::new();
        let mut after = None;
        for length in 1..=first.len().min(Name::MAX) {
            let is_longest = length == Name::MAX || first.get(length).is_none_or(|byte| *byte == 0);
            if !is_longest && first[length] >= b'/' {
                continue;
            }
            let Ok(name) = Name::new(first[..length].to_vec()) else {
                continue;
            };
            match tree.find(dir, &name)?.map(unread) {
                Some(listed) if is_directory(&listed) => waiting.push((name.clone(), listed)),
                Some(listed) if length == lower.len() => read.push_back((name.clone(), listed)),
                _ => {}
            }
            after = Some(name);
        }
        if first.len() < lower.len() {
            // The keys of `first-…` and `first.…` precede those below `first`.
            after = Name::new([first, b".\xff"].concat()).ok().or(after);
        }
        Ok(Level {
            dir,
            key,
            read,
            rest: Some(Position(after)),
            waiting,
        })
    }

    async fn next(&mut self, tree: &impl Directories, batch: usize) -> Result<Option<Entry>> {
        loop {
            if self.read.is_empty()
                && let Some(Position(after)) = self.rest.take()
            {
                self.read = tree.read(self.dir, after, batch).await?.into();
                let last = self.read.back().filter(|_| self.read.len() == batch);
                self.rest = last.map(|(name, _)| Position(Some(name.clone())));
            }
            let is_due = |(dir, _): &mut Entry| {
                let key = dir.as_bytes().iter().chain(b"/");
                self.read
                    .front()
                    .is_none_or(|(name, _)| key.lt(name.as_bytes()))
            };
            if let Some(dir) = self.waiting.pop_if(is_due) {
                return Ok(Some(dir));
            }
            match self.read.pop_front() {
                Some(entry) if is_directory(&entry.1) => self.waiting.push(entry),
                entry => return Ok(entry),
            }
        }
    }
}

/// The least key that follows all those with this prefix.
fn beyond(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

impl Query<'_> {
    /// The length of the common prefix that stands for a key.
    pub(super) fn cut(&self, key: &[u8]) -> Option<usize> {
        let rest = key.strip_prefix(self.prefix)?;
        let length = Some(self.delimiter.len()).filter(|length| *length > 0)?;
        let at = rest
            .windows(length)
            .position(|part| part == self.delimiter)?;
        Some(self.prefix.len() + at + length)
    }
}

/// One more than `query.limit` keys below the directory `top`, whose own key is `top.0`, or all that there are. `shows_top`:
/// that key may be listed, too.
pub(super) async fn walk(
    tree: &impl Directories,
    top: (Vec<u8>, Attr),
    shows_top: bool,
    query: Query<'_>,
) -> Result<Vec<Found>> {
    let mut lower = query.prefix.to_vec();
    if !query.after.is_empty() {
        lower = lower.max([query.after, b"\0"].concat());
    }
    let mut found = Vec::new();
    let mut levels = Vec::<Level>::new();
    let top = (top.0, unread(top.1));
    let mut next = Some(top.clone());
    while found.len() <= query.limit {
        let batch = (query.limit + 1 - found.len()).max(MIN_BATCH);
        let (key, listed) = match (next.take(), levels.last_mut()) {
            (Some(next), _) => next,
            (None, None) => break,
            (None, Some(level)) => match level.next(tree, batch).await? {
                None => {
                    levels.pop();
                    continue;
                }
                // Keys are text.
                Some((name, _)) if str::from_utf8(name.as_bytes()).is_err() => continue,
                Some((name, listed)) if tree.hides(&name, listed.attr.kind) => continue,
                Some((name, listed)) => {
                    let end: &[u8] = if is_directory(&listed) { b"/" } else { b"" };
                    ([&level.key, name.as_bytes(), end].concat(), listed)
                }
            },
        };
        let is_above = is_directory(&listed) && lower.starts_with(&key);
        if key < lower && !is_above {
            continue;
        }
        let is_beyond = query.last.is_some_and(|last| *key > *last);
        if is_beyond || !key.starts_with(query.prefix) && !is_above {
            break;
        }
        if let Some(length) = query.cut(&key) {
            let common = &key[..length];
            if common > query.after {
                found.push((common.to_vec(), None));
            }
            if length < key.len() || !is_directory(&listed) {
                // Other entries may have it, too.
                let Some(beyond) = beyond(common) else { break };
                (lower, next) = (beyond, Some(top.clone()));
                levels.clear();
            }
        } else if !is_directory(&listed) {
            found.push((key, Some(listed)));
        } else if tree.open(listed.attr.ino).await? {
            let rest = lower.strip_prefix(&key[..]).unwrap_or_default();
            let is_shown = rest.is_empty() && (shows_top || !levels.is_empty());
            let mut level = Level::seek(tree, listed.attr.ino, key, rest)?;
            let first = level.next(tree, batch).await?;
            if is_shown && (first.is_none() || tree.has_marker(&listed.attr)?) {
                found.push((level.key.clone(), Some(listed)));
            }
            match first {
                Some(first) if is_directory(&first.1) => level.waiting.push(first),
                Some(first) => level.read.push_front(first),
                None => {}
            }
            levels.push(level);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;
    use proptest::prelude::*;
    use std::{
        collections::{BTreeMap, BTreeSet},
        ops::Bound,
        sync::atomic::{AtomicUsize, Ordering},
    };

    /// The directory with inode N is at N.
    #[derive(Default)]
    struct Tree {
        dirs: Vec<BTreeMap<Name, Attr>>,
        names_read: AtomicUsize,
    }

    impl Directories for Tree {
        async fn open(&self, _: Ino) -> Result<bool> {
            Ok(true)
        }

        async fn read(&self, dir: Ino, after: Option<Name>, limit: usize) -> Result<Vec<Entry>> {
            let range = (
                after.map_or(Bound::Unbounded, Bound::Excluded),
                Bound::Unbounded,
            );
            let entries = self.dirs[dir.0 as usize].range(range).take(limit);
            let entries: Vec<_> = entries
                .map(|(name, attr)| (name.clone(), unread(*attr)))
                .collect();
            self.names_read.fetch_add(entries.len(), Ordering::Relaxed);
            Ok(entries)
        }

        fn find(&self, dir: Ino, name: &Name) -> Result<Option<Attr>> {
            Ok(self.dirs[dir.0 as usize].get(name).copied())
        }

        fn has_marker(&self, dir: &Attr) -> Result<bool> {
            Ok(dir.ino.0.is_multiple_of(3))
        }
    }

    impl Tree {
        /// Leaves out what is no path, or collides with an earlier one. A final `/` makes a directory.
        fn of(paths: impl IntoIterator<Item = String>) -> Tree {
            let mut dirs = vec![BTreeMap::new()];
            for path in paths {
                let mut dir = 0;
                for name in path.split_inclusive('/') {
                    let kind = if name.ends_with('/') {
                        FileKind::Directory
                    } else {
                        FileKind::File
                    };
                    let Ok(name) = Name::new(name.trim_end_matches('/').to_owned()) else {
                        break;
                    };
                    let new = Attr::new(Ino(dirs.len() as u64), kind, 0);
                    dirs.push(BTreeMap::new());
                    let attr = *dirs[dir].entry(name).or_insert(new);
                    if attr.kind == FileKind::File {
                        break;
                    }
                    dir = attr.ino.0 as usize;
                }
            }
            Tree {
                dirs,
                ..Tree::default()
            }
        }

        fn keys(&self, dir: usize, key: &str, keys: &mut BTreeSet<String>) {
            if (self.dirs[dir].is_empty() || dir.is_multiple_of(3)) && dir > 0 {
                keys.insert(key.to_owned());
            }
            for (name, attr) in &self.dirs[dir] {
                if attr.kind == FileKind::Directory {
                    self.keys(attr.ino.0 as usize, &format!("{key}{name}/"), keys);
                } else {
                    keys.insert(format!("{key}{name}"));
                }
            }
        }

        fn page(
            &self,
            base: &str,
            [prefix, delimiter, after]: [&str; 3],
            limit: usize,
        ) -> Vec<String> {
            let query = Query {
                prefix: prefix.as_bytes(),
                delimiter: delimiter.as_bytes(),
                after: after.as_bytes(),
                last: None,
                limit,
            };
            let top = (base.into(), Attr::new(Ino(0), FileKind::Directory, 0));
            let found = block_on(walk(self, top, false, query)).unwrap().into_iter();
            found
                .map(|(key, _)| String::from_utf8(key).unwrap())
                .collect()
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3_000))]
        #[test]
        fn pages_are_the_sorted_keys(
            paths in prop::collection::vec("[ab.0/-]{1,7}", 1..90),
            base in "(|a/|a-/b/)",
            prefix in "[ab./-]{0,3}",
            delimiter in "(|/|/|-|a|b/|/a)",
            start in "[ab.0/-]{0,5}",
            limit in 1..20_usize,
        ) {
            let tree = Tree::of(paths);
            let mut keys = BTreeSet::new();
            tree.keys(0, &base, &mut keys);
            prop_assume!(!keys.is_empty());
            let cut = |key: &String| {
                let rest = key.strip_prefix(&prefix)?;
                let end = rest.find(&delimiter).filter(|_| !delimiter.is_empty());
                Some(key[..end.map_or(key.len(), |at| prefix.len() + at + delimiter.len())].to_owned())
            };
            let expected: BTreeSet<_> = keys.iter().filter_map(cut).filter(|key| *key > start).collect();
            let mut listed = Vec::new();
            loop {
                let after = listed.last().unwrap_or(&start);
                let mut page = tree.page(&base, [&prefix, &delimiter, after], limit);
                let is_last = page.len() <= limit;
                page.truncate(limit);
                listed.extend(page);
                if is_last {
                    break;
                }
            }
            prop_assert_eq!(listed, Vec::from_iter(expected));
        }
    }

    #[test]
    fn a_page_reads_few_more_names_than_it_has() {
        let paths = (0..20_000).flat_map(|n| [format!("part-{n:05}"), format!("part/{n:05}")]);
        let tree = Tree::of(paths);
        for query in [
            ["", "", "part/10000"],
            ["part-1", "/", ""],
            ["", "-", ""],
            ["part/7", "", ""],
        ] {
            tree.page("", query, 100);
            let read = tree.names_read.swap(0, Ordering::Relaxed);
            assert!(read < 500, "{query:?}: {read}");
        }
    }
}
