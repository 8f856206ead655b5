//! The volumes of the node: attached, taken over from a predecessor, and detached.

use super::{
    context::NodeContext,
    handover::{DEVICE_PREFIX, Handover},
    slot::{Slot, VolumeState},
    turn::decline,
    volume::{self, Served, TakeoverError},
};
use backon::BackoffBuilder;
use forebay_client::call::backoff;
use forebay_proto::v1::Volume;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::time::sleep;
use tonic::Status;

/// The volumes of the node; clones are the same ones.
#[derive(Clone)]
pub(super) struct Volumes {
    inner: Arc<Inner>,
}

struct Inner {
    context: NodeContext,
    slots: Mutex<BTreeMap<String, Arc<Slot>>>,
}

impl Volumes {
    pub(super) fn new(context: NodeContext) -> Volumes {
        let slots = Mutex::default();
        Volumes {
            inner: Arc::new(Inner { context, slots }),
        }
    }

    /// What they share.
    pub(super) fn context(&self) -> &NodeContext {
        &self.inner.context
    }

    /// All places.
    pub(super) fn slots(&self) -> Vec<Arc<Slot>> {
        self.inner.slots.lock().values().cloned().collect()
    }

    /// Takes over the volumes of a predecessor, which the keeper has.
    pub(super) async fn take_over_all(&self) {
        let Some(keeper) = &self.context().keeper else {
            return;
        };
        let found = match keeper.inherit().await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(%error, "the keeper is unreachable: mounts of a predecessor do not answer until this process is restarted while the keeper runs");
                return;
            }
        };
        let ids: Vec<String> = found
            .iter()
            .filter_map(|name| name.strip_prefix(DEVICE_PREFIX))
            .map(str::to_owned)
            .collect();
        for id in ids {
            let handover = match Handover::open(keeper, &id) {
                Ok(handover) => handover,
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(
                        volume = id,
                        error,
                        "cannot take a volume over: it has to be attached again"
                    );
                    self.forget(&id).await;
                    continue;
                }
            };
            *self.slot(&id).lock().await = VolumeState::Waiting(handover);
            let volumes = self.clone();
            let shutdown = &self.context().shutdown;
            shutdown.spawn(async move { volumes.take_over(&id).await });
        }
    }

    /// Takes a volume over as soon as its masters answer, unless it is attached or detached before.
    async fn take_over(&self, id: &str) {
        let slot = self.slot(id);
        let mut waits = backoff().without_max_times().build();
        loop {
            let mut state = slot.lock().await;
            let VolumeState::Waiting(handover) = &*state else {
                return;
            };
            match volume::take_over(self.context(), handover).await {
                Ok(served) => {
                    *state = VolumeState::Served(served);
                    return;
                }
                Err(TakeoverError::Gone) => {
                    *state = VolumeState::None;
                    self.forget(id).await;
                    return;
                }
                Err(TakeoverError::NotYet(error)) => {
                    drop(state);
                    tracing::warn!(volume = id, error, "cannot take a volume over yet");
                }
                Err(TakeoverError::Declined(why)) => {
                    if slot.declined.lock().replace(why.clone()).is_none() {
                        tracing::error!(
                            volume = id,
                            why,
                            "declined to take a volume over: its programs wait"
                        );
                    }
                    drop(state);
                }
            }
            sleep(waits.next().unwrap_or_default()).await;
        }
    }

    /// Makes the keeper drop a volume.
    async fn forget(&self, id: &str) {
        if let Some(keeper) = &self.context().keeper {
            keeper.forget(id).await;
        }
    }

    /// Serves a volume; returns when it can be read.
    pub(super) async fn attach(&self, wanted: Volume) -> Result<(), Status> {
        let slot = self.slot(&wanted.id);
        let mut state = slot.lock().await;
        let id = wanted.id.clone();
        let other = |volume: &Volume| {
            let at = &volume.mount_point;
            let text =
                format!("volume {id} is served at {at} with other settings: detach it first");
            Status::already_exists(text)
        };
        match &*state {
            VolumeState::Served(served) if !served.has_ended() => {
                return if served.volume == wanted {
                    Ok(())
                } else {
                    Err(other(&served.volume))
                };
            }
            VolumeState::Waiting(handover) if handover.volume != wanted => {
                return Err(other(&handover.volume));
            }
            VolumeState::Waiting(handover) => {
                match volume::take_over(self.context(), handover).await {
                    Ok(served) => {
                        *state = VolumeState::Served(served);
                        return Ok(());
                    }
                    Err(TakeoverError::NotYet(error) | TakeoverError::Declined(error)) => {
                        return Err(Status::unavailable(error));
                    }
                    Err(TakeoverError::Gone) => {}
                }
            }
            VolumeState::None | VolumeState::Served(_) => {}
        }
        // The volume that was there is unmounted, not by us.
        if !matches!(*state, VolumeState::None) {
            *state = VolumeState::None;
            self.forget(&id).await;
        }
        match volume::serve(self.context(), wanted).await {
            Ok(served) => *state = VolumeState::Served(served),
            Err(error) => {
                self.forget(&id).await;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Ends a volume.
    pub(super) async fn detach(&self, id: &str) -> Result<(), Status> {
        let slot = self.slot(id);
        let mut state = slot.lock().await;
        let ended = match std::mem::take(&mut *state) {
            VolumeState::None => Ok(()),
            VolumeState::Waiting(handover) => handover.end(&self.context().mounter).await,
            VolumeState::Served(served) => served.end().await,
        };
        self.forget(id).await;
        // Not while another task waits for the lock: it would put its volume into a slot that is no longer listed.
        let mut slots = self.inner.slots.lock();
        let nobody = |slot: &Arc<Slot>| Arc::strong_count(slot) == 2;
        if slots.get(id).is_some_and(nobody) {
            slots.remove(id);
        }
        ended
    }

    /// Calls `with` if the volume is served.
    pub(super) async fn served<T>(&self, id: &str, with: impl FnOnce(&Served) -> T) -> Option<T> {
        let slot = self.inner.slots.lock().get(id)?.clone();
        match &*slot.lock().await {
            VolumeState::Served(served) => Some(with(served)),
            VolumeState::None | VolumeState::Waiting(_) => None,
        }
    }

    /// Why a volume of the predecessor was declined, if one was.
    pub(super) fn declined(&self) -> Option<String> {
        let slots = self.inner.slots.lock();
        slots
            .iter()
            .find_map(|(id, slot)| Some(decline(id, slot.declined.lock().as_ref()?)))
    }

    /// Whether any volume is mounted.
    pub(super) fn any(&self) -> bool {
        let slots = self.inner.slots.lock();
        slots.values().any(|slot| slot.volume().is_some())
    }

    /// Ends all volumes.
    pub(super) async fn close(&self) {
        let ids: Vec<String> = self.inner.slots.lock().keys().cloned().collect();
        for id in ids {
            if let Err(error) = self.detach(&id).await {
                tracing::warn!(volume = id, error = error.message(), "cannot unmount");
            }
        }
    }

    fn slot(&self, id: &str) -> Arc<Slot> {
        let mut slots = self.inner.slots.lock();
        slots.entry(id.to_owned()).or_default().clone()
    }
}
