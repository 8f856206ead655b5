//! The job of a mount with a move: it lists the source store, moves what the policy selects, and rests.

use super::{
    Moves,
    mover::Mover,
    plan::{DUE, Standing},
    route::{Route, Survey},
};
use crate::{
    change::{Anchor, Relocate},
    error::Result,
    jobs::{
        copy::crew::Crew,
        table::{Job, Work},
    },
};
use bytes::Bytes;
use forebay_concurrency::Backoff;
use forebay_proto::v1::MoveStatus;
use forebay_types::{Code, MountId, MovePolicy, Side};
use forebay_ufs::Object;
use futures::{FutureExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The time between two runs, unless something is left or due sooner.
const INTERVAL: Duration = Duration::from_hours(1);
/// The least such time, while runs follow each other early.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), INTERVAL);

/// How long a run waits for another cluster, and how often it looks.
const TURN: Duration = Duration::from_secs(90);
const TURN_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Runs {
    pub(super) moves: Moves,
    pub(super) mount: MountId,
    pub(super) policy: MovePolicy,
    pub(super) status: Arc<Mutex<MoveStatus>>,
    /// A user waits for its first run, which therefore trusts no record.
    pub(super) is_requested: bool,
    /// Only count, once.
    pub(super) is_dry: bool,
}

impl Work for Runs {
    async fn run(&self, job: &Job) -> Result<()> {
        let mut route = self.moves.route(self.mount, &self.policy);
        if self.is_dry {
            route.find_links().await?;
            return self.survey(job, &route, true).await.map(drop);
        }
        let workers = &self.moves.context.workers;
        workers.staffed().await;
        let mut early_runs = 0;
        let mut verifies = self.is_requested;
        loop {
            job.restart();
            self.status.lock().is_running = true;
            let next = self
                .once(job, &mut route, std::mem::take(&mut verifies))
                .await;
            self.end(job, &next);
            let next = next.unwrap_or(Duration::ZERO);
            job.pause(next.clamp(BACKOFF.after(early_runs + 1), INTERVAL))
                .await;
            early_runs = if next >= INTERVAL { 0 } else { early_runs + 1 };
        }
    }
}

impl Runs {
    async fn survey(&self, job: &Job, route: &Route<'_>, verifies: bool) -> Result<Survey> {
        let survey = route.survey(verifies, self.is_dry.then_some(job)).await?;
        let status = &mut *self.status.lock();
        let MoveStatus {
            files_left,
            bytes_left,
            sources_kept,
            sources_due,
            files_hidden,
            ..
        } = survey.status;
        let to = survey.status.to.clone();
        *status = MoveStatus {
            to,
            files_left,
            bytes_left,
            sources_kept,
            sources_due,
            files_hidden,
            hidden_paths: survey.status.hidden_paths.clone(),
            ..status.clone()
        };
        Ok(survey)
    }

    /// Returns when there is more to do.
    async fn once(&self, job: &Job, route: &mut Route<'_>, verifies: bool) -> Result<Duration> {
        route.find_links().await?;
        let mut survey = self.survey(job, route, verifies).await?;
        let files = survey.status.files_left + survey.status.sources_due;
        job.update(|progress| {
            (progress.files_total, progress.bytes_total, progress.listed) =
                (files, survey.status.bytes_left, true);
        });
        if files > 0 {
            self.move_all(job, route).await?;
            route.submit(Relocate::Leave).await?;
            survey = self.survey(job, route, false).await?;
        }
        route.tidy().await?;
        Ok(match survey.status.files_left {
            0 => survey.next_due.unwrap_or(INTERVAL),
            _ => Duration::ZERO,
        })
    }

    async fn move_all(&self, job: &Job, route: &Route<'_>) -> Result<()> {
        let anchor = Anchor::of(&*route.target()?, Bytes::new()).await?;
        if self.policy.to == Side::Secondary || self.policy.delete_source_after.is_some() {
            route.submit(Relocate::Prove).await?;
        }
        let started = Instant::now();
        while let Err(error) = route.submit(Relocate::Enter).await {
            if error.code != Code::Busy || started.elapsed() > TURN {
                return Err(error);
            }
            tracing::info!(%error, "a move waits for its turn");
            sleep(TURN_PAUSE).await;
        }
        let mover = &Mover {
            route,
            through: &route.context.through,
            crew: Crew::new(route.context, job, self.policy.bandwidth),
            status: &self.status,
            anchor,
        };
        let each = |object: Object| async move {
            let bytes = match route.standing(&object)? {
                Standing::Wanted => object.fingerprint.size,
                standing if standing == DUE => 0,
                _ => return Ok(()),
            };
            let attempt = |is_first| mover.attempt(&object, is_first).boxed();
            mover
                .crew
                .handle((route.path(&object.key), bytes), attempt)
                .await
        };
        route
            .objects()?
            .try_for_each_concurrent(mover.crew.parallel(), each)
            .boxed()
            .await
    }

    fn end(&self, job: &Job, result: &Result<Duration>) {
        if let Err(error) = result {
            job.fail(job.spec.subject.clone(), error.to_string());
        }
        let progress = job.progress();
        let status = &mut *self.status.lock();
        let first = progress.failures.first();
        status.error = first.map_or_else(String::new, |it| {
            format!("{}: {}", String::from_utf8_lossy(&it.path), it.reason)
        });
        (status.is_running, status.files_failed, status.last_run_ns) = (
            false,
            progress.files_failed,
            self.moves.context.journal.now_ns(),
        );
    }
}
