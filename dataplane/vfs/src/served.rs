//! Remembers which version of each name was read, so that the masters can spare a newer one.

use crate::draft::now_ns;
use forebay_client::{Error, Result};
use forebay_proto::v1::Seen;
use forebay_types::{Code, Ino};
use quick_cache::sync::Cache;
use std::hash::{BuildHasher as _, Hash, RandomState};

/// Two for each file that a program of a mount has read, and one for each object of a gateway.
const RECORDS: usize = 1 << 18;
/// A later change does not rest on the read.
const LIFETIME_NS: i64 = 3_600 * 1_000_000_000;

#[derive(Clone, Copy)]
enum Known {
    Read(Ino),
    /// A rename has brought another version to the name than was read under the old one.
    MovedUnseen,
}

/// The last read of each name, and that of each thread.
pub struct Served {
    /// By the hash of name and thread: what is known, and since when.
    reads: Cache<u64, (Known, i64)>,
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
        self.record(name, thread, Known::Read(ino));
    }

    fn record(&self, name: impl Hash, thread: u32, known: Known) {
        let record = (known, now_ns());
        self.reads.insert(self.key(&name, Served::ANYBODY), record);
        if thread != Served::ANYBODY {
            self.reads.insert(self.key(&name, thread), record);
        }
    }

    pub fn forget(&self, name: impl Hash, thread: u32) {
        self.reads.remove(&self.key(name, thread));
    }

    /// A thread that has read the name spares every later version. Others spare one that the last reader should have got.
    fn seen(&self, name: impl Hash, thread: u32) -> Result<Option<Seen>> {
        let last = |thread| {
            let record = self.reads.peek(&self.key(&name, thread));
            record.filter(|(_, at_ns)| now_ns() - at_ns < LIFETIME_NS)
        };
        let own = last(thread).filter(|_| thread != Served::ANYBODY);
        let own = own.map(|(known, _)| (known, i64::MAX));
        match own.or_else(|| last(Served::ANYBODY)) {
            None => Ok(None),
            Some((Known::Read(Ino(ino)), until_ns)) => Ok(Some(Seen { ino, until_ns })),
            Some((Known::MovedUnseen, _)) => Err(Error::new(
                Code::Unseen,
                "a rename has moved a newer version here than was read: read it before you delete or replace it",
            )),
        }
    }

    /// Deletes or replaces a name with `change`, which gets what was read of it. After a refusal, the name shows the new
    /// version, so only the reader itself is refused again.
    pub async fn change<T, F: Future<Output = Result<T>>>(
        &self,
        name: impl Hash,
        thread: u32,
        change: impl FnOnce(Option<Seen>) -> F,
    ) -> Result<T> {
        let changed = match self.seen(&name, thread) {
            Ok(seen) => change(seen).await,
            Err(refusal) => Err(refusal),
        };
        match &changed {
            Ok(_) => self.forget(&name, thread),
            Err(error) if error.code == Code::Unseen => {}
            Err(_) => return changed,
        }
        self.forget(&name, Served::ANYBODY);
        changed
    }

    /// Moves a file with `rename`, which gets what was read of the new name and of the old one. An unseen version moves,
    /// too, and is spared under its new name: an editor that is refused would copy the file and delete it.
    pub async fn rename<N: Hash, F: Future<Output = Result<()>>>(
        &self,
        from: &N,
        to: &N,
        thread: u32,
        rename: impl Fn(Option<Seen>, Option<Seen>) -> F,
    ) -> Result<()> {
        let moves_unseen = async |target| {
            if let Ok(source) = self.seen(from, thread) {
                match rename(target, source).await {
                    Err(error) if error.code == Code::Unseen && source.is_some() => {}
                    renamed => return renamed.map(|()| false),
                }
            }
            rename(target, None).await.map(|()| true)
        };
        if self.change(to, thread, moves_unseen).await? {
            self.record(to, thread, Known::MovedUnseen);
        }
        self.forget(from, thread);
        self.forget(from, Served::ANYBODY);
        Ok(())
    }
}
