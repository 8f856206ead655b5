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

pub(super) struct Follow(pub(super) Subject);

impl Work for Follow {
    async fn run(&self, job: &Job) -> Result<()> {
        if self.0.has_list()? {
            return self.0.follow_list(job).await;
        }
        let (context, spec) = (self.0.context(), &self.0.row.spec);
        let interval = UNPIN_INTERVAL.min(Duration::from_secs(spec.newer_than_s) / UNPINS_PER_AGE);
        let (mut first, mut workers, mut attempts) = (Ino(0), BTreeSet::new(), 0);
        // When files were last unpinned, and the cutoff at that time.
        let mut unpinned: Option<(Instant, i64)> = None;
        let mut visited = Arc::<Visited>::default();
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
            let (next, present) = (context.namespace.meta().next_ino()?, context.fleet.ids());
            if present != workers {
                (first, workers, visited) = (Ino(0), present, Arc::default());
            }
            let (meta, known) = (context.namespace.meta().clone(), visited.clone());
            blocking(move || known.forget(&meta, first..next)).await??;
            let mut load = self.0.load(selection(spec, now_ns)?.from(first)).await?;
            load.filter.visited = Some(visited.clone());
            job.restart();
            load.work(|progress| job.report(progress)).await?;
            attempts += 1;
            if job.progress().files_failed == 0 || attempts >= ATTEMPTS {
                (first, attempts) = (next, 0);
            }
            job.rest(begun).await;
        }
    }

    async fn cancel(&self, _: &Job) -> Result<()> {
        self.0.stop_following().await
    }
}
