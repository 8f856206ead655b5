//! Answers the calls that only read the namespace.

use super::millis;
use forebay_meta::DirEntry;
use forebay_namespace::{
    change::outbox::flush::require_flushed,
    error::{Error, Result},
    seen::require_seen,
    tree::{Namespace, Resolved, SmallDir},
};
use forebay_proto::v1::{self, answer::What as Response, call::What as Request};
use forebay_types::{Attr, Code, Ino, Name, Tag};
use std::time::Duration;

/// The answer to a read that need not wait.
pub(super) fn at_once(namespace: &Namespace, what: &Request) -> Result<Option<Response>> {
    Ok(match what {
        Request::Lookup(lookup) => {
            let name = Name::new(lookup.name.clone())?;
            let Some(found) = namespace.lookup_now(Ino(lookup.parent), &name)? else {
                return Ok(None);
            };
            let answer = looked_up(namespace, lookup, found)?;
            let needs_store = lookup.strictly && answer.is_strict;
            (!needs_store).then_some(Response::Lookup(answer))
        }
        Request::GetAttr(asked) => {
            let found = namespace.attr_now(Ino(asked.ino))?;
            found.map(attributes).map(Response::GetAttr)
        }
        Request::OpenFile(asked) => {
            let ino = Ino(asked.ino);
            let file = if asked.write {
                let file = namespace.file_to_write(ino, asked.open)?;
                require_seen(namespace.meta(), &file, asked.seen)?;
                file
            } else if asked.new_name.is_empty() {
                namespace.file(ino, asked.open)?
            } else {
                namespace.new_file(ino, &Name::new(asked.new_name.clone())?)?
            };
            Some(Response::OpenFile(Box::new(file.into())))
        }
        Request::Renames(asked) => {
            namespace.require_renamed(Ino(asked.ino))?;
            if let Some(flush) = &asked.flush {
                require_flushed(namespace.meta(), Ino(asked.ino), flush)?;
            }
            Some(Response::Done(v1::Done {}))
        }
        _ => None,
    })
}

/// The answer to a read that may have to wait for an under store.
pub(super) async fn later(namespace: &Namespace, what: Request) -> Result<Response> {
    match what {
        Request::Lookup(lookup) => {
            let name = Name::new(lookup.name.clone())?;
            let parent = Ino(lookup.parent);
            let found = if lookup.strictly {
                namespace.lookup_strictly(parent, &name).await?
            } else {
                namespace.lookup(parent, &name).await?
            };
            looked_up(namespace, &lookup, found).map(Response::Lookup)
        }
        Request::GetAttr(asked) => {
            let found = namespace.attr(Ino(asked.ino)).await?;
            Ok(Response::GetAttr(attributes(found)))
        }
        Request::Resolve(resolve) => {
            let Resolved { attr, parent, name } = match resolve.ino {
                0 => match namespace.resolve(&resolve.path).await {
                    Err(error) if error.code == Code::NotFound => {
                        namespace.resolve_strictly(&resolve.path).await?
                    }
                    resolved => resolved?,
                },
                ino if resolve.may_be_orphan => namespace.resolve_last_name(Ino(ino))?,
                ino => namespace.resolve_inode(Ino(ino))?,
            };
            Ok(Response::Resolve(Box::new(v1::ResolveResponse {
                attr: Some(attr.into()),
                parent: parent.0,
                name: name.map_or_default(Name::into_bytes),
            })))
        }
        _ => Err(Error::new(Code::Internal, "a read that never waits")),
    }
}

fn looked_up(
    namespace: &Namespace,
    lookup: &v1::LookupRequest,
    (attr, lease): (Option<Attr>, Duration),
) -> Result<v1::LookupResponse> {
    let directory = if lookup.whole {
        namespace.small_dir(Ino(lookup.parent))?
    } else {
        None
    };
    Ok(v1::LookupResponse {
        is_strict: namespace.is_strict(Ino(lookup.parent), &lookup.name, attr.as_ref())?,
        attr: attr.map(Into::into),
        lease_ms: millis(lease),
        directory: directory.map(whole).map(Box::new),
    })
}

pub(super) fn attributes((attr, lease): (Attr, Duration)) -> v1::GetAttrResponse {
    v1::GetAttrResponse {
        attr: Some(attr.into()),
        lease_ms: millis(lease),
    }
}

pub(super) fn with_files(entries: Vec<DirEntry>) -> v1::ReadDirResponse {
    let entry = |DirEntry { name, attr, file }| v1::DirEntry {
        name: name.into_bytes(),
        attr: Some(attr.into()),
        tag: 0,
        file: file.map(Into::into),
    };
    v1::ReadDirResponse {
        entries: entries.into_iter().map(entry).collect(),
        ..v1::ReadDirResponse::default()
    }
}

pub(super) fn whole(directory: SmallDir) -> v1::ReadDirResponse {
    let mut whole = with_files(directory.entries);
    for (entry, tag) in whole.entries.iter_mut().zip(directory.tags) {
        entry.tag = Tag::number(tag);
    }

    v1::ReadDirResponse {
        lease_ms: millis(directory.lease),
        directory: Some(directory.attr.into()),
        parent: directory.parent.0,
        settings: directory.settings,
        scope: v1::StrictScope::from(directory.scope).into(),
        ..whole
    }
}
