//! After its run, a warm-up with `follow` loads new files, and unpins those that grow too old.
//!
//! Each pass walks the tree, which compares directories with their store as the mount's sync policy demands. New and
//! changed files have higher inode numbers than any before, so only their directories are read, and only they are sent
//! to workers.

use super::{Subject, cutoff, selection};
use crate::raft::proposer::now_ns;
use forebay_namespace::{
    error::{Result, blocking},
    jobs::{
        table::{Job, Work},
        trail::Visited,
        walk::Filter,
    },
};
use forebay_types::Ino;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often files are unpinned, …
const UNPIN_INTERVAL: Duration = Duration::from_hours(1);
/// … but at least this often within the age limit.
const UNPINS_PER_AGE: u32 = 4;
/// Passes that try files which could not be loaded.
const ATTEMPTS: u32 = 3;

/// The files from an inode number on.
pub(super) struct NewFiles {
    first: Ino,
    visited: Arc<Visited>,
    attempts: u32,
}

impl NewFiles {
    pub(super) fn starting_at(first: Ino) -> NewFiles {
        NewFiles {
            first,
            visited: Arc::default(),
            attempts: 0,
        }
    }

    /// One pass, over those that match a filter. They are no longer new afterwards.
    pub(super) async fn load(
        &mut self,
        subject: &Subject,
        filter: Filter,
        job: &Job,
    ) -> Result<()> {
        let meta = subject.context().namespace.meta().clone();
        let next = meta.next_ino()?;
        let known = self.visited.clone();
        let new = self.first..next;
        blocking(move || known.forget(&meta, new)).await??;
        let mut load = subject.load(filter.from(self.first)).await?;
        load.filter.visited = Some(self.visited.clone());
        job.restart();
        load.work(|progress| job.report(progress)).await?;
        self.attempts += 1;
        if job.progress().files_failed == 0 || self.attempts >= ATTEMPTS {
            self.first = next;
            self.attempts = 0;
        }
        Ok(())
    }
}

pub(super) struct Follow(pub(super) Subject);

impl Work for Follow {
    async fn run(&self, job: &Job) -> Result<()> {
        if self.0.has_list()? {
            return self.0.follow_list(job).await;
        }
        let (context, spec) = (self.0.context(), &self.0.row.spec);
        let interval = UNPIN_INTERVAL.min(Duration::from_secs(spec.newer_than_s) / UNPINS_PER_AGE);
        let mut workers = BTreeSet::new();
        // When files were last unpinned, and the cutoff at that time.
        let mut unpinned: Option<(Instant, i64)> = None;
        let mut new_files = NewFiles::starting_at(Ino(0));
        loop {
            context.fleet.staffed().await;
            let (begun, now_ns) = (Instant::now(), now_ns());
            if let Some(cutoff) = cutoff(spec, now_ns).filter(|_| spec.pin)
                && unpinned.is_none_or(|(at, _)| at.elapsed() >= interval)
            {
                let since = unpinned.map(|(_, cutoff)| cutoff);
                let aged = Filter::new(&spec.include)?.since(since).before(cutoff);
                self.0.unpin(&spec.path, aged).await?;
                unpinned = Some((begun, cutoff));
            }
            let present = context.fleet.ids();
            if present != workers {
                workers = present;
                new_files = NewFiles::starting_at(Ino(0));
            }
            new_files
                .load(&self.0, selection(spec, now_ns)?, job)
                .await?;
            job.rest(begun).await;
        }
    }

    async fn cancel(&self, _: &Job) -> Result<()> {
        self.0.stop_following().await
    }
}
