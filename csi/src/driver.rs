//! The driver: looks, lets a plan be made, carries it out.

use crate::{
    api_server::ApiServer,
    error::Error,
    fuse_call::FuseCalls,
    host::{Host, Volumes},
    lock::{
        Caller::{self, Kubelet, Reconciler},
        Locks,
    },
    metrics::Metrics,
    mounter,
    plan::{self, Action, Health, Seen},
    volume::{
        Volume, VolumeId,
        flag::{Flag, Flags},
        record::{Pod, Record, staging_for_readers},
        store::Store,
    },
};
use forebay_service::{audit::Entry, mount_table::MountTable};
use forebay_types::policy::{ACCESS_ENDED, NOT_READY};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use tonic::Code;

/// All of it; clones are the same driver.
#[derive(Clone, Debug)]
pub struct Driver {
    /// The FUSE host of this node.
    pub host: Host,
    /// What the kubelet has asked for.
    pub store: Arc<Store>,
    /// Who works on which volume.
    pub locks: Locks,
    /// The way to ask a FUSE file system.
    pub fuse: FuseCalls,
    /// The way to Kubernetes.
    pub api: ApiServer,
    /// What is counted.
    pub metrics: Metrics,
}

impl Driver {
    /// `NodeStageVolume`.
    pub async fn stage(&self, volume: Volume, staging: PathBuf) -> Result<(), Error> {
        let id = volume.id.clone();
        self.alone(&id, Kubelet, "stage", async move |driver: Driver| {
            let volume = driver.api.present(&volume).await;
            let volumes = driver.host.volumes().await?;
            let record = driver.store.get(&volume.id);
            let wanted = Record::staged(volume.clone(), staging.clone());
            let seen = driver
                .look(record.as_ref().unwrap_or(&wanted), &volumes)
                .await?;
            let actions = plan::stage(volume, staging.clone(), record.as_ref(), &seen)?;
            let mut done = driver.carry_out(actions).await;
            // The masters admit a restored volume only after the operator has rewritten it.
            if done.is_ok()
                && record.is_none()
                && !driver
                    .api
                    .present(&wanted.volume)
                    .await
                    .is_same(&wanted.volume)
            {
                let text = format!("volume {} was rewritten while it was mounted", wanted.id());
                done = Err(plan::Refusal::Unavailable(text).into());
            }
            if done.is_err() && record.is_none() {
                // The kubelet may take the failure for the end of it and never ask again.
                let undo = plan::unstage(wanted.id(), &staging, None, &seen.table)?;
                driver.try_to(undo).await;
            }
            // The FUSE host only knows that the masters lack the directory.
            if matches!(done, Err(Error::Host(_)))
                && let Some(why) = driver.api.annotation(&wanted.volume, NOT_READY).await
            {
                return Err(plan::Refusal::Precondition(why).into());
            }
            done
        })
        .await
    }

    /// `NodeUnstageVolume`.
    pub async fn unstage(&self, id: &VolumeId, staging: PathBuf) -> Result<(), Error> {
        if let Some(readers) = self.readers_of(id) {
            let staging = staging_for_readers(&staging);
            self.unstage_one(readers.id(), staging).await?;
        }
        self.unstage_one(id, staging).await
    }

    async fn unstage_one(&self, id: &VolumeId, staging: PathBuf) -> Result<(), Error> {
        let volume = id.clone();
        self.alone(id, Kubelet, "unstage", async move |driver: Driver| {
            let record = driver.store.get(&volume);
            let actions = plan::unstage(&volume, &staging, record.as_ref(), &table()?)?;
            driver.carry_out(actions).await
        })
        .await
    }

    /// Makes a volume writable that was staged read-only. When a Dataset gets `write`, its new PersistentVolume has the id of
    /// the former one, and the kubelet does not stage it if pods follow each other closely.
    pub async fn make_writable(&self, id: &VolumeId) -> Result<(), Error> {
        let Some(staged) = self.store.get(id).filter(|it| !it.volume.writable) else {
            return Ok(());
        };
        let wanted = Volume {
            writable: true,
            ..staged.volume
        };
        self.alone(id, Kubelet, "stage", async move |driver: Driver| {
            let volume = driver.api.present(&wanted).await;
            let Some(mut record) = driver.store.get(&volume.id).filter(|_| volume.writable) else {
                return Ok(());
            };
            record.volume = volume;
            let volumes = driver.host.volumes().await?;
            let seen = driver.look(&record, &volumes).await?;
            driver.carry_out(plan::replace(record, &seen)?).await
        })
        .await
    }

    /// `NodePublishVolume`.
    pub async fn publish(
        &self,
        id: &VolumeId,
        staging: PathBuf,
        target: PathBuf,
        flags: Flags,
        pod: Option<Pod>,
        group: Option<u32>,
    ) -> Result<(), Error> {
        let staged = self.store.get(id);
        let published = self.record_at(id, &target);
        if let Some(record) = staged.as_ref().filter(|_| published.is_none()) {
            if let Some(why) = self.api.annotation(&record.volume, ACCESS_ENDED).await {
                return Err(plan::Refusal::Precondition(why).into());
            }
            let writes = record.volume.writable && !flags.contains(&Flag::Ro);
            match self
                .host
                .await_writers(&record.volume, &target, writes)
                .await
            {
                Err(Error::Host(status)) if status.code() == Code::FailedPrecondition => {
                    if !self
                        .api
                        .present(&record.volume)
                        .await
                        .is_same(&record.volume)
                    {
                        return Err(Error::FormerCluster);
                    }
                    return Err(Error::NoWorker(self.api.taints().await));
                }
                done => done?,
            }
        }
        let is_reader = match published {
            Some(record) => record.id() != id,
            None => flags.contains(&Flag::Ro) && self.may_have_readers(staged.as_ref()).await?,
        };
        let group = group.or(staged.as_ref().and_then(|it| it.group));
        let readers = staged.filter(|it| is_reader && it.staging == staging);
        let readers = readers.and_then(|it| it.for_readers());
        let staging = readers.as_ref().map_or(staging, |it| it.staging.clone());
        let mount = readers.as_ref().map_or(id, Record::id).clone();
        let volume = mount.clone();
        let who = pod.as_ref().map_or_default(Pod::to_string);
        let entry = Entry::new(who, "mount volume", id);
        let done = self.alone(&mount, Kubelet, "publish", async move |driver: Driver| {
            let volumes = driver.host.volumes().await?;
            let mut record = driver.store.get(&volume).or(readers);
            if let Some(record) = &mut record {
                record.pods.extend(pod.map(|pod| (target.clone(), pod)));
                record.group = group.or(record.group);
            }
            let seen = match &record {
                Some(record) => driver.look(record, &volumes).await?,
                None => Seen::nothing(table()?),
            };
            let actions =
                plan::publish(&volume, &staging, &target, &flags, record.as_ref(), &seen)?;
            let done = driver.carry_out(actions).await;
            let had = record.is_some_and(|record| record.targets.contains_key(&target));
            if done.is_err() && !had {
                let undo = plan::unpublish(&target, driver.store.get(&volume).as_ref());
                driver.try_to(undo).await;
            }
            done
        });
        let done = done.await;
        entry.close(&done);
        done
    }

    /// `NodeUnpublishVolume`.
    pub async fn unpublish(&self, id: &VolumeId, target: PathBuf) -> Result<(), Error> {
        let published = self.record_at(id, &target);
        let mount = published.as_ref().map_or(id, Record::id).clone();
        let volume = mount.clone();
        let writers = self.store.get(id).filter(|_| mount == *id);
        if let Some(record) = writers.filter(|record| record.volume.writable) {
            match self.host.await_uploads(&record.volume, &target).await {
                // The workers store what is left.
                Err(error @ Error::NoHost(_)) => {
                    tracing::warn!(volume = %id, %error, "not waiting for uploads");
                }
                done => done?,
            }
        }
        let who = published.and_then(|record| Some(record.pods.get(&target)?.to_string()));
        let entry = Entry::new(who.unwrap_or_default(), "unmount volume", id);
        let done = self.alone(&mount, Kubelet, "unpublish", async move |driver: Driver| {
            let record = driver.store.get(&volume);
            let actions = plan::unpublish(&target, record.as_ref());
            driver.carry_out(actions).await
        });
        let done = done.await;
        entry.close(&done);
        done
    }

    /// Makes what is there what is recorded.
    pub async fn repair(&self, id: &VolumeId) -> Result<(), Error> {
        let volume = id.clone();
        self.alone(id, Reconciler, "repair", async move |driver: Driver| {
            let volumes = driver.host.volumes().await?;
            let Some(record) = driver.store.get(&volume) else {
                return Ok(());
            };
            let seen = driver.look(&record, &volumes).await?;
            let actions = plan::repair(&record, &seen);
            if !actions.is_empty() {
                tracing::info!(%volume, health = ?seen.health, served = ?seen.served, "repairing");
            }
            let lost = plan::lost(&actions);
            driver.carry_out(actions).await?;
            driver.metrics.lost.inc_by(lost.len() as u64);
            for pod in lost.iter().filter_map(|target| record.pods.get(target)) {
                driver.api.lost(pod, &volume).await;
            }
            Ok(())
        })
        .await
    }

    /// Ends a volume that the FUSE host serves at `point` and nobody has asked for; false if pods
    /// use it all the same.
    pub async fn reap(&self, id: &VolumeId, point: &Path) -> Result<bool, Error> {
        if plan::orphan(id, point, &table()?).is_empty() {
            return Ok(false);
        }
        let volume = id.clone();
        let point = point.to_owned();
        self.alone(id, Reconciler, "orphan", async move |driver: Driver| {
            if driver.store.get(&volume).is_some() {
                return Ok(());
            }
            tracing::info!(%volume, "ending an orphan");
            let actions = plan::orphan(&volume, &point, &table()?);
            driver.carry_out(actions).await
        })
        .await
        .map(|()| true)
    }

    /// Runs an operation to its end, with the volume for itself, whether or not the caller waits.
    async fn alone<F>(
        &self,
        id: &VolumeId,
        caller: Caller,
        name: &'static str,
        operation: impl FnOnce(Driver) -> F,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let done = match self.locks.take(id, caller).await {
            Ok(guard) => {
                let operation = operation(self.clone());
                let task = tokio::spawn(async move {
                    let _guard = guard;
                    operation.await
                });
                task.await.unwrap_or(Err(Error::Stopping))
            }
            Err(busy) => Err(busy),
        };
        match &done {
            Ok(()) => tracing::info!(operation = name, volume = %id, "done"),
            Err(error) => tracing::warn!(operation = name, volume = %id, %error, "failed"),
        }
        let code = done.as_ref().err().map_or(Code::Ok, Error::code);
        self.metrics.count(name, code);
        done
    }

    /// What a plan for the volume of `record` needs to know.
    pub async fn look(&self, record: &Record, volumes: &Volumes) -> Result<Seen, Error> {
        let served = self.host.served(record, volumes)?;
        let table = table()?;
        let health = match table.at(&record.staging) {
            Some(_) => self.fuse.health(&record.staging).await,
            None => Health::Dead,
        };
        let paths = record.targets.keys().chain([&record.staging]);
        let bare = paths.filter(|path| table.at(path).is_none());
        let bare: Vec<PathBuf> = bare.cloned().collect();
        let missing = apart(|| {
            let missing = bare.into_iter().filter(|path| mounter::is_missing(path));
            Ok(missing.collect())
        });
        Ok(Seen {
            missing: missing.await?,
            table,
            health,
            served,
        })
    }

    /// Does one thing after the other, up to the first that fails.
    pub async fn carry_out(&self, actions: Vec<Action>) -> Result<(), Error> {
        for action in actions {
            tracing::debug!(?action);
            self.act(action).await?;
        }
        Ok(())
    }

    /// Runs all actions in order, even if some fail. What is left over is repaired later.
    async fn try_to(&self, actions: Vec<Action>) {
        for action in actions {
            if let Err(error) = self.act(action).await {
                tracing::warn!(%error, "left for later");
            }
        }
    }

    async fn act(&self, action: Action) -> Result<(), Error> {
        let store = Arc::clone(&self.store);
        match action {
            Action::Save(record) => {
                let what = record.id().to_string();
                let saved = apart(move || Ok(store.save(record))).await?;
                saved.map_err(Error::system("write the record of", what))
            }
            Action::Forget(id) => {
                let what = id.to_string();
                let forgotten = apart(move || Ok(store.forget(&id))).await?;
                forgotten.map_err(Error::system("remove the record of", what))
            }
            Action::MakeDir(path) => apart(move || mounter::make_dir(&path)).await,
            Action::RemoveDir(path) => apart(move || mounter::remove_dir(&path)).await,
            Action::Attach(volume, path) => {
                self.host.attach(&volume, &path).await?;
                table()?.at(&path).map(drop).ok_or(Error::Hidden(path))
            }
            Action::Detach(id) => self.host.detach(&id).await,
            Action::TryDetach(id) => match self.host.detach(&id).await {
                Err(error @ Error::NoHost(_)) => {
                    tracing::warn!(volume = %id, %error, "unmounted without the FUSE host");
                    Ok(())
                }
                done => done,
            },
            Action::Unmount(path) => apart(move || mounter::unmount_all(&path)).await,
            Action::Bind {
                volume,
                staging,
                sub_path,
                target,
            } => {
                let opened = self.fuse.open(&staging, sub_path.as_ref());
                let from = opened.await?;
                // Not earlier: the directories above a volume are not the pod's.
                if let Some(record) = store.get(&volume) {
                    self.host.set_group(&record).await?;
                }
                apart(move || mounter::bind(&from, &target)).await
            }
            Action::AddFlags(path, flags) => apart(move || mounter::add_flags(&path, &flags)).await,
        }
    }

    /// Whether the kubelet has been told that the volume is at `path`.
    pub fn is_at(&self, id: &VolumeId, path: &Path) -> bool {
        self.record_at(id, path).is_some()
            || self.store.get(id).is_some_and(|it| it.staging == path)
    }

    /// The record of a volume, or of its mount for readers, that has a target.
    fn record_at(&self, id: &VolumeId, target: &Path) -> Option<Record> {
        let mut records = self.store.get(id).into_iter().chain(self.readers_of(id));
        records.find(|record| record.targets.contains_key(target))
    }

    /// Whether the locks of a volume would count in a mount for readers.
    async fn may_have_readers(&self, staged: Option<&Record>) -> Result<bool, Error> {
        let Some(staged) = staged.filter(|it| it.volume.writable) else {
            return Ok(false);
        };
        let volumes = self.host.volumes().await?;
        let state = volumes.get(staged.id());
        Ok(state.is_some_and(|it| it.has_cluster_locks))
    }

    fn readers_of(&self, id: &VolumeId) -> Option<Record> {
        self.store.get(&id.for_readers()?)
    }
}

fn table() -> Result<MountTable, Error> {
    MountTable::read().map_err(Error::system("read", MountTable::PATH))
}

/// On a thread where a slow disk holds up nobody else.
async fn apart<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or(Err(Error::Stopping))
}
