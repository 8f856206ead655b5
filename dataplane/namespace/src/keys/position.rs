//! Where a path leaves the directories that the tree knows. No store is asked.

use crate::{error::Result, tree::unknown};
use bytes::Bytes;
use forebay_meta::{DirState, Meta};
use forebay_types::{
    Attr, Ino, Name,
    escape::{beside_directory, escape, is_escaped},
};
use std::borrow::Cow;

pub(super) struct Position<'a> {
    /// The deepest known directory that a `/` follows in the path.
    pub(super) dir: Ino,
    pub(super) state: DirState,
    /// The path below it.
    pub(super) rest: &'a [u8],
}

impl<'a> Position<'a> {
    /// `path` is absolute. It may end within a name, and need not be a valid path.
    pub(super) fn of(meta: &Meta, path: &'a [u8]) -> Result<Position<'a>> {
        let mut dir = Ino::ROOT;
        let mut rest = path.strip_prefix(b"/").unwrap_or(path);
        while let Some(slash) = rest.iter().position(|byte| *byte == b'/')
            && let Ok(name) = Name::new(rest[..slash].to_vec())
            && let Some(below) = meta.subdirectory(dir, &name)?
        {
            dir = below;
            rest = &rest[slash + 1..];
        }
        let state = meta.dir_state(dir)?.ok_or_else(|| unknown(dir))?;
        Ok(Position { dir, state, rest })
    }

    /// The key of the path in the store of the directory.
    pub(super) fn key(&self) -> Bytes {
        [&self.state.prefix, self.rest].concat().into()
    }

    /// The next name of the path, if it is valid.
    pub(super) fn next_name(&self) -> Option<Name> {
        Name::new(self.rest.split(|byte| *byte == b'/').next()?.to_vec()).ok()
    }

    /// The escaped name of the file at the end of the path, if a directory has its own name.
    fn escaped_file(&self, meta: &Meta) -> Result<Option<Name>> {
        let Ok(name) = Name::new(self.rest.to_vec()) else {
            return Ok(None);
        };
        if meta.subdirectory(self.dir, &name)?.is_none() {
            return Ok(None);
        }
        let escaped = beside_directory(&name);
        Ok(meta.lookup(self.dir, &escaped)?.map(|_| escaped))
    }

    /// What the tree has at the end of a path without a final `/`.
    pub(super) fn known(&self, meta: &Meta) -> Result<Option<Attr>> {
        match Name::new(self.rest.to_vec()) {
            Ok(name) => Ok(meta.lookup(self.dir, &name)?),
            Err(_) => Ok(None),
        }
    }
}

/// The path in the tree of the object that a client names by `path`.
pub(super) fn in_tree<'a>(meta: &Meta, path: &'a [u8]) -> Result<Cow<'a, [u8]>> {
    let at = Position::of(meta, path)?;
    if is_escaped(at.rest) && at.known(meta)?.is_none() {
        // The key itself has a mark.
        let names = at.rest.split_inclusive(|byte| *byte == b'/').map(|part| {
            let name = part.strip_suffix(b"/").unwrap_or(part);
            [&escape(name), &part[name.len()..]].concat()
        });
        let above = path[..path.len() - at.rest.len()].iter().copied();
        return Ok(above.chain(names.flatten()).collect());
    }
    let directory = &path[..path.len() - at.rest.len()];
    Ok(match at.escaped_file(meta)? {
        Some(name) => [directory, name.as_bytes()].concat().into(),
        None => path.into(),
    })
}
