//! What earlier versions need. Up to 0.3, replication is a call for each file, with all of its content. Up to 0.4, each
//! read is a call.

use crate::{
    api::reads::Reads,
    dirty::{Dirty, digest},
    draft::{Drafts, size},
    replica::{TIMEOUT, holder::Replicas, origin::Holders, patience, refused},
};
use forebay_client::{Result, compat::with_level};
use forebay_proto::v1::{
    Digest, PendingFile, PutReplicaRequest, ReadRequest, ReadResponse, RemoveReplicaRequest,
    put_replica_request::Part,
};
use forebay_rpc::caller;
use forebay_types::{MountId, PAGE_SIZE, WorkerId};
use futures::{
    SinkExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _,
    channel::mpsc,
    future::{try_join, try_join_all},
    stream::BoxStream,
};
use std::{fs::File, io, os::unix::fs::FileExt as _, sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

/// How long the next part of a replica may take.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Answers a single read. The feature level in the response tells later versions that they can use `Reads`.
pub(crate) async fn read(
    reads: &Reads,
    request: Request<ReadRequest>,
) -> std::result::Result<
    Response<BoxStream<'static, std::result::Result<ReadResponse, Status>>>,
    Status,
> {
    let caller = caller(&request).cloned();
    let pieces = reads.answer(caller.as_ref(), request.into_inner()).await?;
    Ok(with_level(
        pieces.map_ok(|data| ReadResponse { data }).boxed(),
    ))
}

/// Writes a record here and on such holders. `false`: this worker has no room.
pub(crate) async fn replicate(
    dirty: &Dirty,
    content: &Arc<File>,
    row: PendingFile,
    is_modified: bool,
) -> Result<bool> {
    // First here, because holders drop what their origin does not know.
    if !dirty.put(content, &row, is_modified).await? {
        return Ok(false);
    }
    let digest = Box::pin(send_whole(&dirty.holders, content, &row)).await?;
    Ok(digest == row.digest
        || dirty
            .put(content, &PendingFile { digest, ..row }, false)
            .await?)
}

pub(crate) async fn remove(
    holders: &Holders,
    holder: u64,
    request: RemoveReplicaRequest,
) -> Result<()> {
    Box::pin(holders.call(holder, TIMEOUT, move |mut client| async move {
        client.remove(request).await
    }))
    .await
    .map(drop)
}

/// Sends a record to its holders, with the content unless it has a digest. Returns the digest of the replicas.
async fn send_whole(
    holders: &Holders,
    content: &Arc<File>,
    row: &PendingFile,
) -> Result<Option<Digest>> {
    let (size, mount) = (
        size(content)?,
        MountId(row.file.as_ref().map_or(0, |file| file.mount)),
    );
    let limit = patience(size);
    let _turn = holders.room.acquire_many(size.min(PAGE_SIZE) as u32).await;
    let (mut senders, mut calls) = (Vec::new(), Vec::new());
    for holder in &row.holders {
        // Record, content and digest of a small file leave in one packet.
        let (sender, parts) = mpsc::channel(if size <= PAGE_SIZE { 3 } else { 1 });
        senders.push(sender);
        calls.push(async move {
            let put = holders.call(*holder, limit, |mut client| async move {
                client.put(parts).await
            });
            put.await.inspect_err(|error| {
                holders
                    .drafts
                    .sources
                    .avoid(WorkerId(*holder), mount, error);
            })
        });
    }
    let produce = async move {
        send(&mut senders, Part::Record(row.clone())).await;
        if row.digest.is_some() {
            return Ok(row.digest);
        }
        let mut sum = Digest::default();
        for range in digest::pieces(size) {
            let bytes = holders.drafts.part(content, range).await?;
            sum = digest::extend(sum, &bytes);
            send(&mut senders, Part::Data(bytes)).await;
        }
        send(&mut senders, Part::Digest(sum)).await;
        Ok(Some(sum))
    };
    Ok(try_join(produce, try_join_all(calls)).await?.0)
}

async fn send(holders: &mut [mpsc::Sender<PutReplicaRequest>], part: Part) {
    for holder in holders {
        // If the call has ended, it has the error.
        let _ = holder
            .send(PutReplicaRequest {
                part: Some(part.clone()),
            })
            .await;
    }
}

/// Keeps the replica of such an origin.
pub(crate) async fn hold(
    replicas: &Replicas,
    mut parts: Streaming<PutReplicaRequest>,
) -> Result<()> {
    let Some(Part::Record(row)) = next(&mut parts).await? else {
        return Err(refused("it has no record"));
    };
    let (mut row, mount) = replicas.admit(row).await?;
    if replicas.replaceable(&row)?.is_empty() {
        replicas.confirm(row.origin, row.id).await?;
    }
    let mut content = None;
    if row.digest.is_none() {
        (content, row.digest) = Some(receive(&replicas.drafts, mount, &mut parts).await?).unzip();
    }
    replicas.replace(&row, content).await
}

/// Receives content into a file without a name.
async fn receive(
    drafts: &Drafts,
    mount: MountId,
    parts: &mut Streaming<PutReplicaRequest>,
) -> Result<(Arc<File>, Digest)> {
    let content = Arc::new(drafts.create_draft(mount).await?);
    let room = drafts.store.dirty.largest_tier() / 2;
    let (mut sum, mut part) = (Digest::default(), next(parts).await?);
    loop {
        match part {
            Some(Part::Data(_)) if sum.size > room => return Err(refused("it is too large")),
            Some(Part::Data(bytes)) => {
                let (content, length) = (content.clone(), bytes.len() as u64);
                let write = move || {
                    content.write_all_at(&bytes, sum.size)?;
                    Ok(digest::extend(sum, &bytes))
                };
                let written = drafts
                    .disk
                    .sized(length, write)
                    .map_err(|error: io::Error| refused(error));
                // The disk takes about as long as the network.
                (sum, part) = try_join(written, next(parts)).await?;
            }
            Some(Part::Digest(sent)) if sent == sum => return Ok((content, sum)),
            _ => return Err(refused("its content is incomplete")),
        }
    }
}

async fn next(parts: &mut Streaming<PutReplicaRequest>) -> Result<Option<Part>> {
    let message = timeout(IDLE_TIMEOUT, parts.message())
        .await
        .map_err(|_| refused("timed out"))?;
    Ok(message
        .map_err(|status| refused(status.message()))?
        .and_then(|request| request.part))
}
