//! The metadata cache: entries, attributes, listings and file references under leases, bounded in
//! bytes. The caller passes the time.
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
    listing::{Leased, Listing, table::Listings},
};
use forebay_ahead::directories::lookups::Misses;
use forebay_client::Result;
use forebay_types::{Attr, FileKind, FileRef, Ino, Name, Tag};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

mod misses;

/// Changing directories of which absent names are remembered, up to 300 KB each.
const CHANGING: usize = 16;
/// Answers to operations that outlast the master's report of them.
const REFLECTED: usize = 64;
/// Most names of a listing that are kept when one is removed.
const MAX_UNFOLDED: usize = 4_096;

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

impl Trust {
    fn time(self) -> Option<Instant> {
        match self {
            Trust::Leased(now) => Some(now),
            Trust::Known => None,
        }
    }
}

/// Orders insertions and invalidations.
struct Order {
    changes: ChangeLog,
    /// What this client has changed last, each with a journal index that the cached answer reflects.
    reflected: VecDeque<(MetadataChange, u64)>,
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
    pub(super) listings: Listings,
    files: Cache<Ino, Cached<KnownFile>, Weight>,

    misses: Cache<Ino, Misses>,
    /// By directory and the position of a batch.
    missed_files: Cache<(Ino, usize), u8>,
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
            listings: Listings::new(listings),
            files: bounded(files, 8),
            missed_files: Cache::new(8_192),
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
        self.listings.set_limit(listings);
        let mut order = self.order.lock();
        order.bytes = bytes;
        self.lend(&mut order);
    }

    /// Gives file references the room that the other tables do not use: each one that is missing costs an open a call to
    /// the masters.
    fn lend(&self, order: &mut Order) {
        let used = self.entries.weight() + self.attrs.weight() + self.listings.memory();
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

    /// A listing gives its strict answers without validity, unless no master can be asked.
    pub(super) fn lookup(
        &self,
        parent: Ino,
        name: &Name,
        trust: Trust,
    ) -> Option<Leased<Option<Attr>>> {
        if let Some(listing) = self.listing(parent, trust) {
            let value = self.find_in(&listing.value, name).ok()?;
            let is_strict = trust.time().is_some()
                && listing
                    .value
                    .is_strict_about(name.as_bytes(), value.as_ref());
            let valid = if is_strict {
                Duration::ZERO
            } else {
                listing.valid
            };
            return Some(Leased { value, valid });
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

    /// A listing that cannot be read is fetched again.
    fn find_in(&self, listing: &Listing, name: &Name) -> Result<Option<Attr>> {
        listing
            .find(name)
            .inspect_err(|_| drop(self.listings.remove(listing.directory.ino)))
    }

    /// The answer for a name that was not in the last listing of its directory, and has not changed since.
    fn absent(&self, parent: Ino, name: &Name, trust: Trust) -> Option<Leased<Option<Attr>>> {
        let Trust::Leased(_) = trust else { return None };
        let all = self.absent.lock();
        let (_, known) = all
            .iter()
            .find(|(dir, known)| *dir == parent && known.value.contains(name))?;
        let until = known.until;
        let epoch = known.epoch;
        self.trusted(
            Cached {
                value: None,
                until,
                epoch,
            },
            trust,
        )
    }

    /// Keeps the entries of a listing one by one, so that they outlast it. A program that removes a name often removes the others.
    pub(super) fn unfold(&self, dir: Ino, now: Instant) {
        let mut order = self.order.lock();
        let Some(Cached {
            value,
            until,
            epoch,
        }) = self.listings.get(dir, None)
        else {
            return;
        };
        if until <= now || epoch != order.epoch || value.names.len() > MAX_UNFOLDED {
            return;
        }
        for entry in value
            .entries(0)
            .map_while(Result::ok)
            .filter(|entry| entry.attr.kind == FileKind::File)
            .filter(|entry| !value.is_strict_about(entry.name.as_bytes(), Some(&entry.attr)))
        {
            let lease = Lease { until, epoch };
            self.attrs.insert(entry.attr.ino, lease.on(entry.attr));
            self.entries
                .insert((dir, entry.name), lease.on(Some(entry.attr.ino)));
        }
        self.lend(&mut order);
    }

    /// Drops the listing of a directory in which a name has changed, but remembers which others are absent.
    fn change_name(&self, parent: Ino, name: &Name) {
        let mut all = self.absent.lock();
        if let Some(Cached {
            value,
            until,
            epoch,
        }) = self.listings.remove(parent)
            && let Some(value) = Absent::beside(&value)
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
        let listed = || {
            let Leased { value, valid } = self.listed(ino, trust)?;
            Some(Leased {
                value: value.0,
                valid,
            })
        };
        // The lease of a listing is not that of its directory's attributes.
        let of_directory = || {
            let Trust::Known = trust else { return None };
            let Leased { value, valid } = self.listing(ino, trust)?;
            Some(Leased {
                value: value.directory,
                valid,
            })
        };
        self.attrs
            .get(&ino)
            .and_then(|attr| self.trusted(attr, trust))
            .or_else(listed)
            .or_else(of_directory)
    }

    /// What the listing of its directory says about an inode.
    pub(super) fn listed(&self, ino: Ino, trust: Trust) -> Option<Leased<(Attr, Option<Tag>)>> {
        let (listing, position) = self.listings.with_inode(ino, trust.time())?;
        let Leased { value, valid } = self.trusted(listing, trust)?;
        Some(Leased {
            value: value.names.at(position)?,
            valid,
        })
    }

    /// Where a file was when its answer arrived.
    pub(super) fn directory_of(&self, ino: Ino) -> Option<Ino> {
        let listed = self.listings.with_inode(ino, None);
        let listed = listed.map(|(listing, _)| listing.value.directory.ino);
        listed.or_else(|| self.files.get(&ino)?.value.dir)
    }

    pub(super) fn listing(&self, dir: Ino, trust: Trust) -> Option<Leased<Arc<Listing>>> {
        self.trusted(self.listings.get(dir, trust.time())?, trust)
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
        let (before, own) = listing.names.search(name).ok()?;
        let next = listing
            .entries(before + usize::from(own.is_some()))
            .take(count)
            .map_while(Result::ok);
        let files = next.filter(|entry| entry.attr.kind == FileKind::File);
        files
            .map(|entry| self.file(entry.attr.ino, trust))
            .collect()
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
        let listing = self.listings.get(parent, None);
        if listing.is_some_and(|l| l.value.find(name).ok() != Some(attr)) {
            self.listings.remove(parent);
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

    /// Keeps the answer to the lookup of a strict name, as one whose lease has ended.
    pub(super) fn put_strict(
        &self,
        mark: u64,
        entry: (Ino, &Name),
        attr: Option<Attr>,
        asked: Instant,
    ) {
        // No answer arrives within a nanosecond.
        self.put_lookup(mark, entry, attr, Duration::from_nanos(1), asked);
        self.absent.lock().retain(|(dir, _)| *dir != entry.0);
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

    /// Keeps attributes that came with the answer to an operation, and the `entry` that leads to them. They reflect the journal
    /// up to `index`, and stay when the master reports that operation. [`MetaCache::invalidate_up_to`] must precede this.
    pub(super) fn put_applied(
        &self,
        (mark, index): (u64, u64),
        entry: Option<(Ino, Name)>,
        attr: Attr,
        until: Instant,
    ) {
        let mut order = self.order.lock();
        let mut subjects = vec![MetadataChange::Inode(attr.ino)];
        subjects.extend(
            entry
                .clone()
                .map(|(dir, name)| MetadataChange::Entry(dir, name)),
        );
        if !order.watched
            || order
                .changes
                .any_since(mark, index, |it| subjects.contains(it))
        {
            return;
        }
        let epoch = order.epoch;
        let lease = Lease { until, epoch };
        self.attrs.insert(attr.ino, lease.on(attr));
        if let Some(entry) = entry {
            self.entries.insert(entry, lease.on(Some(attr.ino)));
        }
        order.reflected.retain(|(it, _)| !subjects.contains(it));
        for subject in subjects {
            order.reflected.push_front((subject, index));
        }
        order.reflected.truncate(REFLECTED);
        self.lend(&mut order);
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
        let value = match self.listings.get(dir, None) {
            Some(kept) if kept.value.is_same(&listing) => kept.value,
            _ => Arc::new(listing),
        };
        let affects = |change: &MetadataChange| match change {
            MetadataChange::Entry(parent, _) => *parent == dir,
            MetadataChange::Inode(ino) => value.may_contain(*ino),
        };

        let valid = self.put(mark, lease, now, affects, |lease| {
            self.listings.insert(lease.on(value.clone()), now);
        });
        Leased { value, valid }
    }

    /// How long a listing that was handed out may still be kept; zero once anything in it changed.
    pub(super) fn lease_of(&self, listing: &Arc<Listing>, now: Instant) -> Duration {
        let kept = self
            .listings
            .get(listing.directory.ino, None)
            .and_then(|kept| self.trusted(kept, Trust::Leased(now)));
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

    /// Removes the answers that the changes concern. The index of these changes in the journal is `index` at most.
    pub(super) fn invalidate_up_to(&self, changes: &[MetadataChange], index: u64) {
        let mut order = self.order.lock();

        for change in changes {
            let mut reflected = order.reflected.iter();
            let is_reflected = reflected.any(|(it, up_to)| index <= *up_to && it == change);
            match change {
                MetadataChange::Entry(parent, name) => {
                    if !is_reflected {
                        self.entries.remove(&EntryKey(*parent, name));
                    }
                    self.change_name(*parent, name);
                }
                MetadataChange::Inode(ino) => {
                    if !is_reflected {
                        self.attrs.remove(ino);
                    }
                    self.files.remove(ino);
                    self.listings.remove_inode(*ino);
                }
            }
            order.changes.push(change.clone(), index);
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
        self.missed_files.clear();
    }
}

#[cfg(test)]
mod tests;
