//! The traffic of some mounts, with what only the workers know.

use crate::leader::term::LeaderTerm;
use forebay_namespace::error::Result;
use forebay_proto::v1::{
    ActivityRequest, ActivityResponse, InspectRequest, InspectResponse, Prediction,
    activity_response::{File, WorkerActivity},
};
use forebay_types::Ino;
use futures::future::join_all;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};
use tokio::time::timeout;

/// A worker that takes longer is left out.
pub(super) const WORKER_TIMEOUT: Duration = Duration::from_secs(2);
const FILES: usize = 64;

pub(crate) async fn activity(
    term: &LeaderTerm,
    request: ActivityRequest,
) -> Result<ActivityResponse> {
    let mounts = BTreeSet::from_iter(request.mounts);
    let is_wanted = |mount: u32| mounts.contains(&mount);
    let mut answer = ActivityResponse::default();
    {
        let books = term.ledger.books();
        answer.mounts = books
            .totals
            .iter()
            .map(|(mount, traffic)| (mount.0, *traffic))
            .filter(|it| is_wanted(it.0))
            .collect();
        if request.with_history {
            answer.history = books.history(is_wanted);
        }
    }
    if !request.with_workers {
        return Ok(answer);
    }
    let workers = term.workers().usage_by_worker(is_wanted, Instant::now());
    let clients: Vec<_> = workers
        .iter()
        .map(|worker| term.fleet.insight(&worker.info))
        .collect();
    let inspected = clients.into_iter().map(|mut client| async move {
        Some(
            timeout(WORKER_TIMEOUT, client.inspect(InspectRequest {}))
                .await
                .ok()?
                .ok()?
                .into_inner(),
        )
    });
    let (mut opens, mut sums) = (BTreeMap::<u64, u64>::new(), BTreeMap::new());
    for (inspected, worker) in join_all(inspected).await.into_iter().zip(workers) {
        let InspectResponse {
            facts,
            files,
            predictions,
            bytes_opened_whole,
        } = inspected.unwrap_or_default();
        let (id, node, traffic) = (
            worker.info.id.0,
            worker.node.unwrap_or_default(),
            Some(worker.traffic),
        );
        answer.workers.push(WorkerActivity {
            id,
            node,
            traffic,
            facts,
            bytes_opened_whole: bytes_opened_whole
                .into_iter()
                .filter_map(|(mount, bytes)| is_wanted(mount).then_some(bytes))
                .fold(0, u64::saturating_add),
        });
        for (ino, count) in files.into_iter().take(FILES) {
            let sum = opens.entry(ino).or_default();
            *sum = sum.saturating_add(count);
        }
        for Prediction {
            percent,
            opens,
            fetches,
        } in predictions
        {
            let sum = sums.entry(percent).or_insert(Prediction {
                percent,
                opens: 0,
                fetches: 0,
            });
            (sum.opens, sum.fetches) = (
                sum.opens.saturating_add(opens),
                sum.fetches.saturating_add(fetches),
            );
        }
    }
    answer.predictions = sums.into_values().collect();
    let (mut opens, meta) = (Vec::from_iter(opens), term.namespace.meta());
    opens.sort_by_key(|(_, count)| Reverse(*count));
    for (ino, opens) in opens {
        if answer.files.len() < FILES
            && let Some(file) = meta
                .file_ref(Ino(ino))?
                .filter(|file| is_wanted(file.mount.0))
            && let Some(path) = meta.path(Ino(ino))?
        {
            answer.files.push(File {
                path: path.into(),
                size: file.size(),
                opens,
            });
        }
    }
    Ok(answer)
}
