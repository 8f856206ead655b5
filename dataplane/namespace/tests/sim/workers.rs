//! The workers of a cluster: they copy for the leader, and report dirty files.

use crate::chance::{travel, up_to};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_namespace::{error::Result, ports::Workers};
use forebay_proto::v1::{CopyEvent, CopyTask, DirtyFiles, copy_task::Store};
use forebay_types::{FileId, FileRef, Fingerprint, MountId, Side};
use forebay_ufs::{Description, NewObject, UnderStore};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::mpsc;

#[derive(Default)]
pub(crate) struct Fleet {
    pub(crate) stores: Mutex<BTreeMap<MountId, Arc<dyn UnderStore>>>,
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
    pub(crate) fn store(&self, mount: MountId) -> Arc<dyn UnderStore> {
        self.stores.lock()[&mount].clone()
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
        let (source, target) = (
            self.side(file.mount, task.source_store()),
            self.side(MountId(task.mount), task.store()),
        );
        // Only such a copy has no scope.
        let is_small = task.store() == Store::Both && task.replaces.is_none();
        let (bytes, replaces) = (
            read(&*source, &file.key, &file.fingerprint).await?,
            task.replaces.map(Fingerprint::from),
        );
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
