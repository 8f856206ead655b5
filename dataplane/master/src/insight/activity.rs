//! The traffic of some mounts, with what only the workers know.

use crate::{
    access::shares::claims_in,
    leader::term::LeaderTerm,
    workers::{roster::Roster, usage::Part},
};
use forebay_namespace::error::Result;
use forebay_proto::v1::{
    ActivityRequest, ActivityResponse, InspectRequest, InspectResponse, Prediction,
    activity_response::{File, WorkerActivity},
};
use forebay_types::{Ino, policy::is_within};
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
    let meta = term.namespace.meta();
    let claims = claims_at(term, request.claims);
    // A claim is a part of its mount, and must not count twice.
    let is_wanted = |part: &Part| match part {
        (mount, None) => mounts.contains(&mount.0),
        (mount, Some(_)) => !mounts.contains(&mount.0) && claims.contains_key(part),
    };
    let mut answer = ActivityResponse::default();
    {
        let books = term.ledger.books();
        for (part, traffic) in &books.totals {
            if let Some(path) = claims.get(part) {
                answer.claims.insert(path.clone(), *traffic);
            } else if is_wanted(part) {
                answer.mounts.insert(part.0.0, *traffic);
            }
        }
        if request.with_history {
            answer.history = books.history(is_wanted);
        }
    }
    if !request.with_workers {
        return Ok(answer);
    }
    let workers = term.workers().usage_by_worker(is_wanted, Instant::now());
    let mut names = Roster::read(term.workers(), meta, Instant::now())?.names();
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
        } = inspected.unwrap_or_default();
        answer.workers.push(WorkerActivity {
            id: worker.info.id.0,
            node: names.remove(&worker.info.id).unwrap_or_default(),
            traffic: Some(worker.traffic),
            facts,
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
    let mut opens = Vec::from_iter(opens);
    opens.sort_by_key(|(_, count)| Reverse(*count));
    for (ino, opens) in opens {
        if answer.files.len() < FILES
            && let Some(file) = meta.file_ref(Ino(ino))?
            && let Some(path) = meta.path(Ino(ino))?
            && (mounts.contains(&file.mount.0)
                || claims
                    .values()
                    .any(|claim| is_within(&path, claim.as_bytes())))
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

/// The claims with these paths.
fn claims_at(term: &LeaderTerm, paths: Vec<String>) -> BTreeMap<Part, String> {
    let paths = BTreeSet::from_iter(paths);
    let mut found = BTreeMap::new();
    for (id, mount) in term.mounts.rows() {
        let claims = claims_in(term.namespace.meta(), &mount.spec).into_iter();
        let wanted = claims.filter(|(_, path)| paths.contains(path));
        found.extend(wanted.map(|(claim, path)| ((id, Some(claim)), path)));
    }
    found
}
