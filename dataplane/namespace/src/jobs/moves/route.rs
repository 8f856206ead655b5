//! The source and the target of a move, and what is recorded about their objects.

use super::plan::{DUE, Standing, standing};
use crate::{
    change::{Earlier, Intent, Relocate},
    error::{Error, Result, blocking},
    jobs::{Context, table::Job},
    paths::{join, segments},
    reserved::{require_outside_feed, require_renamed},
    stores::drops,
};
use bytes::Bytes;
use forebay_meta::{Command, Relocation, RelocationState};
use forebay_proto::v1::MoveStatus;
use forebay_types::{Ino, MountId, MovePolicy};
use forebay_ufs::{Depth, Detail, Object, UnderStore, on_disk};
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use std::{collections::HashSet, future::ready, sync::Arc, time::Duration};

/// Objects that a survey looks at at the same time.
const PARALLEL: usize = 32;

/// Hidden objects that a survey names.
const NAMED_HIDDEN: usize = 100;

/// Records in one command.
pub(super) const BATCH: usize = 1_000;

pub(super) struct Route<'a> {
    pub(super) context: &'a Context,
    /// The symbolic links of the source, and what they lead to.
    pub(super) linked: HashSet<Bytes>,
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
    pub(super) fn source(&self) -> Result<Arc<dyn UnderStore>> {
        self.context.mounts.side(self.mount, self.policy.to.other())
    }

    pub(super) fn target(&self) -> Result<Arc<dyn UnderStore>> {
        self.context.mounts.side(self.mount, self.policy.to)
    }

    pub(super) async fn submit(&self, step: Relocate<'_>) -> Result<()> {
        let intent = Intent::Relocate(self.mount, step);
        self.context.through.submit(intent).await.map(drop)
    }

    /// The path of a key in the tree.
    pub(super) fn path(&self, key: &[u8]) -> Bytes {
        join(
            self.context
                .mounts
                .path(self.mount)
                .unwrap_or_default()
                .into(),
            key,
        )
        .into()
    }

    pub(super) fn record(&self, key: &[u8]) -> Result<Option<Relocation>> {
        let record = self.context.namespace.meta().relocation(self.mount, key)?;
        Ok(record.filter(|record| record.to == self.policy.to))
    }

    /// To be called before sources are deleted.
    pub(super) async fn find_links(&mut self) -> Result<()> {
        self.linked.clear();
        if self.policy.delete_source_after.is_some() {
            for link in on_disk::links(&*self.source()?, b"").await? {
                let target = link.target.filter(|_| link.is_listed);
                self.linked.extend(target.into_iter().chain([link.key]));
            }
        }
        Ok(())
    }

    pub(super) fn standing(&self, source: &Object) -> Result<Standing> {
        let key = &source.key;
        let is_linked = || {
            (1..=key.len()).any(|end| {
                key.get(end).is_none_or(|byte| *byte == b'/') && self.linked.contains(&key[..end])
            })
        };
        Ok(
            match standing(
                self.policy,
                source,
                self.record(key)?.as_ref(),
                self.context.journal.now_ns(),
            ) {
                // Its deletion would take other names with it.
                Standing::Copied(_) if is_linked() => Standing::Copied(None),
                standing => standing,
            },
        )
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

    /// Its standing by what the target has, whatever is recorded.
    async fn verify(&self, source: &Object, dry_run: Option<&Job>) -> Result<Standing> {
        let (mut found, target) = (self.standing(source)?, self.target()?);
        if matches!(found, Standing::Copied(_) | Standing::Hidden)
            && target.version(&source.key).await?.is_none()
        {
            found = standing(self.policy, source, None, self.context.journal.now_ns());
            if dry_run.is_none() {
                self.forget(vec![source.key.clone()]).await?;
            }
        }
        if let Some(job) = dry_run.filter(|_| found == Standing::Wanted)
            && let Ok(original) = self
                .source()?
                .describe(&source.key, None, Detail::All)
                .await
        {
            job.dropped(drops(&*target, &original)?);
        }
        Ok(found)
    }

    /// `verifies`: looks for each copy in the target. A dry run counts what copies would lack.
    pub(super) async fn survey(&self, verifies: bool, dry_run: Option<&Job>) -> Result<Survey> {
        self.context
            .through
            .require_secondary_mounted(self.mount)
            .await?;
        let objects = self.objects()?.map_ok(|object| async move {
            let standing = if verifies {
                self.verify(&object, dry_run).await?
            } else {
                self.standing(&object)?
            };
            Ok((object, standing))
        });
        let mut survey = Survey::default();
        let mut objects = objects.try_buffered(PARALLEL).boxed();
        let status = &mut survey.status;
        status.to = self.policy.to.to_string();
        while let Some((object, standing)) = objects.try_next().await? {
            match standing {
                Standing::Ignored => {}
                Standing::Hidden => {
                    status.files_hidden += 1;
                    if status.hidden_paths.len() < NAMED_HIDDEN {
                        status.hidden_paths.push(self.path(&object.key));
                    }
                }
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
                .journal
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
                if self.is_removed(&key).await?
                    || row.state == RelocationState::Copying
                        && self.source()?.version(&key).await?.is_none()
                {
                    obsolete.push(key);
                }
            }
            self.forget(obsolete).await?;
        }
    }

    /// While a directory is renamed, the records of its files are ahead of the tree, or behind it.
    async fn is_removed(&self, key: &[u8]) -> Result<bool> {
        if self.is_in_tree(key)? {
            return Ok(false);
        }
        let earlier = Earlier::Changes((self.mount, key));
        self.context.through.wait_for(earlier).await;
        let meta = self.context.namespace.meta();
        let prefix = [key, b"/"].concat();
        Ok(require_renamed(meta, Some(self.mount), &prefix).is_ok() && !self.is_in_tree(key)?)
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
