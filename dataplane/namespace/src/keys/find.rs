//! Finds what has a path. A strict answer takes one request for the key itself, whatever lies above it.

use super::{
    change::KeyChanges,
    position::{Position, in_tree},
};
use crate::{
    error::{Error, Result},
    paths::segments,
    sync::{Asker, Call, Request},
    tree::{Namespace, Resolved},
};
use forebay_proto::v1::{FindKeyRequest, FoundKey};
use forebay_types::{
    Attr, Code, FileKind, Ino, KeyForm, Name,
    escape::is_escaped,
    strict::{Scope, is_array_marker},
};
use std::{borrow::Cow, time::Duration};

/// A name in a directory. If that is strict, a known subdirectory counts without a request, and anything else is compared.
pub(super) async fn step(
    namespace: &Namespace,
    dir: Ino,
    name: &Name,
    call: Call,
) -> Result<Option<Attr>> {
    let meta = namespace.meta();
    let sync = namespace.sync();
    if sync.scope(dir, Asker::Gateway)? == Scope::Nothing {
        return Ok(namespace.lookup(dir, name).await?.0);
    }
    if meta.subdirectory(dir, name)?.is_none() {
        sync.revalidate(dir, name, call).await?;
    }
    Ok(meta.lookup(dir, name)?)
}

/// What has a path, found name by name.
pub(super) async fn step_by_step(
    namespace: &Namespace,
    path: &[u8],
    call: Call,
) -> Result<Option<Attr>> {
    let mut found = namespace.meta().attr(Ino::ROOT)?;
    for name in segments(path)? {
        let Some(dir) = found.filter(|attr| attr.kind == FileKind::Directory) else {
            return Ok(None);
        };
        found = match step(namespace, dir.ino, &name, call).await {
            // The directory was removed just now.
            Err(error) if error.code == Code::NotFound => None,
            found => found?,
        };
    }
    Ok(found)
}

impl Namespace {
    /// As [`Namespace::resolve`], but the store is asked for a file and for missing names, unless its mount is not strict.
    pub async fn resolve_strictly(&self, path: &[u8]) -> Result<Resolved> {
        step_by_step(self, path, Call::now()).await?;
        self.resolve(path).await
    }
}

/// What has a path by the sync interval of its mount.
async fn resolve(namespace: &Namespace, path: &[u8]) -> Result<Option<Attr>> {
    match namespace.resolve(path).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::NotDirectory) => Ok(None),
        found => Ok(Some(found?.attr)),
    }
}

fn is_strict(namespace: &Namespace, at: &Position<'_>) -> Result<bool> {
    let file = at.known(namespace.meta())?.map(|attr| attr.kind);
    let file = file.filter(|kind| *kind == FileKind::File);
    namespace
        .sync()
        .is_strict(at.dir, at.rest, file, Asker::Gateway)
}

/// What has the path of a file, and whether that answer is strict.
async fn find_file(namespace: &Namespace, path: &[u8], call: Call) -> Result<(Option<Attr>, bool)> {
    let meta = namespace.meta();
    let sync = namespace.sync();
    let mut at = Position::of(meta, path)?;
    // The first listing of a directory answers many names.
    if !is_strict(namespace, &at)? || sync.awaits_first_listing(&at.state) {
        let found = resolve(namespace, path).await?;
        at = Position::of(meta, path)?;
        if !is_strict(namespace, &at)? {
            return Ok((found, false));
        }
    }
    let name = at
        .next_name()
        .ok_or_else(|| Error::new(Code::InvalidArgument, "the path has no name"))?;
    if !sync.is_confirmed(at.dir, &name, call)? {
        let was_missing = at.known(meta)?.is_none();
        let compared = sync
            .request(at.dir, Request::Object(at.key()), call)
            .await?;
        at = Position::of(meta, path)?;
        // A directory that a client has created meanwhile gets nothing from the response.
        if compared.is_none_or(|it| !it.covered.contains(&at.dir)) {
            return Ok((step_by_step(namespace, path, call).await?, true));
        }
        if was_missing && at.rest == name.as_bytes() && at.known(meta)?.is_some() {
            sync.found_new(at.dir, &name).await?;
        }
    }
    Ok((at.known(meta)?, true))
}

impl KeyChanges {
    /// `Unconfirmed`: a writer asks, the answer is strict, and the store is unreachable.
    pub async fn look_up(&self, asked: &FindKeyRequest) -> Result<FoundKey> {
        let namespace = &self.namespace;
        let path = &asked.path;
        let call = Call::of_gateway(Duration::ZERO, asked.is_for_writer);
        if KeyForm::of_path(path) != KeyForm::Path {
            return self.find_odd(path).await;
        }
        let found = if path.ends_with(b"/") || is_escaped(path) {
            (step_by_step(namespace, path, call).await?, true)
        } else {
            find_file(namespace, path, call).await?
        };
        let (attr, is_strict) = match in_tree(namespace.meta(), path)? {
            Cow::Owned(escaped) => (resolve(namespace, &escaped).await?, true),
            Cow::Borrowed(_) => found,
        };
        let file = attr.filter(|attr| attr.kind == FileKind::File);
        if file.is_some() && is_strict {
            let at = Position::of(namespace.meta(), path)?;
            if is_array_marker(at.rest) {
                namespace.follow_array(at.dir, call).await?;
            }
        }
        let file = file
            .map(|attr| namespace.file(attr.ino, true))
            .transpose()?;
        Ok(FoundKey {
            attr: attr.map(Into::into),
            file: file.map(Into::into),
            is_strict,
        })
    }
}
