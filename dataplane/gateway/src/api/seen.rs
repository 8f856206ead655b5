//! Remembers what clients have read, so that they destroy neither bytes nor headers that they have not got.

use super::Api;
use crate::error;
use forebay_concurrency::Locks;
use forebay_proto::v1::Seen;
use forebay_types::Code;
use forebay_vfs::Served;
use quick_cache::sync::Cache;
use s3s::S3Result;
use std::hash::{BuildHasher as _, RandomState};

const PROVISIONAL: usize = 32_768;

pub(super) struct Reads {
    pub(super) served: Served,
    /// The objects whose last answer may have lacked headers, by the hash of their path.
    provisional: Cache<u64, ()>,
    /// The objects that are being compared with what was read, by the same hash.
    checks: Locks<u64>,
    hasher: RandomState,
}

impl Default for Reads {
    fn default() -> Reads {
        Reads {
            served: Served::default(),
            provisional: Cache::new(PROVISIONAL),
            checks: Locks::default(),
            hasher: RandomState::new(),
        }
    }
}

impl Reads {
    /// Records whether headers may be missing in an answer, and returns that of the one before.
    pub(super) fn swap_provisional(&self, path: &str, is_provisional: bool) -> bool {
        let key = self.hasher.hash_one(path);
        let before = self.provisional.remove(&key).is_some();
        if is_provisional {
            self.provisional.insert(key, ());
        }
        before
    }
}

impl Api {
    /// Refuses once to delete or replace an object of which a client has just got an outdated version.
    pub(super) async fn require_seen(&self, path: &str) -> S3Result<()> {
        let compare = async |seen: Option<Seen>| {
            if seen.is_none() {
                return Ok(());
            }
            match self.objects.compare(path, seen).await {
                Err(error) if matches!(error.code, Code::NotFound | Code::Unsupported) => Ok(()),
                compared => compared.map(drop),
            }
        };
        // Otherwise a comparison could take the upload of another request for that of an outside writer.
        let key = self.reads.hasher.hash_one(path);
        let _alone = self.reads.checks.take(key).await;
        let checked = self.reads.served.change(path, Served::ANYBODY, compare);
        checked.await.map_err(error::from)
    }
}
