//! The commit of every writer: a worker uploads, the masters publish, and the cache adopts what was written.

use super::context::Context;
use forebay_client::{Result, commit::Uploads};
use forebay_types::{Ino, object::Receipt};
use std::{fs::File, sync::Arc};

/// Where a content goes, and under which condition.
pub(crate) trait Steps: Send {
    type Published;

    fn upload(&mut self) -> impl Future<Output = Result<Receipt>> + Send;

    /// `since`: an index that the journal had reached before the upload.
    fn publish(
        &mut self,
        stored: Receipt,
        since: u64,
    ) -> impl Future<Output = Result<Self::Published>> + Send;
}

impl Context {
    /// Repeats the upload if a deletion has hit it (`docs/internals/writing.md`).
    pub(crate) async fn commit<S: Steps>(&self, mut steps: S) -> Result<S::Published> {
        let mut uploads = Uploads::default();
        loop {
            let since = self.vfs.namespace().index();
            let stored = steps.upload().await?;
            match steps.publish(stored, since).await {
                Err(refusal) if uploads.repeats(refusal.code) => {}
                published => return published,
            }
        }
    }

    /// Gives the cache a content that is published as `ino`, and that nobody changes any more.
    pub(crate) async fn adopt(&self, content: Arc<File>, ino: Ino) {
        let adopted = async {
            let published = self.vfs.namespace().file_ref(ino, true).await?;
            self.worker()?.adopt(content, &published).await
        };
        if let Err(error) = adopted.await {
            tracing::debug!(%error, %ino, "the cache does not keep what was written");
        }
    }
}
