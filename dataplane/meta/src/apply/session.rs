//! Exactly-once requests: each takes effect once, however often it is sent.

use super::txn::{Fault, Txn};
use crate::{
    error::{Error, Result},
    outcome::{Outcome, Reply},
    table::{schema, session::SessionRow},
};
use forebay_kv::Kv;
use forebay_types::{Code, RequestId, SessionId};

/// Most sessions that a command removes.
const EXPIRED_AT_ONCE: usize = 64;

pub(crate) enum Admission {
    First,
    /// It was answered before, or is refused.
    Answered(Outcome),
}

pub(crate) fn open(txn: &mut Txn, client: &str) -> Reply {
    let counters = &mut txn.state.counters;
    let id = SessionId(counters.next_session);
    counters.next_session += 1;
    let row = SessionRow {
        client: client.to_owned(),
        used_ns: counters.now_ns,
        floor: 0,
    };
    txn.batch.put(schema::session(id), schema::encode(&row));
    Reply::Session(id)
}

/// Decides whether a request must be applied.
pub(crate) fn admit(txn: &mut Txn, request: &RequestId) -> Result<Admission> {
    let RequestId {
        session: id,
        sequence,
        ..
    } = *request;
    let now_ns = txn.now_ns();
    let answered = |code, reason| Ok(Admission::Answered(Outcome::refused(code, reason)));
    let Some(session) = txn.sessions.get(txn.kv, id)? else {
        return answered(Code::Stale, id.expiry());
    };
    if let Some(kept) = session.kept.get(&sequence) {
        let outcome = match kept {
            Some(bytes) => schema::decode(bytes, "outcome")?,
            None => stored(txn.kv, id, sequence)?,
        };
        txn.sessions.used(id, now_ns);
        return Ok(Admission::Answered(outcome));
    }
    if sequence < session.row.floor {
        let reason = format!("the outcome of request {sequence} of session {id} is forgotten");
        return answered(Code::InvalidArgument, reason);
    }
    Ok(Admission::First)
}

fn stored(kv: &dyn Kv, id: SessionId, sequence: u64) -> Result<Outcome> {
    let bytes = kv.get(&schema::outcome(id, sequence))?;
    let bytes = bytes
        .ok_or_else(|| Error::Damaged(format!("outcome {sequence} of session {id} is missing")))?;
    schema::decode(&bytes, "stored outcome").map(Outcome::upgraded)
}

/// Stores the outcome of a new request, and drops acknowledged ones.
pub(crate) fn record(txn: &mut Txn, request: &RequestId, outcome: &Outcome) {
    let RequestId {
        session,
        sequence,
        acknowledged,
    } = *request;
    let now_ns = txn.now_ns();
    // The request itself may have ended the session, whose row is then still in the store.
    if !txn.sessions.known.contains_key(&session) {
        return;
    }
    let session = txn.sessions.used(session, now_ns);
    session.row.floor = session.row.floor.max(acknowledged.min(sequence));
    session.trim();
    session.kept.insert(sequence, Some(schema::encode(outcome)));
    session.added.push(sequence);
}

/// Removes some of the sessions that were last used before a time. Those with a time in the future, from a
/// clock that was wrong, get the current time.
pub(crate) fn expire(txn: &mut Txn, unused_since_ns: i64) -> Result<Reply, Fault> {
    let mut expired = Vec::new();
    let mut ahead = Vec::new();
    let range = schema::sessions();
    let kv = txn.kv;
    for pair in kv.scan(range.start.as_slice()..range.end.as_slice()) {
        let (key, value) = pair?;
        let row: SessionRow = schema::decode(&value, "session")?;
        match txn.state.counters.past(row.used_ns) {
            None => ahead.push(schema::session_of(&key)?),
            Some(used_ns) if used_ns < unused_since_ns => expired.push(schema::session_of(&key)?),
            Some(_) => {}
        }
        if expired.len() + ahead.len() == EXPIRED_AT_ONCE {
            break;
        }
    }
    let now_ns = txn.now_ns();
    for session in ahead {
        if txn.sessions.get(kv, session)?.is_some() {
            txn.sessions.used(session, now_ns);
        }
    }
    let mut rows = 0;
    for session in expired {
        let kept = schema::outcomes(session);
        for pair in kv.scan(kept.start.as_slice()..kept.end.as_slice()) {
            txn.batch.delete(pair?.0);
            rows += 1;
        }
        txn.batch.delete(schema::session(session));
        txn.sessions.known.remove(&session);
        rows += 1;
    }
    Ok(Reply::Reaped(rows))
}
