//! Eviction policies: one trait, one file per algorithm.
//!
//! A [`Policy`] orders the files of a tier that are not pinned. To try one of your own, implement the trait, compare it
//! with others by [`replay()`], and pass it to [`Store::open_with`](crate::Store::open_with). `examples/sieve.rs` does
//! all three. To ship it, add it to [`PolicyKind`] and to `Eviction` in the configuration and the CRD.
//!
//! Policies are pure: they see uses and sizes, never a clock, a device or a page. They order files
//! and not pages, because reads through the kernel's passthrough are invisible here; only opens are
//! seen. Priorities need no support, because each has a policy of its own.

mod lfu;
mod list;
mod lru;
pub(crate) mod order;
mod replay;
mod s3fifo;
mod steady;

pub use replay::{Request, SimulatedTier, replay};

use crate::PolicyKind;
use forebay_types::{FileId, MountId};
use std::sync::Arc;

/// Files that one call of [`Policy::victims`] should visit at most, because opens wait for the same lock.
pub const VISITS: usize = 1024;

/// What a policy learns about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its cached bytes, in whole blocks; never 0.
    pub weight: u64,
    pub mount: MountId,
    pub role: Role,
    /// It was loaded on request or written here, and should get its chance without any use.
    pub is_requested: bool,
}

/// Why this worker caches a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The cluster looks for it here. Without it, the next reader waits for the under store.
    Home,
    /// A reader on this node wanted it. Without it, the next one asks another worker.
    Copy,
}

/// The answer of [`Policy::victims`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Victims {
    /// The files to evict, in order. The policy no longer counts them as cached.
    pub files: Vec<FileId>,
    /// It has stopped after [`VISITS`], and another call may find more.
    pub more: bool,
}

/// The eviction order of some files. It is called under a lock that every open needs, so no call may take long.
pub trait Policy: Send {
    /// Adds a file, or updates it without counting a use. Called after each page that the file gains.
    fn weigh(&mut self, id: FileId, entry: Entry);

    /// Records a use: an open on this node, or a read of another node. Opens that overlap are one use, and read-ahead
    /// is none. The first use of a file usually comes before its first page, when the file is still unknown.
    fn touch(&mut self, id: FileId);

    /// Removes a file that was pinned, or dropped for another reason than eviction. Unknown files are ignored.
    fn remove(&mut self, id: FileId);

    /// Chooses files with at least `need` bytes in total, if there are enough, and no more than that takes. Files that
    /// `is_evictable` refuses are in use, and must stay.
    fn victims(&mut self, need: u64, is_evictable: &mut dyn FnMut(FileId) -> bool) -> Victims;

    /// Returns a victim that lost only some of its pages, or whose readers have yet to release it. It is the first
    /// candidate next time.
    fn spare(&mut self, id: FileId, entry: Entry);

    /// Whether a file that holds an eighth of a full tier may evict others to grow. If not, its rest is read past the cache.
    fn may_displace(&self, _id: FileId) -> bool {
        true
    }

    /// Whether a full tier should copy a file that a reader opens, and that has its home elsewhere. If not, the file is read
    /// from there, and this call is all that the policy learns of the use.
    fn admit_copy(&mut self, _id: FileId) -> bool {
        true
    }

    /// The bytes of memory that it takes, which limit the files of a worker. The default suits two maps by id.
    fn memory(&self) -> u64 {
        self.len() as u64 * 160
    }

    /// The number of cached files that it knows.
    fn len(&self) -> usize;

    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Creates empty policies: one for each priority of each tier and quota.
pub type Factory = Arc<dyn Fn() -> Box<dyn Policy> + Send + Sync>;

/// An empty policy of a kind that is built in.
pub fn new(kind: PolicyKind) -> Box<dyn Policy> {
    match kind {
        PolicyKind::Lru => Box::new(lru::Lru::default()),
        PolicyKind::Lfu => Box::new(lfu::Lfu::default()),
        PolicyKind::S3Fifo => Box::new(s3fifo::S3Fifo::default()),
        PolicyKind::Steady => Box::new(steady::Steady::default()),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use forebay_types::{ContentVersion, Ino};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    pub(crate) fn id(ino: u64) -> FileId {
        FileId {
            ino: Ino(ino),
            version: ContentVersion(1),
        }
    }

    pub(crate) fn entry(weight: u64) -> Entry {
        Entry {
            weight,
            mount: MountId(1),
            role: Role::Home,
            is_requested: false,
        }
    }

    pub(crate) fn inos(victims: &Victims) -> Vec<u64> {
        victims.files.iter().map(|id| id.ino.0).collect()
    }

    const KINDS: [PolicyKind; 4] = [
        PolicyKind::Steady,
        PolicyKind::Lru,
        PolicyKind::Lfu,
        PolicyKind::S3Fifo,
    ];

    #[test]
    fn files_in_use_never_go() {
        for kind in KINDS {
            let mut policy = new(kind);
            for ino in 1..=5 {
                policy.weigh(id(ino), entry(10));
            }
            let victims = policy.victims(1000, &mut |file| file != id(3));
            let mut gone = inos(&victims);
            gone.sort_unstable();
            assert_eq!(gone, [1, 2, 4, 5], "{kind:?}");
            assert_eq!(policy.len(), 1);
            assert!(policy.victims(1, &mut |_| false).files.is_empty());
            assert_eq!(inos(&policy.victims(1, &mut |_| true)), [3], "{kind:?}");
        }
    }

    #[test]
    fn a_spared_victim_is_first_next_time() {
        for kind in KINDS {
            let mut policy = new(kind);
            for ino in 1..=4 {
                policy.weigh(id(ino), entry(10));
            }
            let first = policy.victims(5, &mut |_| true).files[0];
            policy.spare(first, entry(5));
            assert_eq!(policy.victims(1, &mut |_| true).files, [first], "{kind:?}");
        }
    }

    #[test]
    fn a_call_looks_at_a_bounded_number_of_files() {
        for kind in KINDS {
            let mut policy = new(kind);
            for ino in 0..10_000 {
                policy.weigh(id(ino), entry(10));
            }
            let mut asked = 0;
            let victims = policy.victims(u64::MAX, &mut |_| {
                asked += 1;
                false
            });
            assert!(asked <= VISITS && victims.more, "{kind:?}");
        }
    }

    proptest! {
        #[test]
        fn whatever_was_taken_in_goes_exactly_once(
            kind in prop::sample::select(KINDS.to_vec()),
            ops in prop::collection::vec((0u8..6, 0u64..12, 1u64..100), 0..200),
        ) {
            let mut policy = new(kind);
            let mut model: BTreeMap<u64, u64> = BTreeMap::new();
            for (op, ino, weight) in ops {
                match op {
                    0 | 1 => {
                        policy.weigh(id(ino), entry(weight));
                        model.insert(ino, weight);
                    }
                    2 | 3 => policy.touch(id(ino)),
                    4 => {
                        policy.remove(id(ino));
                        model.remove(&ino);
                    }
                    _ => {
                        let victims = policy.victims(weight, &mut |file| file.ino.0 != 5);
                        let mut sum = 0;
                        for victim in inos(&victims) {
                            prop_assert!(victim != 5);
                            prop_assert!(sum < weight, "took more than needed");
                            sum += model.remove(&victim).expect("a victim is known");
                        }
                        let rest = model.keys().filter(|ino| **ino != 5).count();
                        prop_assert!(sum >= weight || rest == 0 || victims.more);
                    }
                }
                prop_assert_eq!(policy.len(), model.len());
            }
        }
    }
}
