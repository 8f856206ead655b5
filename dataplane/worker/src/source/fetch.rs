//! One range of a file, from the first source that delivers. When one fails, the next continues at the same offset.

use super::{
    REQUEST_MEMORY, Reach, Sources, from_ufs,
    limiter::{Permit, Unanswered},
    route::{Ask, Lane, Step},
    schedule::Urgency,
};
use bytes::Bytes;
use forebay_ahead::bytes::Pace;
use forebay_client::{Error, Result};
use forebay_proto::{convert::code_of, v1};
use forebay_types::{Address, Code, FileRef};
use futures::{Stream, StreamExt};
use std::{
    collections::VecDeque,
    ops::Range,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::timeout;

/// A worker that fails sooner has refused or reset the connection.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

type Pieces = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>;

/// A range of a file, being fetched.
pub struct Fetch {
    /// Of the mount, when it began.
    pub(crate) generation: u64,
    sources: Arc<Sources>,
    file: Arc<FileRef>,
    /// The bytes not received yet.
    range: Range<u64>,
    urgency: Arc<Urgency>,
    /// The reader has fetched from this extent before.
    is_continued: bool,
    /// The remaining sources.
    steps: VecDeque<Step>,
    /// For the current source; before there is one, for the first of `steps`.
    permit: Option<Permit>,
    current: Option<(Step, Pieces)>,
    failed: Option<Error>,
    /// Of the current request.
    progress: Progress,
    /// How often the store was asked again because it was slow.
    repeats: u32,
}

#[derive(Default)]
struct Progress {
    received: u64,
    /// Without the time that the caller has taken.
    waited: Duration,
}

impl Fetch {
    pub(super) fn new(
        sources: Arc<Sources>,
        file: Arc<FileRef>,
        range: Range<u64>,
        reach: Reach,
        urgency: Arc<Urgency>,
    ) -> Fetch {
        Fetch {
            generation: sources.generation(file.mount),
            steps: sources.steps(&file, range.start, reach),
            is_continued: range.start > 0,
            sources,
            file,
            range,
            urgency,
            permit: None,
            current: None,
            failed: None,
            progress: Progress::default(),
            repeats: 0,
        }
    }

    /// Says whether other workers count the request as a use of the file. Without it, only one for the start does.
    #[must_use]
    pub(crate) fn counted(self, is_use: bool) -> Fetch {
        let is_continued = !is_use;
        Fetch {
            is_continued,
            ..self
        }
    }

    /// Waits for the permit to ask the first source, but does not ask it yet.
    pub async fn admit(&mut self) -> Result<()> {
        while let Some(step) = self.steps.front() {
            // Also after waiting for the permit, while other requests may have failed.
            if let Step::Peer(worker, _, ask) = step
                && *ask != Ask::Scratch
                && self.sources.is_avoided(*worker, self.file.mount)
            {
                self.steps.pop_front();
                self.permit = None;
                continue;
            }
            if self.permit.is_some() {
                break;
            }
            let lane = step.lane();
            let memory = (self.range.end - self.range.start).min(REQUEST_MEMORY);
            let limiter = &self.sources.limiters[lane.index()];
            match limiter
                .acquire(self.file.mount, &self.urgency, memory)
                .await
            {
                Ok(permit) => self.permit = Some(permit),
                Err(Unanswered) if lane != Lane::Origin => {
                    self.steps.retain(|step| step.lane() != lane);
                }
                Err(Unanswered) => {
                    let text = format!(
                        "the under store of mount {} is not responding",
                        self.file.mount
                    );
                    return Err(Error::new(Code::Timeout, text));
                }
            }
        }
        Ok(())
    }

    /// The next bytes; `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while !self.range.is_empty() {
            let Some((step, pieces)) = &mut self.current else {
                self.open().await?;
                continue;
            };
            if let Some(permit) = &mut self.permit {
                permit.ask();
            }
            let asked = Instant::now();
            let piece = if let Step::Peer(.., ask) = step {
                in_time(*ask, pieces.next()).await
            } else {
                let pace = self.sources.paces.get(&self.file.mount).unwrap_or_default();
                let left = (pace.patience(self.progress.received))
                    .filter(|_| self.repeats < Pace::MAX_REPEATS)
                    .map_or(Duration::MAX, |it| it.saturating_sub(self.progress.waited));
                let Ok(piece) = timeout(left, pieces.next()).await else {
                    self.repeat();
                    continue;
                };
                Ok(piece)
            };
            self.progress.waited += asked.elapsed();
            let failure = match piece {
                Ok(Some(Ok(mut bytes))) => {
                    if let Some(permit) = &mut self.permit {
                        permit.answered();
                    }
                    let left = self.range.end - self.range.start;
                    bytes.truncate(left.min(bytes.len() as u64) as usize);
                    self.range.start += bytes.len() as u64;
                    self.progress.received += bytes.len() as u64;
                    if *step == Step::Origin && self.range.is_empty() {
                        let mut pace = self.sources.paces.get(&self.file.mount).unwrap_or_default();
                        pace.finished(self.progress.received, self.progress.waited);
                        self.sources.paces.insert(self.file.mount, pace);
                    }
                    match step {
                        Step::Peer(..) => self.sources.count_from_peers(
                            self.sources.share(self.file.mount, self.file.place()),
                            bytes.len() as u64,
                        ),
                        Step::Origin => self
                            .sources
                            .count_from_store(&self.file, bytes.len() as u64),
                    }
                    return Ok(Some(bytes));
                }
                Ok(Some(Err(error))) | Err(error) => error,
                Ok(None) => Error::new(
                    Code::Unavailable,
                    "the source sent fewer bytes than requested",
                ),
            };
            let step = step.clone();
            self.failed(&step, failure)?;
        }
        self.current = None;
        self.permit = None;
        Ok(None)
    }

    /// Gives up a slow request to the store, so that the rest is requested on another connection.
    fn repeat(&mut self) {
        tracing::debug!(file = %self.file.id, "a request is far slower than others; sending it again");
        self.sources.metrics.slow_requests.inc();
        self.repeats += 1;
        self.current = None;
        self.steps.push_front(Step::Origin);
    }

    /// Sends a request to the next source. [`Fetch::next`] does so when it has to.
    pub(crate) async fn open(&mut self) -> Result<()> {
        if self.steps.is_empty() {
            let none = || Error::new(Code::Unavailable, "no reachable source has the file");
            return Err(self.failed.take().unwrap_or_else(none));
        }
        self.admit().await?;
        let Some(step) = self.steps.pop_front() else {
            return Ok(());
        };
        if let Some(permit) = &mut self.permit {
            permit.ask();
        }
        tracing::trace!(source = ?step, range = ?self.range, "requesting");
        self.progress = Progress::default();
        let opened = match &step {
            Step::Peer(_, address, ask) => Box::pin(self.ask_peer(address, *ask)).await,
            Step::Origin => self.ask_origin().await,
        };
        match opened {
            Ok(pieces) => self.current = Some((step, pieces)),
            Err(error) => self.failed(&step, error)?,
        }
        Ok(())
    }

    /// Handles the failure of a source. Returns the error if there is no other source to try.
    fn failed(&mut self, step: &Step, error: Error) -> Result<()> {
        self.current = None;
        let is_crowded = matches!(step, Step::Peer(.., Ask::Home)) && error.code == Code::Busy;
        if let Some(mut permit) = self.permit.take() {
            // A failure makes all waiting requests of the lane skip it and ask the under store. That spares them a network
            // that is silent, but would cost the store all that the other workers have when one is merely gone.
            let is_lane_down = match step.lane() {
                Lane::Origin => error.code != Code::Busy,
                Lane::Home | Lane::Cached => permit.silence() >= SLOW_FAILURE,
                Lane::Relay(_) => false,
            };
            if error.code.is_transient() && is_lane_down {
                permit.failed();
            } else {
                permit.answered();
            }
        }
        match step {
            Step::Origin => {
                match error.code {
                    Code::Busy => self.sources.note_throttled(self.file.mount, &error),
                    Code::Stale => {}
                    _ => {
                        *self
                            .sources
                            .failed_reads
                            .lock()
                            .entry(self.file.mount)
                            .or_default() += 1;
                    }
                }
                return Err(error);
            }
            _ if error.code == Code::Stale => return Err(error),
            _ if is_crowded => {
                self.sources.crowded.insert(self.file.id, Instant::now());
                let tree = Reach::Tree { hops: 0 };
                self.steps = self.sources.steps(&self.file, self.range.start, tree);
            }
            Step::Peer(.., Ask::Cached) if error.code == Code::NotFound => {}
            Step::Peer(worker, ..) => self.sources.avoid(*worker, self.file.mount, &error),
        }
        self.failed = Some(error);
        Ok(())
    }

    async fn ask_peer(&mut self, address: &Address, ask: Ask) -> Result<Pieces> {
        let mut request = v1::ReadRequest {
            file: Some(v1::FileRef::from((*self.file).clone())),
            offset: self.range.start,
            length: self.range.end - self.range.start,
            from_peer: true,
            verify: true,
            is_continued: self.is_continued,
            zone: self.sources.view().topology.zone().name.clone(),
            ..v1::ReadRequest::default()
        };
        match ask {
            Ask::Home => request.worker = self.sources.own.0,
            // A relay that knows no tree asks the home.
            Ask::Relay { depth, hops, .. } => {
                (request.hops, request.from_peer) = (hops, depth == 0);
            }
            Ask::Cached => request.cached_only = true,
            Ask::Scratch => {}
        }
        let answer = self.sources.workers.read(address, request);
        let address = address.clone();
        let wrong = move |status: tonic::Status| {
            let text = format!("worker {address}: {}", status.message());
            Error::new(code_of(&status), text)
        };
        let answer = in_time(ask, answer).await?.map_err(&wrong)?;
        Ok(answer.map(move |piece| piece.map_err(&wrong)).boxed())
    }

    async fn ask_origin(&mut self) -> Result<Pieces> {
        let store = self.sources.store_of(self.file.mount).await?;
        self.sources.metrics.ufs_requests.inc();
        let body = store
            .read(&self.file.key, self.range.clone(), &self.file.fingerprint)
            .await;
        Ok(body
            .map_err(|error| from_ufs(&error))?
            .bytes
            .map(|piece| piece.map_err(|error| from_ufs(&error)))
            .boxed())
    }
}

async fn in_time<T>(ask: Ask, answer: impl Future<Output = T>) -> Result<T> {
    let late = |_| Error::new(Code::Timeout, "the worker sent nothing for some seconds");
    timeout(ask.patience(), answer).await.map_err(late)
}
