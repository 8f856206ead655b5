//! Remembers which version of each name was read, so that the masters can spare a newer one (decision 107).

use crate::draft::now_ns;
use forebay_client::Result;
use forebay_proto::v1::Seen;
use forebay_types::{Code, Ino};
use quick_cache::sync::Cache;
use std::hash::{BuildHasher as _, Hash, RandomState};

/// Two for each file that a program of a mount has read, and one for each object of a gateway.
const RECORDS: usize = 1 << 18;
/// A later change does not rest on the read.
const LIFETIME_NS: i64 = 3_600 * 1_000_000_000;

/// The last read of each name, and that of each thread.
pub struct Served {
    /// By the hash of name and thread: the inode, and when it was opened.
    reads: Cache<u64, (Ino, i64)>,
    hasher: RandomState,
}

impl Default for Served {
    fn default() -> Served {
        Served {
            reads: Cache::new(RECORDS),
            hasher: RandomState::new(),
        }
    }
}

impl Served {
    /// Stands for every reader, and for one that cannot be told from others.
    pub const ANYBODY: u32 = 0;

    fn key(&self, name: impl Hash, thread: u32) -> u64 {
        self.hasher.hash_one((name, thread))
    }

    pub fn note(&self, name: impl Hash, thread: u32, ino: Ino) {
        let read = (ino, now_ns());
        self.reads.insert(self.key(&name, Served::ANYBODY), read);
        if thread != Served::ANYBODY {
            self.reads.insert(self.key(&name, thread), read);
        }
    }

    pub fn forget(&self, name: impl Hash, thread: u32) {
        self.reads.remove(&self.key(name, thread));
    }

    /// A thread that has read the name spares every later version. Others spare one that the last reader should have got.
    fn seen(&self, name: impl Hash, thread: u32) -> Option<Seen> {
        let last = |thread| {
            let read = self.reads.peek(&self.key(&name, thread));
            read.filter(|(_, at_ns)| now_ns() - at_ns < LIFETIME_NS)
        };
        let own = last(thread).filter(|_| thread != Served::ANYBODY);
        let own = own.map(|(ino, _)| (ino, i64::MAX));
        let (ino, until_ns) = own.or_else(|| last(Served::ANYBODY))?;
        Some(Seen {
            ino: ino.0,
            until_ns,
        })
    }

    /// Deletes or replaces a name with `change`, which gets what was read of it. After a refusal, the name shows the new
    /// version, so only the reader itself is refused again.
    pub async fn change<T, F: Future<Output = Result<T>>>(
        &self,
        name: impl Hash,
        thread: u32,
        change: impl FnOnce(Option<Seen>) -> F,
    ) -> Result<T> {
        let changed = change(self.seen(&name, thread)).await;
        match &changed {
            Ok(_) => self.forget(&name, thread),
            Err(error) if error.code == Code::Unseen => {}
            Err(_) => return changed,
        }
        self.forget(&name, Served::ANYBODY);
        changed
    }
}
