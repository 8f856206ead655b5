//! Frees files: drops their cached data on all workers.

use crate::workers::fleet::{Client, FILES, Fleet};
use forebay_namespace::{
    error::{Error, Result},
    jobs::walk::{File, Filter, Found, Unlisted, walk},
    tree::{Namespace, Resolved},
};
use forebay_proto::v1;
use forebay_types::FileId;
use futures::FutureExt;
use std::future::Future;
use tokio::sync::mpsc;

/// Calls `each` with the known files at and below `start` that match the filter, a few thousand at a time;
/// returns the number of inodes.
pub(crate) async fn in_batches<F>(
    namespace: &Namespace,
    start: Resolved,
    filter: Filter,
    mut each: impl FnMut(Vec<File>) -> F,
) -> Result<u64>
where
    F: Future<Output = Result<()>>,
{
    let (out, mut found) = mpsc::channel(4);
    let walking = walk(namespace.clone(), start, filter, Unlisted::Skip, out).map(Ok::<_, Error>);
    let working = async {
        let mut inodes = 0;
        let mut batch = Vec::new();
        while let Some(found) = found.recv().await {
            match found {
                Found::Directory(_) => inodes += 1,
                Found::Files(files) => {
                    inodes += files.len() as u64;
                    batch.extend(files);
                    if batch.len() >= FILES {
                        each(std::mem::take(&mut batch)).await?;
                    }
                }
                Found::Failed(_, error) => return Err(error),
            }
        }
        if !batch.is_empty() {
            each(batch).await?;
        }
        Ok(inodes)
    };
    Ok(futures::future::try_join(walking, working).await?.1)
}

pub(crate) async fn free(
    namespace: &Namespace,
    fleet: &Fleet,
    start: Resolved,
) -> Result<v1::FreeResponse> {
    let mut freed = v1::FreeResponse::default();
    let total = parking_lot::Mutex::new(&mut freed);
    in_batches(namespace, start, Filter::default(), async |files| {
        let files: Vec<FileId> = files.iter().map(|file| file.id).collect();
        let call = async |mut client: Client, request| client.free(request).await;
        for (_, answer) in fleet.ask_all("free", &files, call).await? {
            let mut total = total.lock();
            total.files = total.files.saturating_add(answer.files);
            total.bytes = total.bytes.saturating_add(answer.bytes);
        }
        Ok(())
    })
    .await?;
    Ok(freed)
}
