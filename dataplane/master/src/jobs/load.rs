//! Loads files into the cache: walks the tree, sends every file to its home worker, and collects the results.
//!
//! Files and results travel on one stream per worker, without a round trip per file. Files that wait to be sent
//! are only inode numbers in memory, so the walk can run far ahead and the totals are known early.

use super::{
    context::JobContext,
    dispatch::{Copies, Dispatch, Ended, WINDOW},
    marks::Marks,
    partial::PartialFiles,
    progress::Progress,
};
use crate::{
    access::node::{Need, permits},
    workers::fleet::{Client, FILES},
};
use bytes::Bytes;
use forebay_client::{Topology, placement::BROADCAST_SIZE};
use forebay_namespace::{
    error::{Error, Result},
    jobs::{
        table::{Job, Kind, Spec, Work},
        walk::{File, Filter, Found, Unlisted, walk},
    },
    tree::Resolved,
};
use forebay_proto::v1;
use forebay_types::{Code, FileId, Ino, WorkerId, policy::is_within};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
    time::MissedTickBehavior,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// How often progress is reported.
const TELL_EVERY: Duration = Duration::from_millis(200);

/// Files that may wait to be sent (8 bytes each); then the walk pauses.
const FOUND_MAX: usize = 1 << 20;

pub(crate) struct Load {
    pub(crate) context: JobContext,
    pub(crate) start: Resolved,
    pub(crate) filter: Filter,
    pub(crate) unlisted: Unlisted,
    pub(crate) metadata_only: bool,
    pub(crate) copies: Copies,
    /// Pin all files, and not only those below a pin.
    pub(crate) pin: bool,
    /// Limit for reading from the under stores, in bytes per second; 0: none.
    pub(crate) bandwidth: u64,
}

pub(crate) type Listener = mpsc::Sender<std::result::Result<v1::JobProgress, Status>>;

enum Event {
    Answer(usize, v1::LoadFileResult),
    Lost(usize, String),
}

/// A load that runs until everything is loaded or its client is gone.
struct Requested {
    load: Load,
    listener: Listener,
    /// Failures that a slow client has not got yet.
    unsent: Mutex<Vec<v1::Failure>>,
}

impl Requested {
    /// The progress with all failures that the client lacks.
    fn complete(&self, job: &Job) -> v1::JobProgress {
        let failures = std::mem::take(&mut *self.unsent.lock());
        v1::JobProgress {
            failures,
            ..job.progress()
        }
    }
}

impl Work for Requested {
    async fn run(&self, job: &Job) -> Result<()> {
        let report = |progress: v1::JobProgress| {
            self.unsent.lock().extend_from_slice(&progress.failures);
            job.report(progress);
            // A slow client gets the next report.
            if let Ok(place) = self.listener.try_reserve() {
                place.send(Ok(self.complete(job)));
            }
        };
        let result = tokio::select! {
            result = self.load.work(report) => result,
            () = self.listener.closed() => Err(Error::new(Code::Cancelled, "the client is gone")),
        };
        let last = result.clone().map(|()| v1::JobProgress {
            finished: true,
            ..self.complete(job)
        });
        // The client may be gone.
        let _ = self.listener.send(last.map_err(Status::from)).await;
        result
    }

    async fn cancel(&self, job: &Job) -> Result<()> {
        let told = self.listener.send(Err(job.cancellation().into()));
        // A client that does not read cannot hold up the cancellation.
        let _ = tokio::time::timeout(TELL_EVERY, told).await;
        Ok(())
    }
}

impl Load {
    /// Starts it as a job that reports to a client.
    pub(crate) fn start_for(self, path: Bytes, listener: Listener) {
        let spec = Spec {
            kind: Kind::Load,
            name: uuid::Uuid::new_v4().to_string(),
            revision: String::new(),
            subject: path,
            lease: None,
        };
        self.context.jobs.clone().ensure(spec, || Requested {
            load: self,
            listener,
            unsent: Mutex::default(),
        });
    }

    /// The workers that may cache the files: for isolated mounts, those whose nodes may read all of them. Also returns
    /// whether that is the case.
    pub(super) fn workers(&self) -> Result<(Topology, bool)> {
        let meta = self.context.namespace.meta();
        let path = meta.last_path(self.start.attr.ino)?.unwrap_or_default();
        let is_isolated = meta.mounts().iter().any(|(_, mount)| {
            let top = mount.spec.path.as_bytes();
            mount.spec.is_isolated() && (is_within(&path, top) || is_within(top, &path))
        });
        let (topology, none) = match meta.policy().filter(|_| is_isolated) {
            Some(policy) => {
                let may_read = |node: &str| {
                    let node = policy.access.nodes.get(node);
                    node.is_some_and(|node| permits(&node.tickets, Need::Read, &path))
                };
                let topology = self
                    .context
                    .fleet
                    .workers()
                    .topology_of(may_read, Instant::now());
                (
                    topology,
                    "an isolated Dataset is cached only where pods use it: start a pod first",
                )
            }
            None => (
                self.context.fleet.topology(),
                "no worker is registered: start one, or load only the metadata",
            ),
        };
        if topology.workers.is_empty() && !self.metadata_only {
            return Err(Error::new(Code::Unavailable, none));
        }
        Ok((topology, is_isolated && meta.policy().is_some()))
    }

    /// Runs until everything is loaded. Reports regularly and at the end, each time with the new failures.
    pub(crate) async fn work(&self, report: impl Fn(v1::JobProgress) + Send) -> Result<()> {
        let (topology, is_isolated) = self.workers()?;
        let (out, mut found) = mpsc::channel(16);
        let mut tasks = JoinSet::new();
        let walking = walk(
            self.context.namespace.clone(),
            self.start.clone(),
            self.filter.clone(),
            self.unlisted,
            out,
        );
        tasks.spawn(walking);
        let (events, mut happened) = mpsc::channel(WINDOW);
        let dispatch =
            Dispatch::new(topology, self.copies, self.bandwidth > 0).isolated(is_isolated);
        let mut running = Running {
            load: self,
            dispatch,
            tasks,
            events,
            lanes: HashMap::new(),
            waiting: VecDeque::new(),
            progress: Progress::default(),
            partial: PartialFiles::default(),
            pins: HashMap::new(),
            marks: Marks::default(),
        };
        if let Some(list) = &self.filter.list {
            running.progress.missed(list);
        }
        let mut tick = tokio::time::interval(TELL_EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut listing = true;
        loop {
            running.send();
            if !listing && running.waiting.is_empty() && running.dispatch.is_idle() {
                break;
            }
            tokio::select! {
                next = found.recv(), if listing && running.waiting.len() < FOUND_MAX => {
                    listing = next.is_some();
                    match next {
                        Some(found) => running.found(found),
                        None => running.progress.listed(),
                    }
                }
                Some(event) = happened.recv() => running.happened(event),
                _ = tick.tick() => {
                    running.give_up_the_dead(); running.follow_trail();
                    report(running.take_progress());
                }
            }
        }
        running.follow_trail();
        report(running.finish().await.take());
        Ok(())
    }
}

/// A running job. Dropping it stops its tasks.
struct Running<'a> {
    load: &'a Load,
    dispatch: Dispatch,
    tasks: JoinSet<()>,
    events: mpsc::Sender<Event>,
    lanes: HashMap<usize, Lane>,
    /// Found, but not yet dispatched.
    waiting: VecDeque<Ino>,
    progress: Progress,
    partial: PartialFiles,
    marks: Marks,
    /// Loaded files to pin, by worker; sent in batches.
    pins: HashMap<WorkerId, Vec<FileId>>,
}

struct Lane {
    requests: mpsc::Sender<v1::LoadFile>,
    task: AbortHandle,
}

impl Running<'_> {
    fn found(&mut self, found: Found) {
        match found {
            Found::Directory(_) => {}
            Found::Files(files) => {
                for File { id, size } in files.iter().copied() {
                    self.progress.found(size);
                    // An empty file has nothing to load.
                    if self.load.metadata_only || size == 0 {
                        self.progress.done(0, false);
                    } else {
                        self.waiting.push_back(id.ino);
                    }
                }
                self.marks.received(files.len(), self.waiting.len(), || {
                    self.load.filter.trail.as_ref()?.reached()
                });
            }
            Found::Failed(dir, error) => self.fail(dir, error.code, &error.message),
        }
    }

    /// The next report, with the loaded parts of large files.
    fn take_progress(&mut self) -> v1::JobProgress {
        self.partial.refresh(&self.load.context.fleet);
        let copies = self.dispatch.copies();
        let mut progress = self.progress.take();
        progress.bytes_done = progress
            .bytes_done
            .saturating_add(self.partial.bytes(copies));
        progress
    }

    /// Counts what an earlier leader has loaded, and says how far this load has come.
    fn follow_trail(&mut self) {
        let Some(trail) = &self.load.filter.trail else {
            return;
        };
        self.progress.skipped(trail.take_skipped());
        if !self.progress.has_failures()
            && let Some(position) = self.marks.passed(|| self.dispatch.files())
        {
            self.flush_pins();
            trail.set_done(position);
        }
    }

    fn flush_pins(&mut self) {
        for (worker, files) in std::mem::take(&mut self.pins) {
            self.send_pins(worker, files);
        }
        while self.tasks.try_join_next().is_some() {}
    }

    /// Sends as many files as the windows allow.
    fn send(&mut self) {
        while self.dispatch.has_room()
            && let Some(ino) = self.waiting.pop_front()
        {
            self.marks.dispatched();
            match self.load.context.namespace.file(ino, true) {
                Ok(file) => {
                    let ended = self.dispatch.add(file);
                    self.count(ended);
                }
                Err(error) => self.fail(ino, error.code, &error.message),
            }
        }
        // Copies from another worker take no bandwidth of the under store.
        let share = match self.load.bandwidth {
            0 => 0,
            all => all.div_ceil(self.dispatch.live() as u64),
        };
        while let Some(order) = self.dispatch.next() {
            let lane = order.lane;
            let request = v1::LoadFile {
                file: Some(order.file.clone().into()),
                bandwidth: if order.is_first { share } else { 0 },
                pages: order
                    .pages
                    .iter()
                    .map(|it| v1::PageRange {
                        start: it.start,
                        end: it.end,
                    })
                    .collect(),
                is_broadcast: order.is_spread && order.file.size() > BROADCAST_SIZE,
                ..v1::LoadFile::default()
            };
            let file = order.file.clone();
            self.partial.sent(&file, self.dispatch.worker(lane));
            // The channel has room for a whole window, so it is full or closed only after the stream has ended.
            if self.lane(lane).requests.try_send(request).is_err() {
                self.lost(lane, "the stream has ended");
            }
        }
    }

    fn count(&mut self, ended: impl IntoIterator<Item = Ended>) {
        for Ended {
            file,
            times,
            result,
        } in ended
        {
            self.marks.ended(file.id.ino);
            self.partial.ended(file.id.ino);
            for _ in 0..times {
                match &result {
                    Ok(cached_before) => {
                        self.progress.done(file.size(), *cached_before);
                        self.load.context.metrics.load_files.inc();
                        self.load.context.metrics.load_bytes.inc_by(file.size());
                    }
                    Err((code, reason)) => self.fail(file.id.ino, *code, reason),
                }
            }
        }
    }

    fn happened(&mut self, event: Event) {
        let (lane, answer) = match event {
            Event::Answer(lane, answer) => (lane, answer),
            Event::Lost(lane, reason) => return self.lost(lane, &reason),
        };
        // A lost worker may answer late; its files were sent to others.
        let Some(file) = self
            .dispatch
            .sent(lane, Ino(answer.ino))
            .map(|file| file.id)
        else {
            return;
        };
        let answer = if answer.code == 0 {
            self.pin(lane, file);
            Ok(answer.cached_before)
        } else {
            Err((Code::from_number(answer.code as u8), answer.reason))
        };
        let ended = self.dispatch.answered(lane, file.ino, answer);
        self.count(ended);
    }

    fn fail(&mut self, ino: Ino, code: Code, reason: &str) {
        self.load.context.metrics.load_failures.inc();
        let meta = self.load.context.namespace.meta();
        // A replaced inode has no path.
        let path = || {
            meta.path(ino)
                .ok()
                .flatten()
                .unwrap_or_else(|| b"(removed)".to_vec())
        };
        self.progress.failed(path, code, reason);
    }

    fn pin(&mut self, lane: usize, file: FileId) {
        // Errors of the metadata are reported elsewhere; the next load pins the file.
        let below_a_pin =
            || (self.load.context.namespace.meta().is_pinned(file.ino)).unwrap_or(false);
        if !self.load.pin && !below_a_pin() {
            return;
        }
        let worker = self.dispatch.worker(lane).clone();
        let files = self.pins.entry(worker.id).or_default();
        files.push(file);
        if files.len() >= FILES {
            let files = std::mem::take(files);
            self.send_pins(worker.id, files);
        }
    }

    fn send_pins(&mut self, worker: WorkerId, files: Vec<FileId>) {
        let fleet = self.load.context.fleet.clone();
        let topology = fleet.topology();
        let Some(worker) = topology.workers.into_iter().find(|w| w.id == worker) else {
            return;
        };
        self.tasks.spawn(async move {
            let files = files.into_iter().map(Into::into).collect();
            let mut client = fleet.client(&worker);
            let answer = client.pin(v1::FilesRequest { files });
            if let Err(error) = fleet.ask("pin", &worker, answer).await {
                tracing::warn!(%error, "files below a pin are loaded but not pinned");
            }
        });
    }

    /// Opens the stream at its first use.
    fn lane(&mut self, lane: usize) -> &Lane {
        let Running {
            load,
            dispatch,
            tasks,
            events,
            lanes,
            ..
        } = self;
        lanes.entry(lane).or_insert_with(|| {
            let (requests, queue) = mpsc::channel(WINDOW);
            let client = load.context.fleet.client(dispatch.worker(lane));
            let task = tasks.spawn(converse(client, lane, queue, events.clone()));
            Lane { requests, task }
        })
    }

    fn lost(&mut self, lane: usize, reason: &str) {
        if self.dispatch.is_lost(lane) {
            return;
        }
        let worker = self.dispatch.worker(lane);
        tracing::warn!(address = %worker.address, reason, "load job lost a worker");
        let reason = format!(
            "worker {} was lost ({reason}) and no other is left",
            worker.address
        );
        if let Some(lane) = self.lanes.remove(&lane) {
            lane.task.abort();
        }
        let ended = self.dispatch.lost(lane, &reason);
        self.count(ended);
    }

    /// The stream to a dead machine does not end, but its heartbeats do.
    fn give_up_the_dead(&mut self) {
        let live = self.load.context.fleet.workers().live(Instant::now());
        let dead: Vec<usize> = self
            .lanes
            .keys()
            .filter(|lane| !live.iter().any(|w| w.id == self.dispatch.worker(**lane).id))
            .copied()
            .collect();
        for lane in dead {
            self.lost(lane, "it no longer sends heartbeats");
        }
    }

    /// Closes the streams and sends the last pins.
    async fn finish(mut self) -> Progress {
        for (_, lane) in self.lanes.drain() {
            lane.task.abort();
        }
        self.flush_pins();
        while self.tasks.join_next().await.is_some() {}
        self.progress
    }
}

async fn converse(
    mut client: Client,
    lane: usize,
    requests: mpsc::Receiver<v1::LoadFile>,
    events: mpsc::Sender<Event>,
) {
    let reason = match client.load(ReceiverStream::new(requests)).await {
        Err(status) => status.message().to_owned(),
        Ok(answers) => {
            let mut answers = answers.into_inner();
            loop {
                match answers.message().await {
                    Ok(Some(answer)) => {
                        if events.send(Event::Answer(lane, answer)).await.is_err() {
                            return;
                        }
                    }
                    Ok(None) => break "it ended the stream".to_owned(),
                    Err(status) => break status.message().to_owned(),
                }
            }
        }
    };
    // The job may have ended.
    let _ = events.send(Event::Lost(lane, reason)).await;
}
