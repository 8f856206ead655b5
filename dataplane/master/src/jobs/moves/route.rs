//! The source and the target of a move, and what is recorded about their objects.

use super::plan::{DUE, Standing, standing};
use crate::{
    access::node::join,
    error::{Error, Result, blocking},
    jobs::context::JobContext,
    namespace::{mounts::Mounts, sync::events::require_outside_feed, tree::segments},
    raft::proposer::now_ns,
};
use bytes::Bytes;
use forebay_meta::{Command, Relocation, RelocationState};
use forebay_proto::v1::MoveStatus;
use forebay_types::{Code, Ino, MountId, MovePolicy, Side};
use forebay_ufs::{Depth, Object, UnderStore};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use std::{future::ready, sync::Arc, time::Duration};

/// Records in one command.
pub(super) const BATCH: usize = 1_000;

pub(super) struct Route<'a> {
    pub(super) context: &'a JobContext,
    pub(super) mounts: &'a Mounts,
    pub(super) mount: MountId,
    pub(super) policy: &'a MovePolicy,
}

/// What a listing of the source has found.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) status: MoveStatus,
    /// When the next source is due for deletion.
    pub(super) next_due: Option<Duration>,
}

impl Route<'_> {
    /// Looked up each time, because credentials are renewed during a long move.
    fn store(&self, side: Side) -> Result<Arc<dyn UnderStore>> {
        let gone = || Error::new(Code::Cancelled, "the mount has lost its secondary store");
        self.mounts
            .store(self.mount)?
            .side(side)
            .cloned()
            .ok_or_else(gone)
    }

    pub(super) fn source(&self) -> Result<Arc<dyn UnderStore>> {
        self.store(self.policy.to.other())
    }

    pub(super) fn target(&self) -> Result<Arc<dyn UnderStore>> {
        self.store(self.policy.to)
    }

    /// The path of a key in the tree.
    pub(super) fn path(&self, key: &[u8]) -> Bytes {
        join(self.mounts.path(self.mount).unwrap_or_default().into(), key).into()
    }

    pub(super) fn record(&self, key: &[u8]) -> Result<Option<Relocation>> {
        let record = self.context.namespace.meta().relocation(self.mount, key)?;
        Ok(record.filter(|record| record.to == self.policy.to))
    }

    pub(super) fn standing(&self, source: &Object) -> Result<Standing> {
        Ok(standing(
            self.policy,
            source,
            self.record(&source.key)?.as_ref(),
            now_ns(),
        ))
    }

    /// The objects of the source, without the markers of directories and the change feed.
    pub(super) fn objects(&self) -> Result<BoxStream<'static, Result<Object>>> {
        let (meta, mount) = (self.context.namespace.meta().clone(), Some(self.mount));
        let pages = self
            .source()?
            .list(b"", Depth::Recursive)
            .map_err(Error::from);
        let objects = pages
            .map_ok(|page| stream::iter(page.objects).map(Ok))
            .try_flatten();
        let files = objects.try_filter(
            move |Object {
                      key, fingerprint, ..
                  }| {
                let is_marker =
                    key.last().is_none_or(|last| *last == b'/') && fingerprint.size == 0;
                ready(
                    !is_marker
                        && require_outside_feed(&meta, mount, &[key, &b"/"[..]].concat()).is_ok(),
                )
            },
        );
        Ok(files.boxed())
    }

    pub(super) async fn survey(&self) -> Result<Survey> {
        let (mut survey, mut objects) = (Survey::default(), self.objects()?);
        let status = &mut survey.status;
        status.to = self.policy.to.to_string();
        while let Some(object) = objects.try_next().await? {
            match self.standing(&object)? {
                Standing::Ignored => {}
                Standing::Hidden => status.files_hidden += 1,
                Standing::Wanted => {
                    status.files_left += 1;
                    status.bytes_left += object.fingerprint.size;
                }
                copied @ Standing::Copied(due) => {
                    status.sources_kept += 1;
                    status.sources_due += u64::from(copied == DUE);
                    survey.next_due = survey.next_due.into_iter().chain(due).min();
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(survey)
    }

    pub(super) async fn forget(&self, keys: Vec<Bytes>) -> Result<()> {
        if !keys.is_empty() {
            let mount = self.mount;
            self.context
                .proposer
                .propose(Command::ForgetRelocations { mount, keys })
                .await?;
        }
        Ok(())
    }

    /// Forgets the records of files that were removed, and of copies whose source was.
    pub(super) async fn tidy(&self) -> Result<()> {
        let mut after = Bytes::new();
        loop {
            let (meta, mount) = (self.context.namespace.meta().clone(), self.mount);
            let rows = blocking(move || meta.relocations(mount, &after, BATCH)).await??;
            let Some((last, _)) = rows.last() else {
                return Ok(());
            };
            after = last.clone();
            let mut obsolete = Vec::new();
            for (key, row) in rows {
                if !self.is_in_tree(&key)?
                    || row.state == RelocationState::Copying
                        && self.source()?.version(&key).await?.is_none()
                {
                    obsolete.push(key);
                }
            }
            self.forget(obsolete).await?;
        }
    }

    fn is_in_tree(&self, key: &[u8]) -> Result<bool> {
        let mut at = Ino::ROOT;
        for name in segments(&self.path(key))? {
            let Some(found) = self.context.namespace.meta().lookup(at, &name)? else {
                return Ok(false);
            };
            at = found.ino;
        }
        Ok(true)
    }
}
