//! Finds the symbolic links of a directory store, which listings show as files and directories. Blocks.

use super::writer::at;
use crate::{
    error::{Error, Result},
    under_store::Link,
};
use bytes::Bytes;
use forebay_types::Code;
use std::{fs, io::ErrorKind, os::unix::ffi::OsStrExt as _, path::Path};

/// Most links of an answer.
const MAX_LINKS: usize = 1_000_000;

/// The links at and below `start`, and above it up to `root`.
pub(super) fn find(root: &Path, start: &Path) -> Result<Vec<Link>> {
    let real = root
        .canonicalize()
        .map_err(|error| at("find", root, &error))?;
    let key = |path: &Path, top: &Path| {
        Some(Bytes::copy_from_slice(
            path.strip_prefix(top).ok()?.as_os_str().as_bytes(),
        ))
    };
    let link = |path: &Path| Link {
        key: key(path, root).unwrap_or_default(),
        target: path.canonicalize().ok().and_then(|path| key(&path, &real)),
    };
    let mut links: Vec<_> = start
        .ancestors()
        .take_while(|path| *path != root)
        .filter(|path| path.is_symlink())
        .map(link)
        .collect();
    let mut waiting =
        Vec::from_iter((start == root || !start.is_symlink()).then(|| start.to_owned()));
    while let Some(dir) = waiting.pop() {
        let failed = |error| at("list", &dir, &error);
        let entries = match fs::read_dir(&dir) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                continue;
            }
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            let entry = entry.map_err(failed)?;
            let kind = entry.file_type().map_err(failed)?;
            if kind.is_symlink() {
                links.push(link(&entry.path()));
            } else if kind.is_dir() {
                waiting.push(entry.path());
            }
            if links.len() > MAX_LINKS {
                let text = format!(
                    "{} has more than {MAX_LINKS} symbolic links: move its directories one by one",
                    start.display()
                );
                return Err(Error::new(Code::TooLarge, text));
            }
        }
    }
    Ok(links)
}
