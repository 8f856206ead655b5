//! What the leader tells workers of the files that they hold.

use crate::leader::term::LeaderTerm;
use forebay_client::DraftRecord;
use forebay_meta::{Command, Meta};
use forebay_namespace::{
    error::{Error, Result, blocking},
    ports::Journal as _,
};
use forebay_proto::{
    MAX_COLLECTED,
    v1::{
        TraceRequest, TraceResponse,
        trace_response::{File, Trace},
    },
};
use forebay_types::{Code, Fingerprint, Ino, SCRATCH_PREFIX, ScratchContent};
use futures::future::try_join_all;

/// Gives files the copies that the worker offers, and then finds the file of each content.
pub(super) async fn trace(term: &LeaderTerm, asked: TraceRequest) -> Result<TraceResponse> {
    let meta = term.namespace.meta().clone();
    let mut contents = Vec::new();
    let mut moves = Vec::new();
    for content in asked.contents.into_iter().take(MAX_COLLECTED) {
        let copy = ScratchContent::from(content.name.unwrap_or_default());
        let original = content.original.map(ScratchContent::from);
        // Only a worker that was given a replica knows the random id.
        let is_offered = |it: &ScratchContent| {
            copy.worker.0 == asked.worker && (it.mount, it.id) == (copy.mount, copy.id)
        };
        if let Some(original) = original.filter(is_offered)
            && let Some(ino) = meta.file_with(original)?
        {
            let moved = Command::MoveContent {
                ino,
                original,
                copy,
            };
            moves.push(term.context.proposer.propose(moved));
        }
        contents.push((copy, original));
    }
    try_join_all(moves).await?;
    let trace = move |(content, original): (ScratchContent, Option<ScratchContent>)| {
        let file = meta.file_with(content)?.map(|ino| file(&meta, ino));
        let is_outdated = original.map_or(Ok(false), |it| meta.is_garbage(it))?;
        Ok(Trace {
            file: file.transpose()?.flatten(),
            is_obsolete: is_outdated || meta.is_garbage(content)?,
        })
    };
    let traces = blocking(move || contents.into_iter().map(trace).collect::<Result<_>>());
    Ok(TraceResponse {
        traces: traces.await??,
    })
}

fn file(meta: &Meta, ino: Ino) -> Result<Option<File>> {
    let Some((parent, name)) = meta.parent(ino)? else {
        return Ok(None);
    };
    let dir = meta.dir_state(parent)?;
    let Some((mount, prefix)) = dir.and_then(|dir| Some((dir.mount?, dir.prefix))) else {
        return Ok(None);
    };
    let key = [&prefix, name.as_bytes()].concat();
    let seen = meta.outbox_row(mount, &key)?.and_then(|row| row.seen);
    Ok(Some(File {
        parent: parent.0,
        name: name.into_bytes(),
        key: key.into(),
        stored: seen.map(Into::into),
    }))
}

/// Gives a record the key that its directory has now. `false`: that was removed, or may be another one since a restore.
fn follow_directory(term: &LeaderTerm, record: &mut DraftRecord) -> Result<bool> {
    let meta = term.namespace.meta();
    let Some((dir, name)) = &record.place else {
        return Ok(false);
    };
    let is_doubtful = meta
        .loss()
        .is_some_and(|loss| *dir < loss.first_ino && record.attr.ctime_ns < loss.at_ns);
    match meta.dir_state(*dir)? {
        Some(state)
            if state.mount == Some(record.mount) && !is_doubtful && meta.path(*dir)?.is_some() =>
        {
            term.namespace.require_renamed(*dir)?;
            record.key = [&state.prefix, name.as_bytes()].concat().into();
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Publishes a held content. Returns its record with the directory and the key that it has got.
pub(super) async fn enter(
    term: &LeaderTerm,
    mut record: DraftRecord,
    content: Fingerprint,
) -> Result<DraftRecord> {
    let through = &term.stores.through;
    let gone = || Error::new(Code::NotFound, "its directory is gone");
    let (mut dir, name) = record.place.clone().ok_or_else(gone)?;
    if !follow_directory(term, &mut record)? {
        let found = through.directory_of(record.mount, &record.key).await?;
        dir = found.ok_or_else(gone)?;
        term.namespace.sync().compare_name(dir, &name).await?;
    }
    record.place = Some((dir, name));
    let held = DraftRecord {
        key: SCRATCH_PREFIX.into(),
        ..record.clone()
    };
    let op = held.publication(content, record.stored.clone());
    let op = op.map_err(|error| Error::new(error.code, error.message))?;
    through.enter(&op, record.attr.ino).await?;
    Ok(record)
}

/// Brings the record of a file up to date that goes straight to the store, after the rows of its key.
pub(super) async fn locate(term: &LeaderTerm, mut record: DraftRecord) -> Result<DraftRecord> {
    let meta = term.namespace.meta();
    let has_directory = follow_directory(term, &mut record)?;
    let through = &term.stores.through;
    through.flush_key(record.mount, &record.key).await?;
    if has_directory && meta.parent(record.attr.ino)? == record.place {
        record.stored = meta.file_ref(record.attr.ino)?.map(|it| it.fingerprint);
    }
    Ok(record)
}
