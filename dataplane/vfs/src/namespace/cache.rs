//! The metadata cache: entries, attributes, listings and file references under leases, bounded in
//! bytes. No I/O; the caller passes the time.
//!
//! Every answer comes with the mark of the moment at which it was asked for, and is kept only if
//! no change since then concerns it: insertion and invalidation exclude each other.
//!
//! When the master stops reporting changes, all answers are unconfirmed: they stay, but count only
//! for callers that accept [`Trust::Known`]. So do answers whose lease has expired.

use super::{
    absent::Absent,
    bounded::{Cached, EntryKey, KnownFile, Lease, Weight, bounded, split},
    change_log::{ChangeLog, MetadataChange, UNKNOWN_INDEX},
    listing::{Leased, Listing},
};
use forebay_types::{Attr, FileKind, FileRef, Ino, Name};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{
    collections::{HashSet, VecDeque},
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// The numbers of misses in one directory after which the whole directory is fetched, if it can be. The master declines until
/// it has listed a long directory.
const MISSES: [u32; 6] = [4, 16, 64, 256, 1_024, 4_096];
/// Misses further apart than this do not add up.
const MISS_WINDOW: Duration = Duration::from_secs(30);

/// Changing directories of which absent names (up to 300 KB each) and the journal index are remembered.
const CHANGING: usize = 16;

/// Listings whose spans of inodes are remembered. Short ones are searched as quickly without.
const SPANS: usize = 16_384;
const SHORT: usize = 16;

/// The lease of what never changes.
const FOREVER: Duration = Duration::from_hours(24 * 365);
/// How long the kernel may keep an unconfirmed answer.
const UNCONFIRMED: Duration = Duration::from_secs(1);

/// Which answers count.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trust {
    /// Those that are right at this time.
    Leased(Instant),
    /// All: no master can be asked.
    Known,
}

/// Lookups in a directory that missed.
#[derive(Clone, Copy)]
struct Misses {
    count: u32,
    until: Instant,
    is_large: bool,
}

/// How much of a directory to ask for after a lookup that missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Miss {
    /// The name, and all of the directory if it is small.
    First,
    /// All of the directory, if the master can list it quickly.
    Many,
    /// The name.
    Other,
}

/// Orders insertions and invalidations.
struct Order {
    changes: ChangeLog,
    /// The directories that this client has changed last, each with a journal index that its attributes reflect.
    reflected: VecDeque<(Ino, u64)>,
    epoch: u64,
    /// Whether the master reports changes: no lease is granted while it does not.
    watched: bool,
    /// The bound of all tables together.
    bytes: u64,
    room_for_files: u64,
}

/// The cache.
pub(super) struct MetaCache {
    entries: Cache<(Ino, Name), Cached<Option<Ino>>, Weight>,
    attrs: Cache<Ino, Cached<Attr>, Weight>,
    listings: Cache<Ino, Cached<Arc<Listing>>, Weight>,
    files: Cache<Ino, Cached<KnownFile>, Weight>,
    /// By directory, the lowest and highest inode in its listing. Most changes need not search most listings.
    spans: Cache<Ino, RangeInclusive<Ino>>,
    misses: Cache<Ino, Misses>,
    /// The most recent first.
    absent: Mutex<VecDeque<(Ino, Cached<Absent>)>>,
    /// A copy of that in `order`, for readers.
    epoch: AtomicU64,
    order: Mutex<Order>,
}

impl MetaCache {
    /// An empty cache of at most `bytes`, not yet watched.
    pub(super) fn new(bytes: u64) -> MetaCache {
        let [entries, attrs, listings, files] = split(bytes);
        MetaCache {
            entries: bounded(entries, 8),
            attrs: bounded(attrs, 8),
            // One shard: a shard cannot hold an item heavier than itself, and listings are heavy.
            listings: bounded(listings, 1),
            files: bounded(files, 8),
            spans: Cache::new(SPANS),
            misses: Cache::new(4_096),
            absent: Mutex::default(),
            epoch: AtomicU64::new(0),
            order: Mutex::new(Order {
                changes: ChangeLog::default(),
                reflected: VecDeque::new(),
                epoch: 0,
                watched: false,
                bytes,
                room_for_files: files,
            }),
        }
    }

    /// Changes the bound; evicts at once if it is lower.
    pub(super) fn limit(&self, bytes: u64) {
        let [entries, attrs, listings, _] = split(bytes);
        self.entries.set_capacity(entries);
        self.attrs.set_capacity(attrs);
        self.listings.set_capacity(listings);
        let mut order = self.order.lock();
        order.bytes = bytes;
        self.lend(&mut order);
    }

    /// Gives file references the room that the other tables do not use: each one that is missing costs an open a call to
    /// the masters.
    fn lend(&self, order: &mut Order) {
        let used = self.entries.weight() + self.attrs.weight() + self.listings.weight();
        // In steps, because each change rounds the table's own targets down.
        let room = order
            .bytes
            .saturating_sub(used.next_multiple_of((order.bytes / 32).max(1)));
        if std::mem::replace(&mut order.room_for_files, room) != room {
            self.files.set_capacity(room);
        }
    }

    /// The moment at which a question is asked.
    pub(super) fn mark(&self) -> u64 {
        self.order.lock().changes.mark()
    }

    /// What counts of a cached answer.
    fn trusted<T>(&self, kept: Cached<T>, trust: Trust) -> Option<Leased<T>> {
        let valid = match trust {
            Trust::Known => UNCONFIRMED,
            Trust::Leased(_) if kept.epoch != self.epoch.load(Ordering::Acquire) => return None,
            Trust::Leased(now) => kept.until.checked_duration_since(now)?,
        };
        let value = kept.value;
        (!valid.is_zero()).then_some(Leased { value, valid })
    }

    pub(super) fn lookup(
        &self,
        parent: Ino,
        name: &Name,
        trust: Trust,
    ) -> Option<Leased<Option<Attr>>> {
        if let Some(listing) = self.listing(parent, trust) {
            return Some(Leased {
                value: listing.value.find(name),
                valid: listing.valid,
            });
        }
        let Some(entry) = self.entries.get(&EntryKey(parent, name)) else {
            return self.absent(parent, name, trust);
        };
        let entry = self.trusted(entry, trust)?;
        let Some(child) = entry.value else {
            return Some(Leased {
                value: None,
                valid: entry.valid,
            });
        };
        let attr = self.attr(child, trust)?;
        Some(Leased {
            value: Some(attr.value),
            valid: entry.valid.min(attr.valid),
        })
    }

    /// The answer for a name that was not in the last listing of its directory, and has not changed since.
    fn absent(&self, parent: Ino, name: &Name, trust: Trust) -> Option<Leased<Option<Attr>>> {
        let Trust::Leased(_) = trust else { return None };
        let all = self.absent.lock();
        let (_, known) = all
            .iter()
            .find(|(dir, known)| *dir == parent && known.value.contains(name))?;
        let (until, epoch) = (known.until, known.epoch);
        self.trusted(
            Cached {
                value: None,
                until,
                epoch,
            },
            trust,
        )
    }

    /// Drops the listing of a directory in which a name has changed, but remembers which others are absent.
    fn change_name(&self, parent: Ino, name: &Name) {
        let mut all = self.absent.lock();
        if let Some((
            _,
            Cached {
                value,
                until,
                epoch,
            },
        )) = self.listings.remove(&parent)
            && let Some(value) = Absent::beside(value.entries.iter().map(|(name, _)| name))
        {
            all.retain(|(dir, _)| *dir != parent);
            all.push_front((
                parent,
                Cached {
                    value,
                    until,
                    epoch,
                },
            ));
            all.truncate(CHANGING);
        }
        all.retain_mut(|(dir, known)| *dir != parent || known.value.change(name));
    }

    pub(super) fn attr(&self, ino: Ino, trust: Trust) -> Option<Leased<Attr>> {
        match (self.attrs.get(&ino), trust) {
            (Some(attr), _) => self.trusted(attr, trust),
            (None, Trust::Leased(_)) => None,
            (None, Trust::Known) => self.listed(ino),
        }
    }

    /// Attributes of an inode that only a listing shows: rarely asked for, and then kept.
    fn listed(&self, ino: Ino) -> Option<Leased<Attr>> {
        let _order = self.order.lock();
        let mut listings = self.listings.iter();
        let attr = listings.find_map(
            |(
                _,
                Cached {
                    value,
                    until,
                    epoch,
                },
            )| {
                let value = value.attr(ino)?;
                Some(Cached {
                    value,
                    until,
                    epoch,
                })
            },
        )?;
        self.attrs.insert(ino, attr.clone());
        self.trusted(attr, Trust::Known)
    }

    pub(super) fn listing(&self, dir: Ino, trust: Trust) -> Option<Leased<Arc<Listing>>> {
        self.trusted(self.listings.get(&dir)?, trust)
    }

    pub(super) fn file(&self, ino: Ino, trust: Trust) -> Option<FileRef> {
        Some(self.trusted(self.files.get(&ino)?, trust)?.value.file)
    }

    /// The files among the next `count` names after a file in its directory, if all of them are known.
    pub(super) fn following(&self, ino: Ino, count: usize, now: Instant) -> Option<Vec<FileRef>> {
        let trust = Trust::Leased(now);
        let KnownFile { file, dir } = self.trusted(self.files.get(&ino)?, trust)?.value;
        let listing = self.listing(dir?, trust)?.value;
        let name = file.key.rsplit(|byte| *byte == b'/').next()?;
        let after = listing
            .entries
            .partition_point(|(n, _)| n.as_bytes() <= name);
        let next = listing.entries[after..].iter().take(count);
        let files = next.filter(|(_, attr)| attr.kind == FileKind::File);
        files.map(|(_, attr)| self.file(attr.ino, trust)).collect()
    }

    /// Counts a lookup that missed.
    pub(super) fn missed(&self, parent: Ino, now: Instant) -> Miss {
        let known = self.misses.get(&parent);
        let is_large = known.is_some_and(|misses| misses.is_large);
        let (count, until) = match known {
            Some(misses) if now < misses.until => (misses.count + 1, misses.until),
            _ => (1, now + MISS_WINDOW),
        };
        let misses = Misses {
            count,
            until,
            is_large,
        };
        self.misses.insert(parent, misses);
        match count {
            1 if !is_large => Miss::First,
            _ if MISSES.contains(&count) => Miss::Many,
            _ => Miss::Other,
        }
    }

    /// Records that the master does not answer lookups in a directory with all of it.
    pub(super) fn set_large(&self, dir: Ino) {
        if let Some(misses) = self.misses.get(&dir) {
            let is_large = true;
            self.misses.insert(dir, Misses { is_large, ..misses });
        }
    }

    /// Records that a directory is too long to be fetched, so that it is not tried again for the present misses.
    pub(super) fn set_too_long(&self, dir: Ino) {
        if let Some(misses) = self.misses.get(&dir) {
            let [.., count] = MISSES;
            self.misses.insert(dir, Misses { count, ..misses });
        }
    }

    /// Keeps the answer to a lookup; returns how long the caller may keep it.
    pub(super) fn put_lookup(
        &self,
        mark: u64,
        (parent, name): (Ino, &Name),
        attr: Option<Attr>,
        lease: Duration,
        now: Instant,
    ) -> Duration {
        let affects = |change: &MetadataChange| match change {
            MetadataChange::Entry(p, n) => *p == parent && n == name,
            MetadataChange::Inode(ino) => attr.is_some_and(|a| a.ino == *ino),
        };
        // An unconfirmed listing that differs is outdated.
        let listing = self.listings.peek(&parent);
        if listing.is_some_and(|l| l.value.find(name) != attr) {
            self.listings.remove(&parent);
        }
        if attr.is_some() {
            // Its invalidation may still be under way.
            let mut all = self.absent.lock();
            all.retain_mut(|(dir, known)| *dir != parent || known.value.change(name));
        }
        self.put(mark, lease, now, affects, |lease| {
            if let Some(attr) = attr {
                self.attrs.insert(attr.ino, lease.on(attr));
            }
            let child = lease.on(attr.map(|a| a.ino));
            self.entries.insert((parent, name.clone()), child);
        })
    }

    /// Keeps attributes.
    pub(super) fn put_attr(
        &self,
        mark: u64,
        attr: Attr,
        lease: Duration,
        now: Instant,
    ) -> Duration {
        let affects = |change: &MetadataChange| *change == MetadataChange::Inode(attr.ino);
        self.put(mark, lease, now, affects, |lease| {
            self.attrs.insert(attr.ino, lease.on(attr));
        })
    }

    /// Keeps the attributes of a directory that came with the answer to an operation, and that reflect the journal up to
    /// `index`. They stay when the master reports that operation. [`MetaCache::invalidate_up_to`] must precede this.
    pub(super) fn put_directory(&self, mark: u64, attr: Attr, index: u64, until: Instant) {
        let mut order = self.order.lock();
        let affects = |change: &MetadataChange| *change == MetadataChange::Inode(attr.ino);
        if order.watched && !order.changes.any_since(mark, index, affects) {
            let epoch = order.epoch;
            self.attrs.insert(attr.ino, Lease { until, epoch }.on(attr));
            order.reflected.retain(|(dir, _)| *dir != attr.ino);
            order.reflected.push_front((attr.ino, index));
            order.reflected.truncate(CHANGING);
        }
    }

    /// Keeps a listing. If it equals the one that was kept before, that one stays, so that callers which compare
    /// by identity see no change.
    pub(super) fn put_listing(
        &self,
        mark: u64,
        listing: Listing,
        lease: Duration,
        now: Instant,
    ) -> Leased<Arc<Listing>> {
        let dir = listing.directory.ino;
        self.absent.lock().retain(|(other, _)| *other != dir);
        let value = match self.listings.peek(&dir) {
            Some(kept) if *kept.value == listing => kept.value,
            _ => Arc::new(listing),
        };
        let affects = |change: &MetadataChange| match change {
            MetadataChange::Entry(parent, _) => *parent == dir,
            MetadataChange::Inode(ino) => value.contains(*ino),
        };
        let span = value.span().filter(|_| value.entries.len() > SHORT);
        let valid = self.put(mark, lease, now, affects, |lease| {
            match span {
                Some(span) => self.spans.insert(dir, span),
                None => drop(self.spans.remove(&dir)),
            }
            self.listings.insert(dir, lease.on(value.clone()));
        });
        Leased { value, valid }
    }

    /// How long a listing that was handed out may still be kept; zero once anything in it changed.
    pub(super) fn lease_of(&self, listing: &Arc<Listing>, now: Instant) -> Duration {
        let kept = self.listing(listing.directory.ino, Trust::Leased(now));
        kept.filter(|k| Arc::ptr_eq(&k.value, listing))
            .map_or(Duration::ZERO, |k| k.valid)
    }

    /// Keeps a file reference: no lease, since an inode's content never changes. `dir`: the directory, if its listing
    /// came with all files.
    pub(super) fn put_file(&self, mark: u64, file: FileRef, dir: Option<Ino>, now: Instant) {
        let ino = file.id.ino;
        let affects = |change: &MetadataChange| *change == MetadataChange::Inode(ino);
        self.put(mark, FOREVER, now, affects, |lease| {
            self.files.insert(ino, lease.on(KnownFile { file, dir }));
        });
    }

    /// Forgets the reference of a file that was replaced.
    pub(super) fn forget_file(&self, ino: Ino) {
        self.files.remove(&ino);
    }

    fn put(
        &self,
        mark: u64,
        valid: Duration,
        now: Instant,
        affects: impl Fn(&MetadataChange) -> bool,
        insert: impl FnOnce(Lease),
    ) -> Duration {
        let mut order = self.order.lock();
        if valid.is_zero() || order.changes.any_since(mark, 0, affects) {
            return Duration::ZERO;
        }
        // Otherwise it is right now, but its changes are not reported.
        let valid = if order.watched { valid } else { Duration::ZERO };
        insert(Lease {
            until: now + valid,
            epoch: order.epoch,
        });
        self.lend(&mut order);
        valid
    }

    /// Removes all answers that the changes concern.
    pub(super) fn invalidate(&self, changes: &[MetadataChange]) {
        self.invalidate_up_to(changes, UNKNOWN_INDEX);
    }

    /// The same for changes whose index in the journal is `index` at most.
    pub(super) fn invalidate_up_to(&self, changes: &[MetadataChange], index: u64) {
        let mut order = self.order.lock();
        let mut inodes = HashSet::new();
        for change in changes {
            match change {
                MetadataChange::Entry(parent, name) => {
                    self.entries.remove(&EntryKey(*parent, name));
                    self.change_name(*parent, name);
                }
                MetadataChange::Inode(ino) => {
                    let mut reflected = order.reflected.iter();
                    if !reflected.any(|(dir, up_to)| dir == ino && index <= *up_to) {
                        self.attrs.remove(ino);
                    }
                    self.files.remove(ino);
                    inodes.insert(*ino);
                }
            }
            order.changes.push(change.clone(), index);
        }
        if !inodes.is_empty() {
            self.listings.retain(|dir, listing| {
                let is_long = listing.value.entries.len() > SHORT.max(inodes.len());
                let span = is_long.then(|| self.spans.peek(dir)).flatten();
                let is_apart =
                    span.is_some_and(|span| !inodes.iter().any(|ino| span.contains(ino)));
                !inodes.contains(dir) && (is_apart || !listing.value.contains_any(&inodes))
            });
        }
    }

    /// The master reports no changes any more: nothing is confirmed until [`MetaCache::watched`].
    pub(super) fn unwatched(&self) {
        let mut order = self.order.lock();
        order.watched = false;
        self.begin_epoch(&mut order);
    }

    /// The master reports changes from now on; what was known before is unconfirmed.
    pub(super) fn watched(&self) {
        let mut order = self.order.lock();
        order.watched = true;
        self.begin_epoch(&mut order);
    }

    /// Anything may have changed.
    pub(super) fn distrust_all(&self) {
        self.begin_epoch(&mut self.order.lock());
    }

    fn begin_epoch(&self, order: &mut Order) {
        order.changes.push_all();
        order.reflected.clear();
        order.epoch += 1;
        self.epoch.store(order.epoch, Ordering::Release);
        self.misses.clear();
    }
}

#[cfg(test)]
mod tests;
