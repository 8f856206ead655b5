//! Drains a worker: those that would be the homes of its files without it fetch them from it.
//!
//! The worker stays in the topology and keeps serving, so a drain needs no undo.

use super::{
    context::JobContext,
    hand_over::HandOver,
    scratch::{Evacuation, holds_files},
};
use crate::workers::roster::Roster;
use forebay_client::{Topology, WorkerInfo};
use forebay_namespace::{
    error::{Error, Result},
    jobs::table::{Job, Kind, Spec, Work},
};
use forebay_proto::v1::{self, job::State};
use forebay_types::{Code, WorkerId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Limits of the lease that a caller may ask for.
const LEASE_LIMITS: (Duration, Duration) = (Duration::from_secs(30), Duration::from_hours(24));
/// Passes that try files which could not be copied.
const ATTEMPTS: u32 = 3;
/// Between them: a worker avoids another for 5 s after a failure.
const PAUSE: Duration = Duration::from_secs(6);
/// After them, until all is tried again.
const LONG_PAUSE: Duration = Duration::from_mins(5);

/// Starts to drain a worker unless that is under way, and returns the job. That rests without failures only if the
/// worker holds no scratch file.
pub(crate) async fn ensure(context: &JobContext, request: &v1::DrainRequest) -> Result<v1::Job> {
    let now = Instant::now().into_std();
    let roster = Roster::read(context.fleet.workers(), context.namespace.meta(), now)?;
    let Some((worker, name)) = roster.find_live(&request.worker) else {
        let text = format!(
            "no live worker has the name, ID or address '{:.300}': see 'forebay report'",
            request.worker.escape_debug().to_string()
        );
        return Err(Error::new(Code::NotFound, text));
    };
    let lease = Duration::from_secs(request.lease_s.into());
    let spec = Spec {
        kind: Kind::Drain,
        name: worker.to_string(),
        revision: String::new(),
        subject: name.into(),
        lease: Some(lease.clamp(LEASE_LIMITS.0, LEASE_LIMITS.1)),
    };
    let work = || Drain {
        context: context.clone(),
        worker,
    };
    let job = context.jobs.ensure(spec, work);
    let found = job.to_wire();
    let has_failures = found
        .progress
        .as_ref()
        .is_some_and(|it| it.files_failed > 0);
    if found.state() != State::Watching
        || !request.starts_pass && (has_failures || !holds_files(context, worker).await?)
    {
        return Ok(found);
    }
    job.resume();
    Ok(job.to_wire())
}

/// Drains a worker that stops and will not return with its tiers, for as long as it holds scratch files.
pub(crate) async fn leave(
    context: &JobContext,
    worker: WorkerId,
    is_ephemeral: bool,
) -> Result<v1::LeaveResponse> {
    let name = worker.to_string();
    let keeps_contents = !is_ephemeral && !context.jobs.active(Kind::Drain).contains(&name);
    let mut obstacle = String::new();
    if !keeps_contents && holds_files(context, worker).await? {
        let request = v1::DrainRequest {
            worker: name.clone(),
            ..v1::DrainRequest::default()
        };
        let job = ensure(context, &request).await?;
        if job.state() == State::Failed {
            // The next call tries again: another worker may have come.
            context.jobs.retain(Kind::Drain, |spec| spec.name != name);
        }
        let failure = job.progress.and_then(|it| it.failures.into_iter().next());
        obstacle = failure.map_or(job.error, |failure| failure.reason);
        if obstacle.is_empty() {
            obstacle.push_str("they are being copied");
        }
    }
    Ok(v1::LeaveResponse {
        keeps_contents,
        obstacle,
    })
}

struct Drain {
    context: JobContext,
    worker: WorkerId,
}

impl Drain {
    /// The worker, and those that are not being drained.
    fn parties(&self) -> Result<(WorkerInfo, Topology)> {
        let leaving = self.context.jobs.active(Kind::Drain);
        let mut workers = self.context.fleet.workers().live(Instant::now().into_std());
        let source = workers.iter().find(|it| it.id == self.worker).cloned();
        let unavailable = |text| Error::new(Code::Unavailable, text);
        let source = source.ok_or_else(|| unavailable("the worker no longer sends heartbeats"))?;
        workers.retain(|it| it.id != self.worker && !leaving.contains(&it.id.to_string()));
        if workers.is_empty() {
            return Err(unavailable(
                "no worker is left that could take the files: add one",
            ));
        }
        let homes = Topology::new(String::new(), Vec::new(), workers).seen_from(&source.zone);
        Ok((source, homes))
    }
}

impl Work for Drain {
    /// Moves scratch files and hands over cached ones, and then those that the worker goes on to get.
    async fn run(&self, job: &Job) -> Result<()> {
        let mut since = 0;
        let mut last = Topology::default();
        let mut attempts = 0;
        loop {
            let (begun, (source, homes)) = (Instant::now(), self.parties()?);
            if homes != last {
                (since, last) = (0, homes);
            }
            if since == 0 {
                job.restart();
            }
            let hand_over = HandOver {
                context: &self.context,
                job,
                source: &source,
                homes: &last,
                copies: 1,
                is_final: true,
            };
            let request = v1::ListRequest {
                since,
                ..v1::ListRequest::default()
            };
            job.update(|progress| progress.listed = true);
            let evacuation = Evacuation {
                context: &self.context,
                job,
                source: source.id,
                targets: &last,
            };
            evacuation.run().await?;
            let mark = hand_over.run(request).await?;
            if job.progress().files_failed == 0 {
                (since, attempts) = (mark, 0);
                job.rest(begun).await;
                continue;
            }
            (since, attempts) = (0, attempts + 1);
            if attempts < ATTEMPTS {
                sleep(PAUSE).await;
            } else {
                job.pause(LONG_PAUSE).await;
            }
        }
    }
}
