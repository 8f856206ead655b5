//! Lists keys. A strict page takes one request: the tree is made to agree with the same page of the store, and then answers.

use super::{
    find::{step, step_by_step},
    marker::has_marker,
    position::Position,
    walk::{Directories, Entry, Query, walk},
};
use crate::{
    error::{Result, blocking},
    paths::join,
    sync::{Asker, Call, Compared, Request},
    tree::Namespace,
};
use bytes::Bytes;
use forebay_client::object::{EMPTY_ETAG, etag, etag_of};
use forebay_meta::{Listed, Meta};
use forebay_proto::v1::{KeyEntry, ListKeysRequest, ListKeysResponse};
use forebay_types::{
    Attr, FileKind, Ino, KeyForm, Name,
    escape::{Unescaped, is_escaped, unescape},
    strict::Scope,
};
use forebay_ufs::{Depth, PageQuery};
use std::{sync::Arc, time::Duration};

/// Most entries of a page.
const MAX_PAGE: u32 = 1_000;
/// Keys that the store is asked for beyond a short page. They make up for hidden ones, and complete small directories.
const SPARE_KEYS: u32 = 100;
/// Follows all keys that continue a prefix.
const LAST_CHARACTER: &str = "\u{10ffff}";

/// A page of the store that the tree agrees with.
struct StorePage {
    compared: Arc<Compared>,
    /// The prefix of the listing in the bucket of the client, and its length in the store.
    prefix: Vec<u8>,
    stored_length: usize,
}

impl StorePage {
    /// `None`: the listing is not strict, or must be compared directory by directory.
    async fn fetch(
        namespace: &Namespace,
        asked: &ListKeysRequest,
        query: Query<'_>,
    ) -> Result<Option<StorePage>> {
        let meta = namespace.meta();
        let prefix = query.prefix.max(&asked.base[..]);
        let below = prefix.strip_prefix(&asked.base[..]).unwrap_or_default();
        let path = join(asked.path.to_vec(), below);
        let at = Position::of(meta, &path)?;
        let is_before = query.after <= prefix || query.after.starts_with(prefix);
        if !is_before
            || is_escaped(prefix)
            || query.cut(prefix).is_some()
            || namespace.sync().scope(at.dir, Asker::Gateway)? == Scope::Nothing
        {
            return Ok(None);
        }
        let stored = at.key();
        let depth = if query.delimiter == b"/" {
            Depth::Directory
        } else {
            Depth::Recursive
        };
        let is_common_prefix = depth == Depth::Recursive && query.cut(query.after).is_some();
        let beyond = if is_common_prefix { LAST_CHARACTER } else { "" };
        let after = query.after.strip_prefix(prefix);
        let page = PageQuery {
            prefix: stored.clone(),
            depth,
            after: after.map_or_else(Bytes::new, |rest| {
                [&stored, rest, beyond.as_bytes()].concat().into()
            }),
            limit: (query.limit as u32 + SPARE_KEYS).min(PageQuery::FULL),
        };
        // From the parent, because the directory itself may be gone.
        let parent = meta.parent(at.dir)?.filter(|_| !at.state.prefix.is_empty());
        let top = parent.map_or(at.dir, |(parent, _)| parent);
        let call = Call::of_gateway(Duration::ZERO, asked.is_for_writer);
        let compared = namespace
            .sync()
            .request(top, Request::Page(page), call)
            .await?;
        Ok(compared.map(|compared| StorePage {
            compared,
            prefix: prefix.to_vec(),
            stored_length: stored.len(),
        }))
    }

    /// A key of the store as the client knows it.
    fn shown(&self, key: &[u8]) -> Vec<u8> {
        [
            &self.prefix,
            key.get(self.stored_length..).unwrap_or_default(),
        ]
        .concat()
    }

    /// Whether the tree decides on the key of an object: it could show the file, or its store has yet to follow.
    fn is_of_tree(meta: &Meta, asked: &ListKeysRequest, key: &[u8]) -> Result<bool> {
        let below = key.strip_prefix(&asked.base[..]).unwrap_or_default();
        let path = join(asked.path.to_vec(), below);
        let at = Position::of(meta, &path)?;
        let row = at.state.mount.map(|it| meta.outbox_row(it, &at.key()));
        let is_hidden = at
            .known(meta)?
            .is_some_and(|it| it.kind == FileKind::Directory);
        let is_path = KeyForm::of_path(&path) == KeyForm::Path && !is_escaped(below);
        Ok(row.transpose()?.flatten().is_some() || is_path && !is_hidden)
    }

    /// Adds the keys that are no paths to those of the tree.
    fn add_odd_keys(
        &self,
        meta: &Meta,
        asked: &ListKeysRequest,
        query: Query<'_>,
        entries: &mut Vec<KeyEntry>,
    ) -> Result<()> {
        let odd = &self.compared.odd;
        let objects = odd.objects.iter().map(|object| (&object.key, Some(object)));
        let keys = objects.chain(odd.prefixes.iter().map(|prefix| (prefix, None)));
        for (key, object) in keys.filter(|(key, _)| str::from_utf8(key).is_ok()) {
            let mut key = self.shown(key);
            if object.is_some() && StorePage::is_of_tree(meta, asked, &key)? {
                continue;
            }
            let cut = query.cut(&key);
            key.truncate(cut.unwrap_or(key.len()));
            let Err(at) = entries.binary_search_by(|it| it.key[..].cmp(&key)) else {
                continue;
            };
            let entry = match object.filter(|_| cut.is_none()) {
                _ if *key <= *query.after => continue,
                Some(object) => KeyEntry {
                    size: object.fingerprint.size,
                    mtime_ns: object.mtime_ns,
                    etag: etag(&object.fingerprint),
                    ..KeyEntry::default()
                },
                None => KeyEntry {
                    is_prefix: true,
                    ..KeyEntry::default()
                },
            };
            entries.insert(
                at,
                KeyEntry {
                    key: key.into(),
                    ..entry
                },
            );
        }
        Ok(())
    }
}

/// The tree as one call may read it.
struct View<'a> {
    namespace: &'a Namespace,
    call: Call,
    page: Option<&'a StorePage>,
}

impl View<'_> {
    async fn bring_up_to_date(&self, dir: Ino) -> Result<()> {
        let sync = self.namespace.sync();
        match self.page {
            Some(page) if page.compared.covered.contains(&dir) => Ok(()),
            _ if sync.scope(dir, Asker::Gateway)? == Scope::Nothing => {
                sync.directory(dir).await.map(drop)
            }
            _ => sync.relist(dir, self.call).await.map(drop),
        }
    }

    /// The deepest directory that has all keys with the prefix, and its own key. Those above it are not listed.
    async fn start(&self, asked: &ListKeysRequest) -> Result<Option<(Vec<u8>, Attr)>> {
        let meta = self.namespace.meta();
        let below = asked
            .prefix
            .strip_prefix(&asked.base[..])
            .unwrap_or_default();
        let end = below
            .iter()
            .rposition(|byte| *byte == b'/')
            .map_or(0, |at| at + 1);
        let key = [&asked.base, &below[..end]].concat();
        if self.page.is_some() {
            let path = join(asked.path.to_vec(), &below[..end]);
            let at = Position::of(meta, &path)?;
            return Ok(meta
                .attr(at.dir)?
                .filter(|_| at.rest.is_empty())
                .map(|dir| (key, dir)));
        }
        let is_directory = |attr: &Attr| attr.kind == FileKind::Directory;
        let mut found = step_by_step(self.namespace, &asked.path, self.call).await?;
        for name in below[..end].split_inclusive(|byte| *byte == b'/') {
            let name = Name::new(name[..name.len() - 1].to_vec());
            let (Some(dir), Ok(name)) = (found.filter(is_directory), name) else {
                return Ok(None);
            };
            found = step(self.namespace, dir.ino, &name, self.call).await?;
        }
        let Some(dir) = found.filter(is_directory) else {
            return Ok(None);
        };
        Ok(self.still_exists(dir.ino).await?.then_some((key, dir)))
    }

    /// The listing of a directory does not tell an empty one from one that is gone.
    async fn still_exists(&self, dir: Ino) -> Result<bool> {
        let meta = self.namespace.meta();
        let sync = self.namespace.sync();
        if let Some((parent, name)) = meta.parent(dir)?
            && sync.scope(parent, Asker::Gateway)? != Scope::Nothing
            && self.open(dir).await?
            && meta.is_shorter(dir, 0)?
        {
            sync.revalidate(parent, &name, self.call).await?;
        }
        Ok(dir == Ino::ROOT || meta.parent(dir)?.is_some())
    }

    /// One more than `query.limit` entries, or all up to `query.last`.
    async fn entries(&self, asked: &ListKeysRequest, query: Query<'_>) -> Result<Vec<KeyEntry>> {
        let mut entries = Vec::new();
        if let Some(top) = self.start(asked).await? {
            let shows_top = top.0 != asked.base;
            for (key, listed) in walk(self, top, shows_top, query).await? {
                entries.push(entry(self.namespace.meta(), key, listed)?);
            }
        }
        if let Some(page) = self.page {
            page.add_odd_keys(self.namespace.meta(), asked, query, &mut entries)?;
        }
        Ok(entries)
    }
}

impl Directories for View<'_> {
    async fn open(&self, dir: Ino) -> Result<bool> {
        let meta = self.namespace.meta();
        match self.bring_up_to_date(dir).await {
            Err(_) if meta.dir_state(dir)?.is_none() => Ok(false),
            synced => synced.and(Ok(dir == Ino::ROOT || meta.parent(dir)?.is_some())),
        }
    }

    async fn read(&self, dir: Ino, after: Option<Name>, limit: usize) -> Result<Vec<Entry>> {
        let meta = self.namespace.meta().clone();
        Ok(blocking(move || meta.read_contents(dir, after.as_ref(), limit)).await??)
    }

    fn find(&self, dir: Ino, name: &Name) -> Result<Option<Attr>> {
        Ok(self.namespace.meta().lookup(dir, name)?)
    }

    fn hides(&self, name: &Name, kind: FileKind) -> bool {
        if self.page.is_none() || !is_escaped(name.as_bytes()) {
            return false;
        }
        // The page adds the others under their own keys, by which clients can read them.
        let keeps_name = matches!(unescape(name.as_bytes()), Unescaped::Plain(plain)
            if plain == b"." || plain == b".." || plain.is_empty() && kind == FileKind::File);
        !keeps_name
    }

    fn has_marker(&self, dir: &Attr) -> Result<bool> {
        has_marker(self.namespace.meta(), dir)
    }
}

pub async fn list(namespace: &Namespace, asked: &ListKeysRequest) -> Result<ListKeysResponse> {
    let now_ns = namespace.now_ns();
    let since_ns = Some(asked.since_ns).filter(|since_ns| (1..now_ns).contains(since_ns));
    let since_ns = since_ns.unwrap_or(now_ns);
    let age = Duration::from_nanos(now_ns.abs_diff(since_ns));
    let call = Call::of_gateway(age, asked.is_for_writer);
    let mut after = asked.after.to_vec();
    loop {
        let query = Query {
            prefix: &asked.prefix,
            delimiter: &asked.delimiter,
            after: &after,
            last: None,
            limit: asked.limit.min(MAX_PAGE) as usize,
        };
        let page = StorePage::fetch(namespace, asked, query).await?;
        let last = page
            .as_ref()
            .and_then(|page| Some(page.shown(page.compared.last.as_ref()?)));
        let view = View {
            namespace,
            call,
            page: page.as_ref(),
        };
        let mut entries = view
            .entries(
                asked,
                Query {
                    last: last.as_deref(),
                    ..query
                },
            )
            .await?;
        let limit = query.limit;
        match last {
            // A client continues after the last entry, so a page needs one.
            Some(last) if entries.is_empty() => after = last,
            _ => {
                let is_truncated = last.is_some() || entries.len() > limit;
                entries.truncate(limit);
                return Ok(ListKeysResponse {
                    entries,
                    is_truncated,
                    since_ns,
                });
            }
        }
    }
}

fn entry(meta: &Meta, key: Vec<u8>, listed: Option<Listed>) -> Result<KeyEntry> {
    let key = key.into();
    let Some(Listed {
        attr,
        mut content,
        mut uploaded_ns,
        ..
    }) = listed
    else {
        return Ok(KeyEntry {
            key,
            is_prefix: true,
            ..KeyEntry::default()
        });
    };
    if content.is_none() {
        uploaded_ns = meta.uploaded_ns(attr.ino)?;
        content = meta.file_ref(attr.ino)?.map(|file| file.fingerprint);
    }
    let may_be_held = content
        .as_ref()
        .and_then(forebay_types::ScratchContent::of)
        .is_some();
    let file = may_be_held
        .then(|| meta.file_ref(attr.ino))
        .transpose()?
        .flatten();
    let stored = || content.as_ref().map_or_else(|| EMPTY_ETAG.to_owned(), etag);
    Ok(KeyEntry {
        key,
        is_prefix: false,
        size: if attr.kind == FileKind::File {
            attr.size
        } else {
            0
        },
        mtime_ns: uploaded_ns.unwrap_or(attr.ctime_ns),
        etag: file.as_ref().map_or_else(stored, etag_of),
        ino: attr.ino.0,
        ..KeyEntry::default()
    })
}
