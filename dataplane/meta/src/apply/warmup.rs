//! Records which files are to be loaded ahead, and how the last run of each warm-up ended. The leader runs them; what it
//! needs after a restart is here.

use super::txn::{Fault, Txn, refused};
use crate::{
    WarmupPosition,
    error::Result,
    outcome::Reply,
    table::{
        schema,
        warmup::{Following, Warmup, WarmupEnd, WarmupSpec},
    },
};
use bytes::Bytes;
use forebay_types::Code;

/// Most warm-ups of a cluster.
const MOST: usize = 10_000;
/// Most bytes of a name, and of what tells its runs apart.
const LONGEST_NAME: usize = 256;
/// Most former settings whose pins are still to be released.
const MOST_FORMER: usize = 8;

/// Starts a run, unless it is the latest one of that name already.
pub(crate) fn start(
    txn: &mut Txn,
    name: &str,
    run: &str,
    spec: &WarmupSpec,
) -> Result<Reply, Fault> {
    for (what, text) in [("name", name), ("run", run)] {
        if text.is_empty() || text.len() > LONGEST_NAME {
            let text = format!("{what} of a warm-up must have 1 to {LONGEST_NAME} bytes");
            return refused(Code::InvalidArgument, text);
        }
    }
    let mut former = Vec::new();
    match get(txn, name)? {
        Some(last) if last.run == run && !last.removed => return Ok(Reply::Done),
        Some(last) => {
            let pinned = last.spec.pin.then_some(last.spec);
            for old in last.former.into_iter().chain(pinned) {
                let again = spec.pin && old.same_files(spec);
                if !again && !former.iter().any(|spec: &WarmupSpec| spec.same_files(&old)) {
                    former.push(old);
                }
            }
            if former.len() > MOST_FORMER {
                let text = format!(
                    "warm-up {name} was changed {MOST_FORMER} times before a run ended: wait for a run to end, or remove the warm-up"
                );
                return refused(Code::Unavailable, text);
            }
        }
        None => {
            let rows = schema::warmups();
            let rows = txn.kv.scan(rows.start.as_slice()..rows.end.as_slice());
            if rows.count() >= MOST {
                let text = format!("there are already {MOST} warm-ups, the maximum: remove some");
                return refused(Code::NoSpace, text);
            }
        }
    }
    let warmup = Warmup {
        run: run.to_owned(),
        spec: spec.clone(),
        started_ns: txn.now_ns(),
        end: None,
        former,
        removed: false,
    };
    put(txn, name, &warmup);
    Ok(Reply::Done)
}

/// Starts a run for the files in a list.
pub(crate) fn start_listed(
    txn: &mut Txn,
    name: &str,
    run: &str,
    spec: &WarmupSpec,
    list: &Bytes,
) -> Result<Reply, Fault> {
    let started = start(txn, name, run, spec)?;
    txn.batch
        .put(schema::file_list(name), schema::encode(&(run, list)));
    Ok(started)
}

/// Ignored unless `run` is the current one.
pub(crate) fn end(txn: &mut Txn, name: &str, run: &str, end: &WarmupEnd) -> Result<Reply, Fault> {
    if let Some(mut warmup) = get(txn, name)?
        && warmup.run == run
        && !warmup.removed
    {
        warmup.end = Some(end.clone());
        warmup.former.clear();
        put(txn, name, &warmup);
    }
    Ok(Reply::Done)
}

/// Ignored unless it is about the current run, and that is not cancelled.
pub(crate) fn follow(txn: &mut Txn, name: &str, following: &Following) -> Result<Reply, Fault> {
    let is_current = get(txn, name)?.is_some_and(|row| row.run == following.run && !row.removed);
    let before = Following::load(txn.kv, name, &following.run)?;
    if is_current && before.is_none_or(|before| !before.is_cancelled) {
        txn.batch
            .put(schema::following(name), schema::encode(following));
    }
    Ok(Reply::Done)
}

/// Ignored unless `run` is under way.
pub(crate) fn advance(
    txn: &mut Txn,
    name: &str,
    run: &str,
    position: &WarmupPosition,
) -> Result<Reply, Fault> {
    if get(txn, name)?.is_some_and(|row| row.run == run && row.end.is_none() && !row.removed) {
        txn.batch
            .put(schema::position(name), schema::encode(position));
    }
    Ok(Reply::Done)
}

/// Removes the warm-up, or marks it while it may hold pins.
pub(crate) fn remove(txn: &mut Txn, name: &str, pins_released: bool) -> Result<Reply, Fault> {
    if let Some(mut warmup) = get(txn, name)? {
        if pins_released && !warmup.removed {
            // It was started again meanwhile.
            return Ok(Reply::Done);
        }
        txn.batch.delete(schema::following(name));
        txn.batch.delete(schema::file_list(name));
        if pins_released || !warmup.holds() {
            txn.batch.delete(schema::warmup(name));
            txn.batch.delete(schema::position(name));
        } else {
            warmup.removed = true;
            put(txn, name, &warmup);
        }
    }
    Ok(Reply::Done)
}

fn get(txn: &Txn, name: &str) -> Result<Option<Warmup>> {
    let row = txn.kv.get(&schema::warmup(name))?;
    row.map(|row| schema::decode(&row, "warm-up")).transpose()
}

fn put(txn: &mut Txn, name: &str, warmup: &Warmup) {
    // Each change starts or ends a run.
    txn.batch.delete(schema::position(name));
    txn.batch.put(schema::warmup(name), schema::encode(warmup));
}
