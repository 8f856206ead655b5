//! Locks and claims of names across nodes (`docs/decisions/0046-lock-sessions.md`).
//!
//! The masters hold the rows. The client only knows whether it has any, and until when it can count on them. Every
//! call renews the session, and a background task does so while there are rows.

use crate::{Error, Master, Result, call::error_of};
use forebay_proto::v1::{self, lock_request::Action};
use forebay_types::{Code, Conflict, Ino, Lock, Name};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The locks and claims of one client. Cheap to clone. Dropping the last clone ends the renewal and releases
/// nothing, so that a successor can continue.
///
/// Masters without lock sessions, and clusters at a lower feature level, make calls fail with `Unsupported`. After
/// a transient error a change may have taken effect: repeat it or undo it.
#[derive(Clone)]
pub struct LockSession {
    shared: Arc<Shared>,
    _renewal: Arc<DropGuard>,
}

/// What a session has at the masters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held {
    pub locks: Vec<Lock>,
    pub claims: Vec<(Ino, Name)>,
}

struct Shared {
    master: Master,
    id: u64,
    lease: Mutex<Lease>,
    calls: Mutex<OpenCalls>,
    /// Notified when an answer shows rows.
    has_rows: Notify,
}

/// How programs share the files of a directory: by which locks, and whether readers have snapshots.
pub async fn sharing(
    master: &Master,
    dir: Ino,
    or_below: bool,
) -> Result<v1::LocksEnabledResponse> {
    let request = v1::LocksEnabledRequest {
        dir: dir.0,
        or_below,
        is_mounting: false,
    };
    ask_sharing(master, request).await
}

/// Whether the kernel should open files without asking, in a new read-only mount of a directory.
pub async fn skips_opens(master: &Master, dir: Ino) -> Result<bool> {
    let request = v1::LocksEnabledRequest {
        dir: dir.0,
        or_below: true,
        is_mounting: true,
    };
    Ok(ask_sharing(master, request).await?.skips_opens)
}

async fn ask_sharing(
    master: &Master,
    request: v1::LocksEnabledRequest,
) -> Result<v1::LocksEnabledResponse> {
    let ask = || {
        let mut locks = master.locks();
        async move { locks.enabled(request).await }
    };
    let answer = master.retrying("ask for cluster locks", ask).await?;
    Ok(answer.into_inner())
}

impl LockSession {
    /// `id` must be random and not 0, or that of a predecessor on this node. Must be called within a tokio runtime.
    pub fn new(master: Master, id: u64) -> LockSession {
        // Above all sequences of a predecessor, which has made less than one call per nanosecond.
        let next = uptime().as_nanos() as u64;
        let open = BTreeSet::new();
        let shared = Arc::new(Shared {
            master,
            id,
            lease: Mutex::default(),
            calls: Mutex::new(OpenCalls { next, open }),
            has_rows: Notify::new(),
        });
        let stop = CancellationToken::new();
        let renewal = shared.clone().keep_renewing();
        tokio::spawn(stop.clone().run_until_cancelled_owned(renewal));
        LockSession {
            shared,
            _renewal: Arc::new(stop.drop_guard()),
        }
    }

    /// Continues the session of a predecessor. Whatever the answer lacks is lost.
    pub async fn resume(&self) -> Result<Held> {
        let what = "resume locks";
        let action = Action::Renew(v1::RenewLocks { list: true });
        let answer = self.shared.call(what, action).await?;
        let locks = answer.locks.into_iter().map(Lock::try_from);
        let claims = answer.claims.iter().map(v1::ClaimedName::read);
        Ok(Held {
            locks: self.decoded(what, locks.collect())?,
            claims: self.decoded(what, claims.collect())?,
        })
    }

    /// Makes the session [valid](LockSession::is_valid).
    pub async fn renew(&self) -> Result<()> {
        let action = Action::Renew(v1::RenewLocks::default());
        self.shared.call("renew locks", action).await.map(drop)
    }

    /// Whether the session may take [locks of its node](Lock::of_node), by the last answer.
    pub fn hands_over(&self) -> bool {
        self.shared.lease.lock().hands_over
    }

    /// Those of them that other nodes have asked for. Returns none after a few seconds.
    pub async fn await_asked(&self) -> Result<Vec<Lock>> {
        let what = "wait for requests for locks";
        let master = &self.shared.master;
        let ask = || {
            let mut locks = master.locks();
            let session = self.shared.id;
            async move { locks.await_asked(v1::AwaitAskedRequest { session }).await }
        };
        let locks = master.retrying(what, ask).await?.into_inner().locks;
        self.decoded(what, locks.into_iter().map(Lock::try_from).collect())
    }

    /// Reserves a name until a file is published under it. `AlreadyExists`: the tree has the name, or another
    /// session claims it. Callers within one session must exclude each other themselves.
    pub async fn claim(&self, dir: Ino, name: &Name) -> Result<()> {
        let action = Action::Claim(v1::ClaimedName::new(dir, name));
        self.shared.call("claim a name", action).await.map(drop)
    }

    /// Ends a claim of this session, if there is one.
    pub async fn unclaim(&self, dir: Ino, name: &Name) -> Result<()> {
        let action = Action::Unclaim(v1::ClaimedName::new(dir, name));
        self.shared.call("release a name", action).await.map(drop)
    }

    /// Takes, changes or releases a lock, unless another one conflicts with it. Never waits for that one.
    ///
    /// The lock belongs to the [`LockSession::epoch`] that is the same before and after the call. If they differ,
    /// repeat the call.
    pub async fn set_lock(&self, lock: Lock) -> Result<Option<Conflict>> {
        self.conflict("lock", Action::Set((&lock).into())).await
    }

    /// A lock that would prevent this one.
    pub async fn test_lock(&self, lock: Lock) -> Result<Option<Conflict>> {
        let action = Action::Test((&lock).into());
        self.conflict("test a lock", action).await
    }

    /// Releases all locks and claims at once. What was written under them should be in the store by then.
    pub async fn close(&self) -> Result<()> {
        let action = Action::Close(v1::CloseLocks {});
        self.shared.call("release locks", action).await.map(drop)
    }

    /// Whether the masters have confirmed the session so recently that it cannot have expired. A session without
    /// rows is not renewed, and becomes valid again with its next call.
    pub fn is_valid(&self) -> bool {
        uptime() < self.shared.lease.lock().valid_until
    }

    /// Changes when the client learns that its rows were removed. Locks of an earlier epoch are lost.
    pub fn epoch(&self) -> u64 {
        self.shared.lease.lock().epoch
    }

    /// Whether locks that were granted in `epoch` still protect a write.
    pub fn holds(&self, epoch: u64) -> bool {
        let lease = self.shared.lease.lock();
        lease.epoch == epoch && uptime() < lease.valid_until
    }

    async fn conflict(&self, what: &str, action: Action) -> Result<Option<Conflict>> {
        let answer = self.shared.call(what, action).await?;
        self.decoded(what, answer.conflict.map(Conflict::try_from).transpose())
    }

    fn decoded<T>(&self, what: &str, value: std::result::Result<T, tonic::Status>) -> Result<T> {
        value.map_err(|status| error_of(&self.shared.master.address(), what, &status))
    }
}

impl fmt::Debug for LockSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shared.lease.lock().fmt(f)
    }
}

impl Shared {
    async fn call(&self, what: &str, action: Action) -> Result<v1::LockResponse> {
        let call = OpenCall::new(&self.calls);
        let attempt = || {
            let mut locks = self.master.locks();
            let sent = uptime();
            let request = v1::LockRequest {
                session: self.id,
                sequence: call.sequence,
                floor: call.floor(),
                action: Some(action.clone()),
            };
            async move { Ok((sent, locks.call(request).await?.into_inner())) }
        };
        let (sent, answer) = self.master.retrying(what, attempt).await?;
        if !self.lease.lock().confirm(sent, uptime(), &answer) && answer.rows > 0 {
            let text = format!("{what}: the lock session has ended during the call");
            return Err(Error::new(Code::Timeout, text));
        }
        if answer.rows > 0 {
            self.has_rows.notify_one();
        }
        Ok(answer)
    }

    async fn keep_renewing(self: Arc<Self>) {
        let mut has_failed = false;
        loop {
            while self.lease.lock().rows == 0 {
                self.has_rows.notified().await;
            }
            let limit = self.lease.lock().timeout;
            sleep(limit / if has_failed { 30 } else { 6 }).await;
            if self.lease.lock().rows == 0 {
                continue;
            }
            let renew = self.call("renew locks", Action::Renew(v1::RenewLocks::default()));
            let error = match timeout(limit / 3, renew).await {
                Ok(renewed) => renewed.err().map(|error| error.message),
                Err(_) => Some("no answer in time".to_owned()),
            };
            if let (Some(error), false) = (&error, has_failed) {
                tracing::warn!(error, "cannot renew locks and claims; retrying");
            }
            has_failed = error.is_some();
        }
    }
}

/// What the client knows of its session. Times are those of [`uptime`].
#[derive(Debug, Default)]
struct Lease {
    epoch: u64,
    valid_until: Duration,
    /// When the latest answer arrived. The other fields are from it.
    received: Duration,
    incarnation: u64,
    rows: u64,
    index: u64,
    timeout: Duration,
    hands_over: bool,
}

impl Lease {
    /// Takes in an answer. False if a later answer has shown that its incarnation has ended.
    fn confirm(&mut self, sent: Duration, now: Duration, answer: &v1::LockResponse) -> bool {
        // Only concurrent calls overtake each other. Otherwise a lower index comes from a restored backup.
        let is_overtaken = sent <= self.received && answer.index < self.index;
        let is_same = answer.incarnation == self.incarnation;
        if is_overtaken && !is_same {
            return false;
        }
        if !is_same && self.rows > 0 {
            self.epoch += 1;
        }
        if !is_overtaken {
            (self.incarnation, self.rows) = (answer.incarnation, answer.rows);
            (self.index, self.received) = (answer.index, now);
            self.timeout = Duration::from_millis(answer.timeout_ms);
            self.hands_over = answer.hands_over;
        }
        self.valid_until = self.valid_until.max(sent + self.timeout * 2 / 3);
        true
    }
}

/// The calls that wait for an answer.
struct OpenCalls {
    next: u64,
    open: BTreeSet<u64>,
}

/// One of them, until it is dropped.
struct OpenCall<'a> {
    calls: &'a Mutex<OpenCalls>,
    sequence: u64,
}

impl OpenCall<'_> {
    fn new(calls: &Mutex<OpenCalls>) -> OpenCall<'_> {
        let mut all = calls.lock();
        let sequence = all.next;
        all.next += 1;
        all.open.insert(sequence);
        OpenCall { calls, sequence }
    }

    fn floor(&self) -> u64 {
        let oldest = self.calls.lock().open.first().copied();
        oldest.unwrap_or(self.sequence)
    }
}

impl Drop for OpenCall<'_> {
    fn drop(&mut self) {
        self.calls.lock().open.remove(&self.sequence);
    }
}

/// Unlike `Instant`, it counts the time in which the machine is suspended.
fn uptime() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_decide_validity_and_epoch() {
        let mut lease = Lease::default();
        // Sent, received; incarnation, rows, index; accepted, epoch, valid until.
        for (why, [sent, now], [incarnation, rows, index], expected) in [
            ("counts from the request", [1, 9], [5, 1, 5], (true, 0, 21)),
            ("renewed", [12, 13], [5, 0, 8], (true, 0, 32)),
            ("overtaken", [10, 14], [5, 1, 6], (true, 0, 32)),
            ("expired without rows", [60, 61], [20, 1, 20], (true, 0, 80)),
            ("expired with rows", [99, 100], [0, 0, 30], (true, 1, 119)),
            ("a late grant", [62, 101], [20, 2, 21], (false, 1, 119)),
            ("starts again", [102, 103], [31, 1, 31], (true, 1, 122)),
            ("restored backup", [110, 111], [0, 0, 3], (true, 2, 130)),
        ] {
            let answer = v1::LockResponse {
                incarnation,
                rows,
                index,
                timeout_ms: 30_000,
                ..v1::LockResponse::default()
            };
            let [sent, now] = [sent, now].map(Duration::from_secs);
            let accepted = lease.confirm(sent, now, &answer);
            let found = (accepted, lease.epoch, lease.valid_until.as_secs());
            assert_eq!(found, expected, "{why}");
        }
    }
}
