//! Lets an edit of a held file cost only the changed bytes.
//!
//! A published content never changes, so each edit needs another local file. A large file that is edited again and again
//! alternates between two: the *twin* is the one with the version before the last, and gets only what it has missed.

use super::{
    changes::Tracker,
    disk::failed,
    file::{Content, Draft},
    guard::{Changing, Turn},
    progress::Custody,
};
use forebay_client::{Hold, Result};
use forebay_types::{Ino, PAGE_SIZE, Ranges};
use parking_lot::Mutex;
use std::{
    collections::HashMap, fs::File, io, mem::take, os::unix::fs::FileExt as _, sync::Arc,
    time::Instant,
};

/// Ended drafts whose contents are remembered. Each takes two descriptors.
const REMEMBERED: usize = 32;

/// The file that a content is a copy of.
pub(super) struct Twin {
    file: Arc<File>,
    tracker: Tracker,
    since: Instant,
}

/// The contents of drafts that have just ended, by their inodes.
#[derive(Default)]
pub(crate) struct RecentContents(Mutex<HashMap<Ino, (Content, Instant)>>);

impl RecentContents {
    pub(super) fn take(&self, ino: Ino) -> Option<Content> {
        Some(self.0.lock().remove(&ino)?.0)
    }

    pub(crate) fn expire(&self) {
        let is_recent = |(_, ended): &(Content, Instant)| ended.elapsed() < Hold::REUSED_WITHIN;
        self.0.lock().retain(|_, it| is_recent(it));
    }
}

fn is_large(file: &File) -> bool {
    file.metadata()
        .is_ok_and(|it| it.len() > Hold::REUSED_ABOVE)
}

impl Changing<'_> {
    /// Leaves the content of a draft that has ended to the next one of its file.
    pub(super) fn bequeath(self) {
        let is_held = self.may_be_held() && !self.is_scratch();
        let state = &mut *self.edit();
        let mut recent = self.context.recent.0.lock();
        let is_published =
            state.progress.custody == Custody::Frozen && !state.progress.is_changed();
        if is_held && is_published && recent.len() < REMEMBERED && is_large(&state.content.file) {
            let mut content = Content::new(state.content.file.clone());
            content.tracker = take(&mut state.content.tracker);
            content.twin = state.content.twin.take();
            recent.insert(state.record.attr.ino, (content, Instant::now()));
        }
    }

    pub(crate) fn expire_twin(self) {
        let is_old = |twin: &mut Twin| twin.since.elapsed() >= Hold::REUSED_WITHIN;
        self.edit().content.twin.take_if(is_old);
    }
}

impl Draft {
    pub(crate) fn has_twin(&self) -> bool {
        self.state.lock().content.twin.is_some()
    }
}

impl Turn<'_> {
    /// Continues in another file with the bytes of a frozen one.
    pub(super) async fn thaw(&self, frozen: &Arc<File>) -> Result<()> {
        let is_held = self.may_be_held() && !self.is_scratch() && !self.is_changed();
        let twin = self.edit().content.twin.take().filter(|_| is_held);
        let (file, own_tracker) = match self.bring_up_to_date(twin, frozen).await? {
            Some(twin) => (twin.file, Some(twin.tracker)),
            None => (self.copy_of(frozen).await?, None),
        };
        self.continue_with(frozen, file, |content| {
            let mut tracker = own_tracker.map(|own| std::mem::replace(&mut content.tracker, own));
            if let Some(of_frozen) = &mut tracker {
                content.tracker.edits = take(&mut of_frozen.edits);
            }
            content.tracker.since_copy = Ranges::default();
            content.twin = (is_held && is_large(frozen)).then(|| Twin {
                file: frozen.clone(),
                tracker: tracker.unwrap_or_default(),
                since: Instant::now(),
            });
        });
        Ok(())
    }

    /// `None`: somebody else may be reading the twin, or it lacks too much.
    async fn bring_up_to_date(
        &self,
        twin: Option<Twin>,
        frozen: &Arc<File>,
    ) -> Result<Option<Twin>> {
        let size = self.attr().size;
        let missed = self.state.lock().content.tracker.since_copy.clone();
        let is_cheap = missed.bytes(0..size) <= size / 4;
        let Some(mut twin) = twin.filter(|it| is_cheap && Arc::strong_count(&it.file) == 1) else {
            return Ok(None);
        };
        if !self
            .context
            .worker()?
            .reclaim_draft(twin.file.clone())
            .await
            .unwrap_or(false)
        {
            return Ok(None);
        }
        missed.all().for_each(|range| twin.tracker.wrote(range));
        let from = frozen.clone();
        let to = twin.file.clone();
        let bytes = missed.bytes(0..size) as usize;
        let copy = move || copy_ranges(&from, &to, &missed, size);
        let copied = self.context.vfs.disk().write(bytes, copy).await;
        copied.map_err(|error| failed("copy", &error))?;
        Ok(Some(twin))
    }
}

fn copy_ranges(from: &File, to: &File, ranges: &Ranges, size: u64) -> io::Result<()> {
    to.set_len(size)?;
    for range in ranges.within(0..size) {
        for start in range.clone().step_by(PAGE_SIZE as usize) {
            let mut bytes = vec![0; PAGE_SIZE.min(range.end - start) as usize];
            from.read_exact_at(&mut bytes, start)?;
            to.write_all_at(&bytes, start)?;
        }
    }
    Ok(())
}
