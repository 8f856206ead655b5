//! Makes the second attempt of an `open` for writing succeed.
//!
//! The kernel looks a name up, and then opens the node or creates the name. If a rename comes between the two, it gets `ESTALE`
//! and tries again, but only once. So the lookup of that second attempt opens the file itself, as often as it takes, and the
//! `open` then joins that writer. A second create goes ahead even if the name has been taken, like any that races another.

use super::{
    failure::Result,
    file_system::{Found, Fs},
};
use crate::inodes::{Backing, is_mutable};
use forebay_types::{Code, FileKind, Ino};
use forebay_vfs::{Leased, Start, Writer};
use parking_lot::Mutex;
use rustix::fs::OFlags;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How long the kernel may take from one request of an `open` to the next.
const GAP: Duration = Duration::from_secs(2);
/// For a file that others rename all the time.
const ATTEMPTS: usize = 32;

/// By thread, the opens that have got `ESTALE`.
#[derive(Default)]
pub(super) struct SecondOpens(Arc<Mutex<HashMap<u32, SecondOpen>>>);

struct SecondOpen {
    flags: OFlags,
    since: Instant,
    /// What its lookup has opened. The kernel may look that name up once more.
    opened: Option<(Vec<u8>, Writer)>,
}

async fn close(opened: Option<(Vec<u8>, Writer)>) {
    if let Some((_, writer)) = opened {
        // It has written nothing, so what it saves or fails to save is the business of others.
        writer.set_finished(true);
        let _ = writer.close().await;
    }
}

impl SecondOpens {
    /// Remembers an open for the [`GAP`], unless it is known. Returns what it had opened before.
    fn note(
        &self,
        thread: u32,
        flags: OFlags,
        opened: Option<(Vec<u8>, Writer)>,
    ) -> Option<(Vec<u8>, Writer)> {
        let mut all = self.0.lock();
        let open = all.entry(thread).or_insert_with(|| {
            let all = self.0.clone();
            let since = Instant::now();
            tokio::spawn(async move {
                sleep(GAP).await;
                let is_it = |it: &u32, open: &mut SecondOpen| (*it, open.since) == (thread, since);
                let left = all.lock().extract_if(is_it).next();
                close(left.and_then(|(_, open)| open.opened)).await;
            });
            SecondOpen {
                flags,
                since,
                opened: None,
            }
        });
        open.flags = flags;
        std::mem::replace(&mut open.opened, opened)
    }

    pub(super) fn has(&self, thread: u32) -> bool {
        self.0.lock().contains_key(&thread)
    }

    /// The first file that the thread looks up is the one that it opens again. A rename may have changed its name since the
    /// kernel has last asked for it.
    fn flags(&self, thread: u32, name: &[u8]) -> Option<OFlags> {
        let all = self.0.lock();
        let is_meant = |open: &&SecondOpen| open.opened.as_ref().is_none_or(|it| it.0 == name);
        Some(all.get(&thread).filter(is_meant)?.flags)
    }
}

impl<B: Backing> Fs<B> {
    /// Notes that a thread gets `ESTALE`, and will open its path again.
    pub(crate) async fn expect_second_open(&self, thread: u32, flags: OFlags) {
        close(self.second_opens.note(thread, flags, None)).await;
    }

    pub(super) fn is_second_open(&self, thread: u32, name: &[u8]) -> bool {
        self.second_opens.flags(thread, name).is_some()
    }

    /// The `open` of a thread has its own writer now.
    pub(super) async fn end_second_open(&self, thread: u32) {
        let open = self.second_opens.0.lock().remove(&thread);
        if let Some(open) = open {
            Box::pin(close(open.opened)).await;
        }
    }

    /// As [`Fs::lookup`], for a thread that may be opening the name again.
    pub(crate) async fn lookup_for(
        &self,
        thread: u32,
        (parent, name): (Ino, &[u8]),
    ) -> Result<Leased<Option<Found>>> {
        let found = match self.second_opens.flags(thread, name) {
            // Boxed, because it would enlarge the future of every lookup.
            Some(flags) => Box::pin(self.open_ahead(thread, (parent, name), flags)).await,
            None => self.lookup(parent, name).await,
        }?;
        self.note_lookup(thread, found.value);
        Ok(found)
    }

    /// Looks a name up, and opens its file. If there is none, that is the answer: a second lookup could find one that is
    /// not open.
    async fn open_ahead(
        &self,
        thread: u32,
        (parent, name): (Ino, &[u8]),
        flags: OFlags,
    ) -> Result<Leased<Option<Found>>> {
        for _ in 0..ATTEMPTS {
            let found = self.lookup(parent, name).await?;
            let is_file = |it: &Found| it.attr.kind == FileKind::File && is_mutable(it.attr.ino);
            let Some(node) = found.value.filter(is_file).map(|found| found.attr.ino) else {
                return Ok(found);
            };
            // The kernel has yet to check the permissions.
            let start = match self.start_of(node, flags).await {
                Start::Empty => Start::Unfetched,
                start => start,
            };
            match self.edit_from(node, start, false, thread).await {
                Ok((writer, _)) => {
                    let opened = Some((name.to_vec(), writer));
                    close(self.second_opens.note(thread, flags, opened)).await;
                    let Leased { value: attr, valid } = self.getattr(node).await?;
                    let value = Some(Found {
                        attr,
                        is_draft: true,
                        is_fresh: true,
                    });
                    return Ok(Leased { value, valid });
                }
                Err(failure) if failure.errno == Code::Stale.errno() => {
                    self.namespace().catch_up().await?;
                }
                // The `open` reports why it cannot be written.
                Err(_) => return Ok(found),
            }
        }
        self.lookup(parent, name).await
    }
}
