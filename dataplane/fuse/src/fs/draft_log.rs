//! Open files that are written, as a successor of this process finds them: the keeper has the content of each, and a
//! memory file has the rest. That also has the locks of `flock`, and the exchanges that are under way.

use super::{
    drafts::{Counts, Drafts},
    passthrough::with_backing,
};
use crate::{
    inodes::Backing,
    keeper::{CONTENT_PREFIX, KeeperClient, memory_file},
    slot_file::SlotFile,
};
use forebay_client::DraftRecord;
use forebay_proto::v1::{DraftRow, ExchangeRow, FlockRow};
use forebay_types::{Ino, Name};
use forebay_vfs::{Draft, Passthrough, Place};
use parking_lot::Mutex;
use prost::Message;
use std::{collections::HashMap, fs::File, io, os::unix::fs::MetadataExt as _, sync::Arc};

/// Bytes of a row: keys have up to 4 KiB.
const ROW: usize = 8 << 10;

/// What a successor must know of the files that are written in a volume.
pub(crate) struct DraftLog {
    keeper: Arc<KeeperClient>,
    volume: String,
    rows: Mutex<Rows>,
    /// Held while the keeper gets a content.
    keeping: tokio::sync::Mutex<()>,
}

struct Rows {
    slots: SlotFile,
    /// Each with its place.
    written: HashMap<Ino, (u64, Vec<u8>)>,
    /// The contents that the keeper has.
    kept: HashMap<(Ino, Role), Arc<File>>,
    /// What a predecessor has left, each with its place, until it is taken.
    flocks: Vec<(u64, FlockRow)>,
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
    /// What the worker keeps for the under store, if that is another one. While it is open, the worker leaves it alone.
    Earlier,
}

/// Earlier content comes first, because it was the current one and must stay open.
const ROLES: [Role; 2] = [Role::Earlier, Role::Current];

impl Role {
    fn of(self, draft: &Draft) -> Option<Arc<File>> {
        let current = draft.record().1;
        match self {
            Role::Current => Some(current),
            Role::Earlier => Some(draft.kept()?.0).filter(|kept| !Arc::ptr_eq(kept, &current)),
        }
    }
}

impl DraftLog {
    /// The log of a volume, and the files that a predecessor had open. `adopt` names a backing file of it by its number.
    pub(crate) async fn open<B: Backing>(
        keeper: &Arc<KeeperClient>,
        volume: &str,
        adopt: impl Fn(u32) -> B,
    ) -> io::Result<(DraftLog, Drafts)> {
        let file = memory_file(Some(keeper), "drafts", volume).await?;
        let (slots, rows) = SlotFile::open(file, 0, ROW)?;
        let log = DraftLog {
            keeper: keeper.clone(),
            volume: volume.to_owned(),
            rows: Mutex::new(Rows {
                slots,
                written: HashMap::new(),
                kept: HashMap::new(),
                flocks: Vec::new(),
                exchanges: Vec::new(),
            }),
            keeping: tokio::sync::Mutex::default(),
        };
        let drafts = Drafts::default();
        for (at, row) in rows {
            match log.resume(at, &row, &drafts, &adopt) {
                Ok(()) => {}
                Err(error) => {
                    tracing::error!(%error, volume, "what a program was writing when the last FUSE host ended is lost");
                    log.rows.lock().slots.clear(at);
                }
            }
        }
        // Files that were closed when the predecessor ended.
        for name in keeper.names(&contents(volume)) {
            let is_open = |(ino, role): &(Ino, Role)| log.name(*ino, *role) == name;
            let is_open = log.rows.lock().kept.keys().any(is_open);
            if !is_open {
                keeper.remove(&name).await;
            }
        }
        Ok((log, drafts))
    }

    fn resume<B: Backing>(
        &self,
        at: u64,
        bytes: &[u8],
        drafts: &Drafts,
        adopt: impl Fn(u32) -> B,
    ) -> io::Result<()> {
        let row = DraftRow::decode_length_delimited(bytes)?;
        if row.flock.is_some() || row.exchange.is_some() {
            let mut rows = self.rows.lock();
            rows.flocks.extend(row.flock.map(|lock| (at, lock)));
            rows.exchanges
                .extend(row.exchange.map(|exchange| (at, exchange)));
            return Ok(());
        }
        let ino = Ino(row.ino);
        if row.opens == 0 {
            let name = row.name.and_then(|name| Name::new(name).ok());
            let name = name.ok_or(io::ErrorKind::InvalidData)?;
            drafts.resume_claim(ino, (Ino(row.parent), name));
            self.rows.lock().slots.clear(at);
            return Ok(());
        }
        let open = |role| {
            self.keeper
                .get(&self.name(ino, role))
                .map(|fd| fd.map(File::from))
        };
        let content = open(Role::Current)?.ok_or(io::ErrorKind::NotFound)?;
        let (kept_ns, is_durable, is_guarded) = (row.kept_ns, row.durable, row.guarded);
        let passthrough = row
            .backing
            .map(|number| with_backing(adopt(number), row.mappable));
        let (counts, mut record) = decode(row).ok_or(io::ErrorKind::InvalidData)?;
        let draft = if let Some(since_ns) = kept_ns {
            record.maybe_stored = true;
            let id = |file: &File| file.metadata().ok().map(|file| (file.dev(), file.ino()));
            let earlier = open(Role::Earlier)?.filter(|earlier| id(earlier) != id(&content));
            Draft::resume_kept(record, content, earlier, is_durable, since_ns)
        } else {
            // Whatever it was, the under store may lack it. The content of a scratch file is replaced before it changes.
            let is_published = record.is_scratch() && !record.maybe_stored;
            let changes = if is_published {
                0
            } else {
                counts.writers.min(1)
            };
            Draft::resume(record, content, changes)
        };
        if let Some(passthrough) = passthrough {
            draft.resume_passthrough(passthrough, is_guarded);
        }
        draft.set_closed(counts.pending && counts.writers <= 1);
        let mut rows = self.rows.lock();
        rows.written.insert(ino, (at, Vec::new()));
        rows.kept.extend(
            ROLES
                .into_iter()
                .filter_map(|role| Some(((ino, role), role.of(&draft)?))),
        );
        drafts.resume(ino, counts, draft);
        Ok(())
    }

    /// Writes down the name behind a number that is being opened. The kernel repeats the open with that number, and
    /// looks a name up again only once.
    pub(super) fn record_claim(&self, ino: Ino, (parent, name): &Place) -> Row<'_> {
        let row = DraftRow {
            ino: ino.0,
            parent: parent.0,
            name: Some(name.as_bytes().to_vec().into()),
            ..DraftRow::default()
        };
        let at = self.put(None, &row);
        Row { log: self, at }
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

    /// The locks of a predecessor, each with its place.
    pub(super) fn take_flocks(&self) -> Vec<(u64, FlockRow)> {
        std::mem::take(&mut self.rows.lock().flocks)
    }

    /// Writes down a lock, in the place `at` or a new one; returns the place.
    pub(super) fn put_flock(&self, at: Option<u64>, lock: FlockRow) -> u64 {
        let row = DraftRow {
            flock: Some(lock),
            ..DraftRow::default()
        };
        self.put(at, &row)
    }

    fn put(&self, at: Option<u64>, row: &DraftRow) -> u64 {
        self.rows
            .lock()
            .slots
            .put(at, &row.encode_length_delimited_to_vec())
    }

    pub(super) fn clear(&self, at: u64) {
        self.rows.lock().slots.clear(at);
    }

    /// Writes down what has changed of a file. `closes`: its last writer closes it now, after which the cache may have its
    /// content.
    pub(super) async fn record(&self, ino: Ino, drafts: &Drafts, closes: bool) {
        while self.write(ino, drafts, closes).is_some() {
            // One after the other: the keeper must have the last one.
            let _alone = self.keeping.lock().await;
            let Some((role, content)) = self.write(ino, drafts, closes) else {
                return;
            };
            let name = self.name(ino, role);
            let Some(content) = content else {
                self.rows.lock().kept.remove(&(ino, role));
                self.keeper.remove(&name).await;
                continue;
            };
            match content.try_clone() {
                Ok(content) => self.keeper.put(&name, content.into()).await,
                Err(error) => {
                    tracing::warn!(%error, "what is written is lost if this process is killed");
                }
            }
            self.rows.lock().kept.insert((ino, role), content);
        }
    }

    /// Writes or clears the row of a file. Returns what the keeper must get or drop; a row is written only after that.
    fn write(&self, ino: Ino, drafts: &Drafts, closes: bool) -> Option<(Role, Option<Arc<File>>)> {
        let mut rows = self.rows.lock();
        let draft = drafts.open_draft(ino);
        if draft.is_none()
            && let Some((at, _)) = rows.written.remove(&ino)
        {
            rows.slots.clear(at);
        }
        // Before the contents: a record must not say that an old one may be changed.
        let passthrough = draft.as_ref().and_then(|draft| draft.passthrough());
        let record = draft.as_ref().map(|draft| draft.record().0);
        for role in ROLES {
            let content = draft.as_ref().and_then(|draft| role.of(draft));
            if rows.kept.get(&(ino, role)).map(Arc::as_ptr) != content.as_ref().map(Arc::as_ptr) {
                return Some((role, content));
            }
        }
        let (mut counts, kept) = (drafts.counts(ino), draft.as_ref()?.kept());
        counts.writers = counts.writers.saturating_sub(closes.into());
        let row = DraftRow {
            kept_ns: kept.as_ref().map(|(.., since_ns)| *since_ns),
            durable: kept.is_some_and(|(_, is_durable, _)| is_durable),
            guarded: draft?.is_guarded(),
            ..encode(ino, counts, record?, passthrough.as_ref())
        };
        rows.put(ino, row.encode_length_delimited_to_vec());
        None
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

fn encode(
    ino: Ino,
    counts: Counts,
    record: DraftRecord,
    passthrough: Option<&Passthrough>,
) -> DraftRow {
    // The cache may have it as soon as nobody writes to it. A scratch file may be published at any time.
    let is_adopted = record.adopted || counts.writers == 0 || counts.pending || record.is_scratch();
    DraftRow {
        ino: ino.0,
        opens: counts.opens,
        writers: counts.writers,
        last: counts.last,
        renamed: counts.renamed,
        adopted: is_adopted && passthrough.is_none(),
        backing: passthrough.map(|passthrough| passthrough.number),
        mappable: passthrough.is_some_and(|passthrough| passthrough.is_mappable),
        maybe_stored: record.maybe_stored || (record.is_scratch() && !record.adopted),
        pending: counts.pending,
        ..record.into()
    }
}

fn decode(row: DraftRow) -> Option<(Counts, DraftRecord)> {
    let counts = Counts {
        opens: row.opens,
        writers: row.writers,
        last: row.last,
        renamed: row.renamed,
        pending: row.pending,
    };
    Some((counts, DraftRecord::read(row)?))
}
