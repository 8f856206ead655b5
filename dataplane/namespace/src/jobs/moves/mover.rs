//! Moves one object. Each step is recorded before the next one depends on it, so any leader can go on.

use super::{
    plan::{Action, DUE, Otherwise, Standing, action},
    route::Route,
};
use crate::{
    change::{self, Anchor, Claim, CopyPermit, Earlier, Held, Intent, WriteThrough, replacing},
    error::{Error, Result},
    jobs::copy::crew::{Crew, stored},
    paths::segments,
    stores::check_copied_key,
};
use bytes::Bytes;
use forebay_meta::{Command, Relocate, Relocation, RelocationState};
use forebay_proto::v1::{CopyTask, MoveStatus, copy_task::Store};
use forebay_types::{Code, FileRef, Fingerprint, Ino, Name, Side};
use forebay_ufs::{Object, on_disk};
use futures::FutureExt as _;
use parking_lot::Mutex;

pub(super) struct Mover<'a> {
    pub(super) route: &'a Route<'a>,
    pub(super) through: &'a WriteThrough,
    pub(super) crew: Crew<'a>,
    pub(super) status: &'a Mutex<MoveStatus>,
    pub(super) anchor: Anchor,
}

/// An object of the source, and what the tree has under its key.
#[derive(Clone)]
struct Subject {
    source: Object,
    place: (Ino, Name),
    file: FileRef,
}

fn changed() -> Error {
    Error::new(Code::Stale, "it changes all the time")
}

fn on_wire(side: Side) -> i32 {
    match side {
        Side::Primary => Store::Primary.into(),
        Side::Secondary => Store::Secondary.into(),
    }
}

impl Mover<'_> {
    pub(super) async fn attempt(&self, listed: &Object, is_first: bool) -> Result<()> {
        let route = self.route;
        let to = self.route.policy.to;
        // Either store may have an upload whose publication waits for an earlier request.
        let requests = Earlier::Requests((route.mount, &listed.key));
        let has_waited = self.through.wait_for(requests).await;
        let source = if is_first && !has_waited {
            listed.clone()
        } else {
            match route.source()?.stat(&listed.key).await {
                Err(error) if error.code == Code::NotFound => return Ok(()),
                found => found?,
            }
        };
        if ![Standing::Wanted, DUE].contains(&route.standing(&source)?) {
            return Ok(());
        }

        let subject = self.find(source, !is_first).await?;
        let Object {
            key, fingerprint, ..
        } = &subject.source;
        let target = route.target()?.version(key).await?;
        if ![Some(fingerprint), target.as_ref()].contains(&Some(&subject.file.fingerprint)) {
            return Err(changed());
        }
        match (
            action(
                to,
                fingerprint,
                target.as_ref(),
                route.record(key)?.as_ref(),
            ),
            target,
        ) {
            (Action::Release, _) => {}
            (Action::Compare(otherwise), Some(target)) => {
                self.compare(&subject, target, otherwise).await?;
            }
            (_, target) => self.copy(&subject, target).await?,
        }
        if route.standing(&subject.source)? == DUE {
            self.delete(&subject).await?;
        }
        Ok(())
    }

    /// Finds an object in the tree, which gets it if necessary. `is_doubted`: what the tree has may be outdated.
    async fn find(&self, source: Object, is_doubted: bool) -> Result<Subject> {
        let namespace = &self.route.context.namespace;
        let hidden = || {
            Error::new(
                Code::InvalidArgument,
                "no file of the mount has this key: see 'forebay fs problems'",
            )
        };
        if source
            .key
            .split(|byte| *byte == b'/')
            .any(|name| Name::new(name.to_vec()).is_err())
        {
            return Err(hidden());
        }
        let mut at = Ino::ROOT;
        let mut place = None;
        for name in segments(&self.route.path(&source.key))? {
            if namespace.meta().lookup(at, &name)?.is_none()
                && namespace.lookup(at, &name).await?.0.is_none()
            {
                namespace.sync().compare_name(at, &name).await?;
            }
            let found = namespace.meta().lookup(at, &name)?.ok_or_else(changed)?;
            (at, place) = (found.ino, Some((at, name)));
        }
        let place = place.ok_or_else(hidden)?;
        if is_doubted {
            namespace.sync().compare_name(place.0, &place.1).await?;
        }
        let found = namespace
            .meta()
            .lookup(place.0, &place.1)?
            .ok_or_else(changed)?;
        let file = namespace.meta().file_ref(found.ino)?;
        let file = file
            .filter(|file| file.mount == self.route.mount)
            .ok_or_else(hidden)?;
        Ok(Subject {
            source,
            place,
            file,
        })
    }

    /// Keeps deletions and renames of the file out. Fails if one has come first.
    async fn permit(&self, subject: &Subject) -> Result<CopyPermit<'_>> {
        let (dir, name) = &subject.place;
        let held = self.through.hold(Claim::removal((*dir, name))).await?;
        let now = self.through.file(*dir, name)?;
        if now.is_none_or(|now| now.id != subject.file.id || now.key != subject.source.key) {
            return Err(changed());
        }
        held.permit_move((self.route.mount, &subject.source.key))
            .await
    }

    async fn hold_key(&self, subject: &Subject) -> Result<Held<'_>> {
        let key = Claim::Key(self.route.mount, subject.source.key.clone());
        self.through.hold(key).await
    }

    /// The task that copies a version of the subject's key in the store `from` to the target store.
    fn task(
        &self,
        subject: &Subject,
        (from, version): (Side, &Fingerprint),
        key: Bytes,
        replaces: Option<Fingerprint>,
    ) -> CopyTask {
        let source = FileRef::new(
            subject.file.id,
            self.route.mount,
            subject.source.key.clone(),
            version.clone(),
        );
        CopyTask {
            source: Some(source.into()),
            source_store: on_wire(from),
            mount: self.route.mount.0,
            store: on_wire(self.route.policy.to),
            key,
            replaces: replaces.map(Into::into),
            ..CopyTask::default()
        }
    }

    /// The task that copies the subject's source to the target store, under the source's own key.
    fn own_task(&self, subject: &Subject, replaces: Option<Fingerprint>) -> CopyTask {
        let from = (self.route.policy.to.other(), &subject.source.fingerprint);
        self.task(subject, from, subject.source.key.clone(), replaces)
    }

    async fn record(
        &self,
        subject: &Subject,
        state: RelocationState,
        shows_copy: bool,
    ) -> Result<()> {
        let change = Relocate {
            mount: self.route.mount,
            key: subject.source.key.clone(),
            place: subject.place.clone(),
            row: Relocation {
                to: self.route.policy.to,
                source: subject.source.fingerprint.clone(),
                state,
            },
            shows_copy,
        };
        self.route
            .context
            .journal
            .propose(Command::Relocate(Box::new(change)))
            .await
            .map(drop)
    }

    async fn record_copy(
        &self,
        subject: &Subject,
        copy: Fingerprint,
        shows_copy: bool,
    ) -> Result<()> {
        let size = copy.size;
        self.record(
            subject,
            RelocationState::Copied {
                copy,
                since_ns: self.route.context.journal.now_ns(),
            },
            shows_copy,
        )
        .await?;
        let status = &mut *self.status.lock();
        (status.files_copied, status.bytes_copied) =
            (status.files_copied + 1, status.bytes_copied + size);
        (status.files_left, status.bytes_left) = (
            status.files_left.saturating_sub(1),
            status.bytes_left.saturating_sub(size),
        );
        status.sources_kept += 1;
        Ok(())
    }

    async fn refresh(&self, dir: Ino, name: &Name) -> Result<()> {
        self.route
            .context
            .namespace
            .sync()
            .compare_name(dir, name)
            .await
            .map(drop)
    }

    /// Fails if a copy under this key would also have another one.
    async fn require_unlinked(&self, key: &[u8]) -> Result<()> {
        let links = on_disk::links(&*self.route.target()?, key).await?;
        match links
            .iter()
            .find(|link| link.key.len() < key.len() && link.target.is_some())
        {
            Some(link) => Err(Error::new(
                Code::InvalidArgument,
                format!(
                    "'{}' is a link to another directory of the target: remove the link",
                    link.key.escape_ascii()
                ),
            )),
            None => Ok(()),
        }
    }

    async fn copy(&self, subject: &Subject, replaces: Option<Fingerprint>) -> Result<()> {
        let target = self.route.target()?;
        check_copied_key(&*target, &subject.source.key)?;
        self.require_unlinked(&subject.source.key).await?;
        self.anchor.require_mounted(&*target).await?;
        let is_shown = self.route.policy.to == Side::Primary;
        let is_new = replaces.is_none();
        let gate = async {
            let permit = self.permit(subject).await?;
            match replaces.clone() {
                None => {
                    self.record(subject, RelocationState::Copying, false)
                        .await?;
                }
                // The record has to keep saying that the target is an outdated copy.
                Some(_) if is_shown => {}
                Some(copy) => {
                    let mut pending = subject.clone();
                    pending.source.fingerprint = replacing(subject.source.fingerprint.size);
                    self.record(
                        &pending,
                        RelocationState::Copied { copy, since_ns: 0 },
                        false,
                    )
                    .await?;
                }
            }
            Ok(permit)
        };
        let copied = self
            .crew
            .run(self.own_task(subject, replaces.clone()), Some(gate.boxed()))
            .await;
        if is_shown
            && copied
                .as_ref()
                .is_err_and(|error| error.code == Code::Stale)
        {
            // What the target has is a program's, and no damaged copy.
            let _held = self.hold_key(subject).await?;
            let key = &subject.source.key;
            if self
                .route
                .record(key)?
                .is_some_and(|it| it.state == RelocationState::Copying)
            {
                self.route.forget(vec![key.clone()]).await?;
            }
        }
        let (copy, permit) = copied?;
        self.record_copy(subject, stored(copy)?, is_shown).await?;
        drop(permit);
        if is_shown && !is_new {
            self.refresh(subject.place.0, &subject.place.1).await?;
        }
        Ok(())
    }

    async fn compare(
        &self,
        subject: &Subject,
        target: Fingerprint,
        otherwise: Otherwise,
    ) -> Result<()> {
        let route = self.route;
        if self
            .crew
            .compare(self.own_task(subject, Some(target.clone())))
            .await?
        {
            return self
                .record_copy(subject, target, route.policy.to == Side::Primary)
                .await;
        }
        // An operation that is under way may explain the difference.
        self.hold_key(subject).await?;
        if self
            .through
            .file(subject.place.0, &subject.place.1)?
            .is_none_or(|now| now.id != subject.file.id)
        {
            return Err(changed());
        }
        match (otherwise, route.policy.to) {
            (Otherwise::Hide, _) => {
                self.record(subject, RelocationState::Hidden, false).await?;
                self.refresh(subject.place.0, &subject.place.1).await
            }
            (Otherwise::Replace, _) => self.copy(subject, Some(target)).await,
            (Otherwise::KeepBoth, Side::Primary) => {
                let copy = self
                    .keep_beside(subject, &subject.source.fingerprint)
                    .await?;
                self.record_copy(subject, copy, false).await
            }
            (Otherwise::KeepBoth, Side::Secondary) => {
                self.keep_beside(subject, &target).await?;
                self.copy(subject, Some(target)).await
            }
        }
    }

    /// Copies the version of the secondary store to a conflict name in the target store.
    async fn keep_beside(&self, subject: &Subject, version: &Fingerprint) -> Result<Fingerprint> {
        self.require_unlinked(&subject.source.key).await?;
        let context = &self.route.context;
        let (dir, own) = &subject.place;
        let is_in_table = context.namespace.sync().prefix_of_table(*dir)?.is_some();
        let name = own.conflict_copy(context.journal.now_ns(), is_in_table);
        let prefix = &subject.source.key[..subject.source.key.len() - own.as_bytes().len()];
        let key = Bytes::from([prefix, name.as_bytes()].concat());
        let copy = self
            .crew
            .copy(self.task(subject, (Side::Secondary, version), key.clone(), None))
            .await?;
        tracing::warn!(kept = %key.escape_ascii(), "the two stores have different versions of a file: both are kept");
        self.refresh(subject.place.0, &name).await?;
        Ok(copy)
    }

    async fn delete(&self, subject: &Subject) -> Result<()> {
        let (
            route,
            Object {
                key, fingerprint, ..
            },
        ) = (self.route, &subject.source);
        let place = (subject.place.0, &subject.place.1);
        self.through
            .wait_for(Earlier::Requests((route.mount, key)))
            .await;
        let held = self.through.hold(Claim::removal(place)).await?;
        route.submit(change::Relocate::Enter).await?;
        let target = route.target()?.version(key).await?;
        let record = route.record(key)?.ok_or_else(changed)?;
        if action(route.policy.to, fingerprint, target.as_ref(), Some(&record)) != Action::Release {
            return Err(changed());
        }
        self.anchor
            .require_own(
                (&*route.target()?, key),
                &target.ok_or_else(changed)?,
                fingerprint,
            )
            .await?;
        let release = change::Relocate::Release(place, route.policy.to.other(), &subject.source);
        held.submit(Intent::Relocate(route.mount, release)).await?;
        if route.policy.to == Side::Secondary {
            self.record(subject, record.state, true).await?;
        }
        let status = &mut *self.status.lock();
        status.sources_kept = status.sources_kept.saturating_sub(1);
        Ok(())
    }
}
