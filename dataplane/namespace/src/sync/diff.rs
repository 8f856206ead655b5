//! Compares a listing with the metadata. Pure: the caller adds entries as they arrive, in any order, and
//! proposes the changes.
//!
//! Memory is limited: names are stored as hashes, and at most
//! [`PROBLEMS_MAX`] problems per directory.

use super::{naming::Named, seen::Seen};
use bytes::Bytes;
use forebay_meta::{Problem, ProblemReason, UfsEntry, UfsKind};
use forebay_types::{Access, FileKind, Fingerprint, Name, escape::beside_directory};
use std::collections::{BTreeMap, btree_map};

/// Most recorded problems of a directory; others are only counted.
pub(crate) const PROBLEMS_MAX: usize = 10_000;

/// How many names of a directory are missing from a listing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    /// Names in the metadata.
    pub(crate) names: usize,
    /// Those that are missing from the listing.
    pub(crate) gone: usize,
}

impl Loss {
    /// A directory with more names is large.
    const LARGE: usize = 100;

    /// Whether most of a large directory is missing: a fault of the store is then as likely as a deletion.
    pub(crate) fn is_doubtful(self) -> bool {
        self.names > Loss::LARGE && self.gone > self.names / 2
    }
}

/// What the metadata has for a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    Absent,
    /// With the mode and owner that the store has reported.
    Directory(Option<Access>),
    /// With its fingerprint, the modification time unless a client has set it, and the reported mode and owner.
    File(Fingerprint, Option<i64>, Option<Access>),
}

impl Existing {
    /// Whether it is what the under store reports.
    pub(crate) fn is(&self, found: &UfsKind) -> bool {
        let has_access =
            |known: &Option<Access>| found.access().is_none_or(|it| *known == Some(it));
        match (self, found) {
            (
                Existing::File(known, time_ns, access),
                UfsKind::File {
                    fingerprint,
                    mtime_ns,
                    ..
                },
            ) => {
                known == fingerprint
                    && time_ns.is_none_or(|time_ns| time_ns == *mtime_ns)
                    && has_access(access)
            }
            (Existing::Directory(access), UfsKind::Directory { .. }) => has_access(access),
            _ => false,
        }
    }
}

/// Names that the under store does not decide about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// A mount point hides everything that the under store has there.
    MountPoint,
    /// It leads to a mount point. The under store may have a directory there; a file is hidden.
    AboveMountPoint,
}

/// The comparison of a directory with a listing.
pub(crate) struct Diff {
    prefix: Bytes,
    protected: BTreeMap<Name, Protection>,
    seen: Seen,
    /// Files where the metadata has a directory. The rest of the listing shows whether the file replaces the
    /// directory, or is hidden by one of the under store.
    undecided: BTreeMap<Name, UfsEntry>,
    /// Files at the end of a page. A directory of the same name may start the next one.
    at_edges: BTreeMap<Name, UfsEntry>,
    problems: Vec<Problem>,
    more_problems: u64,
}

impl Diff {
    pub(crate) fn new(prefix: Bytes, protected: BTreeMap<Name, Protection>) -> Diff {
        Diff {
            prefix,
            protected,
            seen: Seen::default(),
            undecided: BTreeMap::new(),
            at_edges: BTreeMap::new(),
            problems: Vec::new(),
            more_problems: 0,
        }
    }

    /// Adds a page of the listing. Appends entries to propose to `changed`; their order must be kept.
    /// `existing` looks a name up in the metadata.
    pub(crate) fn take<E>(
        &mut self,
        named: Named,
        mut existing: impl FnMut(&Name) -> Result<Existing, E>,
        changed: &mut Vec<UfsEntry>,
    ) -> Result<(), E> {
        for problem in named.problems {
            self.problem(problem);
        }
        let last = named.entries.iter().map(|entry| &entry.name).max().cloned();
        let is_file = |entry: &UfsEntry| matches!(entry.kind, UfsKind::File { .. });
        let (files, directories): (Vec<_>, Vec<_>) = named.entries.into_iter().partition(is_file);
        for entry in directories {
            self.take_directory(entry, &mut existing, changed)?;
        }
        for entry in files {
            let name = entry.name.as_bytes();
            if last
                .as_ref()
                .is_some_and(|it| it.as_bytes().starts_with(name))
            {
                self.at_edges.insert(entry.name.clone(), entry.clone());
            }
            self.take_file(entry, &mut existing, changed)?;
        }
        Ok(())
    }

    fn take_file<E>(
        &mut self,
        entry: UfsEntry,
        existing: &mut impl FnMut(&Name) -> Result<Existing, E>,
        changed: &mut Vec<UfsEntry>,
    ) -> Result<(), E> {
        if self.protected.contains_key(&entry.name) {
            self.hidden(&entry.name, b"", ProblemReason::HiddenByMount);
            return Ok(());
        }
        if let Some(earlier) = self.seen.insert(&entry.name, FileKind::File) {
            if earlier == FileKind::Directory {
                self.take_beside(&entry, existing, changed)?;
            }
            return Ok(());
        }
        match existing(&entry.name)? {
            known if known.is(&entry.kind) => {}
            Existing::Directory(_) => {
                self.undecided.insert(entry.name.clone(), entry);
            }
            _ => changed.push(entry),
        }
        Ok(())
    }

    /// Shows a file that has the name of a directory under another one.
    fn take_beside<E>(
        &mut self,
        file: &UfsEntry,
        existing: &mut impl FnMut(&Name) -> Result<Existing, E>,
        changed: &mut Vec<UfsEntry>,
    ) -> Result<(), E> {
        if let Some(escaped) = beside(file) {
            return self.take_file(escaped, existing, changed);
        }
        self.hidden(&file.name, b"", ProblemReason::HiddenByDirectory);
        Ok(())
    }

    fn take_directory<E>(
        &mut self,
        entry: UfsEntry,
        existing: &mut impl FnMut(&Name) -> Result<Existing, E>,
        changed: &mut Vec<UfsEntry>,
    ) -> Result<(), E> {
        let protection = self.protected.get(&entry.name).copied();
        if protection == Some(Protection::MountPoint) {
            self.hidden(&entry.name, b"/", ProblemReason::HiddenByMount);
            return Ok(());
        }
        match self.seen.insert(&entry.name, FileKind::Directory) {
            Some(FileKind::Directory) => return Ok(()),
            Some(FileKind::File) => {
                let file = self.undecided.remove(&entry.name);
                match file.or_else(|| self.at_edges.remove(&entry.name)) {
                    Some(file) => self.take_beside(&file, existing, changed)?,
                    // The next listing finds it to be undecided.
                    None => self.hidden(&entry.name, b"", ProblemReason::HiddenByDirectory),
                }
            }
            None => {}
        }
        // The metadata must record that the store has this directory, too.
        if protection.is_some() || !existing(&entry.name)?.is(&entry.kind) {
            changed.push(entry);
        }
        Ok(())
    }

    /// After a complete listing: the files that replace directories.
    pub(crate) fn decide(&mut self) -> Vec<UfsEntry> {
        std::mem::take(&mut self.undecided).into_values().collect()
    }

    /// After a complete listing: the number of names in it.
    pub(crate) fn names(&self) -> usize {
        self.seen.len()
    }

    /// After a complete listing: whether a name of the metadata is missing.
    pub(crate) fn is_gone(&self, name: &Name) -> bool {
        !self.protected.contains_key(name) && !self.seen.contains(name)
    }

    /// The problems to record, sorted by key, and the number of others.
    pub(crate) fn into_problems(mut self) -> (Vec<Problem>, u64) {
        self.problems.sort_by(|a, b| a.key.cmp(&b.key));
        self.problems.dedup();
        (self.problems, self.more_problems)
    }

    fn hidden(&mut self, name: &Name, slash: &[u8], reason: ProblemReason) {
        let key = [&self.prefix, name.as_bytes(), slash].concat().into();
        self.problem(Problem { key, reason });
    }

    fn problem(&mut self, problem: Problem) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem);
        } else {
            self.more_problems += 1;
        }
    }
}

/// A file under the name that it has beside a directory of its own name. `None`: it is empty, as the objects are with which some
/// programs mark directories.
pub(crate) fn beside(file: &UfsEntry) -> Option<UfsEntry> {
    let has_content =
        matches!(&file.kind, UfsKind::File { fingerprint, .. } if fingerprint.size > 0);
    has_content.then(|| UfsEntry {
        name: beside_directory(&file.name),
        kind: file.kind.clone(),
    })
}

/// The names in the directory at `dir` (absolute, normalized) that are mount points or lead to one.
pub(crate) fn protected<'a>(
    dir: &[u8],
    mount_paths: impl Iterator<Item = &'a str>,
) -> BTreeMap<Name, Protection> {
    let mut names = BTreeMap::new();
    for path in mount_paths {
        let Some(rest) = path.as_bytes().strip_prefix(dir) else {
            continue;
        };
        // The path of the root is also its separator.
        let rest = match rest.strip_prefix(b"/") {
            Some(rest) => rest,
            None if dir == b"/" => rest,
            None => continue,
        };
        let mut segments = rest.splitn(2, |b| *b == b'/');
        let Some(Ok(name)) = segments.next().map(|s| Name::new(s.to_vec())) else {
            continue;
        };
        let protection = match segments.next() {
            None => Protection::MountPoint,
            Some(_) => Protection::AboveMountPoint,
        };
        match names.entry(name) {
            btree_map::Entry::Vacant(place) => {
                place.insert(protection);
            }
            btree_map::Entry::Occupied(mut place) if protection == Protection::MountPoint => {
                place.insert(protection);
            }
            btree_map::Entry::Occupied(_) => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::convert::Infallible;

    type Tree = BTreeMap<Name, Existing>;

    fn name(text: &str) -> Name {
        Name::new(text.as_bytes().to_vec()).unwrap()
    }

    fn print(etag: u64) -> Fingerprint {
        Fingerprint {
            size: etag,
            mtime_ns: 0,
            etag: etag.to_string(),
        }
    }

    fn file(text: &str, etag: u64) -> UfsEntry {
        let kind = UfsKind::File {
            fingerprint: print(etag),
            mtime_ns: 0,
            access: None,
        };
        UfsEntry {
            name: name(text),
            kind,
        }
    }

    fn directory(text: &str) -> UfsEntry {
        UfsEntry {
            name: name(text),
            kind: UfsKind::Directory {
                mtime_ns: 0,
                access: None,
            },
        }
    }

    /// Runs a whole sync against `tree`, a piece per entry; returns the changes and the problems.
    fn run(
        tree: &mut Tree,
        protected: BTreeMap<Name, Protection>,
        listing: &[UfsEntry],
    ) -> (Vec<UfsEntry>, Vec<Problem>) {
        let mut diff = Diff::new(Bytes::from_static(b"d/"), protected);
        let mut all = Vec::new();
        for entry in listing {
            let mut changed = Vec::new();
            let named = Named {
                entries: vec![entry.clone()],
                problems: vec![],
            };
            let look =
                |n: &Name| Ok::<_, Infallible>(tree.get(n).cloned().unwrap_or(Existing::Absent));
            diff.take(named, look, &mut changed).unwrap();
            apply(tree, &changed);
            all.extend(changed);
        }
        let decided = diff.decide();
        apply(tree, &decided);
        all.extend(decided);
        tree.retain(|n, _| !diff.is_gone(n));
        (all, diff.into_problems().0)
    }

    fn apply(tree: &mut Tree, changed: &[UfsEntry]) {
        for entry in changed {
            let existing = match &entry.kind {
                UfsKind::File {
                    fingerprint,
                    mtime_ns,
                    ..
                } => Existing::File(fingerprint.clone(), Some(*mtime_ns), None),
                UfsKind::Directory { .. } => Existing::Directory(None),
            };
            tree.insert(entry.name.clone(), existing);
        }
    }

    #[test]
    fn most_of_a_large_directory_does_not_go_by_one_listing() {
        let doubtful = |names, gone| Loss { names, gone }.is_doubtful();
        assert!(doubtful(101, 51) && doubtful(1_000_000, 1_000_000));
        assert!(!doubtful(100, 100) && !doubtful(102, 51) && !doubtful(0, 0));
    }

    #[test]
    fn only_changed_and_new_entries_come_out() {
        let mut tree = Tree::new();
        let first = [file("a", 1), file("b", 1), directory("c")];
        assert_eq!(run(&mut tree, BTreeMap::new(), &first).0, first);
        assert_eq!(run(&mut tree, BTreeMap::new(), &first).0, []);
        let second = [file("a", 2), directory("c"), file("n", 1)];
        let (changed, _) = run(&mut tree, BTreeMap::new(), &second);
        assert_eq!(changed, [file("a", 2), file("n", 1)]);
        assert!(!tree.contains_key(&name("b")));
    }

    #[test]
    fn an_object_beside_a_directory_of_its_name_gets_another_in_whatever_order_they_come() {
        for (size, names, hidden) in [(1, &["a", "a@forebay@"][..], 0), (0, &["a"], 1)] {
            for listing in [
                [file("a", size), directory("a")],
                [directory("a"), file("a", size)],
            ] {
                let mut tree = Tree::new();
                run(&mut tree, BTreeMap::new(), &listing);
                assert!(tree.keys().map(Name::to_string).eq(names.iter().copied()));
                assert_eq!(tree[&name("a")], Existing::Directory(None));
                let (changed, problems) = run(&mut tree, BTreeMap::new(), &listing);
                assert_eq!(changed, [], "the directory must not be made again");
                assert_eq!(problems.len(), hidden);
            }
        }
    }

    #[test]
    fn a_file_replaces_a_directory_that_is_gone() {
        let mut tree = Tree::from([(name("a"), Existing::Directory(None))]);
        let (changed, problems) = run(&mut tree, BTreeMap::new(), &[file("a", 1)]);
        assert_eq!(changed, [file("a", 1)]);
        assert_eq!(problems, []);
    }

    #[test]
    fn mount_points_stay_whatever_the_store_has() {
        let guard = protected(b"/d", ["/", "/d/m", "/d/up/x", "/e/m", "/dd"].into_iter());
        let names: Vec<String> = guard.keys().map(ToString::to_string).collect();
        assert_eq!(names, ["m", "up"]);
        let mut tree = Tree::from([
            (name("m"), Existing::Directory(None)),
            (name("up"), Existing::Directory(None)),
        ]);
        let listing = [file("m", 1), directory("m"), file("up", 1)];
        let (changed, problems) = run(&mut tree, guard.clone(), &listing);
        assert_eq!(changed, []);
        assert_eq!(problems.len(), 3);
        assert!(
            problems
                .iter()
                .all(|p| p.reason == ProblemReason::HiddenByMount)
        );
        assert_eq!(run(&mut tree, guard, &[]), (vec![], vec![]));
        assert_eq!(tree.len(), 2);
    }

    #[test]
    fn protection_of_the_root_and_of_a_mount_within_a_mount() {
        let guard = protected(b"/", ["/", "/a/b", "/a", "/c"].into_iter());
        assert_eq!(guard[&name("a")], Protection::MountPoint);
        assert_eq!(guard[&name("c")], Protection::MountPoint);
        assert_eq!(guard.len(), 2);
    }

    proptest! {
        /// Any tree, any listing in any order: the tree becomes what the listing says, with
        /// files beside directories escaped.
        #[test]
        fn the_tree_becomes_the_listing(
            before in proptest::collection::btree_map(0u8..8, 0u64..4, 0..8),
            after in proptest::collection::vec((0u8..8, 0u64..4), 0..16),
        ) {
            let text = |n: u8| format!("n{n}");
            let kind = |k: u64| if k == 0 { Existing::Directory(None) } else { Existing::File(print(k), Some(0), None) };
            let mut tree: Tree = before.iter().map(|(n, k)| (name(&text(*n)), kind(*k))).collect();
            // A store has one object a key.
            let mut want = Tree::new();
            let mut listing = Vec::new();
            for (n, k) in &after {
                let n = text(*n);
                let entry = if *k == 0 { directory(&n) } else { file(&n, *k) };
                let is_same_key = |it: &UfsEntry| it.name == entry.name && (it == &directory(&n)) == (*k == 0);
                if listing.iter().any(is_same_key) {
                    continue;
                }
                listing.push(entry);
                let has_directory = after.iter().any(|(other, k)| text(*other) == n && *k == 0);
                let mark = if *k > 0 && has_directory { "@forebay@" } else { "" };
                want.insert(name(&format!("{n}{mark}")), kind(*k));
            }
            run(&mut tree, BTreeMap::new(), &listing);
            prop_assert_eq!(tree, want);
        }
    }
}
