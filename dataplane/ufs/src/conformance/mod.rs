//! What every under store promises, as checks. Tests run them on each implementation, and [`trial`] on the store of a user.

mod changes;
mod clients;
mod listing;
mod reading;
pub mod trial;
mod verdict;

use crate::{
    error::Result,
    under_store::UnderStore,
    writer::{LargePart, NewObject, writer_for_gateway, writer_of},
};
use bytes::Bytes;
use forebay_types::error::chain;
use futures::{future::BoxFuture, stream::BoxStream};
use std::sync::Arc;

/// Stores an object; returns when it is there.
pub type Put = Arc<dyn Fn(&str, Bytes) -> BoxFuture<'static, ()> + Send + Sync>;

/// Which keys a store can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keys {
    /// Those that are paths of files.
    Paths,
    /// Also `//`, dot segments, a trailing `/`, an object `a` beside `a/b`.
    Text,
    /// Also control characters.
    Any,
}

/// What stores the objects that a check reads.
enum Origin<'a> {
    Other(Put),
    Own(&'a dyn UnderStore),
}

impl Origin<'_> {
    async fn put(&self, key: &str, content: Bytes) -> Result<()> {
        match self {
            Origin::Other(put) => put(key, content).await,
            Origin::Own(store) => {
                let present = store.head(key.as_bytes()).await?;
                let condition = present.map(|object| object.fingerprint).into();
                let object = NewObject::new(key.as_bytes(), content, &condition);
                writer_of(*store)?.put(object).await?;
            }
        }
        Ok(())
    }
}

/// For tests: panics with what is wrong.
async fn passes(checks: impl Future<Output = Result<()>>) {
    if let Err(error) = checks.await {
        panic!("{}", chain(&error));
    }
}

/// Runs every check on `store`, which is empty. `put` writes to it.
pub async fn run(store: Arc<dyn UnderStore>, put: Put, keys: Keys) {
    reads(store.clone(), put, keys).await;
    writes(&*store).await;
    objects(&*store).await;
}

/// Runs the checks of reads on `store`, which is empty. `put` writes to it.
pub async fn reads(store: Arc<dyn UnderStore>, put: Put, keys: Keys) {
    let store = &*store;
    let origin = &Origin::Other(put);
    passes(async {
        listing::empty(store).await?;
        listing::names(store, origin, keys).await?;
        reading::stat(store, origin, keys).await?;
        reading::ranges(store, origin).await?;
        reading::stale(store, origin).await?;
        listing::large_directory(store, origin, 3500).await?;
        reading::counters(store).await
    })
    .await;
}

/// Checks after [`run`] that a large directory is listed in pieces: some emulators ignore how much is asked for.
pub async fn pieces_are_bounded(store: &dyn UnderStore) {
    passes(listing::pieces_are_bounded(store)).await;
}

/// Runs the checks of changes, if `store` can be changed.
pub async fn writes(store: &dyn UnderStore) {
    let Some(writer) = store.writer() else {
        return;
    };
    passes(async {
        changes::writing(store, writer).await?;
        changes::many_new_objects(store, writer).await?;
        changes::uploads(store, writer).await?;
        changes::large_parts(store, writer).await?;
        changes::copies(store, writer).await?;
        changes::renames(store, writer).await?;
        changes::directories_are_renamed(store, writer).await?;
        changes::directories(store, writer).await
    })
    .await;
}

/// Runs the checks of what an S3 gateway needs, if `store` offers that.
pub async fn objects(store: &dyn UnderStore) {
    if let Ok(writer) = writer_for_gateway(store) {
        passes(clients::whole_objects(store, writer)).await;
        passes(clients::parts(store, writer)).await;
    }
}

/// Three pieces of 3 MiB, whose bytes are their numbers.
struct Pieces;

impl LargePart for Pieces {
    fn length(&self) -> u64 {
        9 << 20
    }

    fn pieces(&self) -> BoxStream<'_, Result<Bytes>> {
        Box::pin(futures::stream::iter(
            (0..3).map(|byte| Ok(vec![byte; 3 << 20].into())),
        ))
    }
}
