//! The job table: all long work of the leader, with its progress (decision 41).
//!
//! The table runs a [`Work`]: it limits how many of a [`Kind`] run at once, repeats attempts that fail, and stops jobs
//! that are cancelled or that nobody asks for any more. It lasts for one term. What must outlive the leader is recorded by
//! the owner of the job, in the journal or in a caller that repeats its request, and is started here again.

mod job;
#[cfg(test)]
mod tests;

pub use job::{Job, Kind, Spec, Work, rest_after};

use crate::{
    error::{Error, Result},
    ports::Clock,
};
use forebay_proto::v1::{self, job::State};
use forebay_service::Shutdown;
use forebay_types::Code;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

/// Ended jobs that are remembered.
const HISTORY: usize = 100;
/// Jobs in a list.
const MAX_LISTED: usize = 1_000;
/// How often jobs that nobody asks for are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Cheap to clone.
#[derive(Clone)]
pub struct Jobs {
    rows: Arc<Mutex<Rows>>,
    clock: Arc<dyn Clock>,
    shutdown: Shutdown,
}

struct Rows {
    next_id: u32,
    /// By kind and name.
    current: BTreeMap<(Kind, String), Arc<Job>>,
    ended: VecDeque<Arc<Job>>,
    turns: BTreeMap<Kind, Arc<Semaphore>>,
}

impl Rows {
    /// Stops the chosen jobs unless they have ended, and moves them to the history.
    fn retire(&mut self, mut is_chosen: impl FnMut(&Job) -> bool) {
        let chosen = self.current.extract_if(.., |_, job| is_chosen(job));
        for (_, job) in chosen {
            job.stop();
            self.ended.push_back(job);
        }
        self.ended.drain(..self.ended.len().saturating_sub(HISTORY));
    }
}

impl Jobs {
    pub fn new(clock: Arc<dyn Clock>, shutdown: &Shutdown) -> Jobs {
        let rows = Arc::new(Mutex::new(Rows {
            // So that an id from the list of an earlier leader hardly ever names a job of this one.
            next_id: (clock.unique() >> 96) as u32 % 900_000 + 100_000,
            current: BTreeMap::new(),
            ended: VecDeque::new(),
            turns: BTreeMap::new(),
        }));
        let swept = rows.clone();
        shutdown.spawn(async move {
            loop {
                sleep(SWEEP_INTERVAL).await;
                swept.lock().retire(|job| job.is_over(Instant::now()));
            }
        });
        Jobs {
            rows,
            clock,
            shutdown: shutdown.clone(),
        }
    }

    /// Returns the job with this kind, name and revision, and renews its lease. If there is none, starts one, in place of
    /// that of another revision.
    pub fn ensure<W: Work>(&self, spec: Spec, work: impl FnOnce() -> W) -> Arc<Job> {
        let mut rows = self.rows.lock();
        let key = (spec.kind, spec.name.clone());
        if let Some(job) = rows.current.get(&key).cloned() {
            if job.spec.revision == spec.revision && !job.is_over(Instant::now()) {
                job.renew(spec.lease);
                return job;
            }
            rows.retire(|other| other.id == job.id);
        }
        let turns = rows.turns.entry(spec.kind);
        let turns = turns.or_insert_with(|| Arc::new(Semaphore::new(spec.kind.at_once())));
        let turns = turns.clone();
        rows.next_id = rows.next_id.wrapping_add(1);
        let job = Job::start(
            rows.next_id,
            spec,
            self.clock.now_ns(),
            work(),
            turns,
            &self.shutdown,
        );
        rows.current.insert(key, job.clone());
        job
    }

    /// The job with this kind and name, unless it was replaced or forgotten.
    pub fn get(&self, kind: Kind, name: &str) -> Option<Arc<Job>> {
        let rows = self.rows.lock();
        rows.current.get(&(kind, name.to_owned())).cloned()
    }

    /// The names of the jobs of a kind that have not ended.
    pub fn active(&self, kind: Kind) -> Vec<String> {
        let rows = self.rows.lock();
        let jobs = rows
            .current
            .values()
            .filter(|job| job.spec.kind == kind && !job.has_ended());
        jobs.map(|job| job.spec.name.clone()).collect()
    }

    /// Stops the jobs of a kind that are no longer wanted.
    pub fn retain(&self, kind: Kind, is_wanted: impl Fn(&Spec) -> bool) {
        let mut rows = self.rows.lock();
        rows.retire(|job| job.spec.kind == kind && !is_wanted(&job.spec));
    }

    pub fn list(&self) -> Vec<v1::Job> {
        let rows = self.rows.lock();
        let mut jobs: Vec<_> = rows.ended.iter().chain(rows.current.values()).collect();
        jobs.sort_by_key(|job| job.id);
        let newest = &jobs[jobs.len().saturating_sub(MAX_LISTED)..];
        newest.iter().map(|job| job.to_wire()).collect()
    }

    /// Returns when the job has stopped. Repeating the call is no error.
    pub async fn cancel(&self, id: u32) -> Result<()> {
        let job = {
            let rows = self.rows.lock();
            let mut jobs = rows.current.values().chain(&rows.ended);
            jobs.find(|job| job.id == id).cloned()
        };
        let Some(job) = job else {
            let text = format!("there is no job {id}: see 'forebay jobs list'");
            return Err(Error::new(Code::NotFound, text));
        };
        match job.cancel().await {
            Some(cancelled) => {
                cancelled.map_err(|why| why.context(format!("cannot cancel job {id}")))
            }
            None if job.state() == State::Cancelled => Ok(()),
            None => Err(Error::new(
                Code::InvalidArgument,
                format!("job {id} has ended already"),
            )),
        }
    }
}
