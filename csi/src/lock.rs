//! One operation per volume at a time.

use crate::{error::Error, volume::VolumeId};
use std::sync::Arc;
use tokio::sync::OwnedRwLockWriteGuard;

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
    /// Held by a call of the kubelet, also while it waits.
    calls: forebay_concurrency::Locks<VolumeId>,
    volumes: forebay_concurrency::Locks<VolumeId>,
}

/// Ends with the operation.
#[derive(Debug)]
pub struct Guard {
    _volume: OwnedRwLockWriteGuard<()>,
    _call: Option<OwnedRwLockWriteGuard<()>>,
}

impl Locks {
    /// Takes a volume, or fails with [`Error::Busy`].
    ///
    /// The kubelet waits for the reconciler instead: it cannot know of that operation, and would
    /// report a failed mount and back off.
    pub async fn take(&self, id: &VolumeId, caller: Caller) -> Result<Guard, Error> {
        let busy = |_| Error::Busy(id.clone());
        let volume = self.0.volumes.of(id.clone());
        if caller == Caller::Reconciler {
            return Ok(Guard {
                _volume: volume.try_write_owned().map_err(busy)?,
                _call: None,
            });
        }
        let call = self.0.calls.of(id.clone()).try_write_owned();
        Ok(Guard {
            _call: Some(call.map_err(busy)?),
            _volume: volume.write_owned().await,
        })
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
