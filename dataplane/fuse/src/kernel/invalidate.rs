//! Invalidates what the kernel caches of names and attributes that changed.
//!
//! On a thread of its own: the kernel takes locks for it that are held by requests which wait for
//! our answers, so a thread that answers requests must never do it.
//!
//! Not even SIGKILL ends that wait. If this process were killed while it invalidates a name, it could neither answer nor
//! exit, and no successor would start. So the keeper sends those notifications, and a mount without one has a
//! [watchdog](super::watchdog). In writable mounts, where a directory is locked most of the time, they are sent only for
//! names that may have a lease.

use super::{
    backing::BackingFile,
    protocol::notification::{
        expire_name, forget_attributes, forget_content, forget_name, send_all,
    },
};
use crate::{
    fs::{Fs, granted_names::NameLog, links::names_of},
    keeper::KeeperClient,
};
use forebay_types::{Ino, Name};
use forebay_vfs::Invalidation;
use std::{
    collections::{BTreeSet, VecDeque},
    fs::File,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{
        broadcast::{
            Receiver,
            error::{RecvError, TryRecvError},
        },
        mpsc, oneshot,
    },
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// Changes that are passed on together, so that each directory is invalidated once.
const BATCH: usize = 1024;
/// Notifications in one request to the keeper: 288 bytes each at most, in a packet of 64 KiB.
const NAMES: usize = 200;
/// When the lease of a name is ended a second time. A program that had the answer to its lookup just before the first time
/// may have renewed the lease with it.
const AGAIN: Duration = Duration::from_millis(500);
/// Requests that wait for the thread.
const WAITING: usize = 64;

/// Waits for invalidations. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Invalidations {
    jobs: mpsc::Sender<Job>,
    /// The index of the journal up to which the kernel is known to have all changes.
    flushed: Arc<AtomicU64>,
}

struct Job {
    /// The nodes whose page cache is outdated.
    content: Vec<Ino>,
    /// Dropped when that is gone, and all earlier changes are passed on.
    _done: oneshot::Sender<()>,
}

impl Invalidations {
    /// Returns when the kernel knows of all changes that the namespace has reported, and has forgotten `content`.
    pub(crate) async fn flush(&self, content: Vec<Ino>) {
        let (done, is_done) = oneshot::channel();
        let job = Job {
            content,
            _done: done,
        };
        // Both fail only when the mount has ended.
        let _ = self.jobs.send(job).await;
        let _ = is_done.await;
    }

    /// As [`Invalidations::flush`] for the changes up to an index that the namespace has reported. Mostly, there are none.
    pub(crate) async fn flush_up_to(&self, reported: u64) {
        if reported == 0 || self.flushed.load(Ordering::Acquire) != reported {
            self.flush(Vec::new()).await;
            self.flushed.store(reported, Ordering::Release);
        }
    }
}

/// What the thread needs to know of its mount.
pub(crate) struct Mount {
    pub(crate) fs: Arc<Fs<BackingFile>>,
    pub(crate) device: Arc<File>,
    pub(crate) keeper: Option<Arc<KeeperClient>>,
    /// No other mount has the same session with the masters, so the kernel knows all its changes.
    pub(crate) is_alone: bool,
    /// The kernel can end the lease of a name without dropping the name.
    pub(crate) can_expire: bool,
}

/// Passes invalidations of the namespace on until `ended`. If the queue overflows, everything is invalidated. The
/// names that a predecessor has given the kernel are unknown, and expire with their leases.
pub(crate) fn start(
    mount: Mount,
    inherited: bool,
    ended: CancellationToken,
) -> io::Result<(Invalidations, thread::JoinHandle<()>)> {
    let (jobs, received) = mpsc::channel(WAITING);
    let mut invalidator = Invalidator {
        changes: mount.fs.namespace().invalidations(),
        mount,
        runtime: Handle::current(),
        again: VecDeque::new(),
        expired: None,
    };
    let thread = thread::Builder::new().name("fuse-notify".to_owned());
    let thread = thread.spawn(move || {
        if inherited {
            invalidator.inode(Ino::ROOT);
        }
        invalidator.run(received, &ended);
    })?;
    let flushed = Arc::default();
    Ok((Invalidations { jobs, flushed }, thread))
}

struct Invalidator {
    mount: Mount,
    changes: Receiver<Invalidation>,
    runtime: Handle,
    /// Notifications to send a second time, and when.
    again: VecDeque<(Instant, Vec<Vec<u8>>)>,
    /// The names whose leases were all ended, and when that is repeated.
    expired: Option<(Instant, NameLog)>,
}

/// Why the thread wakes up.
enum Wake {
    Change(Invalidation),
    Job(Job),
    Again,
    AllAgain,
    End,
}

impl Invalidator {
    fn run(&mut self, mut jobs: mpsc::Receiver<Job>, ended: &CancellationToken) {
        loop {
            let again = self.again.front().map(|(at, _)| *at);
            let all_again = self.expired.as_ref().map(|(at, _)| *at);
            let wake = self.runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = ended.cancelled() => Wake::End,
                    () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => Wake::Again,
                    () = sleep_until(all_again.unwrap_or_else(Instant::now)), if all_again.is_some() => Wake::AllAgain,
                    Some(job) = jobs.recv() => Wake::Job(job),
                    change = self.changes.recv() => match change {
                        Ok(change) => Wake::Change(change),
                        Err(RecvError::Lagged(_)) => Wake::Change(Invalidation::All),
                        Err(RecvError::Closed) => Wake::End,
                    },
                }
            });
            match wake {
                Wake::Change(first) => self.pass_on(Some(first), BATCH),
                Wake::Job(job) => {
                    self.pass_on(None, self.changes.len());
                    let contents = job.content.into_iter().map(forget_content);
                    self.send(&contents.collect::<Vec<_>>());
                }
                Wake::Again => {
                    let (_, names) = self.again.pop_front().expect("it was due");
                    self.send(&names);
                }
                Wake::AllAgain => {
                    let (_, mut names) = self.expired.take().expect("it was due");
                    // With the answers that were under way the first time.
                    names.append(self.mount.fs.take_leased_names());
                    self.expire(&names);
                }
                Wake::End => return,
            }
        }
    }

    /// Passes on a change and up to `most` that have come meanwhile; each directory once.
    fn pass_on(&mut self, first: Option<Invalidation>, most: usize) {
        let waiting = std::iter::from_fn(|| match self.changes.try_recv() {
            Ok(change) => Some(change),
            Err(TryRecvError::Lagged(_)) => Some(Invalidation::All),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        });
        let changes: Vec<_> = first.into_iter().chain(waiting.take(most)).collect();
        let mut is_all = false;
        let mut barriers = Vec::new();
        let fs = &self.mount.fs;
        let device = &self.mount.device;
        let mut inodes = BTreeSet::new();
        let mut parents = BTreeSet::new();
        let mut names = Vec::new();
        let mut files = Vec::new();
        for change in changes {
            let is_known = self.mount.is_alone && matches!(change, Invalidation::OwnEntry(..));
            match change {
                Invalidation::Entry(parent, name) | Invalidation::OwnEntry(parent, name) => {
                    if fs.root().leads_through(parent, &name) {
                        is_all = true;
                        continue;
                    }
                    let parent = fs.root().kernel_ino(parent);
                    if !is_known {
                        names.extend(self.about_name(parent, &name));
                    }
                    parents.insert(parent);
                }
                Invalidation::Inode(ino) => {
                    inodes.insert(fs.root().kernel_ino(ino));
                    files.extend(self.drop_backing(ino));
                }
                Invalidation::Uploaded(ino) => drop(self.drop_backing(ino)),
                Invalidation::All => is_all = true,
                Invalidation::Barrier(barrier) => barriers.push(barrier),
            }
        }
        self.send(&names);
        for ino in inodes.union(&parents) {
            self.inode(*ino);
        }
        for node in inodes.difference(&parents).chain(&files) {
            if forget_attributes(device, *node) {
                self.ask_attributes(*node);
            }
        }
        if fs.is_writable() && !names.is_empty() {
            self.again.push_back((Instant::now() + AGAIN, names));
        }
        if is_all {
            self.all();
        }
        drop(barriers);
    }

    /// Lets the next `open` of a file find its content anew. Returns its node, if that has another number.
    fn drop_backing(&self, ino: Ino) -> Option<Ino> {
        let node = self.mount.fs.mutable_node(ino);
        for number in node.into_iter().chain([ino]) {
            self.mount.fs.inodes().forget(number);
        }
        node
    }

    /// The notifications for a name that has changed.
    fn about_name(&self, parent: Ino, name: &Name) -> Vec<Vec<u8>> {
        let fs = &self.mount.fs;
        let name = name.as_bytes();
        if fs.is_writable() {
            let leased = fs.leased(parent, name).into_iter();
            return leased.map(|name| expire_name(parent, name)).collect();
        }
        let is_known = forget_attributes(&self.mount.device, parent);
        names_of(name)
            .filter(|_| is_known)
            .map(|name| forget_name(parent, name))
            .collect()
    }

    /// Sends notifications that may wait for requests.
    fn send(&self, notifications: &[Vec<u8>]) {
        for notifications in notifications.chunks(NAMES).map(<[_]>::concat) {
            if let Some(keeper) = &self.mount.keeper {
                let sent = keeper.notify(&*self.mount.device, &notifications);
                match self.runtime.block_on(sent) {
                    Ok(()) => continue,
                    Err(error) => tracing::debug!(%error, "the keeper cannot invalidate names"),
                }
            }
            send_all(&self.mount.device, &notifications);
        }
    }

    /// Asks for the attributes of an inode that the kernel still has although they changed. If it is a file that was
    /// replaced, a program may know it by nothing but its number; by the question the master learns to keep that.
    fn ask_attributes(&self, ino: Ino) {
        let fs = self.mount.fs.clone();
        self.runtime.spawn(async move {
            // The answer is not needed here.
            let _ = fs.getattr(ino).await;
        });
    }

    fn inode(&self, ino: Ino) {
        // The content of an open file has not changed, and its pages are left alone: the kernel would wait for reads that
        // this process has yet to answer, and a process killed meanwhile could not end.
        if self.mount.fs.inodes().is_open(ino) {
            forget_attributes(&self.mount.device, ino);
        } else if self.mount.fs.skips_opens() {
            // Any file may be open.
            self.send(&[forget_content(ino)]);
        } else {
            send_all(&self.mount.device, &forget_content(ino));
        }
    }

    /// Makes the kernel look up every name again. Where it could only drop them, they expire with their leases.
    fn all(&mut self) {
        if self.mount.can_expire {
            let mut names = self.mount.fs.take_leased_names();
            self.expire(&names);
            let (at, earlier) = self.expired.take().unzip();
            names.append(earlier.unwrap_or_default());
            self.expired = Some((at.unwrap_or_else(|| Instant::now() + AGAIN), names));
        }
        self.inode(Ino::ROOT);
    }

    fn expire(&self, names: &NameLog) {
        let mut notifications = names.iter().map(|(parent, name)| expire_name(parent, name));
        loop {
            let some: Vec<_> = notifications.by_ref().take(NAMES).collect();
            if some.is_empty() {
                return;
            }
            self.send(&some);
        }
    }
}
