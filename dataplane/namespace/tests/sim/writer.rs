//! A volume that writes one file: it takes a lease, answers recalls, uploads and publishes.

use crate::{
    bugs::Bug,
    chance::{now, now_ns, one_in, trace, up_to},
    cluster::Cluster,
    users::ACCESS,
    workers::read,
};
use bytes::Bytes;
use forebay_client::commit::{Uploads, after_move};
use forebay_namespace::{
    change::{Intent, Publish},
    error::{Error, Result},
};
use forebay_proto::v1::{DirtyFiles, HoldRequest, LeaseRequest, Recall, RecallState};
use forebay_types::{Code, Details, FileRef, Fingerprint, Ino, Name, Op, Side};
use forebay_ufs::NewObject;
use std::{
    cell::{Cell, RefCell},
    time::Duration,
};
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Through,
    Back,
    /// Its node is lost after the close, and another worker uploads the file.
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
                Some(attr) => namespace.file_to_write(attr.ino),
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
    futures::join!(closed, writer.hold()).0
}

impl Writer<'_> {
    async fn hold(&self) {
        while self.stage.get() != Stage::Lost {
            let is_done = self.stage.get() == Stage::Done;
            let state = |(recall, is_open): &(Recall, bool)| RecallState {
                id: recall.id,
                is_answered: *is_open || is_done || Bug::RecallsAreIgnored.is_planted(),
                is_writing: *is_open,
                error: String::new(),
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
        let dirty = &self.cluster.fleet.dirty;
        if mode != Mode::Through {
            let prefix = file.key.slice(..file.key.len() - name.as_bytes().len());
            dirty.lock().insert(
                self.holder,
                (
                    file.mount,
                    DirtyFiles {
                        prefix,
                        files: 1,
                        oldest_ns: now_ns(),
                        newest_ns: now_ns(),
                        ..DirtyFiles::default()
                    },
                ),
            );
            *acknowledged = Some(now());
            trace(&format!("{} is dirty", self.bytes.escape_ascii()));
            if mode == Mode::Orphan {
                self.stage.set(Stage::Lost);
                sleep(Duration::from_secs(20)).await;
            }
            for _ in 0..30 {
                if self.recalls.borrow().is_empty() {
                    up_to(200).await;
                }
            }
            self.follow(&mut file, &name, &mut replaces)?;
        }
        loop {
            match self
                .commit(&mut file.clone(), name.clone(), replaces.clone(), mode)
                .await
            {
                Err(error)
                    if mode != Mode::Through
                        && (error.code.is_transient() || error.code == Code::Unconfirmed) =>
                {
                    up_to(1_000).await;
                }
                // "The rename of a directory is no single step": it is uploaded, and a volume reports it as a problem.
                Err(error) if error.code == Code::NotFound && self.cluster.has_cut_rename.get() => {
                    dirty.lock().remove(&self.holder);
                    return Err(error);
                }
                // It stays dirty.
                Err(error) if error.code != Code::Stale => return Err(error),
                committed => {
                    dirty.lock().remove(&self.holder);
                    acknowledged.get_or_insert_with(now);
                    return committed;
                }
            }
        }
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
        let (mut uploads, mut conflict) = (Uploads::default(), Ok(()));
        loop {
            let since = self.cluster.meta().applied();
            let content = match self.upload(file, replaces.clone()).await {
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
                self.cluster
                    .apply(
                        Op::Publish {
                            parent: self.dir,
                            name: name.clone(),
                            access: ACCESS,
                            content,
                            mtime_ns: now_ns(),
                            details: Details::default(),
                            replaces: replaces.clone(),
                            key: Some(file.key.clone()),
                        },
                        since,
                    )
                    .await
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

    /// As a worker does it.
    async fn upload(
        &self,
        FileRef { mount, key, .. }: &FileRef,
        mut replaces: Option<Fingerprint>,
    ) -> Result<Fingerprint> {
        let store = self.cluster.fleet.store(*mount);
        for _ in 0..3 {
            match store
                .writer()
                .unwrap()
                .put(NewObject::new(
                    key,
                    self.bytes.clone(),
                    &replaces.clone().into(),
                ))
                .await
            {
                Err(error) if error.code == Code::Stale => {}
                stored => return Ok(stored?.content),
            }
            let Some(now) = store.version(key).await? else {
                break;
            };
            if read(&*store, key, &now)
                .await
                .is_ok_and(|found| found == self.bytes)
            {
                return Ok(now);
            }
            let Some(old) = replaces.filter(|_| store.side(Side::Secondary).is_some()) else {
                break;
            };
            let Some(now) = store.version(key).await? else {
                break;
            };
            replaces = Some(after_move(
                &old,
                now,
                self.cluster
                    .call(async |term| term.context.through.last_move(*mount, key).await)
                    .await?,
            ));
        }
        Err(Error::new(
            Code::Stale,
            "another program has changed the file",
        ))
    }
}
