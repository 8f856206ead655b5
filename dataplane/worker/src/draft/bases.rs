//! Replicas that the under store has got. They stay for a while without a name, so that an edit need not be sent as a whole.

use bytes::Bytes;
use forebay_types::MountId;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::{
    collections::VecDeque,
    fs::File,
    sync::Arc,
    time::{Duration, Instant},
};

const MAX_FILES: usize = 256;
const MAX_AGE: Duration = Duration::from_mins(10);
/// They take one part in this many of the largest tier, which its high watermark leaves free.
const SHARE: u64 = 25;

/// The origin, mount and key of a file.
pub(crate) type Name = (u64, MountId, Bytes);

/// The latest first.
#[derive(Default)]
pub(crate) struct Bases {
    all: Mutex<VecDeque<Base>>,
    pub(crate) count: Gauge,
}

struct Base {
    name: Name,
    content: Arc<File>,
    size: u64,
    since: Instant,
}

/// Dropping a base blocks on its disk.
impl Bases {
    pub(crate) fn add(&self, name: Name, content: Arc<File>, size: u64, tier: u64) {
        self.take(&name);
        if size <= tier / SHARE {
            self.all.lock().push_front(Base {
                name,
                content,
                size,
                since: Instant::now(),
            });
            self.count.inc();
            self.trim(tier);
        }
    }

    pub(crate) fn take(&self, name: &Name) -> Option<Arc<File>> {
        let mut bases = self.all.lock();
        let at = bases.iter().position(|base| base.name == *name)?;
        self.count.dec();
        Some(bases.remove(at)?.content)
    }

    /// Drops what is too old, or too much for a tier of so many bytes.
    pub(crate) fn trim(&self, tier: u64) {
        let (mut bases, mut total) = (self.all.lock(), 0);
        let stay = bases
            .iter()
            .take(MAX_FILES)
            .take_while(|base| {
                total += base.size;
                total <= tier / SHARE && base.since.elapsed() < MAX_AGE
            })
            .count();
        let dropped = bases.split_off(stay);
        self.count.dec_by(dropped.len() as i64);
        drop((bases, dropped));
    }
}
