//! Reads that concern background renames.

use crate::{
    error::Result,
    meta::Meta,
    table::{
        edge,
        inode::{self, File},
        rename::{self, BackgroundRename, ObjectCopy, Renames},
        schema,
    },
};
use forebay_types::{FileKind, FileRef, Ino, Name};
use std::sync::{Arc, atomic::Ordering};

impl Meta {
    /// The background renames, by their directory.
    pub fn renames(&self) -> Vec<(Ino, BackgroundRename)> {
        let renames = self.renames_now();
        renames.map_or_else(Vec::new, |renames| renames.0.clone().into_iter().collect())
    }

    /// Whether the rename of a directory has copied the object with this key below it, and not deleted it yet.
    pub fn is_copied(&self, dir: Ino, key: &[u8]) -> Result<bool> {
        Ok(rename::copy(&*self.kv, dir, key)?.is_some())
    }

    /// Up to `limit` such objects after a key.
    pub fn copies(&self, dir: Ino, after: Option<&[u8]>, limit: usize) -> Result<Vec<ObjectCopy>> {
        let range = schema::copies(dir, after);
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        rows.take(limit)
            .map(|row| schema::decode(&row?.1, "copy"))
            .collect()
    }

    /// Whether more than `names` names are known below a directory, at any depth.
    pub fn has_more_below(&self, dir: Ino, mut names: usize) -> Result<bool> {
        let mut waiting = vec![self.inner(dir)];
        while let Some(dir) = waiting.pop() {
            let edges = edge::scan(&*self.kv, dir, None, names + 1)?;
            let Some(left) = names.checked_sub(edges.len()) else {
                return Ok(true);
            };
            names = left;
            let directories = edges
                .iter()
                .filter(|(_, edge)| edge.kind == FileKind::Directory);
            waiting.extend(directories.map(|(_, edge)| edge.ino));
        }
        Ok(false)
    }

    /// The directories among up to `limit` entries after a name, and the last name if more may follow.
    pub fn subdirectories(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<(Vec<Ino>, Option<Name>)> {
        let edges = edge::scan(&*self.kv, self.inner(dir), after, limit)?;
        let last = edges.last().filter(|_| edges.len() == limit);
        let directories = edges
            .iter()
            .filter(|(_, edge)| edge.kind == FileKind::Directory);
        Ok((
            directories.map(|(_, edge)| edge.ino).collect(),
            last.map(|(name, _)| name.clone()),
        ))
    }

    /// To be read before the rows that they apply to, which get their new keys before a rename ends.
    pub(super) fn renames_now(&self) -> Option<Arc<Renames>> {
        self.has_renames
            .load(Ordering::Acquire)
            .then(|| self.renames.read().clone())
    }

    /// A file with the key and fingerprint that its row is going to get from a rename.
    pub(super) fn located(
        &self,
        renames: Option<&Renames>,
        file: Option<FileRef>,
    ) -> Result<Option<FileRef>> {
        let (Some(renames), Some(old)) = (renames, &file) else {
            return Ok(file);
        };
        let Some((dir, rename, rest)) = renames.switched(old.mount, &old.key) else {
            return Ok(file);
        };
        // The row gets the fingerprint when the copy is forgotten.
        let now = self.kv.snapshot();
        let row = inode::get(&*now, old.id.ino)?;
        let Some(own) = row.and_then(|row| row.as_file().map(File::fingerprint)) else {
            return Ok(None);
        };
        let copy = rename::copy(&*now, dir, rest)?.filter(|copy| copy.original == own);
        let fingerprint = copy.map_or(own, |copy| copy.copy);
        Ok(Some(FileRef::new(
            old.id,
            old.mount,
            rename.new_key(rest),
            fingerprint,
        )))
    }
}
