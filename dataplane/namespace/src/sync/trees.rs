//! Splits a recursive listing into those of its directories.

use bytes::Bytes;
use forebay_ufs::{ListPage, Object};
use std::collections::BTreeMap;

/// A directory and everything below it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tree {
    objects: Vec<Object>,
    /// By prefix, which ends in `/`.
    below: BTreeMap<Bytes, Tree>,
    /// Subdirectories whose content is unknown.
    unread: Vec<Bytes>,
    /// The store has shown nothing of it.
    is_assumed: bool,
}

impl Tree {
    /// `objects` are all that the under store has below `prefix`.
    pub(super) fn new(prefix: &[u8], objects: Vec<Object>) -> Tree {
        let mut root = Tree::default();
        for object in objects.into_iter().filter(|o| o.key.starts_with(prefix)) {
            let directory = root.descend(prefix, &object.key, false);
            directory.objects.push(object);
        }
        root
    }

    /// The directory that has the end of a key. `prefix` is that of this tree.
    fn descend(&mut self, prefix: &[u8], key: &Bytes, is_assumed: bool) -> &mut Tree {
        let mut tree = self;
        let mut start = prefix.len();
        while let Some(slash) = key[start..].iter().position(|b| *b == b'/') {
            start += slash + 1;
            let new = || Tree {
                is_assumed,
                ..Tree::default()
            };
            tree = tree.below.entry(key.slice(..start)).or_insert_with(new);
        }
        tree
    }

    /// Adds a directory that a listing of its parent has shown.
    pub(super) fn add_unread(&mut self, prefix: &[u8], directory: Bytes) {
        if directory.len() > prefix.len() && directory.starts_with(prefix) {
            let own = directory.slice(..directory.len() - 1);
            self.descend(prefix, &own, false).unread.push(directory);
        }
    }

    /// Adds the directories above a key without listing them in their parents. To be called last.
    pub(super) fn assume(&mut self, prefix: &[u8], key: &Bytes) {
        if key.starts_with(prefix) {
            self.descend(prefix, key, true);
        }
    }

    /// What a listing of the directory alone returns, and the directories in it by prefix.
    pub(super) fn split(self) -> (ListPage, BTreeMap<Bytes, Tree>) {
        let shown = self.below.iter().filter(|(_, tree)| !tree.is_assumed);
        let page = ListPage {
            objects: self.objects,
            prefixes: shown
                .map(|(prefix, _)| prefix.clone())
                .chain(self.unread)
                .collect(),
            ..ListPage::default()
        };
        (page, self.below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::Fingerprint;

    #[test]
    fn a_tree_is_split_into_the_listings_of_its_directories() {
        let object = |key: &&'static str| Object {
            key: key.as_bytes().into(),
            fingerprint: Fingerprint::default(),
            mtime_ns: 0,
            access: None,
        };
        let keys = ["d/", "d/a", "d/b/x", "d/b/c/y", "d/e//z", "other"];
        let tree = Tree::new(b"d/", keys.iter().map(object).collect());
        let shown = |page: &ListPage| {
            let objects = page.objects.iter().map(|object| &object.key);
            let keys = objects.chain(&page.prefixes).map(|key| key.to_vec());
            let keys = keys.map(|key| String::from_utf8(key).unwrap());
            keys.collect::<Vec<_>>().join(" ")
        };
        let (page, mut below) = tree.split();
        assert_eq!(shown(&page), "d/ d/a d/b/ d/e/");
        let (page, below) = below.remove(b"d/b/".as_slice()).unwrap().split();
        assert_eq!(shown(&page), "d/b/x d/b/c/");
        assert_eq!(below.len(), 1);
    }
}
