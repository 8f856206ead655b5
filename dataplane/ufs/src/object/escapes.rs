//! Translates between the keys of a bucket and the paths that callers use for them: see [`forebay_types::escape`].

use super::{
    bucket::{Bucket, into_unavailable},
    request::ListQuery,
};
use crate::{
    error::{Error, Result},
    under_store::ListPage,
};
use bytes::Bytes;
use forebay_types::{
    Code, KeyForm, Name,
    escape::{MARK, Unescaped, beside_directory, escape, hash, is_escaped, unescape},
};
use quick_cache::sync::Cache;

/// Names that are remembered by their hashes. Others take a listing.
const REMEMBERED: usize = 4_096;

pub(super) struct HashedNames(Cache<u64, Bytes>);

impl Default for HashedNames {
    fn default() -> HashedNames {
        HashedNames(Cache::new(REMEMBERED))
    }
}

fn names(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    key.split(|byte| *byte == b'/')
}

fn leads_up(key: &[u8]) -> bool {
    names(key).any(|name| name == b"..")
}

impl Bucket {
    /// The path of a key that is relative to the mount. `has_content`: a final `/` does not make it a directory.
    fn path_of(&self, key: Bytes, has_content: bool) -> Bytes {
        let is_marker = key.is_empty() || key.ends_with(b"/");
        if KeyForm::of(&key) == KeyForm::Path && !is_escaped(&key) && !(is_marker && has_content) {
            return key;
        }
        let mut path = Vec::new();
        for part in key.split_inclusive(|byte| *byte == b'/') {
            let name = part.strip_suffix(b"/").unwrap_or(part);
            let escaped = escape(name);
            if let Unescaped::Hashed { hash, .. } = unescape(&escaped) {
                self.hashed.0.insert(hash, Bytes::copy_from_slice(name));
            }
            path.extend([&escaped, &part[name.len()..]].concat());
        }
        if is_marker && has_content {
            path.extend(MARK.as_bytes());
        }
        path.into()
    }

    /// All that callers may name an object by.
    pub(super) fn paths_of(&self, key: Bytes) -> Vec<Bytes> {
        let path = self.path_of(key.clone(), true);
        let start = path.iter().rposition(|byte| *byte == b'/');
        let (directory, name) = path.split_at(start.map_or(0, |slash| slash + 1));
        let beside = Name::new(name.to_vec()).map(|name| beside_directory(&name));
        let beside = beside.map(|name| [directory, name.as_bytes()].concat().into());
        let mut paths = vec![key, path.clone()];
        paths.dedup();
        paths.extend(beside);
        paths
    }

    /// Gives the keys of a page their paths.
    pub(super) fn escape(&self, mut page: ListPage) -> ListPage {
        for object in &mut page.objects {
            let key = std::mem::take(&mut object.key);
            object.key = self.path_of(key, object.fingerprint.size > 0);
        }
        for prefix in &mut page.prefixes {
            *prefix = self.path_of(std::mem::take(prefix), false);
        }
        page
    }

    /// The key of a path, as far as its hashes are known. An unknown one stays, so that it leads to no object.
    fn key_of(&self, path: &[u8]) -> Vec<u8> {
        let plain = |name: &[u8]| match unescape(name) {
            Unescaped::Plain(plain) => plain,
            Unescaped::Hashed { hash, .. } => {
                let known = self.hashed.0.get(&hash);
                known.as_deref().unwrap_or(name).to_vec()
            }
        };
        names(path).map(plain).collect::<Vec<_>>().join(&b'/')
    }

    /// The absolute key of a path that was listed or [located](Bucket::locate) before. It never leaves the mount.
    pub(crate) fn absolute(&self, path: &[u8]) -> Bytes {
        let key = is_escaped(path).then(|| self.key_of(path));
        let key = key.as_deref().filter(|key| !leads_up(key));
        [&self.base, key.unwrap_or(path)].concat().into()
    }

    /// The absolute key of an object.
    pub(super) async fn locate(&self, path: &[u8]) -> Result<Bytes> {
        self.locate_in(&self.base, path).await
    }

    /// As [`Bucket::locate`] for a path below the absolute prefix `base`.
    pub(super) async fn locate_in(&self, base: &[u8], path: &[u8]) -> Result<Bytes> {
        let key = self.locate_prefix_in(base, path).await?;
        // A proxy may resolve it in the path of a URL. The prefix of a listing is a parameter.
        if is_escaped(path) && leads_up(&key[base.len()..]) {
            let text = format!(
                "cannot use {}: '..' could lead out of the mount: rename the object",
                self.uri(&key)
            );
            return Err(Error::new(Code::PermissionDenied, text));
        }
        Ok(key)
    }

    /// The absolute prefix for the listing of a path.
    pub(super) async fn locate_prefix(&self, path: &[u8]) -> Result<Bytes> {
        self.locate_prefix_in(&self.base, path).await
    }

    async fn locate_prefix_in(&self, base: &[u8], path: &[u8]) -> Result<Bytes> {
        if !is_escaped(path) {
            return Ok([base, path].concat().into());
        }
        let mut start = 0;
        for name in names(path) {
            if let Unescaped::Hashed { head, hash } = unescape(name)
                && self.hashed.0.get(&hash).is_none()
            {
                let directory = [base, &self.key_of(&path[..start])].concat();
                Box::pin(self.find_hashed(&directory, &head, hash)).await?;
            }
            start += name.len() + 1;
        }
        Ok([base, &self.key_of(path)].concat().into())
    }

    /// Remembers the name in an absolute directory that starts with `head` and has a hash, if there is one.
    async fn find_hashed(&self, directory: &[u8], head: &[u8], wanted: u64) -> Result<()> {
        let prefix = [directory, head].concat();
        let mut token = None;
        loop {
            let query = ListQuery {
                prefix: &prefix,
                delimiter: true,
                token: token.as_deref(),
                ..ListQuery::default()
            };
            let page = self.page(&query).await.map_err(into_unavailable)?;
            let found = page
                .keys()
                .filter_map(|key| names(key.strip_prefix(directory)?).next())
                .find(|name| hash(name) == wanted);
            if let Some(name) = found {
                self.hashed.0.insert(wanted, Bytes::copy_from_slice(name));
                return Ok(());
            }
            token = page.next;
            if token.is_none() {
                return Ok(());
            }
        }
    }
}
