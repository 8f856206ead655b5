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
mod copy;
mod describe;
mod draft;
mod read;

pub use crate::read::OpenObject;
pub use change::NewObject;
pub use copy::Kept;
pub use describe::Description;
pub(super) use draft::Key;
pub use draft::ObjectDraft;
pub use read::Object;

use super::Volume;
use crate::read::KeptFiles;
use describe::Descriptions;
use forebay_client::Result;
use forebay_proto::v1::keys_client::KeysClient;
use std::sync::Arc;
use tonic::{Response, Status, transport::Channel};

/// See the [module](self). Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    volume: Volume,
    open: Arc<KeptFiles>,
    descriptions: Arc<Descriptions>,
}

impl Objects {
    /// Takes the lease events of the node's worker, so no other front end can use this volume. Must be called within a
    /// runtime.
    pub fn new(volume: Volume) -> Objects {
        Objects {
            open: KeptFiles::start(volume.vfs().clone()),
            descriptions: Arc::default(),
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
