//! A lock for each key, created when it is needed.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};

#[derive(Debug)]
pub struct Locks<K> {
    held: Mutex<Table<K>>,
}

#[derive(Debug)]
struct Table<K> {
    locks: HashMap<K, Weak<RwLock<()>>>,
    /// Size beyond which unused locks are removed.
    sweep_at: usize,
}

impl<K> Default for Locks<K> {
    fn default() -> Locks<K> {
        let table = Table {
            locks: HashMap::new(),
            sweep_at: 0,
        };
        Locks {
            held: Mutex::new(table),
        }
    }
}

impl<K: Eq + Hash> Locks<K> {
    /// The lock of `key`; hold the `Arc` for as long as the guard.
    pub fn of(&self, key: K) -> Arc<RwLock<()>> {
        let mut table = self.held.lock();
        if let Some(lock) = table.locks.get(&key).and_then(Weak::upgrade) {
            return lock;
        }
        if table.locks.len() > table.sweep_at {
            table.locks.retain(|_, lock| lock.strong_count() > 0);
            table.sweep_at = (table.locks.len() * 2).max(64);
        }
        let lock = Arc::new(RwLock::new(()));
        table.locks.insert(key, Arc::downgrade(&lock));
        lock
    }

    /// Waits until no other task holds the lock of `key`.
    pub async fn take(&self, key: K) -> OwnedRwLockWriteGuard<()> {
        self.of(key).write_owned().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_one_lock_and_unused_ones_are_removed() {
        let locks = Locks::default();
        let first = locks.of(1);
        assert!(Arc::ptr_eq(&first, &locks.of(1)));
        for key in 2..10_000 {
            locks.of(key);
        }
        assert!(Arc::ptr_eq(&first, &locks.of(1)));
        assert!(locks.held.lock().locks.len() < 200);
    }
}
