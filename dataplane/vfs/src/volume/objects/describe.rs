//! What a file has besides its bytes.

use super::{Object, Objects, change::bytes};
use forebay_client::{Result, object};
use forebay_proto::v1::{DescribeKeyRequest, KeyDescription, KeyTags, TagKeyRequest};
use forebay_types::{
    Code, FileKind, Ino,
    object::{Headers, Packed},
};
use quick_cache::{Weighter, sync::Cache};
use std::hash::{BuildHasher as _, RandomState};

/// Bytes for descriptions, and those of one without its headers.
const MEMORY: u64 = 16 << 20;
const ENTRY: u64 = 80;

/// See [`Objects::describe`].
#[derive(Clone, Debug)]
pub struct Description {
    /// Content headers, user metadata and encryption.
    pub headers: Headers,
    /// When the under store got the file, nanoseconds since the Unix epoch. Programs cannot set this time.
    pub uploaded_ns: i64,
    /// The store or the masters have not answered, so headers may be missing.
    pub is_provisional: bool,
}

/// By inode, and by a hash of what may change while that stays.
pub(super) struct Descriptions {
    known: Cache<(Ino, u64), (Packed, i64), Bytewise>,
    hasher: RandomState,
}

#[derive(Clone)]
struct Bytewise;

impl Weighter<(Ino, u64), (Packed, i64)> for Bytewise {
    fn weight(&self, _: &(Ino, u64), (headers, _): &(Packed, i64)) -> u64 {
        ENTRY + headers.bytes() as u64
    }
}

impl Default for Descriptions {
    fn default() -> Descriptions {
        Descriptions {
            known: Cache::with_weighter((MEMORY / ENTRY / 2) as usize, MEMORY, Bytewise),
            hasher: RandomState::new(),
        }
    }
}

impl Objects {
    /// Describes what [`Objects::find`] has found. Its store is asked once for each version.
    /// `Stale`: it was replaced.
    pub async fn describe(
        &self,
        path: &str,
        Object { attr, etag, .. }: &Object,
    ) -> Result<Description> {
        let plain = |headers| Description {
            headers,
            uploaded_ns: attr.ctime_ns,
            is_provisional: attr.kind == FileKind::File,
        };
        if attr.kind == FileKind::Directory {
            return Ok(plain(Headers::new()));
        }
        let (Descriptions { known, hasher }, namespace) =
            (&*self.descriptions, self.volume.namespace());
        let key = (attr.ino, hasher.hash_one((path, etag, attr.ctime_ns)));
        // Those who ask at the same time wait for the first.
        let vacancy = match known.get_value_or_guard_async(&key).await {
            Ok((headers, uploaded_ns)) => {
                return Ok(Description {
                    headers: headers.headers(),
                    uploaded_ns,
                    is_provisional: false,
                });
            }
            Err(vacancy) => vacancy,
        };
        let request = DescribeKeyRequest {
            path: bytes(path),
            ino: attr.ino.0,
        };
        let ask = Box::pin(self.call("describe", request, |mut keys, it| async move {
            keys.describe(it).await
        }));
        let answer = tokio::select! {
            biased;
            () = namespace.cut_off_changed(false) => None,
            answer = ask => Some(answer),
        };
        match answer {
            Some(Ok(KeyDescription {
                headers,
                uploaded_ns,
                is_provisional,
            })) => {
                if !is_provisional {
                    let _ = vacancy.insert((Packed::new(&headers), uploaded_ns));
                }
                Ok(Description {
                    headers,
                    uploaded_ns,
                    is_provisional,
                })
            }
            Some(Err(error)) => {
                if error.code == Code::Stale {
                    namespace.distrust(attr.ino);
                }
                Err(error)
            }
            None => Ok(plain(object::headers(&namespace.xattrs(attr).await?))),
        }
    }

    /// The tags that a file has now, in the form of a query string.
    pub async fn tags(&self, path: &str) -> Result<String> {
        self.tag(path, None).await
    }

    /// Replaces them.
    pub async fn set_tags(&self, path: &str, tags: String) -> Result<()> {
        self.tag(path, Some(KeyTags { tags })).await.map(drop)
    }

    async fn tag(&self, path: &str, new: Option<KeyTags>) -> Result<String> {
        let request = TagKeyRequest {
            path: bytes(path),
            new,
        };
        Ok(self
            .call(
                "tag",
                request,
                |mut keys, it| async move { keys.tag(it).await },
            )
            .await?
            .tags)
    }
}
