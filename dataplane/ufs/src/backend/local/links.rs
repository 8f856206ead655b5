//! Finds the symbolic links of a directory store, which listings show as files and directories. Blocks.

use super::writer::at;
use crate::{
    error::{Error, Result},
    under_store::{Identity, Link},
};
use bytes::Bytes;
use forebay_types::Code;
use std::{
    fs,
    io::ErrorKind,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::Path,
};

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
        is_listed: path.is_file()
            || path.is_dir()
                && !path
                    .ancestors()
                    .skip(1)
                    .take_while(|dir| dir.starts_with(root))
                    .any(|dir| identity(dir) == identity(path)),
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

pub(super) fn identity(path: &Path) -> Option<Identity> {
    let real = path.canonicalize().ok()?;
    let (dir, name) = if real.is_dir() {
        (&*real, "".as_ref())
    } else {
        (real.parent()?, real.file_name()?)
    };
    let dir = dir.metadata().ok()?;
    Some(Identity(dir.dev(), dir.ino(), name.to_owned()))
}

/// Refuses a rename after which the new name would not lead to the content.
pub(super) fn check_rename(source: &Path, target: &Path) -> Result<()> {
    let refuse = |code, why| {
        Err(Error::new(
            code,
            format!(
                "cannot rename {} to {}: {why}",
                source.display(),
                target.display()
            ),
        ))
    };
    let link = source.read_link().ok();
    if target.exists()
        && identity(source) == identity(target)
        && (link.is_some() || !target.is_symlink())
    {
        return refuse(Code::PermissionDenied, "a link makes them the same file");
    }
    if link.is_some_and(|link| identity(&target.with_file_name(link)) != identity(source)) {
        // `mv` copies what is unsupported, and would then empty the linked directory.
        let code = if source.is_dir() {
            Code::PermissionDenied
        } else {
            Code::Unsupported
        };
        return refuse(
            code,
            "it is a relative link, which would break: copy it, or change it in the store",
        );
    }
    Ok(())
}
