//! Reads large parts of directories, past the inode cache.

use super::inner_at;
use crate::{
    Error, Meta, Result,
    table::{
        edge::{self, Origin},
        inode::{self, InodeRow},
        schema,
    },
};
use forebay_types::{Access, Attr, FileRef, Fingerprint, Ino, Name, Tag};
use std::ops::Range;

/// Entries that are read, and in memory, at once.
const PORTION: usize = 131_072;

pub type Tagged = (Attr, Option<Tag>);

#[derive(Clone, Debug)]
pub struct Listed {
    pub attr: Attr,
    pub content: Option<Fingerprint>,
    /// See [`Meta::stored_mtime_ns`].
    pub stored_mtime_ns: Option<i64>,
    /// See [`Meta::stored_access`].
    pub stored_access: Option<Access>,
    /// See [`Meta::uploaded_ns`].
    pub uploaded_ns: Option<i64>,
}

impl Meta {
    /// Up to `limit` entries after a name, in the order of names, as of one moment.
    pub fn read_dir(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<Vec<(Name, Attr)>> {
        self.read_rows((dir, after), limit, |ino, row| self.shown(ino, row))
    }

    /// Reads entries as `read_dir` does, with the fingerprints of files. These are left out while a background rename
    /// may be changing them: then use [`Meta::file_ref`].
    pub fn read_contents(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<Vec<(Name, Listed)>> {
        let is_settled = self.renames_now().is_none();
        self.read_rows((dir, after), limit, |ino, row| {
            let file = row.as_file().filter(|_| is_settled);
            Listed {
                attr: self.shown(ino, row),
                content: file.map(inode::File::fingerprint),
                stored_mtime_ns: row.stored_mtime_ns(),
                stored_access: row.access.stored,
                uploaded_ns: Some(row.uploaded_ns()),
            }
        })
    }

    /// As [`Meta::read_dir`], with the tags of the files that `wants_tag`.
    pub fn read_tagged(
        &self,
        dir: Ino,
        after: Option<&Name>,
        limit: usize,
        wants_tag: impl Fn(&FileRef) -> bool,
    ) -> Result<Vec<(Name, Tagged)>> {
        let parent = self.row(self.inner(dir))?;
        let tag = |ino, row: &InodeRow| {
            let file = row.file_ref(ino, parent.as_ref()?.as_directory()?)?;
            wants_tag(&file).then(|| file.tag())
        };
        self.read_rows((dir, after), limit, |ino, row| {
            (self.shown(ino, row), tag(ino, row))
        })
    }

    /// Calls `each` with the directory of every inode of a range.
    pub fn parents_of(&self, inos: Range<Ino>, mut each: impl FnMut(Ino)) -> Result<()> {
        let root = self.inner(Ino::ROOT);
        for row in self
            .kv
            .scan(&schema::inode(inos.start)..&schema::inode(inos.end))
        {
            for (dir, _) in inode::decode(&row?.1)?.names() {
                each(if dir == root { Ino::ROOT } else { dir });
            }
        }
        Ok(())
    }

    pub(super) fn read_rows<T: Clone>(
        &self,
        (dir, after): (Ino, Option<&Name>),
        limit: usize,
        show: impl Fn(Ino, &InodeRow) -> T,
    ) -> Result<Vec<(Name, T)>> {
        let now = self.kv.snapshot();
        let dir = inner_at(&*now, dir)?;
        let mut list: Vec<(Name, T)> = Vec::new();
        while list.len() < limit {
            let after = list.last().map_or(after, |(name, _)| Some(name));
            let portion = PORTION.min(limit - list.len());
            let edges = edge::scan(&*now, dir, after, portion)?;
            let complete = edges.len() < portion;
            let inos: Vec<_> = edges.iter().map(|(_, edge)| edge.ino).collect();
            let attrs = inode::read_many(&*now, &inos, |ino, row| show(ino, &row))?;
            list.reserve_exact(attrs.len());
            for ((name, edge), attr) in edges.into_iter().zip(attrs) {
                if attr.is_none() && edge.origin == Origin::Link {
                    // The mount is gone, and partly reaped.
                    return Ok(Vec::new());
                }
                let missing = || Error::Damaged(format!("inode {} is missing", edge.ino));
                list.push((name, attr.ok_or_else(missing)?));
            }
            if complete {
                break;
            }
        }
        Ok(list)
    }
}
