//! Finds the symbolic links of a directory store, which listings show as files and directories. Blocks.

use super::{root::Root, writer::at};
use crate::{
    error::{Error, Result},
    on_disk::{Identity, Link},
};
use bytes::Bytes;
use forebay_types::Code;
use std::{
    io::ErrorKind,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::Path,
};

/// Most links of an answer.
const MAX_LINKS: usize = 1_000_000;

/// The links at and below `start`, and above it up to the root.
pub(super) fn find(store: &Root, start: &Path) -> Result<Vec<Link>> {
    let root = &*store.path;
    let real = store
        .canonicalize(root)
        .map_err(|error| at("find", root, &error))?;
    let key = |path: &Path, top: &Path| {
        Some(Bytes::copy_from_slice(
            path.strip_prefix(top).ok()?.as_os_str().as_bytes(),
        ))
    };
    let link = |path: &Path| Link {
        key: key(path, root).unwrap_or_default(),
        is_listed: store.metadata(path).is_ok_and(|it| it.is_file())
            || store.metadata(path).is_ok_and(|it| it.is_dir())
                && !path
                    .ancestors()
                    .skip(1)
                    .take_while(|dir| dir.starts_with(root))
                    .any(|dir| identity(store, dir) == identity(store, path)),
        target: store
            .canonicalize(path)
            .ok()
            .and_then(|path| key(&path, &real)),
    };
    let mut links: Vec<_> = start
        .ancestors()
        .take_while(|path| *path != root)
        .filter(|path| store.is_link(path))
        .map(link)
        .collect();
    let mut waiting =
        Vec::from_iter((start == root || !store.is_link(start)).then(|| start.to_owned()));
    while let Some(dir) = waiting.pop() {
        let failed = |error| at("list", &dir, &error);
        let entries = match store.entries(&dir) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                continue;
            }
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            let (path, kind) = entry.map_err(failed)?;
            if kind.is_symlink() {
                links.push(link(&path));
            } else if kind.is_dir() {
                waiting.push(path);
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

pub(super) fn identity(store: &Root, path: &Path) -> Option<Identity> {
    let real = store.canonicalize(path).ok()?;
    let (dir, name) = if real.is_dir() {
        (&*real, "".as_ref())
    } else {
        (real.parent()?, real.file_name()?)
    };
    let dir = dir.metadata().ok()?;
    Some(Identity(dir.dev(), dir.ino(), name.to_owned()))
}

/// Refuses a rename after which the new name would not lead to the content.
pub(super) fn check_rename(store: &Root, source: &Path, target: &Path) -> Result<()> {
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
    if store.is_link(target) && store.stat(target).is_err() {
        return refuse(
            Code::PermissionDenied,
            "a broken link has that name: remove it in the store",
        );
    }
    let link = store.read_link(source);
    if store.stat(target).is_ok()
        && identity(store, source) == identity(store, target)
        && (link.is_some() || !store.is_link(target))
    {
        return refuse(Code::PermissionDenied, "a link makes them the same file");
    }
    if link.is_some_and(|link| {
        identity(store, &target.with_file_name(link)) != identity(store, source)
    }) {
        // `mv` copies what is unsupported, and would then empty the linked directory.
        let code = if store.metadata(source).is_ok_and(|it| it.is_dir()) {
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
