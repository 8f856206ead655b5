//! Releases the pins of a warm-up. Workers do not know who has pinned a file, so the leader checks that nobody else wants it.

use super::{Subject, selection};
use crate::{
    jobs::{context::JobContext, free::in_batches, pin},
    raft::proposer::now_ns,
    workers::fleet::{Client, FILES},
};
use bytes::Bytes;
use forebay_meta::{Command, Meta};
use forebay_namespace::{
    error::{Error, Result, blocking},
    jobs::{
        table::{Job, Work},
        walk::Filter,
    },
};
use forebay_types::{Code, FileId, policy::is_within};

/// The job that ends a removed warm-up.
pub(super) struct Unpin(pub(super) Subject);

impl Work for Unpin {
    async fn run(&self, _: &Job) -> Result<()> {
        let Subject { warmups, name, row } = &self.0;
        self.0.context().fleet.staffed().await;
        self.0.unpin_former().await?;
        if row.spec.pin {
            let all = Filter::new(&row.spec.include)?;
            self.0.unpin(&row.spec.path, all).await?;
        }
        let (name, pins_released) = (name.clone(), true);
        warmups
            .record([Command::RemoveWarmup {
                name,
                pins_released,
            }])
            .await
    }

    async fn cancel(&self, _: &Job) -> Result<()> {
        let text = "the files of a removed warm-up would stay pinned for good";
        Err(Error::new(Code::InvalidArgument, text))
    }
}

impl Subject {
    /// Unpins the files of the settings of earlier runs.
    pub(super) async fn unpin_former(&self) -> Result<()> {
        for spec in &self.row.former {
            self.unpin(&spec.path, Filter::new(&spec.include)?).await?;
        }
        Ok(())
    }

    /// Unpins the files below `path` that match a filter, except those that a pin or another warm-up covers.
    pub(super) async fn unpin(&self, path: &[u8], filter: Filter) -> Result<()> {
        self.unpin_except(path, filter, self.others(path).await?)
            .await
    }

    /// Unpins all files that the list of the warm-up does not name, if it has one. Nobody remembers the earlier lists.
    pub(super) async fn unpin_unlisted(&self) -> Result<()> {
        let mut own = Filter::default();
        own.list = self.list().await?;
        if own.list.is_none() {
            return Ok(());
        }
        let spec = &self.row.spec;
        let mut kept = vec![(spec.path.clone(), own)];
        kept.extend(self.others(&spec.path).await?);
        self.unpin_except(&spec.path, Filter::new(&spec.include)?, kept)
            .await
    }

    async fn unpin_except(
        &self,
        path: &[u8],
        filter: Filter,
        others: Vec<(Bytes, Filter)>,
    ) -> Result<()> {
        let JobContext {
            namespace, fleet, ..
        } = self.context();
        let start = match namespace.resolve(path).await {
            Err(error) if error.code == Code::NotFound => return Ok(()),
            resolved => resolved?,
        };
        in_batches(FILES, namespace, start, filter, async |files| {
            let files =
                pin::unpinned(namespace, files.iter().map(|file| file.id).collect()).await?;
            let (meta, others) = (namespace.meta().clone(), others.clone());
            let files = blocking(move || uncovered(&meta, &others, files)).await??;
            let unpin = async |mut client: Client, request| client.unpin(request).await;
            fleet.ask_all("unpin", &files, unpin).await?;
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// What other warm-ups pin at, above or below a path.
    async fn others(&self, path: &[u8]) -> Result<Vec<(Bytes, Filter)>> {
        let mut others = Vec::new();
        for (name, row) in self.context().namespace.meta().warmups()? {
            let overlaps = is_within(path, &row.spec.path) || is_within(&row.spec.path, path);
            if name != self.name && overlaps && row.spec.pin && !row.removed {
                let follows = self.warmups.follows(&name, &row)?;
                let at_ns = if follows { now_ns() } else { row.started_ns };
                let mut pinned = selection(&row.spec, at_ns)?;
                let warmups = self.warmups.clone();
                let other = Subject { warmups, name, row };
                // While its list is unknown, it may have pinned any of its files.
                pinned.list = other.pinned_list().await.unwrap_or_default();
                others.push((other.row.spec.path, pinned));
            }
        }
        Ok(others)
    }
}

fn uncovered(meta: &Meta, others: &[(Bytes, Filter)], files: Vec<FileId>) -> Result<Vec<FileId>> {
    if others.is_empty() {
        return Ok(files);
    }
    let mut uncovered = Vec::new();
    for file in files {
        let found = meta.attr(file.ino)?.zip(meta.path(file.ino)?);
        let is_covered = found.is_some_and(|(attr, path)| {
            let mut others = others.iter();
            others.any(|(start, filter)| filter.covers(start, &path, &attr))
        });
        if !is_covered {
            uncovered.push(file);
        }
    }
    Ok(uncovered)
}
