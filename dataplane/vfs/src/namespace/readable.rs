//! Refuses to open the files of a mount that its under store denies (`docs/internals/reading.md`).

use super::Namespace;
use forebay_client::{Error, Result};
use forebay_proto::v1::ReadableRequest;
use forebay_types::{Code, FileRef, MountId};
use parking_lot::RwLock;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// How long a mount stays readable after the leader has given no answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
enum Verdict {
    ReadableUntil(Instant),
    Denied(String),
}

/// The leader's last verdict on each mount.
#[derive(Default)]
pub(super) struct Verdicts(RwLock<BTreeMap<MountId, Verdict>>);

impl Namespace {
    /// `PermissionDenied`: the under store refuses this file to its mount.
    pub(crate) async fn require_readable(&self, file: &FileRef) -> Result<()> {
        let verdicts = &self.view.verdicts.0;
        let last = verdicts.read().get(&file.mount).cloned();
        let is_leased = matches!(last, Some(Verdict::ReadableUntil(end)) if Instant::now() < end);
        if is_leased || file.size() == 0 {
            return Ok(());
        }
        let verdict = match (Box::pin(self.verdict(file)).await, last) {
            (Some(verdict), _) | (None, Some(verdict @ Verdict::Denied(_))) => verdict,
            (None, _) => Verdict::ReadableUntil(Instant::now() + RETRY_INTERVAL),
        };
        verdicts.write().insert(file.mount, verdict.clone());
        match verdict {
            Verdict::ReadableUntil(_) => Ok(()),
            Verdict::Denied(why) => Err(Error::new(Code::PermissionDenied, why)),
        }
    }

    async fn verdict(&self, file: &FileRef) -> Option<Verdict> {
        let view = &self.view;
        let ino = file.id.ino.0;
        let ask = || {
            let mut metadata = view.master.metadata();
            async move { metadata.readable(ReadableRequest { ino }).await }
        };
        let answer = tokio::select! {
            biased;
            () = view.reachability.lost() => return None,
            answer = view.master.retrying("check access", ask) => answer.ok()?.into_inner(),
        };
        if !answer.denial.is_empty() {
            return Some(Verdict::Denied(answer.denial));
        }
        let lease = Duration::from_millis(answer.lease_ms);
        Instant::now()
            .checked_add(lease)
            .map(Verdict::ReadableUntil)
    }
}
