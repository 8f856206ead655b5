//! A session with the masters: operations on the namespace that take effect exactly once, however often they are sent.

use crate::{Error, Result, call::after_renames, master::Master, sequence::Sequence};
use forebay_proto::{convert::status, operation::operation_to_wire, v1};
use forebay_types::{Attr, Code, Level, Op, RequestId, SessionId};
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};
use tokio::sync::Notify;

/// What a volume says about its operation; see [`v1::Operation`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Author {
    pub since: u64,
    pub holder: u64,
    pub extends: u64,
    pub base: u64,
    pub seen: Option<v1::Seen>,
    pub seen_source: Option<v1::Seen>,
    pub user: Option<u32>,
}

/// Called before each attempt to apply an operation. A permanent error ends the attempts.
pub type Permit<'a> = &'a (dyn Fn() -> Result<()> + Sync);

/// A session; clones are the same one.
#[derive(Clone, Debug)]
pub struct Session {
    master: Master,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    client: String,
    cluster: String,
    numbering: Mutex<Numbering>,
    /// A number was freed.
    ended: Notify,
}

#[derive(Debug)]
struct Numbering {
    id: SessionId,
    sequence: Sequence,
}

impl Session {
    /// Opens a session; `client` is for people.
    pub async fn open(master: &Master, client: &str) -> Result<Session> {
        let opened = open(master, client).await?;
        Ok(Session {
            master: master.clone(),
            shared: Arc::new(Shared {
                client: client.to_owned(),
                cluster: opened.cluster,
                numbering: Mutex::new(Numbering {
                    id: SessionId(opened.session),
                    sequence: Sequence::new(),
                }),
                ended: Notify::new(),
            }),
        })
    }

    /// A handle of this session that retries operations for a minute.
    #[must_use]
    pub fn patient(&self) -> Session {
        Session {
            master: self.master.patient(),
            ..self.clone()
        }
    }

    /// The cluster's identity.
    pub fn cluster(&self) -> &str {
        &self.shared.cluster
    }

    /// Its number.
    pub fn id(&self) -> SessionId {
        self.shared.numbering.lock().id
    }

    /// Opens another session in the place of `old`, which the masters have forgotten.
    pub async fn renew(&self, old: SessionId) -> Result<()> {
        let opened = open(&self.master, &self.shared.client).await?;
        let mut numbering = self.shared.numbering.lock();
        // Another caller may have been faster.
        if numbering.id == old {
            numbering.id = SessionId(opened.session);
        }
        Ok(())
    }

    /// Applies an operation that returns attributes.
    pub async fn apply_for_attr(&self, op: Op) -> Result<Attr> {
        let kind = op.kind();
        self.apply(op).await?.ok_or_else(|| {
            let master = self.master.address();
            let text = format!("{kind} at {master}: the answer has no attributes");
            Error::new(Code::Internal, text)
        })
    }

    /// Applies an operation once: repeats the call with the same request id while it fails for transient reasons.
    /// Waits for background renames that concern it.
    pub async fn apply(&self, op: Op) -> Result<Option<Attr>> {
        let applied = after_renames(|| self.try_apply(&op, None, &|| Ok(()))).await?;
        Ok(applied.attr.map(Attr::from))
    }

    /// Applies an operation once, for a client that caches attributes. Unlike that of `apply`, the answer may contain
    /// the attributes of the changed directory.
    pub async fn apply_with_directory(
        &self,
        op: Op,
        author: Author,
        permit: Permit<'_>,
    ) -> Result<v1::Applied> {
        after_renames(|| self.try_apply(&op, Some(author), permit)).await
    }

    /// Each attempt gets a new id, because an id that waits for a rename would block all later requests.
    async fn try_apply(
        &self,
        op: &Op,
        author: Option<Author>,
        permit: Permit<'_>,
    ) -> Result<v1::Applied> {
        let mut is_second = false;
        loop {
            let request = self.begin().await;
            let id = request.id;
            let sent = AtomicU32::new(0);
            let answer = self
                .master
                .retrying(op.kind(), || {
                    let operation = v1::Operation {
                        repeated: sent.fetch_add(1, Ordering::Relaxed) > 0,
                        with_directory: author.is_some(),
                        since: author.map_or(0, |it| it.since),
                        holder: author.map_or(0, |it| it.holder),
                        extends: author.map_or(0, |it| it.extends),
                        base: author.map_or(0, |it| it.base),
                        seen: author.and_then(|it| it.seen),
                        seen_source: author.and_then(|it| it.seen_source),
                        user: author.and_then(|it| it.user),
                        ..operation_to_wire(id, op.clone())
                    };
                    let calls = self.master.calls();
                    async move {
                        permit().map_err(|error| status(error.code, error.message))?;
                        calls.apply(operation).await
                    }
                })
                .await;
            match answer {
                // Sent once and refused: it had no effect, and can be sent with another id.
                Err(error)
                    if error.code == Code::Stale
                        && sent.load(Ordering::Relaxed) == 1
                        && !is_second =>
                {
                    is_second = true;
                    if error.message.contains(&id.session.expiry()) {
                        // Boxed, because it is large and rare.
                        Box::pin(self.renew(id.session)).await?;
                    }
                }
                answer => return answer,
            }
        }
    }

    async fn begin(&self) -> Request<'_> {
        loop {
            let ended = self.shared.ended.notified();
            {
                let mut numbering = self.shared.numbering.lock();
                if let Some((sequence, acknowledged)) = numbering.sequence.start() {
                    let id = RequestId {
                        session: numbering.id,
                        sequence,
                        acknowledged,
                    };
                    let shared = &self.shared;
                    return Request { shared, id };
                }
            }
            ended.await;
        }
    }
}

/// A running request; its id counts as unanswered until this is dropped.
struct Request<'a> {
    shared: &'a Shared,
    id: RequestId,
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        if self
            .shared
            .numbering
            .lock()
            .sequence
            .finish(self.id.sequence)
        {
            self.shared.ended.notify_waiters();
        }
    }
}

async fn open(master: &Master, client: &str) -> Result<v1::OpenSessionResponse> {
    let ask = || {
        let mut metadata = master.metadata();
        let client = client.to_owned();
        async move {
            metadata
                .open_session(v1::OpenSessionRequest { client })
                .await
        }
    };
    let opened = master.retrying("session", ask).await?.into_inner();
    match Level(opened.level).refuse_cluster() {
        Some(why) => Err(Error::new(Code::UpgradePending, why)),
        None => Ok(opened),
    }
}
