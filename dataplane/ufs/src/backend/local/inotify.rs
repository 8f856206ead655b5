//! Events of a directory from the kernel.
//!
//! A directory is watched just before the store reads it. So nothing walks the tree, and no change falls between an
//! answer and its watch.

use super::{file::is_absent, store::LocalStore, writer::is_upload};
use crate::{
    error::{Error, Result},
    events::{ChangeSource, Delivery, Event, EventKind},
};
use async_trait::async_trait;
use forebay_types::Code;
use parking_lot::Mutex;
use rustix::{
    fd::OwnedFd,
    fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags},
    io::Errno,
};
use std::{
    collections::{BTreeSet, HashMap},
    ffi::{CStr, OsStr},
    io,
    mem::MaybeUninit,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How long events gather in the kernel, which merges those of a file that is being written.
const GATHER: Duration = Duration::from_millis(100);

/// Most events that are read at once.
const BATCH: usize = 8_192;

/// How long it is reported that a directory could not be watched. Each use of it is another attempt.
const FAULT_LASTS: Duration = Duration::from_mins(10);

const WATCHED: WatchFlags = WatchFlags::ALL_EVENTS
    .difference(
        WatchFlags::ACCESS
            .union(WatchFlags::OPEN)
            .union(WatchFlags::CLOSE_NOWRITE),
    )
    .union(WatchFlags::ONLYDIR)
    .union(WatchFlags::EXCL_UNLINK);

#[derive(Debug)]
pub(super) struct Inotify {
    fd: OwnedFd,
    root: Arc<Path>,
    watches: Mutex<Watches>,
}

#[derive(Debug, Default)]
struct Watches {
    /// The key prefixes of each watched directory; symbolic links can give it several.
    prefixes: HashMap<i32, Vec<Vec<u8>>>,
    /// The cookie and old prefix of the last directory that was renamed.
    renaming: Option<(u32, Vec<u8>)>,
    fault: Option<(Instant, Error)>,
}

impl Inotify {
    fn new(root: Arc<Path>) -> io::Result<Inotify> {
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        Ok(Inotify {
            fd,
            root,
            watches: Mutex::default(),
        })
    }

    fn watch(&self, prefix: &[u8]) {
        let path = self.root.join(OsStr::from_bytes(prefix));
        let added = inotify::add_watch(&self.fd, &path, WATCHED);
        let mut watches = self.watches.lock();
        match added {
            Ok(watch) => {
                let prefixes = watches.prefixes.entry(watch).or_default();
                if !prefixes.iter().any(|known| known == prefix) {
                    prefixes.push(prefix.to_vec());
                }
            }
            // It cannot be listed either.
            Err(errno) if is_absent(errno) || errno == Errno::ACCESS => {}
            Err(errno) => {
                let text = format!(
                    "cannot watch {}: raise fs.inotify.max_user_watches",
                    path.display()
                );
                watches.fault = Some((Instant::now(), Error::caused(Code::NoSpace, text, errno)));
            }
        }
    }

    /// Takes the events that the kernel has.
    fn read(&self) -> Delivery {
        let mut buffer = [MaybeUninit::uninit(); 16 << 10];
        let mut reader = inotify::Reader::new(&self.fd, &mut buffer);
        let (mut events, mut delivery, mut count) = (BTreeSet::new(), Delivery::default(), 0);
        while (count < BATCH || !reader.is_buffer_empty())
            && let Ok(event) = reader.next()
        {
            count += 1;
            let (named, has_gap) = self.watches.lock().translate(&event);
            delivery.has_gap |= has_gap;
            if event
                .events()
                .contains(ReadFlags::CREATE | ReadFlags::ISDIR)
            {
                // A directory that a client has created is never listed.
                for event in &named {
                    self.watch(&[&event.key[..], b"/"].concat());
                }
            }
            events.extend(named);
        }
        delivery.events = events.into_iter().collect();
        let fault = self.watches.lock().fault.clone();
        delivery.fault = fault
            .filter(|(at, _)| at.elapsed() < FAULT_LASTS)
            .map(|(_, error)| error);
        delivery
    }
}

impl Watches {
    /// What an event of the kernel says about keys, and whether anything else may have changed.
    fn translate(&mut self, event: &inotify::Event<'_>) -> (Vec<Event>, bool) {
        let flags = event.events();
        let prefixes = self.prefixes.get(&event.wd()).cloned().unwrap_or_default();
        let Some(name) = event.file_name().map(CStr::to_bytes) else {
            if flags.contains(ReadFlags::IGNORED) {
                self.prefixes.remove(&event.wd());
            }
            let is_root_gone = prefixes.iter().any(Vec::is_empty)
                && flags.intersects(ReadFlags::DELETE_SELF | ReadFlags::MOVE_SELF);
            let is_lost = flags.intersects(ReadFlags::QUEUE_OVERFLOW | ReadFlags::UNMOUNT);
            return (Vec::new(), is_root_gone || is_lost);
        };
        if let Some(prefix) = prefixes
            .first()
            .filter(|_| flags.contains(ReadFlags::ISDIR))
        {
            self.follow_rename(event, [prefix, name, b"/"].concat());
        }
        let kind = if flags.intersects(ReadFlags::DELETE | ReadFlags::MOVED_FROM) {
            EventKind::Removed
        } else if flags.intersects(ReadFlags::CREATE | ReadFlags::MOVED_TO) {
            // Also without ISDIR, because it may be a link that now leads to another directory.
            EventKind::Tree
        } else {
            EventKind::written("")
        };
        let events = prefixes
            .iter()
            .filter(|_| !is_upload(name))
            .map(|prefix| Event {
                key: [prefix, name].concat().into(),
                kind: kind.clone(),
            });
        (events.collect(), false)
    }

    /// Watches stay with their directories, which get other keys.
    fn follow_rename(&mut self, event: &inotify::Event<'_>, prefix: Vec<u8>) {
        if event.events().contains(ReadFlags::MOVED_FROM) {
            self.renaming = Some((event.cookie(), prefix));
        } else if let Some((_, old)) = self
            .renaming
            .take_if(|(cookie, _)| *cookie == event.cookie())
        {
            for known in self.prefixes.values_mut().flatten() {
                if let Some(rest) = known.strip_prefix(&old[..]) {
                    *known = [&prefix, rest].concat();
                }
            }
        }
    }
}

impl LocalStore {
    /// Watches the directory that contains a key, or that a prefix names, if somebody receives events. Blocks.
    pub(super) fn watch(&self, key: &[u8]) {
        if let Some(inotify) = self.inotify.get() {
            let end = key.iter().rposition(|byte| *byte == b'/');
            inotify.watch(&key[..end.map_or(0, |at| at + 1)]);
        }
    }
}

#[async_trait]
impl ChangeSource for LocalStore {
    async fn receive(&self, wait: bool) -> Result<Delivery> {
        let Some(inotify) = self.inotify.get() else {
            let inotify = Inotify::new(self.root.path.clone()).map_err(|error| {
                let text = "cannot use inotify: raise fs.inotify.max_user_instances";
                Error::caused(Code::Unavailable, text, error)
            })?;
            self.inotify.get_or_init(|| Arc::new(inotify));
            // What was read so far is not watched.
            return Ok(Delivery {
                has_gap: true,
                ..Delivery::default()
            });
        };
        if wait {
            sleep(GATHER).await;
        }
        let inotify = inotify.clone();
        self.threads.run(move || Ok(inotify.read())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UnderStore as _;
    use std::fs;

    #[tokio::test]
    async fn an_overflow_of_the_kernels_queue_is_a_gap() {
        let root = tempfile::tempdir().unwrap();
        let files = ["a", "b"].map(|name| fs::File::create(root.path().join(name)).unwrap());
        let store = LocalStore::new(root.path());
        assert!(store.receive(false).await.unwrap().has_gap);
        store.stat(b"a").await.unwrap();
        let most = fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
        // In turns, because the kernel merges equal neighbours.
        for file in files
            .iter()
            .cycle()
            .take(most.trim().parse::<usize>().unwrap() + 1)
        {
            file.set_len(0).unwrap();
        }
        loop {
            let delivery = store.receive(false).await.unwrap();
            if delivery.has_gap {
                break;
            }
            assert_eq!(delivery.events.len(), 2);
        }
    }
}
