//! A [`Volume`] by path, as an object store: files are written whole, the last writer wins, and directories come and go with
//! their files. Paths are absolute paths of the cluster's tree. Only published files show, not drafts and dirty files.
//!
//! ```no_run
//! # async fn example(volume: forebay_vfs::Volume) -> forebay_client::Result<()> {
//! use forebay_vfs::volume::objects::{NewObject, Objects};
//!
//! let objects = Objects::new(volume);
//! let mut draft = objects.put("/events/hello.txt", 5, NewObject::default()).await?;
//! draft.write(b"hello").await?;
//! draft.commit().await?;
//! if let Some(found) = objects.stat("/events/hello.txt").await? {
//!     assert_eq!(objects.open(&found).await?.read(0..5).await?, "hello");
//! }
//! # Ok(())
//! # }
//! ```

mod change;
mod open;
mod read;

pub use change::{NewObject, ObjectDraft};
pub use open::OpenObject;
pub use read::Object;

use super::Volume;
use forebay_client::{Result, object::Headers};
use forebay_proto::v1::keys_client::KeysClient;
use forebay_types::Ino;
use open::OpenObjects;
use quick_cache::sync::Cache;
use std::sync::Arc;
use tonic::{Response, Status, transport::Channel};

/// Files whose headers are remembered.
const HEADERS: usize = 4_096;

/// See the [module](self). Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    volume: Volume,
    open: Arc<OpenObjects>,
    /// By inode and change time.
    headers: Arc<Cache<(Ino, i64), Arc<Headers>>>,
}

impl Objects {
    /// Takes the lease events of the node's worker, so no other front end can use this volume. Must be called within a
    /// runtime.
    pub fn new(volume: Volume) -> Objects {
        Objects {
            open: OpenObjects::start(volume.vfs().clone()),
            headers: Arc::new(Cache::new(HEADERS)),
            volume,
        }
    }

    /// Makes a call of the service `Keys`, and repeats it through an election.
    async fn call<Q, T, F>(
        &self,
        what: &str,
        request: Q,
        call: fn(KeysClient<Channel>, Q) -> F,
    ) -> Result<T>
    where
        Q: Clone + Send + Sync,
        T: Send,
        F: Future<Output = std::result::Result<Response<T>, Status>> + Send,
    {
        let master = self.volume.namespace().master();
        let answer = master.retrying(what, || call(master.keys(), request.clone()));
        Ok(answer.await?.into_inner())
    }
}
