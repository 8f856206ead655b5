//! Lists keys.

use super::{
    marker::has_marker,
    walk::{Directories, Entry, Query, walk},
};
use crate::{
    error::{Result, blocking},
    tree::Namespace,
};
use forebay_client::object::{EMPTY_ETAG, etag};
use forebay_meta::{Listed, Meta};
use forebay_proto::v1::{KeyEntry, ListKeysRequest, ListKeysResponse};
use forebay_types::{Attr, Code, FileKind, Ino, Name};

/// Most entries of a page.
const MAX_PAGE: u32 = 1_000;

impl Directories for Namespace {
    async fn open(&self, dir: Ino) -> Result<bool> {
        match self.sync().directory(dir).await {
            Err(_) if self.meta().dir_state(dir)?.is_none() => Ok(false),
            synced => synced.and(Ok(dir == Ino::ROOT || self.meta().parent(dir)?.is_some())),
        }
    }

    async fn read(&self, dir: Ino, after: Option<Name>, limit: usize) -> Result<Vec<Entry>> {
        let meta = self.meta().clone();
        Ok(blocking(move || meta.read_contents(dir, after.as_ref(), limit)).await??)
    }

    fn find(&self, dir: Ino, name: &Name) -> Result<Option<Attr>> {
        Ok(self.meta().lookup(dir, name)?)
    }

    fn has_marker(&self, dir: &Attr) -> Result<bool> {
        has_marker(self.meta(), dir)
    }
}

pub async fn list(namespace: &Namespace, asked: &ListKeysRequest) -> Result<ListKeysResponse> {
    let Some(top) = start(namespace, asked).await? else {
        return Ok(ListKeysResponse::default());
    };
    let query = Query {
        prefix: &asked.prefix,
        delimiter: &asked.delimiter,
        after: &asked.after,
        limit: asked.limit.min(MAX_PAGE) as usize,
    };
    let shows_top = top.0 != asked.base;
    let mut found = walk(namespace, top, shows_top, query).await?;
    let is_truncated = found.len() > query.limit;
    found.truncate(query.limit);
    let entries = found
        .into_iter()
        .map(|(key, listed)| entry(namespace.meta(), key, listed));
    Ok(ListKeysResponse {
        entries: entries.collect::<Result<_>>()?,
        is_truncated,
    })
}

/// The deepest directory that has all keys with the prefix, and its own key. Those above it are not listed.
async fn start(namespace: &Namespace, asked: &ListKeysRequest) -> Result<Option<(Vec<u8>, Attr)>> {
    let mut dir = match namespace.resolve(&asked.path).await {
        Err(error) if matches!(error.code, Code::NotFound | Code::NotDirectory) => return Ok(None),
        found => found?.attr,
    };
    let mut key = asked.base.to_vec();
    let below = asked.prefix.strip_prefix(&key[..]).unwrap_or_default();
    let names = below.split_inclusive(|byte| *byte == b'/');
    for name in names.filter_map(|name| name.strip_suffix(b"/")) {
        let (Ok(name), FileKind::Directory) = (Name::new(name.to_vec()), dir.kind) else {
            return Ok(None);
        };
        let Some(found) = namespace.lookup(dir.ino, &name).await?.0 else {
            return Ok(None);
        };
        key.extend([name.as_bytes(), b"/"].concat());
        dir = found;
    }
    Ok((dir.kind == FileKind::Directory).then_some((key, dir)))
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
    Ok(KeyEntry {
        key,
        is_prefix: false,
        size: if attr.kind == FileKind::File {
            attr.size
        } else {
            0
        },
        mtime_ns: uploaded_ns.unwrap_or(attr.ctime_ns),
        etag: content.as_ref().map_or_else(|| EMPTY_ETAG.to_owned(), etag),
        ino: attr.ino.0,
        ..KeyEntry::default()
    })
}
