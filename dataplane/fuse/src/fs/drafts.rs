//! Files that programs write, by the numbers under which the kernel knows them.
//!
//! Such a file has a number of its own, so that programs that opened the file before keep the content that they opened.
//! An open for writing is refused at first, but gives the file this number ([`Drafts::claim`]). The kernel then looks
//! the name up again, gets the number, and opens that. Everybody who looks the name up until the last writer has closed
//! the file gets the same number, and thus sees at once what is written.

use super::{hard_links::is_linked, request::RequestId};
use forebay_types::{Attr, Ino, Name};
use forebay_vfs::{Draft, Listing, Place};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::OnceCell;

/// The first number of a file that is written. All other numbers are smaller.
const FIRST: u64 = 1 << 63;

/// How long a name leads to a claimed number that nobody has opened.
const CLAIMED: Duration = Duration::from_secs(1);
/// How long a closed file can be opened for writing under its number, by a program that has looked it up before.
const LINGERS: Duration = Duration::from_secs(10);

/// Whether the kernel knows a file that is written by this number.
pub(crate) fn is_draft(ino: Ino) -> bool {
    ino.0 >= FIRST
}

/// The content of a file, once a program has opened it.
pub(super) type Content = Arc<OnceCell<Arc<Draft>>>;

/// All files that are written.
pub(crate) struct Drafts(Mutex<Table>);

struct Table {
    /// Those that are open or claimed.
    files: HashMap<Ino, Entry>,
    /// Those that were closed a moment ago: many more, and no name leads there.
    closed: HashMap<Ino, Entry>,
    /// When they were closed, oldest first.
    order: VecDeque<(Instant, Ino)>,
    next: Ino,
}

impl Default for Drafts {
    fn default() -> Drafts {
        // Other numbers than those of other mounts: a program may write to several.
        let next = Ino(FIRST + (RandomState::new().hash_one(0) >> 2));
        Drafts(Mutex::new(Table {
            files: HashMap::new(),
            closed: HashMap::new(),
            order: VecDeque::new(),
            next,
        }))
    }
}

/// How often a file is open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// All opens …
    pub(super) opens: u64,
    /// … and those for writing.
    pub(super) writers: u64,
    /// The request that has changed these numbers last.
    pub(super) last: u64,
    /// The request that has renamed it last.
    pub(super) renamed: u64,
    /// One of the writers is this process.
    pub(super) pending: bool,
}

struct Entry {
    /// The masters' number of the file, and its name if that was looked up. Without a meaning while there is content,
    /// which knows both.
    file: Ino,
    place: Option<Place>,
    /// `place` is that of a scratch file when it was closed. It may have been renamed since, and kept its number.
    may_have_moved: bool,
    content: Content,
    /// How often it is open …
    opens: u64,
    /// … and how often of these for writing.
    writers: u64,
    /// The request that has changed these numbers last.
    last: u64,
    renamed: u64,
    /// One of the writers is this process, which stores the file once no program writes to it.
    pending: bool,
    /// A program was refused, and will open it.
    claimed: bool,
    /// When it was claimed, or closed for the last time.
    since: Instant,
}

impl Entry {
    fn new(file: Ino, content: Content) -> Entry {
        Entry {
            file,
            place: None,
            may_have_moved: false,
            content,
            opens: 0,
            writers: 0,
            last: 0,
            renamed: 0,
            pending: false,
            claimed: false,
            since: Instant::now(),
        }
    }

    fn file(&self) -> Ino {
        self.content.get().map_or(self.file, |draft| draft.ino())
    }

    fn is_at(&self, dir: Ino, name: &Name) -> bool {
        match self.content.get() {
            Some(draft) => draft.is_at(dir, name),
            None => self.place == Some((dir, name.clone())),
        }
    }

    /// Whether it is this file, under any of its names.
    fn is(&self, file: &Attr) -> bool {
        match self.content.get() {
            Some(draft) => has_serial(draft, file.serial),
            None => self.file == file.ino,
        }
    }

    /// Whether its name leads to its number, for a request that arrived at `asked`.
    fn is_shown(&self, asked: Instant) -> bool {
        self.writers > 0 || (self.claimed && asked.duration_since(self.since) < CLAIMED)
    }
}

/// Whether a draft is the scratch file with this serial number.
fn has_serial(draft: &Draft, serial: Ino) -> bool {
    let attr = draft.attr();
    // After a conflict, it is another file with the same number.
    attr.serial == serial && attr.links > 0 && draft.is_scratch() && !draft.record().0.conflict
}

impl Table {
    fn add(&mut self, entry: Entry) -> Ino {
        let ino = self.next;
        self.next.0 += 1;
        self.files.insert(ino, entry);
        ino
    }

    fn get(&self, ino: Ino) -> Option<&Entry> {
        self.files.get(&ino).or_else(|| self.closed.get(&ino))
    }

    /// A closed file is about to be opened again.
    fn reopen(&mut self, ino: Ino) {
        if let Some(entry) = self.closed.remove(&ino) {
            self.files.insert(ino, entry);
        }
    }

    /// Keeps a file that was closed, and forgets those whose time is over.
    fn linger(&mut self, ino: Ino, now: Instant) {
        if let Some(mut entry) = self.files.remove(&ino) {
            entry.since = now;
            self.order.push_back((entry.since, ino));
            self.closed.insert(ino, entry);
        }
        while let Some((since, ino)) = self.order.front().copied()
            && now.duration_since(since) > LINGERS
        {
            self.order.pop_front();
            // It may have been open again in between.
            if self
                .closed
                .get(&ino)
                .is_some_and(|entry| entry.since == since)
            {
                self.closed.remove(&ino);
            }
        }
    }

    /// A file is open once less.
    fn leave(&mut self, ino: Ino, writes: bool) {
        let Some(entry) = self.files.get_mut(&ino) else {
            return;
        };
        entry.opens = entry.opens.saturating_sub(1);
        entry.writers = entry.writers.saturating_sub(writes.into());
        if entry.opens > 0 {
            return;
        }
        if let Some(draft) = entry.content.get() {
            (entry.file, entry.place) = (draft.ino(), draft.place());
            entry.may_have_moved = draft.is_scratch();
        }
        entry.content = Content::default();
        // Otherwise a program that was refused has not opened it yet.
        if !entry.is_shown(Instant::now()) {
            self.linger(ino, Instant::now());
        }
    }

    fn open(&self) -> impl Iterator<Item = (&Ino, &Arc<Draft>)> {
        let open = self.files.iter().filter(|(_, entry)| entry.opens > 0);
        open.filter_map(|(ino, entry)| Some((ino, entry.content.get()?)))
    }
}

impl Drafts {
    /// Gives a file a number for those who write it; its name leads there for a moment, and then while it is open.
    pub(super) fn claim(&self, file: Ino) {
        let mut table = self.0.lock();
        let lingers = |entry: &Entry| entry.opens > 0 || entry.since.elapsed() < LINGERS;
        table.files.retain(|_, entry| lingers(entry));
        let files = table.files.iter().chain(&table.closed);
        let known: Vec<_> = files.filter(|(_, entry)| entry.file() == file).collect();
        // A scratch file keeps its number when another node renames it, so an open draft may have a former name.
        let may_be_elsewhere =
            |entry: &Entry| entry.content.get().is_some_and(|draft| draft.is_scratch());
        let needs_another = known.iter().all(|(_, entry)| may_be_elsewhere(entry));
        let mut inos: Vec<_> = known.into_iter().map(|(ino, _)| *ino).collect();
        inos.extend(needs_another.then(|| table.add(Entry::new(file, Content::default()))));
        let now = Instant::now();
        for ino in inos {
            table.reopen(ino);
            if let Some(entry) = table.files.get_mut(&ino) {
                (entry.claimed, entry.since) = (true, now);
            }
        }
    }

    /// Adds a new file, which `request` has opened; returns its number.
    pub(super) fn create(&self, draft: Draft, request: RequestId) -> Ino {
        self.add(draft, request.number(), false)
    }

    /// Adds a file that an earlier process has left pending; returns its number.
    pub(super) fn add_pending(&self, draft: Draft) -> Ino {
        self.add(draft, 0, true)
    }

    fn add(&self, draft: Draft, last: u64, pending: bool) -> Ino {
        let content = Content::new(OnceCell::new_with(Some(Arc::new(draft))));
        self.0.lock().add(Entry {
            opens: 1,
            writers: 1,
            last,
            pending,
            ..Entry::new(Ino(0), content)
        })
    }

    /// The file that a predecessor of this process has opened, closed or renamed for a request that is repeated.
    pub(super) fn done(&self, request: RequestId) -> Option<Ino> {
        if !request.is_repeated() {
            return None;
        }
        let table = self.0.lock();
        let mut files = table.files.iter();
        let (ino, _) =
            files.find(|(_, entry)| [entry.last, entry.renamed].contains(&request.number()))?;
        Some(*ino)
    }

    pub(super) fn set_renamed(&self, ino: Ino, request: RequestId) {
        if let Some(entry) = self.0.lock().files.get_mut(&ino) {
            entry.renamed = request.number();
        }
    }

    /// Adds a file that was open when a predecessor of this process ended.
    pub(super) fn resume(&self, ino: Ino, counts: Counts, draft: Draft) {
        let content = Content::new(OnceCell::new_with(Some(Arc::new(draft))));
        let entry = Entry {
            opens: counts.opens,
            writers: counts.writers,
            last: counts.last,
            renamed: counts.renamed,
            pending: counts.pending,
            ..Entry::new(Ino(0), content)
        };
        self.0.lock().files.insert(ino, entry);
    }

    /// Adds a file that a predecessor was opening, unless it has opened it.
    pub(super) fn resume_claim(&self, ino: Ino, place: Place) {
        self.0.lock().files.entry(ino).or_insert_with(|| Entry {
            place: Some(place),
            claimed: true,
            ..Entry::new(Ino(0), Content::default())
        });
    }

    /// The name of a file that has a number, but no content yet.
    pub(super) fn claimed_place(&self, ino: Ino) -> Option<Place> {
        let table = self.0.lock();
        let entry = table.get(ino).filter(|entry| !entry.content.initialized());
        entry?.place.clone()
    }

    /// Counts an open, unless a predecessor has; returns the name and the content. For reading, only while the name leads
    /// to the number.
    pub(super) fn open(
        &self,
        ino: Ino,
        writes: bool,
        request: RequestId,
    ) -> Option<(Option<Place>, Content)> {
        let mut table = self.0.lock();
        let entry = table.get(ino)?;
        if !writes && entry.opens == 0 && !entry.is_shown(Instant::now()) {
            return None;
        }
        table.reopen(ino);
        let entry = table.files.get_mut(&ino)?;
        if !(request.is_repeated() && entry.last == request.number()) {
            entry.opens += 1;
            entry.writers += u64::from(writes);
        }
        entry.last = request.number();
        if writes {
            entry.claimed = false;
            if let Some(draft) = entry.content.get() {
                draft.set_closed(false);
            }
        }
        let opened = (entry.place.clone(), entry.content.clone());
        if let Some(draft) = opened.1.get().filter(|draft| writes && draft.is_scratch()) {
            // It has not moved, so the other number of its claim is not needed.
            let spares = table
                .files
                .values_mut()
                .filter(|other| other.opens == 0 && other.file == draft.ino());
            for spare in spares {
                spare.claimed = false;
            }
        }
        Some(opened)
    }

    /// How often a file is open.
    pub(super) fn counts(&self, ino: Ino) -> Counts {
        let table = self.0.lock();
        let entry = table.files.get(&ino);
        entry.map_or(Counts::default(), |entry| Counts {
            opens: entry.opens,
            writers: entry.writers,
            last: entry.last,
            renamed: entry.renamed,
            pending: entry.pending,
        })
    }

    /// Calls `then` if programs have a file open exactly so often. None can open or close it meanwhile.
    pub(super) fn if_opened<T>(&self, ino: Ino, opens: u64, then: impl FnOnce() -> T) -> Option<T> {
        let table = self.0.lock();
        let entry = table.files.get(&ino)?;
        (entry.opens == opens + u64::from(entry.pending)).then(then)
    }

    /// Counts a close. With the last one, the content on this node is dropped. Returns `false` if the file is pending from
    /// now on instead: the caller was its last writer, and the cache keeps it for the under store.
    pub(super) fn close(&self, ino: Ino, writes: bool, request: RequestId) -> bool {
        let mut table = self.0.lock();
        let Some(entry) = table.files.get_mut(&ino) else {
            return true;
        };
        entry.last = request.number();
        if writes
            && entry.writers == 1 + u64::from(entry.pending)
            && let Some(draft) = entry.content.get()
        {
            draft.set_closed(true);
            if draft.is_kept() && !entry.pending {
                entry.pending = true;
                return false;
            }
        }
        table.leave(ino, writes);
        true
    }

    /// Makes a file pending that programs have open, and that the cache keeps or a mapping may outlive. Returns whether
    /// that is new.
    pub(super) fn set_pending(&self, ino: Ino) -> bool {
        let mut table = self.0.lock();
        let Some(entry) = table.files.get_mut(&ino) else {
            return false;
        };
        if entry.pending
            || !entry
                .content
                .get()
                .is_some_and(|draft| draft.is_kept() || draft.is_mappable())
        {
            return false;
        }
        entry.pending = true;
        entry.opens += 1;
        entry.writers += 1;
        true
    }

    /// A pending file was stored, or `is_rescued`. Returns `false` if it has changed since or may be mapped, and stays pending.
    pub(super) fn end_pending(&self, ino: Ino, is_rescued: bool) -> bool {
        let mut table = self.0.lock();
        let Some(entry) = table.files.get_mut(&ino).filter(|entry| entry.pending) else {
            return true;
        };
        let draft = entry.content.get();
        if draft.is_some_and(|draft| {
            draft.is_kept()
                || draft.is_mappable()
                || (draft.is_changed() && draft.is_closed() && !is_rescued)
        }) {
            return false;
        }
        entry.pending = false;
        table.leave(ino, true);
        true
    }

    /// The number that a name leads to, and what is written there. `file`: where it leads according to the masters.
    /// `asked`: when the request arrived. A claim must not expire while the masters answer, since the kernel retries only once.
    pub(super) fn lookup(
        &self,
        dir: Ino,
        name: &Name,
        file: Option<Attr>,
        asked: Instant,
    ) -> Option<(Ino, Content)> {
        let mut table = self.0.lock();
        // An open file comes first, then a claim whose name is known, so that all writers get the same number.
        let rank = |entry: &Entry| {
            let is_unnamed =
                (entry.place.is_none() || entry.may_have_moved) && !entry.content.initialized();
            let is_found = if is_unnamed {
                file.is_some_and(|file| file.ino == entry.file)
            } else {
                entry.is_at(dir, name)
                    || file.is_some_and(|file| is_linked(&file) && entry.is(&file))
            };
            is_found.then_some((entry.opens > 0, !is_unnamed))
        };
        let shown = table
            .files
            .iter_mut()
            .filter(|(_, entry)| entry.is_shown(asked));
        let found = shown.filter_map(|(ino, entry)| Some((rank(entry)?, ino, entry)));
        let (_, ino, entry) = found.max_by_key(|(rank, ..)| *rank)?;
        (entry.place, entry.may_have_moved) = (Some((dir, name.clone())), false);
        Some((*ino, entry.content.clone()))
    }

    /// The open drafts of what the masters know as `file`.
    pub(super) fn of_file(&self, file: Ino) -> Vec<(Ino, Arc<Draft>)> {
        let table = self.0.lock();
        let drafts = table.open().filter(|(_, draft)| draft.ino() == file);
        drafts.map(|(ino, draft)| (*ino, draft.clone())).collect()
    }

    /// The number of the file with a name, and what is written there.
    pub(super) fn at(&self, dir: Ino, name: &Name) -> Option<(Ino, Arc<Draft>)> {
        let table = self.0.lock();
        let mut open = table.open();
        open.find_map(|(ino, draft)| draft.is_at(dir, name).then(|| (*ino, draft.clone())))
    }

    /// The same for a scratch file with a serial number.
    pub(super) fn of_serial(&self, serial: Ino) -> Option<(Ino, Arc<Draft>)> {
        let table = self.0.lock();
        let mut open = table.open();
        open.find_map(|(ino, draft)| has_serial(draft, serial).then(|| (*ino, draft.clone())))
    }

    /// What is written to a file.
    pub(super) fn get(&self, ino: Ino) -> Option<Arc<Draft>> {
        self.0.lock().get(ino)?.content.get().cloned()
    }

    /// What is written to a file that is open.
    pub(super) fn open_draft(&self, ino: Ino) -> Option<Arc<Draft>> {
        let table = self.0.lock();
        let entry = table.files.get(&ino).filter(|entry| entry.opens > 0)?;
        entry.content.get().cloned()
    }

    /// The masters' number of a file.
    pub(super) fn file(&self, ino: Ino) -> Option<Ino> {
        self.0.lock().get(ino).map(Entry::file)
    }

    /// Everything that is written.
    pub(super) fn all(&self) -> Vec<(Ino, Arc<Draft>)> {
        let table = self.0.lock();
        let open = table.open();
        open.map(|(ino, draft)| (*ino, draft.clone())).collect()
    }

    /// Whether a file is written in a directory.
    pub(super) fn any_in(&self, dir: Ino) -> bool {
        let places = self.all().into_iter();
        let mut places = places.filter_map(|(_, draft)| draft.place());
        places.any(|(parent, _)| parent == dir)
    }

    /// A listing with the files that the masters do not know yet.
    pub(super) fn complete(&self, listing: Arc<Listing>) -> Arc<Listing> {
        let dir = listing.directory.ino;
        let mut new: Vec<(Name, Attr)> = Vec::new();
        for (ino, draft) in self.0.lock().open() {
            if let Some((parent, name)) = draft.place()
                && parent == dir
                && listing.find(&name).is_none()
            {
                new.push((name, shown(*ino, draft)));
            }
        }
        if new.is_empty() {
            return listing;
        }
        let mut entries = [&listing.entries[..], &new].concat();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        Arc::new(Listing {
            entries,
            ..*listing
        })
    }
}

/// The attributes of what is written, under the kernel's number.
pub(super) fn shown(ino: Ino, draft: &Draft) -> Attr {
    Attr {
        ino,
        ..draft.attr()
    }
}

#[cfg(test)]
mod tests;
