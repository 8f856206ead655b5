//! Counts the bytes that each guess has fetched, and those of them that were read.

use crate::metrics::Metrics;
use forebay_ahead::{Guess, Ledger};
use forebay_types::FileId;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{convert::Infallible, ops::Range, sync::Arc};

/// Files with a ledger. The bytes of others count as unused.
const FILES: usize = 4_096;

pub(crate) struct Payoff {
    ledgers: Cache<FileId, Arc<Mutex<Ledger>>>,
    metrics: Metrics,
}

impl Payoff {
    pub(super) fn new(metrics: Metrics) -> Payoff {
        let ledgers = Cache::new(FILES);
        Payoff { ledgers, metrics }
    }

    pub(super) fn fetched(&self, file: FileId, bytes: Range<u64>, guess: Guess) {
        self.metrics.ahead_fetched[guess as usize].inc_by(bytes.end - bytes.start);
        let new = || Ok::<_, Infallible>(Arc::default());
        let Ok(ledger) = self.ledgers.get_or_insert_with(&file, new);
        ledger.lock().fetched(bytes, guess);
    }

    pub(super) fn read(&self, file: FileId, bytes: &Range<u64>) {
        if let Some(ledger) = self.ledgers.get(&file) {
            self.count(&ledger, bytes);
        }
    }

    /// A file was opened that is whole, so its reads will not be seen.
    pub(crate) fn opened_whole(&self, file: FileId) {
        if let Some((_, ledger)) = self.ledgers.remove(&file) {
            self.count(&ledger, &(0..u64::MAX));
        }
    }

    fn count(&self, ledger: &Mutex<Ledger>, bytes: &Range<u64>) {
        ledger.lock().read(bytes, |guess, used| {
            self.metrics.ahead_used[guess as usize].inc_by(used);
        });
    }
}
