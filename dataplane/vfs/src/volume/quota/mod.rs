//! Enforces quotas (`docs/internals/writing.md`).
//!
//! A write waits for the masters only if it is the first one under a quota, or if it does not seem to
//! fit: files may have been deleted, or the quota raised. Other counts run in the background.

mod ledger;

use crate::draft::Drafts;
use crate::{draft::Draft, namespace::Namespace};
use bytes::Bytes;
use forebay_client::{Error, Result};
use forebay_proto::v1::QuotasRequest;
use forebay_types::{Code, MountId};
use ledger::Ledger;
pub use ledger::Space;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinHandle, time::timeout};

/// How long figures are used before the masters are asked again.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long they may take to answer.
const COUNT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a write waits for a count.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ledgers of the mounts that are written. Cheap to clone.
#[derive(Clone)]
pub(super) struct Quotas {
    namespace: Namespace,
    drafts: Arc<Drafts>,
    ledgers: Arc<Mutex<BTreeMap<MountId, Ledger>>>,
}

impl Quotas {
    pub(super) fn new(namespace: Namespace, drafts: Arc<Drafts>) -> Quotas {
        Quotas {
            namespace,
            drafts,
            ledgers: Arc::default(),
        }
    }

    fn of(&self, mount: MountId) -> MappedMutexGuard<'_, Ledger> {
        MutexGuard::map(self.ledgers.lock(), |all| all.entry(mount).or_default())
    }

    /// Charges the growth of a file to at least `size` bytes, if current figures allow it.
    pub(super) fn try_charge(&self, draft: &Draft, size: u64) -> bool {
        draft.key().is_none_or(|(mount, key)| {
            let mut ledger = self.of(mount);
            ledger.due(&key).is_some_and(|due| Instant::now() < due)
                && ledger.max_file_size.is_none_or(|max| size <= max)
                && ledger.charge(&key, || size.saturating_sub(draft.attr().size))
        })
    }

    /// Charges the growth of a file to at least `size` bytes, or fails with `QuotaExceeded` or `TooLarge`.
    pub(super) async fn charge(&self, draft: &Draft, size: u64) -> Result<()> {
        let Some((mount, key)) = draft.key() else {
            return Ok(());
        };
        let growth = || size.saturating_sub(draft.attr().size);
        let charge = |ledger: &mut Ledger| ledger.charge(&key, growth);
        self.decide((mount, &key), size, growth, charge).await
    }

    /// Fails in the same way unless a file of `size` bytes fits that is `growth` larger than anything counted. Charges nothing.
    pub(super) async fn admit(&self, at: (MountId, &Bytes), size: u64, growth: u64) -> Result<()> {
        let fits = |ledger: &mut Ledger| ledger.full(at.1, growth).is_empty();
        self.decide(at, size, || growth, fits).await
    }

    /// Charges `growth` to a key if a file of `size` bytes fits. Fails as `admit` does.
    pub(super) async fn charge_key(
        &self,
        at: (MountId, &Bytes),
        size: u64,
        growth: u64,
    ) -> Result<()> {
        let charge = |ledger: &mut Ledger| ledger.charge(at.1, || growth);
        self.decide(at, size, || growth, charge).await
    }

    async fn decide(
        &self,
        (mount, key): (MountId, &Bytes),
        size: u64,
        growth: impl Fn() -> u64,
        fits: impl Fn(&mut Ledger) -> bool,
    ) -> Result<()> {
        let is_first = self.of(mount).due(key).is_none();
        if let Some(count) = self.count_if_due(mount, key)
            && is_first
            && timeout(WRITE_TIMEOUT, count).await.is_err()
        {
            self.of(mount).postpone(key, Instant::now() + COUNT_TIMEOUT);
        }
        let shown = key.escape_ascii();
        if let Some(max) = self.of(mount).max_file_size.filter(|max| size > *max) {
            let text =
                format!("cannot write {shown}: the store takes files of at most {max} bytes");
            return Err(Error::new(Code::TooLarge, text));
        }
        if fits(&mut self.of(mount)) {
            return Ok(());
        }
        let full = self.of(mount).full(key, growth());
        // Without an answer in time, the last count decides.
        let _late = timeout(WRITE_TIMEOUT, self.count(mount, key, full)).await;
        if fits(&mut self.of(mount)) {
            return Ok(());
        }
        let text = format!("cannot write {shown}: quota exceeded");
        Err(Error::new(Code::QuotaExceeded, text))
    }

    /// Of the quotas above a key, the one with the least free space. Waits for new figures until `deadline`.
    pub(super) async fn space(
        &self,
        mount: MountId,
        key: &Bytes,
        deadline: Instant,
    ) -> Option<Space> {
        if let Some(count) = self.count_if_due(mount, key) {
            let _late = tokio::time::timeout_at(deadline.into(), count).await;
        }
        self.of(mount).space(key)
    }

    /// Starts a count if the figures for a key are missing or expired. Expired ones stay in use meanwhile.
    fn count_if_due(&self, mount: MountId, key: &Bytes) -> Option<JoinHandle<()>> {
        let mut ledger = self.of(mount);
        let now = Instant::now();
        match ledger.due(key) {
            Some(due) if now < due => return None,
            Some(_) => ledger.postpone(key, now + COUNT_TIMEOUT),
            None => {}
        }
        Some(self.count(mount, key, Vec::new()))
    }

    /// Updates the figures for a key, or only for the quotas in `recount`. The task ends within [`COUNT_TIMEOUT`].
    fn count(&self, mount: MountId, key: &Bytes, recount: Vec<Bytes>) -> JoinHandle<()> {
        let quotas = self.clone();
        let key = key.clone();
        tokio::spawn(async move {
            let is_complete = recount.is_empty();
            let is_first = quotas.of(mount).due(&key).is_none();
            let request = QuotasRequest {
                is_first,
                mount: mount.0,
                key: key.clone(),
                recount,
            };
            let answer = timeout(COUNT_TIMEOUT, quotas.namespace.quotas(request)).await;
            // After the count, so that a file that was published meanwhile is not counted twice.
            let unstored = quotas.drafts.all().into_iter().filter_map(|draft| {
                let (_, key) = draft.key().filter(|(of, _)| *of == mount)?;
                Some((key, draft.growth()))
            });
            let unstored: Vec<_> = unstored.collect();
            let mut ledger = quotas.of(mount);
            match answer {
                Ok(Ok(answer)) => {
                    ledger.max_file_size = answer.max_file_size;
                    ledger.update(answer.quotas, &unstored, Instant::now());
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, %mount, "cannot check quotas; using the last known figures");
                }
                Err(_) => {
                    tracing::warn!(%mount, "checking quotas timed out; using the last known figures");
                }
            }
            if is_complete {
                ledger.postpone(&key, Instant::now() + INTERVAL);
            }
        })
    }
}
