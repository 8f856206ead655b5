//! Pins files against eviction. Pins are recorded in the metadata and sent to the workers that cache the files now; loads
//! pin the files that are cached later.

use super::{context::JobContext, free::in_batches};
use crate::{
    raft::proposer::Proposer,
    workers::fleet::{Client, FILES, Fleet},
};
use forebay_meta::Command;
use forebay_namespace::{
    error::{Result, blocking},
    jobs::walk::Filter,
    ports::Journal as _,
    tree::{Namespace, Resolved},
};
use forebay_proto::v1;
use forebay_types::{Code, FileId};
use std::time::{Duration, Instant};

/// How often the pins of files that no longer exist are released.
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);

/// Pins or unpins the inode at `start`, a directory with all below it.
pub(crate) async fn set(
    namespace: &Namespace,
    fleet: &Fleet,
    proposer: &Proposer,
    start: Resolved,
    pinned: bool,
) -> Result<v1::PinResponse> {
    let ino = start.attr.ino;
    // Recorded first, so that loads pin the files from now on.
    proposer.propose(Command::SetPin { ino, pinned }).await?;
    let inodes = in_batches(FILES, namespace, start, Filter::default(), async |files| {
        let mut files: Vec<FileId> = files.iter().map(|file| file.id).collect();
        if !pinned {
            files = unpinned(namespace, files).await?;
        }
        let call = async |mut client: Client, request| {
            if pinned {
                client.pin(request).await
            } else {
                client.unpin(request).await
            }
        };
        fleet
            .ask_all(if pinned { "pin" } else { "unpin" }, &files, call)
            .await?;
        Ok(())
    })
    .await?;
    tracing::info!(inode = ino.0, pinned, inodes, "pin set");
    Ok(v1::PinResponse { inodes })
}

/// The files that no pin covers.
pub(crate) async fn unpinned(namespace: &Namespace, files: Vec<FileId>) -> Result<Vec<FileId>> {
    let meta = namespace.meta().clone();
    let unpinned = blocking(move || {
        let mut unpinned = Vec::with_capacity(files.len());
        for file in files {
            if !meta.is_pinned(file.ino)? {
                unpinned.push(file);
            }
        }
        Ok::<_, forebay_meta::Error>(unpinned)
    });
    Ok(unpinned.await??)
}

/// Never ends.
pub(crate) async fn sweep(context: JobContext) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        release_gone(&context).await;
    }
}

/// Unpins the content of files that were replaced or removed, which no walk of the tree finds any more.
pub(crate) async fn release_gone(context: &JobContext) {
    let JobContext {
        namespace, fleet, ..
    } = context;
    for worker in fleet.workers().live(Instant::now()) {
        let release = async {
            let request = v1::ListRequest {
                only_pinned: true,
                ..v1::ListRequest::default()
            };
            let mut listing = fleet.list(&worker, request).await?;
            while let Some(files) = listing.next().await? {
                let namespace = namespace.clone();
                let is_gone =
                    move |id: &v1::FileId| match namespace.file(FileId::from(*id).ino, false) {
                        Ok(file) => file.id != FileId::from(*id),
                        Err(error) => matches!(error.code, Code::Stale | Code::NotFound),
                    };
                let gone = move || {
                    files
                        .iter()
                        .filter_map(|it| it.file)
                        .filter(is_gone)
                        .collect()
                };
                let request = v1::FilesRequest {
                    files: blocking(gone).await?,
                };
                if !request.files.is_empty() {
                    fleet
                        .ask("unpin", &worker, fleet.client(&worker).unpin(request))
                        .await?;
                }
            }
            Result::Ok(())
        };
        if let Err(error) = release.await {
            tracing::debug!(%error, "cannot release the pins of removed files; retrying later");
        }
    }
}
