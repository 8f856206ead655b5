//! The workers of a cluster: they copy for the leader, and report dirty files.

use crate::chance::{travel, up_to};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_client::commit::after_move;
use forebay_concurrency::Locks;
use forebay_namespace::{
    change::WriteThrough,
    error::{Error, Result},
    ports::Workers,
};
use forebay_proto::v1::{CopyEvent, CopyTask, DirtyFiles, copy_task::Store};
use forebay_service::Shutdown;
use forebay_types::{Code, FileId, FileRef, Fingerprint, MountId, Side};
use forebay_ufs::{Description, NewObject, UnderStore};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};
use tokio::sync::mpsc;

#[derive(Default)]
pub(crate) struct Fleet {
    own: Weak<Fleet>,
    /// By the numbers of the held contents that are being uploaded.
    uploading: Locks<Option<u64>>,
    pub(crate) stores: Mutex<BTreeMap<MountId, Arc<dyn UnderStore>>>,
    pub(crate) leader: Mutex<Option<(WriteThrough, Shutdown)>>,
    /// The contents of held files, by their numbers.
    pub(crate) held: Mutex<BTreeMap<u64, Bytes>>,
    /// By holder.
    pub(crate) dirty: Mutex<BTreeMap<u64, (MountId, DirtyFiles)>>,
}

pub(crate) async fn read(
    store: &dyn UnderStore,
    key: &[u8],
    version: &Fingerprint,
) -> Result<Bytes> {
    if version.size == 0 {
        return Ok(Bytes::new());
    }
    Ok(store
        .read(key, 0..version.size, version)
        .await?
        .bytes
        .try_collect::<Vec<_>>()
        .await?
        .concat()
        .into())
}

impl Fleet {
    pub(crate) fn new() -> Arc<Fleet> {
        Arc::new_cyclic(|own| Fleet {
            own: own.clone(),
            ..Fleet::default()
        })
    }

    pub(crate) fn store(&self, mount: MountId) -> Arc<dyn UnderStore> {
        self.stores.lock()[&mount].clone()
    }

    pub(crate) async fn read(&self, file: &FileRef) -> Result<Bytes> {
        match file.scratch_content() {
            Some(content) => Ok(self.held.lock()[&content.id].clone()),
            None => read(&*self.store(file.mount), &file.key, &file.fingerprint).await,
        }
    }

    /// `Stale`: the key has other bytes, and another version than `replaces` or its copy in the other store.
    pub(crate) async fn upload(
        &self,
        (mount, key): (MountId, &[u8]),
        bytes: Bytes,
        mut replaces: Option<Fingerprint>,
    ) -> Result<Fingerprint> {
        let store = self.store(mount);
        for _ in 0..3 {
            let condition = replaces.clone().into();
            let object = NewObject::new(key, bytes.clone(), &condition);
            match store.writer().unwrap().put(object).await {
                Err(error) if error.code == Code::Stale => {}
                stored => return Ok(stored?.content),
            }
            let Some(now) = store.version(key).await? else {
                break;
            };
            if read(&*store, key, &now).await.is_ok_and(|it| it == bytes) {
                return Ok(now);
            }
            let Some(old) = replaces.filter(|_| store.side(Side::Secondary).is_some()) else {
                break;
            };
            let Some(now) = store.version(key).await? else {
                break;
            };
            replaces = Some(after_move(&old, now, self.last_move(mount, key).await));
        }
        let text = "another program has changed the file";
        Err(Error::new(Code::Stale, text))
    }

    async fn last_move(&self, mount: MountId, key: &[u8]) -> Option<[Fingerprint; 2]> {
        loop {
            travel().await;
            let (leader, shutdown) = self.leader.lock().clone().unwrap();
            tokio::select! {
                biased;
                () = shutdown.begun() => {}
                moved = leader.last_move(mount, key) => if let Ok(moved) = moved {
                    return moved;
                },
            }
            up_to(500).await;
        }
    }

    fn side(&self, mount: MountId, side: Store) -> Arc<dyn UnderStore> {
        let store = self.store(mount);
        match side {
            Store::Both => store,
            Store::Primary => store.side(Side::Primary).unwrap().clone(),
            Store::Secondary => store.side(Side::Secondary).unwrap().clone(),
        }
    }

    async fn run(&self, task: CopyTask) -> Result<CopyEvent> {
        travel().await;
        let file = FileRef::try_from(task.source.clone().unwrap()).unwrap();
        if task.is_held {
            let bytes = self.read(&file).await?;
            let replaces = task.replaces.map(Fingerprint::from);
            let alone = self
                .uploading
                .take(file.scratch_content().map(|it| it.id))
                .await;
            let fleet = self.own.upgrade().unwrap();
            // It outlives its leader.
            let upload = tokio::spawn(async move {
                let _alone = alone;
                fleet.upload((file.mount, &task.key), bytes, replaces).await
            });
            let stored = upload.await.unwrap()?;
            travel().await;
            return Ok(CopyEvent {
                copy: Some(stored.into()),
                ..CopyEvent::default()
            });
        }
        let source = self.side(file.mount, task.source_store());
        let target = self.side(MountId(task.mount), task.store());
        // Only such a copy has no scope.
        let is_small = task.store() == Store::Both && task.replaces.is_none();
        let bytes = read(&*source, &file.key, &file.fingerprint).await?;
        let replaces = task.replaces.map(Fingerprint::from);
        let copy = if task.only_compare {
            replaces.unwrap()
        } else {
            let condition = replaces.into();
            let original = Description::default();
            let mut object = NewObject::new(&task.key, bytes.clone(), &condition);
            if is_small {
                object = object.copy_of(&original);
            }
            target.writer().unwrap().put(object).await?.content
        };
        let is_same = read(&*target, &task.key, &copy).await? == bytes;
        travel().await;
        Ok(CopyEvent {
            copy: is_same.then(|| copy.into()),
            ..CopyEvent::default()
        })
    }
}

#[async_trait]
impl Workers for Fleet {
    fn count(&self) -> usize {
        1
    }

    async fn settled(&self) {}

    async fn staffed(&self) {}

    async fn reported(&self) {
        up_to(1_000).await;
    }

    fn dirty(&self, mount: MountId) -> Vec<DirtyFiles> {
        self.dirty
            .lock()
            .values()
            .filter(|(of, _)| *of == mount)
            .map(|(_, dirty)| dirty.clone())
            .collect()
    }

    fn copy(
        &self,
        task: CopyTask,
        _: mpsc::Receiver<CopyTask>,
    ) -> BoxStream<'_, Result<CopyEvent>> {
        stream::once(self.run(task)).boxed()
    }

    async fn share(&self, _: &[FileId]) -> Result<()> {
        Ok(())
    }
}
