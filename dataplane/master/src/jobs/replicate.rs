//! Keeps `cache_min_replicas` copies of the cached files of a mount, on their first homes.

use super::{context::JobContext, hand_over::HandOver};
use forebay_client::Topology;
use forebay_namespace::{
    error::Result,
    jobs::table::{Job, Kind, Spec, Work},
};
use forebay_proto::v1;
use forebay_types::{MountId, WorkerId, caching::min_replicas};
use futures::{StreamExt as _, stream};
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How often the mount table is read.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3);
/// How often all files are compared, for replicas that were evicted. In between, only new ones are.
const FULL_INTERVAL: Duration = Duration::from_hours(1);
/// Workers whose files are handed over at the same time.
const PARALLEL: usize = 8;

/// Gives every mount with a minimum a job. Never ends.
pub(crate) async fn run(context: JobContext) {
    loop {
        let mut wanted = Vec::new();
        for (mount, row) in context.namespace.meta().mounts() {
            let copies = min_replicas(&row.spec).unwrap_or(1) as usize;
            if copies > 1 && !row.spec.is_isolated() {
                let spec = Spec {
                    kind: Kind::Replicate,
                    name: mount.to_string(),
                    revision: copies.to_string(),
                    subject: row.spec.path.clone().into(),
                    // With a lease, a cancelled job is not started again at once.
                    lease: Some(10 * SWEEP_INTERVAL),
                };
                wanted.push(spec.name.clone());
                context.jobs.ensure(spec, || Replicate {
                    context: context.clone(),
                    mount,
                    copies,
                });
            }
        }
        context
            .jobs
            .retain(Kind::Replicate, |spec| wanted.contains(&spec.name));
        sleep(SWEEP_INTERVAL).await;
    }
}

struct Replicate {
    context: JobContext,
    mount: MountId,
    copies: usize,
}

impl Work for Replicate {
    async fn run(&self, job: &Job) -> Result<()> {
        let mut marks = BTreeMap::<WorkerId, u64>::new();
        let (mut last, mut compared) = (Topology::default(), Instant::now());
        loop {
            self.context.fleet.staffed().await;
            let (begun, homes) = (Instant::now(), self.context.fleet.topology());
            if homes != last || compared.elapsed() >= FULL_INTERVAL {
                (marks, last, compared) = (BTreeMap::new(), homes, begun);
                job.restart();
            }
            let mut by_zone = HashMap::new();
            for worker in &last.workers {
                let homes = by_zone.entry(&worker.zone);
                homes.or_insert_with(|| last.seen_from(&worker.zone));
            }
            let passes = last.workers.iter().map(|source| {
                let hand_over = HandOver {
                    context: &self.context,
                    job,
                    source,
                    homes: &by_zone[&source.zone],
                    copies: self.copies,
                    is_final: false,
                };
                let request = v1::ListRequest {
                    mount: self.mount.0,
                    only_pinned: false,
                    since: marks.get(&source.id).copied().unwrap_or(0),
                };
                async move { (source.id, hand_over.run(request).await) }
            });
            let passes = stream::iter(passes.collect::<Vec<_>>()).buffer_unordered(PARALLEL);
            for (worker, passed) in passes.collect::<Vec<_>>().await {
                // One worker that fails must not make all others start anew.
                match passed {
                    Ok(mark) => marks.extend([(worker, mark)]),
                    Err(error) => job.fail(job.spec.subject.clone(), error.to_string()),
                }
            }
            job.update(|progress| progress.listed = true);
            job.rest(begun).await;
        }
    }
}
