//! Reads what the metadata has under names that are compared with a store.

use super::diff::Existing;
use crate::error::Result;
use forebay_meta::{Meta, UfsEntry};
use forebay_types::{FileKind, Ino, Name};
use std::collections::HashMap;

/// Fewer names are looked up one by one.
const SCANNED: usize = 32;

/// What the metadata has under a name.
pub(super) fn existing(meta: &Meta, dir: Ino, name: &Name) -> Result<Existing> {
    match meta.lookup(dir, name)? {
        None => Ok(Existing::Absent),
        Some(attr) if attr.kind == FileKind::Directory => {
            Ok(Existing::Directory(meta.stored_access(attr.ino)?))
        }
        Some(attr) => existing_file(meta, attr.ino),
    }
}

/// What the metadata has of a file.
pub(super) fn existing_file(meta: &Meta, ino: Ino) -> Result<Existing> {
    let Some(file) = meta.file_ref(ino)? else {
        return Ok(Existing::Absent);
    };
    Ok(Existing::File(
        file.fingerprint,
        meta.stored_mtime_ns(ino)?,
        meta.stored_access(ino)?,
    ))
}

/// [`existing`] for the names in a page of a listing. Most of them are neighbours, so one scan finds them, and the inode cache
/// keeps what clients use.
pub(super) fn existing_in_page<'a>(
    meta: &'a Meta,
    dir: Ino,
    page: &[UfsEntry],
) -> Result<impl FnMut(&Name) -> Result<Existing> + use<'a>> {
    let mut scanned = HashMap::new();
    if page.len() >= SCANNED {
        let first = page.iter().map(|entry| &entry.name).min();
        scanned.extend(meta.read_contents(dir, first, page.len())?);
    }
    Ok(move |name: &Name| {
        match scanned.remove(name).map(|it| {
            (
                it.attr.kind,
                it.content,
                it.stored_mtime_ns,
                it.stored_access,
            )
        }) {
            Some((FileKind::Directory, .., access)) => Ok(Existing::Directory(access)),
            Some((_, Some(content), mtime_ns, access)) => {
                Ok(Existing::File(content, mtime_ns, access))
            }
            _ => existing(meta, dir, name),
        }
    })
}
