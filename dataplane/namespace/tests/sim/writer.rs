//! A volume that writes one file: it takes a lease, answers recalls, uploads and publishes.

use crate::{
    bugs::Bug,
    chance::{now, now_ns, one_in, trace, up_to},
    cluster::Cluster,
    users::ACCESS,
};
use bytes::Bytes;
use forebay_client::commit::Uploads;
use forebay_namespace::{
    change::{Intent, Origin, Publish},
    error::{Error, Result},
    term::Term,
};
use forebay_proto::v1::{DirtyFiles, HoldRequest, LeaseRequest, Recall, RecallState};
use forebay_types::{
    Code, Details, FileRef, Fingerprint, Ino, Name, Op, SCRATCH_PREFIX, ScratchContent, WorkerId,
};
use std::{
    cell::{Cell, RefCell},
    time::Duration,
};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Through,
    Back,
    /// Its node is lost after a sync, and another worker uploads the file.
    Orphan,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    Closed,
    Lost,
    Done,
}

struct Writer<'a> {
    cluster: &'a Cluster,
    holder: u64,
    dir: Ino,
    bytes: Bytes,
    stage: Cell<Stage>,
    /// Each with whether it found the file open, which then waits for its end.
    recalls: RefCell<Vec<(Recall, bool)>>,
    may_have_moved: Cell<bool>,
}

/// Sets `acknowledged` when the close returns. `Stale`: the file has the name of a conflict.
pub(crate) async fn write(
    cluster: &Cluster,
    (path, version): (&str, &str),
    mode: Mode,
    acknowledged: &mut Option<Duration>,
) -> Result<()> {
    let ((dir, name), holder) = (cluster.place(path).await?, fastrand::u64(1..));
    let file = cluster
        .call(async |term| {
            let namespace = &term.context.namespace;
            if let Some(attr) = namespace.meta().lookup(dir, &name)? {
                namespace.is_current(attr.ino, false).await?;
            }
            term.context
                .through
                .leases
                .grant(LeaseRequest { holder, serial: 1 }, dir)?;
            match namespace.meta().lookup(dir, &name)? {
                Some(attr) => namespace.file_to_write(attr.ino, false),
                None => namespace.new_file(dir, &name),
            }
        })
        .await?;
    let writer = Writer {
        cluster,
        holder,
        dir,
        bytes: version.to_owned().into(),
        stage: Cell::new(Stage::Open),
        recalls: RefCell::default(),
        may_have_moved: Cell::new(false),
    };
    let closed = async {
        let closed = writer.close(file, name, mode, acknowledged).await;
        writer.stage.set(Stage::Done);
        closed
    };
    let closed = futures::join!(closed, writer.hold()).0;
    cluster.flush().await.and(closed)
}

impl Writer<'_> {
    async fn hold(&self) {
        while self.stage.get() != Stage::Lost {
            let is_done = self.stage.get() == Stage::Done;
            let state = |(recall, is_open): &(Recall, bool)| RecallState {
                id: recall.id,
                is_answered: *is_open || is_done || Bug::RecallsAreIgnored.is_planted(),
                is_writing: *is_open,
            };
            let report = HoldRequest {
                holder: self.holder,
                serial: 1,
                dirs: Vec::from_iter((!is_done).then_some(self.dir.0)),
                recalls: self.recalls.borrow().iter().map(state).collect(),
            };
            let response = self
                .cluster
                .call(async |term| Ok(term.context.through.leases.hold(report.clone()).await))
                .await
                .unwrap();
            if is_done && response.recalls.is_empty() {
                return;
            }
            self.may_have_moved
                .update(|may| may || response.has_lapsed || !response.recalls.is_empty());
            let before = self.recalls.take();
            let known = |recall: Recall| {
                let is_open =
                    self.stage.get() == Stage::Open || before.contains(&(recall.clone(), true));
                (recall, is_open)
            };
            self.recalls
                .replace(response.recalls.into_iter().map(known).collect());
        }
    }

    async fn close(
        &self,
        mut file: FileRef,
        name: Name,
        mode: Mode,
        acknowledged: &mut Option<Duration>,
    ) -> Result<()> {
        up_to(if one_in(4) { 2_000 } else { 50 }).await;
        let mut replaces = (file.id.ino != Ino(0)).then(|| file.fingerprint.clone());
        self.stage.set(Stage::Closed);
        while self.recalls.borrow().iter().any(|(_, is_open)| *is_open) {
            up_to(100).await;
        }
        self.follow(&mut file, &name, &mut replaces)?;
        let closed = match mode {
            Mode::Through => self.commit(&mut file, name, replaces, mode).await,
            Mode::Back => self.publish_held(&file, name, replaces).await,
            Mode::Orphan => {
                *acknowledged = Some(now());
                self.store_orphan(file, name, replaces).await
            }
        };
        if closed
            .as_ref()
            .err()
            .is_none_or(|it| it.code == Code::Stale)
        {
            acknowledged.get_or_insert_with(now);
        }
        closed
    }

    async fn publish_held(
        &self,
        file: &FileRef,
        name: Name,
        replaces: Option<Fingerprint>,
    ) -> Result<()> {
        let content = ScratchContent {
            worker: WorkerId(1),
            mount: file.mount,
            id: self.holder,
        };
        let held = &self.cluster.fleet.held;
        held.lock().insert(content.id, self.bytes.clone());
        let publish = async |name, replaces, base: Ino| {
            let content = content.fingerprint(self.bytes.len() as u64);
            let op = self.publication(name, content, replaces, SCRATCH_PREFIX.into());
            let origin = Origin {
                holder: self.holder,
                base: base.0,
                ..Origin::default()
            };
            self.cluster.apply_as(op, origin).await
        };
        match publish(name.clone(), replaces, file.id.ino).await {
            Err(error) if error.code == Code::AlreadyExists => {
                let beside = Name::new([name.as_bytes(), b".conflict-", &self.bytes].concat())?;
                publish(beside, None, Ino(0)).await?;
                Err(Error::new(Code::Stale, error.message))
            }
            published => published,
        }
    }

    fn publication(
        &self,
        name: Name,
        content: Fingerprint,
        replaces: Option<Fingerprint>,
        key: Bytes,
    ) -> Op {
        Op::Publish {
            parent: self.dir,
            name,
            access: ACCESS,
            content,
            mtime_ns: now_ns(),
            details: Details::default(),
            replaces,
            key: Some(key),
        }
    }

    async fn store_orphan(
        &self,
        mut file: FileRef,
        name: Name,
        mut replaces: Option<Fingerprint>,
    ) -> Result<()> {
        let files = DirtyFiles {
            prefix: file.key.slice(..file.key.len() - name.as_bytes().len()),
            files: 1,
            oldest_ns: now_ns(),
            newest_ns: now_ns(),
            ..DirtyFiles::default()
        };
        let dirty = &self.cluster.fleet.dirty;
        dirty.lock().insert(self.holder, (file.mount, files));
        trace(&format!("{} is dirty", self.bytes.escape_ascii()));
        self.stage.set(Stage::Lost);
        sleep(Duration::from_secs(20)).await;
        loop {
            let stored = async {
                self.locate(&mut file, &name, &mut replaces).await?;
                let mut file = file.clone();
                let replaces = replaces.clone();
                self.commit(&mut file, name.clone(), replaces, Mode::Orphan)
                    .await
            };
            match stored.await {
                Err(error) if error.code.is_transient() || error.code == Code::Unconfirmed => {
                    up_to(1_000).await;
                }
                stored => {
                    dirty.lock().remove(&self.holder);
                    return stored;
                }
            }
        }
    }

    /// Asks the leader for the key of an orphan, and for the version that it replaces.
    async fn locate(
        &self,
        file: &mut FileRef,
        name: &Name,
        replaces: &mut Option<Fingerprint>,
    ) -> Result<()> {
        let locate = async |term: &Term| {
            let meta = term.context.namespace.meta();
            let mut key = file.key.clone();
            if let Some(dir) = meta.dir_state(self.dir)?
                && meta.path(self.dir)?.is_some()
            {
                term.context.namespace.require_renamed(self.dir)?;
                key = [&dir.prefix, name.as_bytes()].concat().into();
            }
            term.context.through.flush_key(file.mount, &key).await?;
            let is_continued = meta.parent(file.id.ino)? == Some((self.dir, name.clone()));
            let base = meta.file_ref(file.id.ino)?.filter(|_| is_continued);
            Ok((key, base.map(|it| it.fingerprint)))
        };
        let (key, base) = self.cluster.call(locate).await?;
        file.key = key;
        *replaces = base.or(replaces.take());
        Ok(())
    }

    /// Takes the key that the file has after the rename of a directory.
    fn follow(
        &self,
        file: &mut FileRef,
        name: &Name,
        replaces: &mut Option<Fingerprint>,
    ) -> Result<()> {
        let meta = self.cluster.meta();
        if self.may_have_moved.take()
            && meta.loss().is_none()
            && let Some(dir) = meta.dir_state(self.dir)?
            && !file.key.starts_with(&dir.prefix)
        {
            file.key = [&dir.prefix, name.as_bytes()].concat().into();
            *replaces = meta.file_ref(file.id.ino)?.map(|moved| moved.fingerprint);
        }
        Ok(())
    }

    async fn commit(
        &self,
        file: &mut FileRef,
        mut name: Name,
        mut replaces: Option<Fingerprint>,
        mode: Mode,
    ) -> Result<()> {
        let mut uploads = Uploads::default();
        let mut conflict = Ok(());
        loop {
            let since = self.cluster.meta().applied();
            let to = (file.mount, &file.key[..]);
            let upload = self
                .cluster
                .fleet
                .upload(to, self.bytes.clone(), replaces.clone());
            let content = match upload.await {
                Err(error) if error.code == Code::Stale && conflict.is_ok() => {
                    let suffix = [b".conflict-", &self.bytes[..]].concat();
                    (file.key, name) = (
                        [&file.key, &suffix[..]].concat().into(),
                        Name::new([name.as_bytes(), &suffix].concat())?,
                    );
                    (replaces, conflict) = (None, Err(error));
                    continue;
                }
                content => content?,
            };
            let published = if mode == Mode::Orphan {
                self.cluster
                    .call(async |term| {
                        let orphan = Publish::Orphan {
                            place: (self.dir, &name),
                            key: (file.mount, &file.key),
                            content: &content,
                        };
                        term.context.through.submit(Intent::Publish(orphan)).await?;
                        term.context
                            .namespace
                            .sync()
                            .compare_name(self.dir, &name)
                            .await
                            .map(drop)
                    })
                    .await
            } else {
                let op =
                    self.publication(name.clone(), content, replaces.clone(), file.key.clone());
                self.cluster.apply(op, since).await
            };
            match published {
                Err(error)
                    if error.code == Code::Unconfirmed
                        && Bug::UploadsAreNotRepeated.is_planted() =>
                {
                    return conflict;
                }
                Err(error) if uploads.repeats(error.code) => {}
                // The session has ended with a restore.
                Err(error) if error.code == Code::Stale => {
                    return Err(Error {
                        code: Code::Internal,
                        ..error
                    });
                }
                published => return published.and(conflict),
            }
        }
    }
}
