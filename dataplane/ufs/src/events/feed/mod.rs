//! A change log in the store, through which clusters that share the store learn of each other's writes.
//!
//! It is a row of numbered objects. Every leader asks for the next number once a second. One whose clients have changed
//! keys creates that object, on the condition that it does not exist; if it loses the race, it reads on and tries
//! the next number. Positions live only in memory, and come from a listing.

mod batch;
mod survey;
#[cfg(test)]
mod tests;

use self::{
    batch::{Batch, MAX_BYTES},
    survey::{Survey, key_of},
};
use super::{Delivery, Event};
use crate::{
    error::{Error, Result},
    under_store::{Depth, Object, UnderStore},
    writer::{Deletion, NewObject, Precondition, StoreWriter},
};
use forebay_types::Code;
use futures::{TryStreamExt as _, future::join_all};
use jiff::Timestamp;
use parking_lot::Mutex;
use std::{mem::take, time::Duration};
use tokio::time::{Instant, sleep_until};

/// Time between two polls, and between two batches of a leader.
const INTERVAL: Duration = Duration::from_secs(1);

/// How often a reader checks that its last batch still exists. A missing next one proves nothing otherwise.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// How often the feed is listed without a reason.
const SURVEY_INTERVAL: Duration = Duration::from_hours(1);

/// Most batches that are read or deleted at the same time.
const PARALLEL: usize = 32;

/// One leader's end of the feed. Each call takes the store, which is opened again when its credentials change.
pub struct Feed {
    /// Ends in `/`.
    prefix: String,
    is_writable: bool,
    outbox: Mutex<Batch>,
    cursor: tokio::sync::Mutex<Cursor>,
}

struct Cursor {
    /// The number of the last batch that was read or written; `None` before the first listing.
    last: Option<u64>,
    /// What `last` was at the last lost race. To lose there again is a failure: the winner's batch cannot be read.
    lost_at: Option<u64>,
    /// Batches that the next poll asks for.
    window: usize,
    poll_at: Instant,
    write_at: Instant,
    check_at: Instant,
    survey_at: Instant,
    /// Taken from the outbox, and not yet in the store.
    unsent: Batch,
    /// Why the last attempt to write has failed.
    fault: Option<Error>,
    /// The store is known to enforce conditions.
    is_checked: bool,
    expired: Vec<Object>,
}

impl Feed {
    /// `directory`: relative to the mount, without a final `/`.
    pub fn new(directory: &str, is_writable: bool) -> Feed {
        let now = Instant::now();
        let feed = Feed {
            prefix: format!("{directory}/"),
            is_writable,
            outbox: Mutex::default(),
            cursor: tokio::sync::Mutex::new(Cursor {
                last: None,
                lost_at: None,
                window: 1,
                poll_at: now,
                write_at: now,
                check_at: now,
                survey_at: now,
                unsent: Batch::default(),
                fault: None,
                is_checked: false,
                expired: Vec::new(),
            }),
        };
        // The last leader may have died before it wrote a batch.
        feed.announce_gap();
        feed
    }

    /// Refuses a store in which two writers could take the same number.
    pub async fn check(store: &dyn UnderStore) -> Result<()> {
        let writer = writer(store)?;
        if writer.capabilities().creates_exclusively || writer.enforces_conditions().await? {
            return Ok(());
        }
        let text = "events=feed needs conditional uploads, which the store does not enforce: use another source of events";
        Err(Error::new(Code::Unsupported, text))
    }

    /// Adds a change to the next batch.
    pub fn announce(&self, event: Event) {
        self.outbox.lock().add(event);
    }

    /// Makes the next batch say that anything may have changed.
    pub fn announce_gap(&self) {
        self.outbox.lock().lost = true;
    }

    /// Waits for the next turn, reads what others have written, and writes what was announced.
    pub async fn poll(&self, store: &dyn UnderStore) -> Result<Delivery> {
        let cursor = &mut *self.cursor.lock().await;
        sleep_until(cursor.poll_at).await;
        let now = Instant::now();
        cursor.poll_at = now + INTERVAL;
        let mut delivery = Delivery {
            has_gap: !self.locate(store, cursor).await?,
            ..Delivery::default()
        };
        if delivery.has_gap || !self.read(store, cursor, &mut delivery).await? {
            cursor.poll_at = now;
        } else if self.is_writable && now >= cursor.write_at {
            match self.write(store, cursor).await {
                Err(lost_race)
                    if lost_race.code == Code::Stale && cursor.lost_at != cursor.last =>
                {
                    // The winner's batch, and the number after it.
                    (cursor.poll_at, cursor.lost_at, cursor.window) = (now, cursor.last, 2);
                }
                written => {
                    (cursor.fault, cursor.write_at) = (written.err(), now + INTERVAL);
                    delete_some(store, &mut cursor.expired).await;
                }
            }
        }
        delivery.fault.clone_from(&cursor.fault);
        Ok(delivery)
    }

    /// Writes what was announced, before the leader stops. The caller limits the time.
    pub async fn flush(&self, store: &dyn UnderStore) -> Result<()> {
        while self.is_writable
            && !(self.cursor.lock().await.unsent.is_empty() && self.outbox.lock().is_empty())
        {
            self.poll(store).await?.fault.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Lists the feed if that is due. Returns `false` if batches had to be skipped.
    async fn locate(&self, store: &dyn UnderStore, cursor: &mut Cursor) -> Result<bool> {
        let now = Instant::now();
        if let Some(last @ 1..) = cursor.last.filter(|_| now >= cursor.check_at) {
            match store.stat(&key_of(&self.prefix, last)).await {
                Ok(_) => cursor.check_at = now + CHECK_INTERVAL,
                Err(error) if error.code == Code::NotFound => cursor.survey_at = now,
                Err(error) => return Err(error),
            }
        }
        if now < cursor.survey_at {
            return Ok(true);
        }
        let (mut survey, now_ns) = (Survey::default(), Timestamp::now().as_nanosecond() as i64);
        let mut pages = store.list(self.prefix.as_bytes(), Depth::Directory);
        while let Some(page) = pages.try_next().await? {
            for object in page.objects {
                survey.add(&self.prefix, object, now_ns);
            }
        }
        let resumed = survey.resume(cursor.last);
        cursor.last = Some(resumed.unwrap_or(survey.end()));
        (cursor.check_at, cursor.survey_at) = (now + CHECK_INTERVAL, now + SURVEY_INTERVAL);
        if self.is_writable {
            cursor.expired = survey.into_expired();
            // Others may not have seen our batches either.
            cursor.unsent.lost |= resumed.is_none();
        }
        Ok(resumed.is_some())
    }

    /// Reads the next batches, more at once the further it is behind. Returns whether it has reached the end.
    async fn read(
        &self,
        store: &dyn UnderStore,
        cursor: &mut Cursor,
        delivery: &mut Delivery,
    ) -> Result<bool> {
        let first = cursor.next();
        let keys = (first..)
            .take(cursor.window)
            .map(|number| key_of(&self.prefix, number));
        let reads = keys.map(|key| async move { store.get_small(&key, MAX_BYTES).await });
        let (mut last, mut is_at_end) = (first - 1, false);
        for read in join_all(reads).await {
            let batch = match read {
                Ok(Some(bytes)) => Batch::decode(&bytes),
                // In a directory, a new file changes once more while it is linked into its place.
                Ok(None)
                | Err(Error {
                    code: Code::Stale, ..
                }) => {
                    is_at_end = true;
                    break;
                }
                Err(error) if error.code == Code::TooLarge => None,
                Err(error) => return Err(error),
            };
            last += 1;
            delivery.malformed += u64::from(batch.is_none());
            delivery.has_gap |= batch.as_ref().is_none_or(|batch| batch.lost);
            delivery
                .events
                .extend(batch.into_iter().flat_map(Batch::into_events));
        }
        cursor.last = Some(last);
        cursor.window = if is_at_end {
            1
        } else {
            PARALLEL.min(2 * cursor.window)
        };
        Ok(is_at_end)
    }

    /// Writes a batch if there is anything to say. `Stale`: another leader has taken the number.
    async fn write(&self, store: &dyn UnderStore, cursor: &mut Cursor) -> Result<()> {
        let announced = take(&mut *self.outbox.lock());
        cursor.unsent.merge(announced);
        if cursor.unsent.is_empty() {
            return Ok(());
        }
        if !cursor.is_checked {
            Feed::check(store).await?;
            cursor.is_checked = true;
        }
        let (key, batch) = (key_of(&self.prefix, cursor.next()), cursor.unsent.encode());
        writer(store)?
            .put(NewObject::new(&key, batch, &Precondition::Absent))
            .await?;
        (cursor.last, cursor.unsent) = (Some(cursor.next()), Batch::default());
        Ok(())
    }
}

impl Cursor {
    fn next(&self) -> u64 {
        self.last.unwrap_or(0) + 1
    }
}

fn writer(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    let text = "cannot write the feed, because the store can only be read: remove the option write";
    store
        .writer()
        .ok_or_else(|| Error::new(Code::ReadOnly, text))
}

/// A few at each turn, so that polls stay on time.
async fn delete_some(store: &dyn UnderStore, expired: &mut Vec<Object>) {
    let Some(writer) = store.writer() else { return };
    let batches = expired.split_off(expired.len().saturating_sub(PARALLEL));
    let deletions = batches
        .iter()
        .map(|batch| writer.delete(&batch.key, Deletion::Only(&batch.fingerprint)));
    if let Some(error) = join_all(deletions).await.into_iter().find_map(Result::err) {
        tracing::warn!(%error, "cannot delete old batches of the feed; retrying in an hour");
        expired.clear();
    }
}
