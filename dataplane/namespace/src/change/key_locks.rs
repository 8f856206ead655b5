//! Orders the operations that change the same keys of an under store.
//!
//! An operation locks a name with everything below it. It queues for all of its names at once, and waits only for those
//! that queued before, so no two can wait for each other.

use forebay_types::MountId;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio_util::sync::{CancellationToken, DropGuard};

/// A key with a `/` appended, also that of a file.
pub(super) type Subtree = (MountId, Vec<u8>);

pub(super) fn of_object(mount: MountId, key: &[u8]) -> Vec<Subtree> {
    vec![(mount, [key, b"/"].concat())]
}

#[derive(Default)]
pub(super) struct KeyLocks {
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    next: u64,
    /// Holders and waiters by their order of arrival. The token is cancelled when one leaves.
    members: BTreeMap<u64, (Vec<Subtree>, CancellationToken)>,
}

/// Holds the locks until it is dropped.
pub(super) struct KeyGuard {
    locks: Arc<KeyLocks>,
    number: u64,
    _left: DropGuard,
}

impl KeyLocks {
    pub(super) async fn lock(self: &Arc<Self>, subtrees: Vec<Subtree>) -> KeyGuard {
        let (earlier, guard) = self.enter(subtrees);
        all_gone(earlier).await;
        guard
    }

    /// Keeps later operations out, without waiting for earlier ones.
    pub(super) fn block(self: &Arc<Self>, subtrees: Vec<Subtree>) -> KeyGuard {
        self.enter(subtrees).1
    }

    /// Waits for earlier operations, without keeping later ones out. Returns whether there were any.
    pub(super) async fn wait(&self, subtrees: &[Subtree]) -> bool {
        let earlier = self.queue.lock().overlapping(subtrees);
        let has_waited = !earlier.is_empty();
        all_gone(earlier).await;
        has_waited
    }

    fn enter(self: &Arc<Self>, subtrees: Vec<Subtree>) -> (Vec<CancellationToken>, KeyGuard) {
        let mut queue = self.queue.lock();
        let earlier = queue.overlapping(&subtrees);
        let (number, left) = (queue.next, CancellationToken::new());
        queue.next += 1;
        queue.members.insert(number, (subtrees, left.clone()));
        let guard = KeyGuard {
            locks: self.clone(),
            number,
            _left: left.drop_guard(),
        };
        (earlier, guard)
    }

    /// How many operations hold or want a part of a subtree.
    pub(super) fn count(&self, subtree: Subtree) -> usize {
        self.queue.lock().overlapping(&[subtree]).len()
    }

    /// Whether [`KeyLocks::lock`] would have to wait.
    pub(super) fn is_locked(&self, subtrees: &[Subtree]) -> bool {
        !self.queue.lock().overlapping(subtrees).is_empty()
    }
}

async fn all_gone(members: Vec<CancellationToken>) {
    for member in members {
        member.cancelled().await;
    }
}

impl Queue {
    fn overlapping(&self, wanted: &[Subtree]) -> Vec<CancellationToken> {
        let overlaps = |(mount, key): &Subtree| {
            let mut wanted = wanted.iter().filter(|(other, _)| other == mount);
            wanted.any(|(_, other)| other.starts_with(key) || key.starts_with(other))
        };
        let members = self.members.values();
        let members = members.filter(|(subtrees, _)| subtrees.iter().any(overlaps));
        members.map(|(_, left)| left.clone()).collect()
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.locks.queue.lock().members.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, poll};

    fn keys(keys: &[&str]) -> Vec<Subtree> {
        let subtree = |key: &&str| (MountId(1), key.as_bytes().to_vec());
        keys.iter().map(subtree).collect()
    }

    #[test]
    fn a_lock_covers_what_is_above_and_below_in_its_mount() {
        let locks = Arc::<KeyLocks>::default();
        let guard = locks.lock(keys(&["a/b/"])).now_or_never().unwrap();
        let is_locked = |key| locks.is_locked(&keys(&[key]));
        assert!(["a/", "a/b/", "a/b/c/"].into_iter().all(is_locked));
        assert!(!["a/bc/", "b/"].into_iter().any(is_locked));
        assert!(!locks.is_locked(&[(MountId(2), b"a/".to_vec())]));
        drop(guard);
        assert!(!is_locked("a/"));
    }

    #[tokio::test]
    async fn opposite_renames_take_turns_and_a_cancelled_one_blocks_nobody() {
        let locks = Arc::<KeyLocks>::default();
        let first = locks.lock(keys(&["a/", "b/"])).await;
        let mut second = Box::pin(locks.lock(keys(&["b/", "a/"])));
        let mut cancelled = Box::pin(locks.lock(keys(&["a/"])));
        let mut last = Box::pin(locks.lock(keys(&["a/x/"])));
        assert!(poll!(&mut second).is_pending() && poll!(&mut cancelled).is_pending());
        assert!(poll!(&mut last).is_pending());
        drop((first, cancelled));
        let second = second.await;
        assert!(poll!(&mut last).is_pending());
        drop(second);
        last.await;
    }
}
