//! Warm-ups whose files are named in a list. With `follow`, their run is repeated whenever that changes, and new
//! versions of the files are loaded.

use super::{Subject, follow::NewFiles, run::Run, selection};
use crate::raft::proposer::now_ns;
use forebay_namespace::{
    error::Result,
    jobs::{
        file_list::FileList,
        table::{Job, rest_after},
    },
};
use forebay_types::{FileId, Ino};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often a followed list is revalidated.
const POLL: Duration = Duration::from_secs(3);
/// After this time, a run with failures is repeated, …
const RETRY: Duration = Duration::from_mins(1);
/// … this often for one version of its list.
const RETRIES: u32 = 3;
/// After this time, a run with an age limit is repeated, which unpins the files that have become too old.
const AGING: Duration = Duration::from_hours(1);

/// The version of a list that a warm-up has read last.
#[derive(Clone)]
pub(super) struct LastRead {
    pub(super) run: String,
    version: FileId,
    list: Arc<FileList>,
}

impl Subject {
    pub(super) fn has_list(&self) -> Result<bool> {
        let meta = self.context().namespace.meta();
        Ok(meta.warmup_list(&self.name, &self.row.run)?.is_some())
    }

    fn last_read(&self) -> Option<LastRead> {
        let lists = self.warmups.lists.lock();
        lists
            .get(&self.name)
            .filter(|it| it.run == self.row.run)
            .cloned()
    }

    /// Its list as that is now. `None`: it has none.
    pub(super) async fn list(&self) -> Result<Option<Arc<FileList>>> {
        let namespace = &self.context().namespace;
        let Some(path) = namespace.meta().warmup_list(&self.name, &self.row.run)? else {
            return Ok(None);
        };
        let file = FileList::find(namespace, &path).await?;
        let is_valid = |it: &LastRead| it.version == file.id && it.list.missing_count == 0;
        if let Some(read) = self.last_read().filter(is_valid) {
            return Ok(Some(read.list));
        }
        let list = Arc::new(FileList::read(namespace, &self.row.spec.path, &file).await?);
        let read = LastRead {
            run: self.row.run.clone(),
            version: file.id,
            list: list.clone(),
        };
        self.warmups.lists.lock().insert(self.name.clone(), read);
        Ok(Some(list))
    }

    /// The list whose files it has pinned. A new leader takes the present one for that.
    pub(super) async fn pinned_list(&self) -> Result<Option<Arc<FileList>>> {
        match self.last_read() {
            Some(read) => Ok(Some(read.list)),
            None => self.list().await,
        }
    }

    /// The version of its list; `None` while that cannot be found.
    async fn list_version(&self) -> Option<FileId> {
        let namespace = &self.context().namespace;
        let path = namespace
            .meta()
            .warmup_list(&self.name, &self.row.run)
            .ok()??;
        Some(FileList::find(namespace, &path).await.ok()?.id)
    }

    /// Ends only with an error.
    pub(super) async fn follow_list(&self, job: &Job) -> Result<()> {
        let fleet = &self.context().fleet;
        let mut loaded = (self.last_read().map(|read| read.version), fleet.ids());
        let mut has_failed = self
            .row
            .end
            .as_ref()
            .is_some_and(|end| end.files_failed > 0);
        let mut ended = Instant::now();
        let mut retries = 0;
        let mut new_files = NewFiles::starting_at(Ino(0));
        let mut next_pass = Instant::now();
        loop {
            job.pause(POLL).await;
            let present = (self.list_version().await, fleet.ids());
            let is_retry = has_failed && retries < RETRIES && ended.elapsed() >= RETRY;
            let has_aged = self.row.spec.newer_than_s > 0 && ended.elapsed() >= AGING;
            if present == loaded && !is_retry && !has_aged {
                if let Some(read) = self.last_read().filter(|_| next_pass <= Instant::now()) {
                    let begun = Instant::now();
                    let mut listed = selection(&self.row.spec, now_ns())?;
                    listed.list = Some(read.list);
                    new_files.load(self, listed, job).await?;
                    next_pass = Instant::now() + rest_after(begun);
                }
                continue;
            }
            new_files = NewFiles::starting_at(self.context().namespace.meta().next_ino()?);
            retries = if present == loaded { retries + 1 } else { 0 };
            let mut again = self.clone();
            again.row.started_ns = now_ns();
            has_failed = Run(again).complete(job).await?.files_failed > 0;
            loaded = present;
            ended = Instant::now();
        }
    }
}
