//! Carries out `chmod` and `chown` in an under store that has modes and owners.

use super::{WriteThrough, claim::Claim, operations::contended};
use crate::{error::Result, reserved::require_renamed};
use forebay_meta::{Command, Reply};
use forebay_types::{AccessChange, Code, Ino, Level, MountId, Op, RequestId, SetAttr};
use forebay_ufs_spec::has_file_system;
use futures::future::OptionFuture;

impl WriteThrough {
    /// The mount whose store gets a mode or owner from an operation.
    pub(super) fn mount_of_access(&self, op: &Op) -> Option<MountId> {
        let Op::SetAttr { ino, set } = op else {
            return None;
        };
        if AccessChange::from(*set) == AccessChange::default()
            || self.meta.level() < Level::STORED_ACCESS
        {
            return None;
        }
        let mount = match self.meta.dir_state(*ino).ok()? {
            Some(dir) => dir.mount?,
            None => self.meta.file_ref(*ino).ok()??.mount,
        };
        let spec = self.meta.mount(mount)?.spec;
        (spec.is_writable() && has_file_system(&spec)).then_some(mount)
    }

    pub(super) async fn change_access(
        &self,
        request: RequestId,
        mount: MountId,
        ino: Ino,
        set: SetAttr,
    ) -> Result<Reply> {
        let unchanged = || Command::Op(Op::SetAttr { ino, set });
        let (place, _held) = loop {
            let place = self.meta.parent(ino)?;
            let claim = place
                .clone()
                .map_or(Claim::Nothing, |(dir, name)| Claim::Name(dir, name));
            let held = self.hold(claim).await?;
            // Otherwise a rename has come first.
            if self.meta.parent(ino)? == place {
                break (place, held);
            }
        };
        // A comparison would take the new version of a file for other content.
        let paused = OptionFuture::from(place.as_ref().map(|(dir, _)| self.sync.pause(*dir))).await;
        self.journal.barrier().await?;
        if !self.meta.is_first(&request)? || self.meta.path(ino)?.is_none() {
            return self.commit(request, unchanged()).await;
        }
        let (key, version) = match self.meta.file_ref(ino)? {
            Some(file) => (file.key, Some(file.fingerprint)),
            None => (self.directory(ino)?.prefix, None),
        };
        require_renamed(&self.meta, Some(mount), &key)?;
        let changed = self
            .runner
            .change_access((mount, &key), version.as_ref(), set.into());
        let command = match (changed.await, place) {
            (Err(error), Some((dir, name)))
                if matches!(error.code, Code::Stale | Code::NotFound) =>
            {
                drop(paused);
                self.sync.compare_surprising(dir, &name).await?;
                if self.meta.path(ino)?.is_some() {
                    return Err(contended(&name));
                }
                // The journal refuses it, and the client looks the name up again.
                unchanged()
            }
            (changed, _) => {
                let changed = changed?;
                Command::ChangedAccess {
                    ino,
                    set,
                    stored: changed.access,
                    content: changed.version.map(Box::new),
                }
            }
        };
        self.commit(request, command).await
    }
}
