//! Drafts, as a successor of this process finds them: the keeper holds the content of each, and a memory file has the rest.
//! That also has the locks of programs, and the exchanges that are under way.

use crate::{
    keeper::{CONTENT_PREFIX, KeeperClient, memory_file},
    slot_file::SlotFile,
};
use forebay_client::DraftRecord;
use forebay_proto::v1::{DraftRow, ExchangeRow, FlockRow};
use forebay_types::{
    ContentId, Ino, Lock, LockFamily, LockKind, LockRange, LockSet, LockedFile, Name,
};
use forebay_vfs::{DirtySnapshot, Snapshot};
use parking_lot::Mutex;
use prost::Message;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fs::File,
    io,
    sync::Arc,
};

/// Bytes of a row: keys have up to 4 KiB.
const ROW: usize = 8 << 10;

/// How often the kernel has a draft open.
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
}

/// What a successor must know of one draft.
pub(super) struct Noted {
    pub(super) snapshot: Snapshot,
    pub(super) counts: Counts,
}

/// A draft of a predecessor.
pub(crate) struct Left {
    pub(super) node: Ino,
    pub(super) noted: Noted,
}

/// What a successor must know of the files that are written in a volume.
pub(crate) struct DraftLog {
    keeper: Arc<KeeperClient>,
    volume: String,
    rows: Mutex<Rows>,
    /// Held while the keeper gets a content.
    sending: tokio::sync::Mutex<()>,
}

struct Rows {
    slots: SlotFile,
    /// Each with its place.
    written: HashMap<Ino, (u64, Vec<u8>)>,
    /// The contents that the keeper holds.
    held: HashMap<(Ino, Role), Arc<File>>,
    locks: BTreeMap<Lock, u64>,
    /// What a predecessor has left, each with its place, until it is taken.
    exchanges: Vec<(u64, ExchangeRow)>,
}

/// The row of a request that is under way; cleared when dropped.
pub(super) struct Row<'a> {
    log: &'a DraftLog,
    at: u64,
}

impl Row<'_> {
    pub(super) fn set_exchange(&self, exchange: ExchangeRow) {
        let row = DraftRow {
            exchange: Some(exchange),
            ..DraftRow::default()
        };
        self.log.put(Some(self.at), &row);
    }
}

impl Drop for Row<'_> {
    fn drop(&mut self) {
        self.log.clear(self.at);
    }
}

/// The contents of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Role {
    /// What programs write.
    Current,
    /// The dirty copy, if that is another one. While it is open, the worker leaves it alone.
    Earlier,
}

/// Earlier content comes first, because it was the current one and must stay open.
const ROLES: [Role; 2] = [Role::Earlier, Role::Current];

impl Role {
    fn of(self, snapshot: &Snapshot) -> Option<Arc<File>> {
        let current = snapshot.content.clone();
        match self {
            Role::Current => current,
            Role::Earlier => {
                let dirty = snapshot.dirty.as_ref()?.content.clone();
                current
                    .is_none_or(|current| !Arc::ptr_eq(&dirty, &current))
                    .then_some(dirty)
            }
        }
    }
}

impl DraftLog {
    /// The log of a volume, and the drafts that a predecessor has left there.
    pub(crate) async fn open(
        keeper: &Arc<KeeperClient>,
        volume: &str,
    ) -> io::Result<(DraftLog, Vec<Left>)> {
        let file = memory_file(Some(keeper), "drafts", volume).await?;
        let (slots, rows) = SlotFile::open(file, 0, ROW)?;
        let log = DraftLog {
            keeper: keeper.clone(),
            volume: volume.to_owned(),
            rows: Mutex::new(Rows {
                slots,
                written: HashMap::new(),
                held: HashMap::new(),
                locks: BTreeMap::new(),
                exchanges: Vec::new(),
            }),
            sending: tokio::sync::Mutex::default(),
        };
        let mut left = Vec::new();
        for (at, row) in rows {
            match log.resume(at, &row) {
                Ok(draft) => left.extend(draft),
                Err(error) => {
                    tracing::error!(%error, volume, "what a program was writing when the last FUSE host ended is lost");
                    log.clear(at);
                }
            }
        }
        // Files that were closed when the predecessor ended.
        let open: HashSet<_> = {
            let rows = log.rows.lock();
            rows.held
                .keys()
                .map(|(node, role)| log.name(*node, *role))
                .collect()
        };
        for name in keeper.names(&contents(volume)) {
            if !open.contains(&name) {
                keeper.remove(&name).await;
            }
        }
        Ok((log, left))
    }

    /// Whether the memory file of a log has a draft that the kernel writes by itself. No mount can continue with that.
    pub(crate) fn has_passthrough(file: File) -> io::Result<bool> {
        let (_, rows) = SlotFile::open(file, 0, ROW)?;
        let mut rows = rows
            .iter()
            .map(|(_, row)| DraftRow::decode_length_delimited(&row[..]));
        Ok(rows.any(|row| row.is_ok_and(|row| row.backing.is_some())))
    }

    fn resume(&self, at: u64, bytes: &[u8]) -> io::Result<Option<Left>> {
        let row = DraftRow::decode_length_delimited(bytes)?;
        if row.flock.is_some() || row.exchange.is_some() {
            let mut rows = self.rows.lock();
            rows.locks
                .extend(row.flock.and_then(lock_of).map(|lock| (lock, at)));
            rows.exchanges
                .extend(row.exchange.map(|exchange| (at, exchange)));
            return Ok(None);
        }
        let node = Ino(row.ino);
        let open = |role| -> io::Result<_> {
            let held = self.keeper.get(&self.name(node, role))?;
            Ok(held.map(|held| Arc::new(File::from(held))))
        };
        let content = if row.unfetched {
            None
        } else {
            Some(open(Role::Current)?.ok_or(io::ErrorKind::NotFound)?)
        };
        let id = |file: &Arc<File>| ContentId::of(file).ok();
        let earlier = open(Role::Earlier)?.filter(|it| id(it) != content.as_ref().and_then(id));
        let noted = decode(&row, content, earlier).ok_or(io::ErrorKind::InvalidData)?;
        let mut rows = self.rows.lock();
        rows.written.insert(node, (at, Vec::new()));
        let held = ROLES.map(|role| Some(((node, role), role.of(&noted.snapshot)?)));
        rows.held.extend(held.into_iter().flatten());
        Ok(Some(Left { node, noted }))
    }

    /// The row for an exchange, and what a predecessor has written there.
    pub(super) fn exchange(&self, request: u64) -> (Row<'_>, Option<ExchangeRow>) {
        let mut rows = self.rows.lock();
        let begun = rows
            .exchanges
            .extract_if(.., |(_, exchange)| exchange.request == request)
            .next();
        let (at, begun) = begun.unzip();
        let at = at.unwrap_or_else(|| rows.slots.put(None, &[]));
        (Row { log: self, at }, begun)
    }

    pub(super) fn locks(&self) -> Vec<Lock> {
        self.rows.lock().locks.keys().cloned().collect()
    }

    /// Writes down the locks of a file. The new ones come first, so that a successor never has too few.
    pub(super) fn replace_locks(&self, before: &LockSet, after: &LockSet) {
        for lock in after.0.difference(&before.0) {
            let row = DraftRow {
                flock: Some(row_of(lock)),
                ..DraftRow::default()
            };
            let at = self.put(None, &row);
            self.rows.lock().locks.insert(lock.clone(), at);
        }
        for lock in before.0.difference(&after.0) {
            let rows = &mut *self.rows.lock();
            if let Some(at) = rows.locks.remove(lock) {
                rows.slots.clear(at);
            }
        }
    }

    fn put(&self, at: Option<u64>, row: &DraftRow) -> u64 {
        self.rows
            .lock()
            .slots
            .put(at, &row.encode_length_delimited_to_vec())
    }

    fn clear(&self, at: u64) {
        self.rows.lock().slots.clear(at);
    }

    /// Writes down the state of a draft that `now` returns; `None` clears it.
    pub(super) async fn record(&self, node: Ino, now: impl Fn() -> Option<Noted>) {
        while self.write(node, &now).is_some() {
            // One after the other: the keeper must have the last one.
            let _alone = self.sending.lock().await;
            let Some((role, content)) = self.write(node, &now) else {
                return;
            };
            let name = self.name(node, role);
            let Some(content) = content else {
                self.rows.lock().held.remove(&(node, role));
                self.keeper.remove(&name).await;
                continue;
            };
            match content.try_clone() {
                Ok(content) => self.keeper.put(&name, content.into()).await,
                Err(error) => {
                    tracing::warn!(%error, "what is written is lost if this process is killed");
                }
            }
            self.rows.lock().held.insert((node, role), content);
        }
    }

    /// Writes or clears the row of a draft. Returns what the keeper must get or drop. It gets a content before the row
    /// needs it, and drops the current one only when the row no longer does.
    fn write(
        &self,
        node: Ino,
        now: impl Fn() -> Option<Noted>,
    ) -> Option<(Role, Option<Arc<File>>)> {
        let mut rows = self.rows.lock();
        let noted = now();
        let change = ROLES.into_iter().find_map(|role| {
            let content = noted.as_ref().and_then(|noted| role.of(&noted.snapshot));
            let held = rows.held.get(&(node, role)).map(Arc::as_ptr);
            (held != content.as_ref().map(Arc::as_ptr)).then_some((role, content))
        });
        match noted {
            Some(noted) if change.is_none() || noted.snapshot.content.is_none() => {
                rows.put(node, encode(node, noted).encode_length_delimited_to_vec());
            }
            Some(_) => {}
            None => {
                if let Some((at, _)) = rows.written.remove(&node) {
                    rows.slots.clear(at);
                }
            }
        }
        change
    }

    fn name(&self, ino: Ino, role: Role) -> String {
        let suffix = if role == Role::Earlier {
            "-earlier"
        } else {
            ""
        };
        format!("{}{ino}{suffix}", contents(&self.volume))
    }
}

/// What the names begin with under which the keeper has the contents of a volume.
fn contents(volume: &str) -> String {
    format!("{CONTENT_PREFIX}{volume}/")
}

impl Rows {
    fn put(&mut self, ino: Ino, row: Vec<u8>) {
        let at = match self.written.get(&ino) {
            Some((_, written)) if *written == row => return,
            written => written.map(|(at, _)| *at),
        };
        if row.len() > ROW {
            return tracing::warn!(%ino, "the name of a file is too long: what is written is lost if this process is killed");
        }
        let at = self.slots.put(at, &row);
        self.written.insert(ino, (at, row));
    }
}

fn row_of(lock: &Lock) -> FlockRow {
    FlockRow {
        file: lock.file.serial.0,
        owner: lock.owner,
        exclusive: lock.kind == LockKind::Exclusive,
        is_posix: lock.family == LockFamily::Posix,
        first: lock.range.first(),
        last: Some(lock.range.last()),
        pid: lock.pid,
        dir: lock.file.dir.0,
        name: Some(lock.file.name.clone().into_bytes()),
    }
}

fn lock_of(row: FlockRow) -> Option<Lock> {
    let name = row.name.unwrap_or_else(|| row.file.to_string().into());
    Some(Lock {
        owner: row.owner,
        family: if row.is_posix {
            LockFamily::Posix
        } else {
            LockFamily::Flock
        },
        file: LockedFile {
            dir: Ino(row.dir),
            name: Name::new(name).ok()?,
            serial: Ino(row.file),
        },
        range: LockRange::new(row.first, row.last.unwrap_or(u64::MAX))?,
        kind: if row.exclusive {
            LockKind::Exclusive
        } else {
            LockKind::Shared
        },
        pid: row.pid,
    })
}

fn encode(node: Ino, noted: Noted) -> DraftRow {
    let snapshot = noted.snapshot;
    let counts = noted.counts;
    let record = snapshot.record;
    // A row needs an open. `pending` says that this process counts as a writer.
    let own = u64::from(counts.opens == 0);
    DraftRow {
        ino: node.0,
        opens: counts.opens + own,
        writers: counts.writers + own,
        pending: own > 0,
        last: counts.last,
        renamed: counts.renamed,
        // A scratch file may be published at any time, without a copy.
        adopted: record.adopted || record.is_scratch(),
        maybe_stored: record.maybe_stored || (record.is_scratch() && !record.adopted),
        kept_ns: snapshot.dirty.as_ref().map(|dirty| dirty.since_ns),
        durable: snapshot.dirty.is_some_and(|dirty| dirty.is_durable),
        unfetched: snapshot.content.is_none(),
        unchanged: !snapshot.is_changed,
        claimed: snapshot.is_claimed,
        superseded: snapshot.is_superseded,
        author: snapshot.author,
        ..record.into()
    }
}

/// `earlier`: the dirty copy, if that is not the `content`.
fn decode(row: &DraftRow, content: Option<Arc<File>>, earlier: Option<Arc<File>>) -> Option<Noted> {
    let own = u64::from(row.pending);
    let counts = Counts {
        opens: row.opens.saturating_sub(own),
        writers: row.writers.saturating_sub(own),
        last: row.last,
        renamed: row.renamed,
    };
    let mut record = DraftRecord::read(row.clone())?;
    let dirty = row.kept_ns.zip(earlier.or_else(|| content.clone()));
    let dirty = dirty.map(|(since_ns, content)| DirtySnapshot {
        content,
        is_durable: row.durable,
        since_ns,
    });
    // The content of a scratch file is replaced before it changes.
    let is_published = row.unchanged || (record.is_scratch() && !record.maybe_stored);
    record.maybe_stored |= dirty.is_some();
    let snapshot = Snapshot {
        record,
        content,
        is_changed: dirty.is_some() || (!is_published && row.writers > 0),
        dirty,
        is_claimed: row.claimed,
        is_superseded: row.superseded,
        author: row.author,
    };
    Some(Noted { snapshot, counts })
}
