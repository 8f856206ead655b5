//! Warm-ups: loads that are recorded in the metadata, so that the next leader continues them.

mod follow;
mod list;
mod pins;
mod proof;
mod run;

use super::{context::JobContext, dispatch::Copies, load::Load};
use bytes::Bytes;
use follow::Follow;
use forebay_meta::{Command, Following, Warmup, WarmupEnd, WarmupSpec};
use forebay_namespace::{
    error::{Error, Result},
    jobs::{
        file_list::find_now,
        table::{Kind, Spec},
        walk::{Filter, Unlisted},
    },
    paths::segments,
    ports::Journal as _,
};
use forebay_proto::v1::{self, warmups_response};
use forebay_types::Code;
use list::LastRead;
use parking_lot::Mutex;
use pins::Unpin;
use run::Run;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The warm-ups during a leader term. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Warmups {
    context: JobContext,
    /// Held while the jobs are reconciled with the recorded warm-ups.
    reconciling: Arc<Mutex<()>>,
    /// How many workers there were when the runs in progress began.
    workers: Arc<Mutex<BTreeMap<String, u32>>>,
    /// The lists of files, by the names of their warm-ups.
    lists: Arc<Mutex<BTreeMap<String, LastRead>>>,
}

/// A warm-up as a job gets it.
#[derive(Clone)]
struct Subject {
    warmups: Warmups,
    name: String,
    row: Warmup,
}

impl Warmups {
    /// Continues the warm-ups of previous leaders.
    pub(crate) fn new(context: JobContext) -> Result<Warmups> {
        let warmups = Warmups {
            context,
            reconciling: Arc::default(),
            workers: Arc::default(),
            lists: Arc::default(),
        };
        warmups.reconcile()?;
        Ok(warmups)
    }

    /// Starts a run, unless it is the latest one of that name already.
    pub(crate) async fn start(
        &self,
        name: String,
        run: String,
        spec: WarmupSpec,
        list: Option<Bytes>,
        follow: bool,
    ) -> Result<()> {
        Filter::new(&spec.include)?;
        let following = follow.then(|| following(&name, &run, false));
        let start = match list {
            None => Command::StartWarmup { name, run, spec },
            Some(list) => {
                segments(&list)?;
                let spec = Box::new(spec);
                Command::StartListedWarmup {
                    name,
                    run,
                    spec,
                    list,
                }
            }
        };
        self.record([start].into_iter().chain(following)).await
    }

    /// `Busy`: the store has no file at this absolute path yet.
    pub(crate) async fn require_file(&self, path: &[u8]) -> Result<()> {
        match find_now(&self.context.namespace, path).await {
            Err(error) if error.code == Code::NotFound => {
                Err(Error::new(Code::Busy, error.message))
            }
            found => found.map(drop),
        }
    }

    /// Removes a warm-up and, in the background, its pins.
    pub(crate) async fn remove(&self, name: String) -> Result<()> {
        let pins_released = false;
        self.record([Command::RemoveWarmup {
            name,
            pins_released,
        }])
        .await
    }

    async fn record(&self, changes: impl IntoIterator<Item = Command>) -> Result<()> {
        for change in changes {
            self.context.proposer.propose(change).await?;
        }
        self.reconcile()
    }

    pub(crate) fn list(&self) -> Result<Vec<warmups_response::Warmup>> {
        let meta = self.context.namespace.meta();
        let rows = meta.warmups()?.into_iter().filter(|(_, row)| !row.removed);
        let report = |(name, row): (String, Warmup)| {
            let mut answer = warmups_response::Warmup {
                follow: meta.following(&name, &row.run)?.is_some(),
                started_ns: row.started_ns,
                ..warmups_response::Warmup::default()
            };
            let job = self.context.jobs.get(Kind::Warmup, &name);
            if let Some(end) = row.end {
                (answer.ended_ns, answer.workers) = (end.at_ns, end.workers);
                answer.progress = Some(ended(end));
            } else if let Some(job) = job.filter(|job| job.spec.revision == row.run) {
                let job = job.to_wire();
                (answer.progress, answer.eta_s) = (job.progress, job.eta_s);
                answer.workers = self.workers.lock().get(&name).copied().unwrap_or(0);
            }
            (answer.name, answer.run) = (name, row.run);
            Ok(answer)
        };
        rows.map(report).collect()
    }

    /// Starts and stops jobs so that they agree with the recorded warm-ups.
    fn reconcile(&self) -> Result<()> {
        let _reconciling = self.reconciling.lock();
        let JobContext {
            jobs, namespace, ..
        } = &self.context;
        let rows: BTreeMap<_, _> = namespace.meta().warmups()?.into_iter().collect();
        for kind in [Kind::Warmup, Kind::Follow] {
            jobs.retain(kind, |spec| {
                let row = rows.get(&spec.name);
                row.is_some_and(|row| row.run == spec.revision && !row.removed)
            });
        }
        jobs.retain(Kind::Unpin, |spec| {
            rows.get(&spec.name).is_none_or(|row| row.removed)
        });
        self.workers
            .lock()
            .retain(|name, _| rows.contains_key(name));
        self.lists.lock().retain(|name, read| {
            rows.get(name)
                .is_some_and(|row| row.run == read.run && !row.removed)
        });
        for (name, row) in rows {
            let spec = |kind| Spec {
                kind,
                name: name.clone(),
                revision: row.run.clone(),
                subject: row.spec.path.clone(),
                lease: None,
            };
            let subject = || Subject {
                warmups: self.clone(),
                name: name.clone(),
                row: row.clone(),
            };
            if row.removed {
                jobs.ensure(spec(Kind::Unpin), || Unpin(subject()));
            } else if row.end.is_none() {
                jobs.ensure(spec(Kind::Warmup), || Run(subject()));
            } else if self.follows(&name, &row)? {
                jobs.ensure(spec(Kind::Follow), || Follow(subject()));
            }
        }
        Ok(())
    }

    fn follows(&self, name: &str, row: &Warmup) -> Result<bool> {
        let following = self.context.namespace.meta().following(name, &row.run)?;
        Ok(following.is_some_and(|following| !following.is_cancelled))
    }
}

impl Subject {
    fn context(&self) -> &JobContext {
        &self.warmups.context
    }

    /// The load of those of its files that match a filter.
    async fn load(&self, filter: Filter) -> Result<Load> {
        let spec = &self.row.spec;
        Ok(Load {
            context: self.context().clone(),
            start: self.context().namespace.resolve(&spec.path).await?,
            filter,
            unlisted: Unlisted::Load,
            metadata_only: false,
            copies: match spec.copies {
                0 => Copies::All,
                copies => Copies::Some(copies as usize),
            },
            pin: spec.pin,
            bandwidth: spec.bandwidth,
        })
    }

    /// Records that the run loads no further new files.
    async fn stop_following(&self) -> Result<()> {
        if self.warmups.follows(&self.name, &self.row)? {
            let stop = following(&self.name, &self.row.run, true);
            self.context().proposer.propose(stop).await?;
        }
        Ok(())
    }
}

fn following(name: &str, run: &str, is_cancelled: bool) -> Command {
    let run = run.to_owned();
    Command::FollowWarmup {
        name: name.to_owned(),
        following: Following { run, is_cancelled },
    }
}

/// The modification time of the oldest files that a warm-up selects at the time `at_ns`. `None`: any.
fn cutoff(spec: &WarmupSpec, at_ns: i64) -> Option<i64> {
    let age = Duration::from_secs(spec.newer_than_s).as_nanos();
    (age > 0).then(|| at_ns.saturating_sub(i64::try_from(age).unwrap_or(i64::MAX)))
}

/// The files that a warm-up selects at the time `at_ns`.
fn selection(spec: &WarmupSpec, at_ns: i64) -> Result<Filter> {
    Ok(Filter::new(&spec.include)?.since(cutoff(spec, at_ns)))
}

fn ended(end: WarmupEnd) -> v1::JobProgress {
    let failures = end.failures.into_iter();
    v1::JobProgress {
        dropped: std::collections::BTreeMap::new(),
        files_total: end.files_total,
        bytes_total: end.bytes_total,
        listed: true,
        files_done: end.files_done,
        bytes_done: end.bytes_done,
        files_cached_before: 0,
        files_skipped: 0,
        files_failed: end.files_failed,
        failures: failures
            .map(|(path, reason)| v1::Failure { path, reason })
            .collect(),
        finished: true,
    }
}
