//! The client for the worker of this node, over its Unix socket.
//!
//! One connection carries all calls, identified by their IDs. When the worker restarts, calls in
//! progress fail with `Unavailable`, all leases are lost (and reported as such), and the connection
//! is reopened.

mod calls;

use crate::{
    Error, LeaseEvent, LeaseId, LocalReader as _, RemoteReader, Result,
    call::backoff,
    seqpacket::{MAX_PACKET, Packet, Socket},
};
use backon::{BackoffBuilder, Retryable};
use bytes::Bytes;
use forebay_concurrency::waiting_for;
use forebay_proto::v1::local_reuse::Streamed;
use forebay_proto::v1::{
    LocalIdentify, LocalRequest, LocalResponse, LocalReuse, LocalWrites, local_request::Call,
};
use forebay_types::{Code, object::Receipt};
use parking_lot::Mutex;
use prost::Message;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fs::File,
    io,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{Notify, mpsc, oneshot},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// Streamed files in one packet, each with a key of up to 1 KiB.
const STREAMED: usize = 16;
/// Reopened files are reported with the next open that asks the worker, or after this long. A message for each would slow
/// down the fastest opens.
const REUSE_DELAY: Duration = Duration::from_millis(100);
/// Lease events queued at most.
const EVENTS: usize = 1024;
/// How long the worker may take to open a file, which depends on nobody else. After that, bytes
/// come from other nodes.
const OPEN: Duration = Duration::from_secs(10);

/// How often a call about content that was written is repeated, once a second, after the worker has ended. Its pod may be
/// replaced meanwhile.
const REPEATS: usize = 120;
/// Bits of a [`LeaseId`] for the worker's own lease number; the rest identifies the connection.
const LEASE_BITS: u32 = 48;

type Answer = (LocalResponse, Option<OwnedFd>);

pub struct SocketWorker {
    path: PathBuf,
    remote: Arc<RemoteReader>,
    connection: Mutex<Connection>,
    /// Leases of files that were reopened, and not reported yet.
    reused: Mutex<Vec<LeaseId>>,
    /// Bytes from other workers by mount and key, which are reported with them.
    streamed: Mutex<BTreeMap<(u32, Bytes), u64>>,
    has_reused: Notify,
    events: mpsc::Sender<LeaseEvent>,
    taken: Mutex<Option<mpsc::Receiver<LeaseEvent>>>,
    runtime: Handle,
}

/// The current connection.
#[derive(Default)]
struct Connection {
    socket: Option<Arc<Socket>>,
    /// The number of connections so far.
    epoch: u16,
    last_id: u64,
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    leases: HashSet<u64>,
    /// Each worker is told that programs may write.
    is_writable: bool,
    /// An open has timed out, and the worker has sent nothing since. Readers do not wait for it.
    is_silent: bool,
}

impl SocketWorker {
    /// Connects to the worker that listens at `path`, retrying for some seconds. Bytes that the
    /// cache cannot take are read through `remote`.
    pub async fn connect(
        path: &Path,
        remote: Arc<RemoteReader>,
        shutdown: CancellationToken,
    ) -> Result<Arc<SocketWorker>> {
        let dial = || async { Socket::connect(path) };
        let socket = dial.retry(backoff()).await.map_err(|error| {
            let path = path.display();
            let text = format!("worker at unix:{path}: {error}; is the node's worker running?");
            Error::new(Code::Unavailable, text)
        })?;
        Ok(SocketWorker::start(path, Some(socket), remote, shutdown))
    }

    /// The worker that listens at `path`, now or later. Until then, bytes are read through
    /// `remote`.
    pub fn expect(
        path: &Path,
        remote: Arc<RemoteReader>,
        shutdown: CancellationToken,
    ) -> Arc<SocketWorker> {
        let socket = Socket::connect(path).ok();
        SocketWorker::start(path, socket, remote, shutdown)
    }

    /// Tells this worker and its successors that programs may write, so that the last one waits for them.
    pub fn announce_writes(&self) {
        let mut connection = self.connection.lock();
        connection.is_writable = true;
        if let Some(socket) = connection.socket.clone() {
            self.tell(socket, Call::Writes(LocalWrites {}));
        }
    }

    /// Whether a worker is there now.
    pub fn is_connected(&self) -> bool {
        self.connection.lock().socket.is_some()
    }

    fn start(
        path: &Path,
        socket: Option<Socket>,
        remote: Arc<RemoteReader>,
        shutdown: CancellationToken,
    ) -> Arc<SocketWorker> {
        let (events, taken) = mpsc::channel(EVENTS);
        let worker = Arc::new(SocketWorker {
            path: path.to_owned(),
            remote,
            connection: Mutex::default(),
            reused: Mutex::default(),
            streamed: Mutex::default(),
            has_reused: Notify::new(),
            events,
            taken: Mutex::new(Some(taken)),
            runtime: Handle::current(),
        });
        let socket = socket.map(|socket| worker.connected(socket));
        let serving = worker.clone().run(socket);
        let reporting = worker.clone().report_reuses_later();
        tokio::spawn(async move {
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = serving => {}
                () = reporting => {}
            }
        });
        worker
    }

    async fn report_reuses_later(self: Arc<Self>) {
        loop {
            self.has_reused.notified().await;
            tokio::time::sleep(REUSE_DELAY).await;
            self.report_reuses();
        }
    }

    fn report_reuses(&self) {
        let reused = std::mem::take(&mut *self.reused.lock()).into_iter();
        let leases: Vec<u64> = reused
            .filter_map(|lease| self.worker_lease(lease).ok())
            .collect();
        let streamed = std::mem::take(&mut *self.streamed.lock());
        let Some(socket) = self.connection.lock().socket.clone() else {
            return;
        };
        let tell = |leases, streamed| {
            self.tell(socket.clone(), Call::Reuse(LocalReuse { leases, streamed }));
        };
        if !leases.is_empty() {
            tell(leases, Vec::new());
        }
        let streamed: Vec<_> = (streamed.into_iter())
            .map(|((mount, key), bytes)| Streamed { mount, key, bytes })
            .collect();
        for part in streamed.chunks(STREAMED) {
            tell(Vec::new(), part.to_vec());
        }
    }

    fn connected(&self, socket: Socket) -> Arc<Socket> {
        let socket = Arc::new(socket);
        let mut connection = self.connection.lock();
        connection.socket = Some(socket.clone());
        connection.epoch = connection.epoch.wrapping_add(1);
        connection.is_silent = false;
        if connection.is_writable {
            self.tell(socket.clone(), Call::Writes(LocalWrites {}));
        }
        socket
    }

    async fn run(self: Arc<Self>, mut socket: Option<Arc<Socket>>) {
        loop {
            if let Some(socket) = socket {
                // If nobody takes the events, there are no leases to replace.
                let _ = self.events.send(LeaseEvent::Connected).await;
                let error = self.receive(&socket).await;
                tracing::warn!(path = %self.path.display(), %error, "lost the connection to the worker of this node");
                self.disconnected().await;
            }
            let mut waits = backoff().without_max_times().build();
            socket = loop {
                match Socket::connect(&self.path) {
                    Ok(socket) => break Some(self.connected(socket)),
                    Err(_) => sleep(waits.next().unwrap_or_default()).await,
                }
            };
            tracing::info!(path = %self.path.display(), "connected to the worker of this node");
        }
    }

    /// Delivers responses until the connection ends.
    async fn receive(&self, socket: &Socket) -> io::Error {
        let mut buffer = vec![0; MAX_PACKET];
        loop {
            let Packet { len, fd } = match socket.recv(&mut buffer).await {
                Ok(Some(packet)) => packet,
                Ok(None) => return io::ErrorKind::ConnectionReset.into(),
                Err(error) => return error,
            };
            match LocalResponse::decode(&buffer[..len]) {
                Ok(answer) if answer.id == 0 => {
                    let event = if answer.revoked == 0 {
                        LeaseEvent::Recalled(self.lease_id(answer.recall))
                    } else {
                        LeaseEvent::Revoked(self.lease_id(answer.revoked))
                    };
                    if self.events.try_send(event).is_err() {
                        // The worker will repeat it.
                        tracing::debug!("dropped a lease event: too many are queued");
                    }
                }
                Ok(answer) => self.deliver(answer, fd),
                Err(error) => return io::Error::new(io::ErrorKind::InvalidData, error),
            }
        }
    }

    fn deliver(&self, answer: LocalResponse, fd: Option<OwnedFd>) {
        let (waiting, lease) = {
            let mut connection = self.connection.lock();
            connection.is_silent = false;
            let lease = Some(answer.lease).filter(|lease| *lease != 0);
            connection.leases.extend(lease);
            (connection.waiting.remove(&answer.id), lease)
        };
        let undelivered = match waiting {
            Some(waiting) => waiting.send((answer, fd)).is_err(),
            None => true,
        };
        // The caller has given up, and nobody else would release the lease.
        if let (true, Some(lease)) = (undelivered, lease) {
            self.release(self.lease_id(lease));
        }
    }

    /// Handles the end of the connection: fails all calls and reports all leases as lost.
    async fn disconnected(&self) {
        let (leases, epoch) = {
            let mut connection = self.connection.lock();
            connection.socket = None;
            connection.waiting.clear();
            (std::mem::take(&mut connection.leases), connection.epoch)
        };
        for lease in leases {
            if self
                .events
                .send(LeaseEvent::Lost(pack(epoch, lease)))
                .await
                .is_err()
            {
                return;
            }
        }
    }

    fn lease_id(&self, lease: u64) -> LeaseId {
        pack(self.connection.lock().epoch, lease)
    }

    /// The worker's own number of a lease. Fails if the lease belongs to an earlier connection.
    fn worker_lease(&self, lease: LeaseId) -> Result<u64> {
        if self.connection.lock().epoch == (lease.0 >> LEASE_BITS) as u16 {
            return Ok(lease.0 & ((1 << LEASE_BITS) - 1));
        }
        Err(self.failed("the worker has restarted; the lease is void"))
    }

    fn failed(&self, why: &str) -> Error {
        Error::new(
            Code::Unavailable,
            format!("worker at unix:{}: {why}", self.path.display()),
        )
    }

    fn require_responsive(&self) -> Result<()> {
        if self.connection.lock().is_silent {
            return Err(self.failed("not responding"));
        }
        Ok(())
    }

    /// The error of an open that has timed out. Asks the worker a question that it answers at once if only that open is stuck.
    fn fell_silent(&self) -> Error {
        let mut connection = self.connection.lock();
        if let Some(socket) = connection.socket.clone().filter(|_| !connection.is_silent) {
            tracing::warn!(path = %self.path.display(), "the worker of this node does not respond: reading from other nodes until it does");
            connection.is_silent = true;
            self.tell(socket, Call::Identify(LocalIdentify {}));
        }
        self.failed("not responding")
    }

    /// Sends a call whose response does not matter.
    fn tell(&self, socket: Arc<Socket>, call: Call) {
        let packet = LocalRequest {
            id: u64::MAX,
            call: Some(call),
        }
        .encode_to_vec();
        match socket.try_send(&packet, None) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.runtime
                    .spawn(async move { socket.send(&packet, None).await });
            }
            _ => {}
        }
    }

    /// Makes a call about content that was written, and repeats it if the worker restarts.
    async fn call_again(&self, call: Call, content: Option<&File>) -> Result<Answer> {
        let mut waits = backoff().with_max_times(REPEATS).build();
        // A node may have no worker at all.
        let mut first_waits = backoff().build();
        loop {
            let epoch = self.connection.lock().epoch;
            let answer = self.call(call.clone(), content).await;
            let is_lost = {
                let connection = self.connection.lock();
                connection.socket.is_none() || connection.epoch != epoch
            };
            let wait = match epoch {
                0 => first_waits.next(),
                _ => waits.next(),
            };
            match (answer, wait) {
                (Err(error), Some(wait)) if is_lost && error.code == Code::Unavailable => {
                    sleep(wait).await;
                }
                (answer, _) => return answer,
            }
        }
    }

    async fn store(&self, call: Call, content: &File) -> Result<Receipt> {
        let (response, _) = self.call_again(call, Some(content)).await?;
        let stored = response.stored.map(|content| Receipt {
            content: content.into(),
            encryption: response.encryption,
        });
        stored.ok_or_else(|| self.failed("the response to an upload has no fingerprint"))
    }

    /// Makes a call, which passes the descriptor of `content`.
    async fn call(&self, call: Call, content: Option<&File>) -> Result<Answer> {
        self.request(
            LocalRequest {
                call: Some(call),
                ..LocalRequest::default()
            },
            content,
        )
        .await
    }

    async fn request(&self, request: LocalRequest, content: Option<&File>) -> Result<Answer> {
        let (answered, answer) = oneshot::channel();
        let (socket, id) = {
            let mut connection = self.connection.lock();
            let socket = connection
                .socket
                .clone()
                .ok_or_else(|| self.failed("not connected"))?;
            connection.last_id += 1;
            let id = connection.last_id;
            connection.waiting.insert(id, answered);
            (socket, id)
        };
        let waiting = Waiting { worker: self, id };
        let packet = LocalRequest { id, ..request }.encode_to_vec();
        let content = content.map(AsFd::as_fd);
        if let Err(error) = socket.send(&packet, content).await {
            if matches!(
                error.kind(),
                io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
            ) {
                // A call is repeated only once the receiver has noticed the loss.
                let _ = tokio::time::timeout(OPEN, answer).await;
            }
            return Err(self.failed(&error.to_string()));
        }
        let answer = waiting_for("the worker of its node", answer).await;
        let answer = answer.map_err(|_| self.failed("connection lost"));
        drop(waiting);
        let (response, fd) = answer?;
        match u8::try_from(response.code) {
            Ok(0) => Ok((response, fd)),
            code => {
                let code = Code::from_number(code.unwrap_or(u8::MAX));
                Err(Error::new(
                    code,
                    format!("the node's worker: {}", response.reason),
                ))
            }
        }
    }
}

fn pack(epoch: u16, lease: u64) -> LeaseId {
    LeaseId(u64::from(epoch) << LEASE_BITS | lease & ((1 << LEASE_BITS) - 1))
}

/// Removes a call from the list of pending ones, however the wait ends.
struct Waiting<'a> {
    worker: &'a SocketWorker,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.worker.connection.lock().waiting.remove(&self.id);
    }
}
