//! One operation per volume at a time.

use crate::{error::Error, volume::VolumeId};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};
use tokio::sync::Notify;

/// Who has started an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    Kubelet,
    Reconciler,
}

/// The volumes that are being worked on.
#[derive(Clone, Debug, Default)]
pub struct Locks(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    holders: Mutex<HashMap<VolumeId, Caller>>,
    released: Notify,
}

/// Ends with the operation.
#[derive(Debug)]
pub struct Guard {
    locks: Locks,
    id: VolumeId,
}

impl Locks {
    /// Takes a volume, or fails with [`Error::Busy`].
    ///
    /// The kubelet waits for the reconciler instead: it cannot know of that operation, and would
    /// report a failed mount and back off.
    pub async fn take(&self, id: &VolumeId, caller: Caller) -> Result<Guard, Error> {
        loop {
            let released = self.0.released.notified();
            let holder = match self.0.holders.lock().entry(id.clone()) {
                Entry::Occupied(holder) => *holder.get(),
                Entry::Vacant(free) => {
                    free.insert(caller);
                    return Ok(Guard {
                        locks: self.clone(),
                        id: id.clone(),
                    });
                }
            };
            if (caller, holder) != (Caller::Kubelet, Caller::Reconciler) {
                return Err(Error::Busy(id.clone()));
            }
            released.await;
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.locks.0.holders.lock().remove(&self.id);
        self.locks.0.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Caller::{Kubelet, Reconciler},
        *,
    };
    use crate::volume::tests::id;
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    #[tokio::test]
    async fn a_second_operation_on_a_volume_is_refused() {
        let locks = Locks::default();
        for (holder, caller) in [
            (Kubelet, Kubelet),
            (Kubelet, Reconciler),
            (Reconciler, Reconciler),
        ] {
            let _first = locks.take(&id("a"), holder).await.unwrap();
            let second = locks.take(&id("a"), caller).await;
            assert!(matches!(second, Err(Error::Busy(_))));
            locks.take(&id("b"), caller).await.unwrap();
        }
    }

    #[tokio::test]
    async fn the_kubelet_waits_for_a_repair() {
        let (locks, volume) = (Locks::default(), id("a"));
        let repair = locks.take(&volume, Reconciler).await.unwrap();
        let mut call = pin!(locks.take(&volume, Kubelet));
        let polled = call.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        assert!(polled.is_pending());
        drop(repair);
        call.await.unwrap();
    }
}
