//! The kernel's opens of drafts. The id of a draft is its node id.
//!
//! A reader that came before the draft is counted with the published version that it has opened. It reads the draft all the
//! same, which lasts until that reader has closed the file, too.

use super::{
    draft_log::{Counts, DraftLog, Left, Noted},
    nodes::Nodes,
    reading::Reading,
    request::RequestId,
};
use crate::{inodes::Backing, kernel::invalidate::Invalidations};
use async_trait::async_trait;
use forebay_client::LockSession;
use forebay_types::{Ino, LockSet};
use forebay_vfs::{DraftId, Observer, Reader, Vfs, Volume, Writer};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::{
    collections::HashMap,
    io,
    sync::{Arc, OnceLock, Weak},
};

pub(super) struct OpenDrafts<B> {
    pub(super) volume: Volume,
    pub(super) nodes: Nodes,
    pub(super) log: Option<DraftLog>,
    reading: Arc<Reading<B>>,
    table: Mutex<HashMap<Ino, Entry>>,
    /// Counts the dirty ones.
    dirty: Gauge,
    kernel: OnceLock<Invalidations>,
}

#[derive(Default)]
struct Entry {
    /// Set while the node is open in any way.
    reader: Option<Arc<Reader>>,
    /// The opens for writing, in their order …
    openers: Vec<Opener>,
    /// … and how many others there are.
    readers: u64,
    /// The writer of a draft that a predecessor was about to close.
    spare: Option<Writer>,
    /// As in [`Counts`].
    last: u64,
    renamed: u64,
    is_dirty: bool,
}

struct Opener {
    /// 0 if it is not known.
    process: u32,
    writer: Arc<Writer>,
    /// The kernel has released it. A successor of this process would get that request again.
    is_closing: bool,
}

impl Opener {
    fn new(process: u32, writer: Writer) -> Opener {
        Opener {
            process,
            writer: Arc::new(writer),
            is_closing: false,
        }
    }
}

impl Entry {
    fn counts(&self) -> Counts {
        let writers = self.openers.len() as u64;
        Counts {
            opens: self.readers + writers,
            writers,
            last: self.last,
            renamed: self.renamed,
        }
    }

    fn writing(&self) -> impl DoubleEndedIterator<Item = &Opener> {
        self.openers.iter().filter(|opener| !opener.is_closing)
    }

    /// Marks an open of a process as released, or else the last one.
    fn start_closing(&mut self, process: u32) -> Option<Arc<Writer>> {
        let mut openers: Vec<_> = self
            .openers
            .iter_mut()
            .filter(|it| !it.is_closing)
            .collect();
        let own = openers.iter().position(|opener| opener.process == process);
        let opener = openers.swap_remove(own.or(openers.len().checked_sub(1))?);
        opener.is_closing = true;
        Some(opener.writer.clone())
    }
}

impl<B> Drop for OpenDrafts<B> {
    fn drop(&mut self) {
        let dirty = self.table.get_mut().values().filter(|it| it.is_dirty);
        self.dirty.dec_by(dirty.count() as i64);
    }
}

pub(super) fn id(node: Ino) -> DraftId {
    DraftId(node.0)
}

impl<B: Backing> OpenDrafts<B> {
    pub(super) fn new(
        (vfs, locks, seed): (Arc<Vfs>, Option<LockSession>, u64),
        (nodes, log): (Nodes, Option<DraftLog>),
        reading: Arc<Reading<B>>,
        dirty: Gauge,
    ) -> Arc<OpenDrafts<B>> {
        Arc::new_cyclic(|this: &Weak<OpenDrafts<B>>| OpenDrafts {
            volume: Volume::new(vfs, locks, Some(this.clone())).with_leases_of(seed),
            nodes,
            log,
            reading,
            table: Mutex::default(),
            dirty,
            kernel: OnceLock::new(),
        })
    }

    /// Continues with a draft of a predecessor. [`OpenDrafts::start`] has to follow.
    pub(super) fn resume(&self, left: Left) -> io::Result<()> {
        let Left { node, noted } = left;
        let counts = noted.counts;
        let snapshot = noted.snapshot;
        if !snapshot.is_changed && !snapshot.is_superseded && snapshot.record.attr.ino != Ino(0) {
            self.nodes.set(node, snapshot.record.attr.ino);
        }
        // The predecessor was about to close it.
        let is_left_open = snapshot.is_changed && snapshot.dirty.is_none();
        let writers = counts.writers.max(is_left_open.into());
        let mut writers = self.volume.resume(id(node), snapshot, writers)?;
        let entry = Entry {
            reader: self.volume.open_draft(id(node)).map(Arc::new),
            spare: writers.pop_if(|_| counts.writers == 0),
            openers: writers.into_iter().map(|it| Opener::new(0, it)).collect(),
            readers: counts.opens.saturating_sub(counts.writers),
            last: counts.last,
            renamed: counts.renamed,
            is_dirty: false,
        };
        self.table.lock().insert(node, entry);
        Ok(())
    }

    /// Closes the drafts of a predecessor that no program has open. To be called once its readers are known.
    pub(super) fn start(self: &Arc<Self>, kernel: Invalidations) {
        self.kernel.get_or_init(|| kernel);
        for (node, entry) in self.table.lock().iter_mut() {
            let spare = entry.spare.take();
            let this = self.clone();
            let node = *node;
            tokio::spawn(async move {
                if let Some(writer) = spare {
                    let _ = writer.close().await;
                }
                this.settle(node).await;
            });
        }
    }

    /// The node that a predecessor has opened, closed or renamed for a request that is repeated.
    pub(super) fn done(&self, request: RequestId) -> Option<Ino> {
        if !request.is_repeated() {
            return None;
        }
        let table = self.table.lock();
        let is_done = |entry: &Entry| [entry.last, entry.renamed].contains(&request.number());
        let done = table.iter().find(|(_, entry)| is_done(entry));
        done.map(|(node, _)| *node)
    }

    pub(super) fn set_renamed(&self, node: Ino, request: RequestId) {
        if let Some(entry) = self.table.lock().get_mut(&node) {
            entry.renamed = request.number();
        }
    }

    /// Counts an open, with its writer and process if it has one. `false`: the node has no draft.
    pub(super) async fn open(
        &self,
        node: Ino,
        writer: Option<(u32, Writer)>,
        request: RequestId,
    ) -> bool {
        {
            let mut table = self.table.lock();
            let Some(reader) = self.volume.open_draft(id(node)) else {
                return false;
            };
            let entry = table.entry(node).or_default();
            entry.reader.get_or_insert_with(|| Arc::new(reader));
            entry.last = request.number();
            match writer {
                Some((process, writer)) => entry.openers.push(Opener::new(process, writer)),
                None => entry.readers += 1,
            }
        }
        self.changed(id(node)).await;
        true
    }

    /// Makes those who have the published version open read the draft. Returns whether there is one.
    pub(super) fn attach(&self, node: Ino) -> bool {
        let mut table = self.table.lock();
        let Some(reader) = self.volume.open_draft(id(node)) else {
            return false;
        };
        let entry = table.entry(node).or_default();
        entry.reader.get_or_insert_with(|| Arc::new(reader));
        true
    }

    /// Counts a close. `process`: of the writer, if it is one. `false`: it is a reader of the published version.
    pub(super) async fn release(
        &self,
        node: Ino,
        process: Option<u32>,
        request: RequestId,
    ) -> bool {
        if self.done(request).is_some() {
            return true;
        }
        let writer = process.and_then(|it| self.table.lock().get_mut(&node)?.start_closing(it));
        if let Some(writer) = &writer {
            // No program waits for this: `close` has returned, with the error if there was one.
            let _ = writer.close().await;
        }
        {
            let mut table = self.table.lock();
            let entry = table.get_mut(&node);
            let Some(entry) = entry.filter(|entry| writer.is_some() || entry.readers > 0) else {
                return process.is_some();
            };
            match &writer {
                Some(writer) => entry.openers.retain(|it| !Arc::ptr_eq(&it.writer, writer)),
                None => entry.readers -= 1,
            }
            entry.last = request.number();
        }
        self.settle(node).await;
        true
    }

    /// Lets a draft end if the node is no longer open.
    pub(super) async fn settle(&self, node: Ino) {
        let reader = {
            let mut table = self.table.lock();
            let Some(entry) = table.get_mut(&node) else {
                return;
            };
            let is_closed = entry.counts().opens == 0 && !self.reading.inodes.is_open(node);
            entry.reader.take_if(|_| is_closed)
        };
        drop(reader);
        self.changed(id(node)).await;
    }

    pub(super) fn reader(&self, node: Ino) -> Option<Arc<Reader>> {
        self.table.lock().get(&node)?.reader.clone()
    }

    /// Any of the writers of a node.
    pub(super) fn writer(&self, node: Ino) -> Option<Arc<Writer>> {
        let table = self.table.lock();
        Some(table.get(&node)?.writing().next_back()?.writer.clone())
    }

    /// The writers of a node that a process has opened, or all.
    pub(super) fn writers(&self, node: Ino, process: Option<u32>) -> Vec<Arc<Writer>> {
        let table = self.table.lock();
        let all = table.get(&node).into_iter().flat_map(Entry::writing);
        all.filter(|opener| process.is_none_or(|process| opener.process == process))
            .map(|opener| opener.writer.clone())
            .collect()
    }

    /// How often a node is open, other than by readers of the published version.
    pub(super) fn opens(&self, node: Ino) -> u64 {
        let table = self.table.lock();
        table.get(&node).map_or(0, |entry| entry.counts().opens)
    }

    /// What a successor must know of a node now. Also brings its entry up to date.
    fn note(&self, node: Ino) -> Option<Noted> {
        let mut table = self.table.lock();
        let snapshot = self.volume.snapshot(id(node));
        let is_dirty = snapshot.as_ref().is_some_and(|it| it.dirty.is_some());
        let entry = table.entry(node).or_default();
        let was_dirty = std::mem::replace(&mut entry.is_dirty, is_dirty);
        self.dirty
            .inc_by(i64::from(is_dirty) - i64::from(was_dirty));
        if entry.reader.is_none() && !is_dirty {
            table.remove(&node);
            return None;
        }
        Some(Noted {
            snapshot: snapshot?,
            counts: entry.counts(),
        })
    }
}

#[async_trait]
impl<B: Backing> Observer for OpenDrafts<B> {
    async fn changed(&self, id: DraftId) {
        let node = Ino(id.0);
        match &self.log {
            Some(log) => log.record(node, || self.note(node)).await,
            None => drop(self.note(node)),
        }
    }

    fn published(&self, id: DraftId, ino: Ino) {
        self.nodes.set(Ino(id.0), ino);
        self.reading.inodes.forget(Ino(id.0));
    }

    fn locks_changed(&self, before: &LockSet, after: &LockSet) {
        if let Some(log) = &self.log {
            log.replace_locks(before, after);
        }
    }

    async fn collect_writes(&self, id: DraftId) {
        if let Some(kernel) = self.kernel.get() {
            // The kernel sends the changed pages of a file before it drops them.
            kernel.flush(vec![Ino(id.0)]).await;
        }
    }

    fn written_by(&self, process: u32) -> Vec<DraftId> {
        let table = self.table.lock();
        let is_own = |opener: &Opener| [process, 0].contains(&opener.process);
        let written = table.iter().filter(|(_, it)| it.writing().any(is_own));
        written.map(|(node, _)| id(*node)).collect()
    }

    fn abandoned(&self, id: DraftId) {
        self.nodes.retire(Ino(id.0));
        self.reading.inodes.forget(Ino(id.0));
    }

    async fn before_replacing(&self, ino: Ino) -> forebay_client::Result<()> {
        for node in [ino, self.nodes.peek(ino)] {
            if self.reader(node).is_none() {
                self.reading.retain(node).await?;
            }
        }
        Ok(())
    }
}
