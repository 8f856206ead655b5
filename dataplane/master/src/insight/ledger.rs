//! Collects the traffic of workers and of the leader, and commits it once an hour.

use super::{
    books::{Books, Reading, day_of},
    metrics::{Exporter, Figures},
    spending::Spending,
};
use crate::{
    access::shares::claims_in, jobs::context::JobContext, leader::leadership::Leadership,
    raft::proposer::now_ns,
};
use forebay_meta::{Command, DailyUsage};
use forebay_namespace::{
    error::{Error, Result, blocking},
    mounts::Mounts,
    ports::Journal as _,
};
use forebay_proto::v1::{
    DailyUsageRequest, DailyUsageResponse, Traffic, daily_usage_response::Row,
};
use forebay_types::claims::Claims;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

const READ_INTERVAL: Duration = Duration::from_secs(5);
const COMMIT_INTERVAL: Duration = Duration::from_hours(1);
const LEAVING_TIMEOUT: Duration = Duration::from_secs(1);
/// Rows of a command, …
const BATCH: usize = 1_000;
/// … and after how many an answer ends with its day.
const PAGE: usize = 10_000;

fn traffic_of(requests: forebay_ufs::Requests) -> Traffic {
    Traffic {
        bytes_from_store: requests.bytes,
        gets: requests.read,
        heads: requests.stat,
        lists: requests.list,
        writes: requests.write,
        ..Traffic::default()
    }
}

pub(crate) struct Ledger {
    context: JobContext,
    mounts: Arc<Mounts>,
    books: Mutex<Books>,
    pub(crate) spending: Mutex<Spending>,
    /// Exclusive while rows are neither in the books nor in the tables.
    committing: tokio::sync::RwLock<()>,
}

impl Ledger {
    pub(crate) fn new(context: JobContext, mounts: Arc<Mounts>) -> Ledger {
        Ledger {
            context,
            mounts,
            books: Mutex::new(Books::new(now_ns())),
            committing: tokio::sync::RwLock::default(),
            spending: Mutex::new(Spending::new(Instant::now())),
        }
    }

    /// Never ends.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut committed = Instant::now();
        let mut exporter = Exporter::new(self.context.metrics.datasets.clone());
        loop {
            sleep(READ_INTERVAL).await;
            self.export(&mut exporter);
            self.spending.lock().advance(Instant::now());
            if committed.elapsed() >= COMMIT_INTERVAL {
                committed = Instant::now();
                if let Err(error) = self.commit().await {
                    tracing::warn!(%error, "cannot record the usage of the last hour");
                }
            }
        }
    }

    /// The books, with everything that was reported so far.
    pub(super) fn books(&self) -> MutexGuard<'_, Books> {
        let workers = self.context.fleet.workers();
        let rows = self.mounts.rows();
        let mut traffic = workers.take_traffic();
        let usage = workers.usage(Instant::now());
        let mut claims = BTreeMap::new();
        for (mount, prefix, new) in self.mounts.requests.take_by_directory() {
            let row = || self.context.namespace.meta().mount(mount);
            let of_mount = || row().map_or_default(|it| Claims::of(&it.spec.quotas()));
            if let Some(claim) = claims.entry(mount).or_insert_with(of_mount).around(&prefix) {
                *traffic.entry((mount, Some(claim.clone()))).or_default() += traffic_of(new);
            }
        }
        self.mounts.requests.take(|mount, new| {
            if new.retried > 0 {
                self.mounts.suspect(mount);
            }
            self.spending.lock().add(mount, [new.list, new.stat]);
            *traffic.entry((mount, None)).or_default() += traffic_of(new);
        });
        let mut readings = Vec::new();
        for (mount, row) in rows {
            let claims = claims_in(self.context.namespace.meta(), &row.spec).into_iter();
            let claims = claims.map(|(claim, path)| ((mount, Some(claim)), path));
            for (part, path) in once(((mount, None), row.spec.path.clone())).chain(claims) {
                readings.push(Reading {
                    path,
                    uri: row.spec.uri.clone(),
                    traffic: traffic.remove(&part).unwrap_or_default(),
                    cached_bytes: usage.get(&part).map_or(0, |usage| usage.cached),
                    part,
                });
            }
        }
        let mut books = self.books.lock();
        books.add(&readings, now_ns());
        books
    }

    fn export(&self, exporter: &mut Exporter) {
        let totals = self.books().totals.clone();
        let meta = self.context.namespace.meta();
        let usage = self.context.fleet.workers().usage(Instant::now());
        let mounts = self.mounts.rows().into_iter().map(|(mount, row)| {
            let listed = meta.usage(mount).unwrap_or_default();
            let figures = Figures {
                traffic: totals.get(&(mount, None)).copied().unwrap_or_default(),
                sizes: [
                    listed.files,
                    listed.bytes,
                    usage.get(&(mount, None)).map_or(0, |usage| usage.cached),
                ],
            };
            (row.spec.path.clone(), figures)
        });
        exporter.export(mounts, meta.policy().is_some());
    }

    /// A failed command is not repeated, because it may have taken effect.
    async fn commit(&self) -> Result<()> {
        let _alone = self.committing.write().await;
        let rows = self.books().close_days();
        for rows in rows.chunks(BATCH) {
            self.context
                .proposer
                .propose(Command::AddUsage(rows.to_vec()))
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn daily(&self, request: DailyUsageRequest) -> Result<DailyUsageResponse> {
        let _stable = self.committing.read().await;
        let open = self.books().open_days();
        let meta = self.context.namespace.meta().clone();
        let read = move || {
            let paths: BTreeSet<_> = request.paths.iter().map(String::as_str).collect();
            let is_wanted = |row: &DailyUsage| {
                Path::new(&row.path)
                    .ancestors()
                    .any(|it| paths.contains(&*it.to_string_lossy()))
            };
            let [first, last] = [paths.first(), paths.last()]
                .map(|path| path.map_or(&b""[..], |path| path.as_bytes()));
            let prefix = &first[..first.iter().zip(last).take_while(|(a, b)| a == b).count()];
            let today = day_of(now_ns());
            let mut answer = DailyUsageResponse::default();
            for day in request
                .since_day
                .max(today.saturating_sub(DailyUsage::KEPT))..=today
            {
                if answer.rows.len() >= PAGE {
                    answer.next_day = Some(day);
                    break;
                }
                let rows = meta
                    .daily_usage(day, prefix)?
                    .into_iter()
                    .chain(open.iter().filter(|row| row.day == day).cloned());
                answer.rows.extend(rows.filter(is_wanted).map(to_wire));
            }
            Ok::<_, Error>(answer)
        };
        blocking(read).await?
    }
}

/// Saves the usage of a leader that is about to stop or to hand over. If that takes too long, the usage is lost.
pub(crate) async fn commit_before_leaving(leadership: &Leadership) {
    let commit = async { leadership.term().await.ok()?.ledger.commit().await.ok() };
    let _lost_otherwise = timeout(LEAVING_TIMEOUT, commit).await;
}

fn to_wire(
    DailyUsage {
        day,
        path,
        uri,
        cached_byte_hours,
        counts,
    }: DailyUsage,
) -> Row {
    Row {
        path,
        uri,
        day,
        traffic: Some(Traffic::from_counts(counts)),
        cached_byte_hours,
    }
}
