//! The steps by which a store follows the tree.

use super::{Key, end, put, record_change, set_elsewhere, want, want_since, wanted_file};
use crate::{
    apply::{
        namespace::{stored, there, unhang},
        object,
        rename::{check, move_inode},
        scratch,
        store_rename::adopt,
        txn::{Fault, Txn},
    },
    error::Result,
    outcome::Reply,
    table::{
        inode::{File, InodeRow},
        outbox::{self, Moment, OutboxRow, OutboxStep, SendFailure, Sent, Wanted},
        schema,
    },
};
use bytes::Bytes;
use forebay_types::{Ino, MountId, WorkerId};

/// See [`Command::Outbox`](crate::Command::Outbox).
pub(in crate::apply) fn step(
    txn: &mut Txn,
    mount: MountId,
    key: &Bytes,
    step: &OutboxStep,
) -> Result<Reply, Fault> {
    let key = &Key(mount, key.clone());
    let Some(mut row) = key.row(txn)? else {
        if let OutboxStep::Delete(version) = step {
            want(txn, key, Wanted::Nothing, Some(version.clone()))?;
        }
        return Ok(Reply::Done);
    };
    let Some(sent) = row.sent.take() else {
        if *step == OutboxStep::Send(row.revision) {
            row.sent = Some(to_send(txn, &row)?);
            put(txn, key, row)?;
        } else if *step == OutboxStep::Discard && row.is_refused() {
            discard(txn, key, &row)?;
        }
        return Ok(Reply::Done);
    };
    let is_latest = sent.revision == row.revision;
    let latest_file = match row.wanted {
        Wanted::File { ino, .. } if is_latest => Some(ino),
        _ => None,
    };
    match (step, latest_file) {
        (OutboxStep::Send(_) | OutboxStep::Discard | OutboxStep::Delete(_), _) => {}
        (OutboxStep::Stored(Some(version)), Some(ino)) => {
            let before = txn.known_inode(ino)?;
            scratch::removed(txn, ino, &before);
            set_elsewhere(txn, ino, None)?;
            adopt(txn, ino, version, object::uploaded)?;
            txn.invalidate_inode(ino);
            end(txn, key)?;
        }
        (OutboxStep::Overtaken { is_in_table }, Some(ino)) => {
            keep_as_conflict(txn, ino, row.since, *is_in_table)?;
            end(txn, key)?;
        }
        (OutboxStep::SourceGone, Some(ino)) => {
            drop_name(txn, ino)?;
            end(txn, key)?;
        }
        (OutboxStep::Stored(_) | OutboxStep::Overtaken { .. }, None) if is_latest => end(txn, key)?,
        (OutboxStep::Stored(version), _) => {
            row.seen.clone_from(version);
            row.failure = None;
            row.since = Moment {
                index: row.changed.index.min(sent.index + 1),
                ns: row.changed.ns,
            };
            put(txn, key, row)?;
            record_change(txn, key)?;
        }
        (OutboxStep::Overtaken { .. } | OutboxStep::SourceGone, _) => put(txn, key, row)?,
        (OutboxStep::Failed(reason) | OutboxStep::Refused(reason), _) => {
            let is_refusal = matches!(step, OutboxStep::Refused(_));
            let failure = SendFailure {
                reason: reason.clone(),
                is_refusal,
                index: txn.state.counters.applied,
            };
            row.sent = (!is_refusal).then_some(sent);
            row.failure = (is_latest || !is_refusal).then_some(failure);
            put(txn, key, row)?;
        }
    }
    Ok(Reply::Done)
}

/// A rename that is given up keeps its source.
fn discard(txn: &mut Txn, key: &Key, row: &OutboxRow) -> Result<(), Fault> {
    if let Some(source) = row.wanted.copied_key().map(|it| Key(key.0, it.clone()))
        && source
            .row(txn)?
            .is_some_and(|it| it.wanted == Wanted::Nothing)
    {
        end(txn, &source)?;
    }
    if let Wanted::File { ino, .. } = row.wanted {
        drop_name(txn, ino)?;
    }
    Ok(end(txn, key)?)
}

fn to_send(txn: &Txn, row: &OutboxRow) -> Result<Sent> {
    let content = match row.wanted {
        Wanted::File { ino, .. } => txn.known_inode(ino)?.as_file().map(File::fingerprint),
        Wanted::Nothing | Wanted::Marker(_) => None,
    };
    Ok(Sent {
        wanted: row.wanted.clone(),
        revision: row.revision,
        index: row.changed.index,
        content: content.unwrap_or_default(),
    })
}

/// Gives a file a name beside that of another writer's version.
fn keep_as_conflict(
    txn: &mut Txn,
    ino: Ino,
    since: Moment,
    is_in_table: bool,
) -> Result<(), Fault> {
    let Some(own) = txn.known_inode(ino)?.place.clone() else {
        return Ok(());
    };
    let from = (own.parent, &own.name);
    let owner = stored(txn, own.parent)?;
    let name = own.name.conflict_copy(txn.now_ns(), is_in_table);
    let to = (own.parent, &name);
    if let Some(checked) = check(txn, from, to, true)? {
        move_inode(txn, checked, from, to)?;
        want_since(
            txn,
            &Key::of(&owner, &name),
            wanted_file(txn, ino)?,
            None,
            since,
        )?;
    }
    Ok(())
}

fn drop_name(txn: &mut Txn, ino: Ino) -> Result<(), Fault> {
    if let Some(own) = &txn.known_inode(ino)?.place {
        let entry = (own.parent, &own.name);
        unhang(txn, &stored(txn, own.parent)?, entry, there(txn, entry)?)?;
        txn.invalidate_inode(ino);
    }
    Ok(())
}

/// For a held file that has got the copy of another worker: the `lost` one will not answer.
pub(in crate::apply) fn give_up_on(
    txn: &mut Txn,
    file: &InodeRow,
    lost: WorkerId,
) -> Result<(), Fault> {
    let Some(place) = file.place.as_ref().filter(|_| file.elsewhere().is_some()) else {
        return Ok(());
    };
    let key = Key::of(&stored(txn, place.parent)?, &place.name);
    if let Some(mut row) = key.row(txn)? {
        row.sent
            .take_if(|sent| sent.held_content().is_some_and(|it| it.worker == lost));
        row.failure = None;
        put(txn, &key, row)?;
    }
    Ok(())
}

/// After a restore, the tree yields to the stores. Workers then find that no file has their contents, and store them.
pub(crate) fn forget_all(txn: &mut Txn) -> Result<()> {
    let mounts: Vec<_> = txn.state.mounts.rows().keys().copied().collect();
    for mount in mounts {
        for row in outbox::below(txn.kv, mount, b"") {
            let (key, row) = row?;
            txn.set_outbox_row(mount, &key, None);
            if let Wanted::File { ino, .. } = row.wanted {
                let file = txn.known_inode(ino)?;
                if let Some(content) = scratch::content_of(txn, &file) {
                    txn.batch.delete(schema::content(content));
                }
                // It passes for a version that the store has lost, until the next comparison.
                set_elsewhere(txn, ino, None)?;
            }
        }
    }
    Ok(())
}
