//! Reads the requests of a mount until the kernel ends it.

use super::{
    adapter::Adapter,
    protocol::{
        reply::Reply,
        request::{self, LARGEST_WRITE, WRITE_HEAD},
    },
    request_log::{INBOXES, Logged, RequestLog},
};
use rustix::param::page_size;
use std::{
    fs::File,
    io::{self, IoSliceMut, Read as _},
    sync::{
        Arc, Barrier, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
};
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Threads that read requests at first. They share one descriptor: requests read through a cloned one would be lost with the process.
const THREADS: u64 = 2;
/// Bytes of the largest request to a read-only mount that is answered: an `ioctl`.
const LARGEST_READ_ONLY: u32 = 16 << 10;

/// Further threads, up to one for each core, start when all of a mount are busy. Each has a buffer, so all mounts share this many.
static SPARE_THREADS: Semaphore = Semaphore::const_new(64);

struct Session {
    threads: AtomicU64,
    max_threads: u64,
    /// Threads that are working on a request.
    busy: AtomicU64,
    adapter: Adapter,
    device: Arc<File>,
    log: Option<Arc<RequestLog>>,
    _ended: DropGuard,
}

/// Shared with a reply until it is sent, and has the request if that had to wait.
type Receipt = Arc<OnceLock<Logged>>;

/// Serves on threads of its own. `log`: the file of a [`RequestLog`]. `ended` is cancelled when all threads have ended.
pub(crate) fn start(
    device: &Arc<File>,
    adapter: Adapter,
    log: Option<File>,
    ended: CancellationToken,
) -> io::Result<()> {
    let (log, left) = log
        .map(|file| RequestLog::open(file, device))
        .transpose()?
        .unzip();
    let session = Arc::new(Session {
        threads: THREADS.into(),
        max_threads: thread::available_parallelism()
            .map_or(THREADS, |cores| INBOXES.min(cores.get() as u64)),
        busy: 0.into(),
        adapter,
        device: device.clone(),
        log,
        _ended: ended.drop_guard(),
    });
    let mut left = left.unwrap_or_default();
    let repeated = Arc::new(Barrier::new(THREADS as usize));
    for number in 0..THREADS {
        let session = session.clone();
        let left = std::mem::take(&mut left);
        let repeated = repeated.clone();
        thread::Builder::new()
            .name(format!("fuse-{number}"))
            .spawn(move || {
                let started = left
                    .into_iter()
                    .try_for_each(|logged| session.repeat(logged));
                // Earlier requests start before later ones, as if the kernel had repeated them.
                repeated.wait();
                if let Err(error) = started.and_then(|()| session.run(number)) {
                    tracing::warn!(%error, "the FUSE session broke");
                }
            })?;
    }
    Ok(())
}

/// Maps the pages of memory for requests. A process that was killed cannot take a page fault any more, and if FUSE meets one while
/// it delivers a request, it fails that with `EIO` instead of keeping it for a successor.
fn make_resident(bytes: &mut [u8]) {
    // Not zero: the compiler knows that new memory has that already. Both ends, because it may start within a page.
    for piece in bytes.chunks_mut(page_size()) {
        (piece[0], piece[piece.len() - 1]) = (1, 1);
    }
}

impl Session {
    fn add_thread(self: &Arc<Self>) {
        if self.threads.load(Relaxed) < self.max_threads
            && let Ok(spare) = SPARE_THREADS.try_acquire()
            && let Ok(number) = self.threads.try_update(Relaxed, Relaxed, |count| {
                (count < self.max_threads).then_some(count + 1)
            })
        {
            let session = self.clone();
            // The others go on without it.
            let _ = thread::Builder::new()
                .name(format!("fuse-{number}"))
                .spawn(move || {
                    let _spare = spare;
                    if let Err(error) = session.run(number) {
                        tracing::warn!(%error, "a thread of the FUSE session broke");
                    }
                });
        }
    }

    fn run(self: &Arc<Self>, thread: u64) -> io::Result<()> {
        match &self.log {
            Some(log) => log.with_inbox(thread, |head, rest| self.serve(head, rest)),
            None => self.serve(&mut [0; WRITE_HEAD], &mut vec![0; LARGEST_WRITE as usize]),
        }
    }

    /// Reads into `head` and `rest`, so that the data of a write starts `rest`.
    fn serve(self: &Arc<Self>, head: &mut [u8], rest: &mut [u8]) -> io::Result<()> {
        let largest = if self.adapter.fs.is_writable() {
            LARGEST_WRITE
        } else {
            LARGEST_READ_ONLY
        };
        make_resident(head);
        make_resident(&mut rest[..largest as usize]);
        let mut message = Vec::new();
        loop {
            let length = match (&*self.device)
                .read_vectored(&mut [IoSliceMut::new(head), IoSliceMut::new(rest)])
            {
                Ok(length) => length,
                Err(error) => match error.raw_os_error() {
                    // `ENOENT`: the request was withdrawn.
                    Some(libc::ENOENT | libc::EINTR | libc::EAGAIN) => continue,
                    Some(libc::ENODEV) => return Ok(()),
                    _ => return Err(error),
                },
            };
            let head = &head[..length.min(WRITE_HEAD)];
            let rest = &rest[..length.saturating_sub(WRITE_HEAD)];
            head.clone_into(&mut message);
            if !request::is_write(head) {
                message.extend_from_slice(rest);
            }
            let receipt = self.log.is_some().then(Receipt::default);
            if self.busy.fetch_add(1, Relaxed) + 1 >= self.threads.load(Relaxed) {
                self.add_thread();
            }
            self.dispatch(&message, rest, receipt.clone())?;
            self.busy.fetch_sub(1, Relaxed);
            if let Some((log, receipt)) = self.log.as_ref().zip(receipt)
                && Arc::strong_count(&receipt) > 1
            {
                match log.add(head, rest) {
                    Ok(logged) => drop(receipt.set(logged)),
                    Err(error) => tracing::warn!(%error, "cannot record a request for a successor"),
                }
            }
        }
    }

    fn repeat(&self, logged: Logged) -> io::Result<()> {
        let message = logged.message()?;
        let data = message.get(WRITE_HEAD..).unwrap_or_default();
        self.dispatch(&message, data, Some(Arc::new(logged.into())))
    }

    /// A request whose receipt has it already is one of a predecessor.
    fn dispatch(&self, message: &[u8], data: &[u8], receipt: Option<Receipt>) -> io::Result<()> {
        let (mut request, operation) = request::parse(message).ok_or(io::ErrorKind::InvalidData)?;
        let mut reply = Reply::new(self.device.clone(), request.id);
        if let Some(receipt) = receipt {
            if receipt.get().is_some() {
                request.id = request.id.repeated();
            }
            reply.hold(receipt);
        }
        if let Some(operation) = operation {
            self.adapter.dispatch(request, operation, data, reply);
        } else {
            tracing::warn!(?request, "a FUSE request is malformed");
        }
        Ok(())
    }
}
