//! Uploads to keys that the leader moves between the two stores of a mount (`docs/internals/writing.md`).

use crate::source::from_ufs;
use bytes::Bytes;
use forebay_client::{Master, Result, Upload, commit::after_move};
use forebay_proto::v1::MovedRequest;
use forebay_types::{Fingerprint, MountId, ShownMount};
use forebay_ufs::UnderStore;
use std::{sync::OnceLock, time::Duration};
use tokio::time::timeout;

/// How long a conflict in a mount with one store waits for the leader.
const PATIENCE: Duration = Duration::from_secs(2);

/// What the leader has recorded. A worker without masters knows of no moves.
#[derive(Default)]
pub(crate) struct Moves(OnceLock<Master>);

impl Moves {
    pub(crate) fn ask(&self, master: Master) {
        self.0.get_or_init(|| master);
    }

    /// The source of the last move of a key, and its copy.
    async fn last(&self, mount: MountId, key: &[u8]) -> Result<Option<[Fingerprint; 2]>> {
        let Some(master) = self.0.get() else {
            return Ok(None);
        };
        let ask = || {
            let mut client = master.write_back();
            let key = Bytes::copy_from_slice(key);
            async move {
                client
                    .moved(MovedRequest {
                        mount: mount.0,
                        key,
                    })
                    .await
            }
        };
        let moved = master.retrying("moved", ask).await?.into_inner();
        Ok(moved
            .source
            .zip(moved.copy)
            .map(|(source, copy)| [source.into(), copy.into()]))
    }

    /// After a conflict: what the upload has to replace, if only a move has changed the object.
    pub(super) async fn successor(
        &self,
        spec: &ShownMount,
        store: &dyn UnderStore,
        to: &Upload,
    ) -> Result<Option<Fingerprint>> {
        let Some(replaces) = &to.replaces else {
            return Ok(None);
        };
        let last = self.last(to.mount, &to.key);
        if spec.secondary().is_none() {
            // The file may have been opened while the mount had two stores.
            let last = timeout(PATIENCE, last)
                .await
                .ok()
                .and_then(Result::ok)
                .flatten();
            let last = last.filter(|[source, copy]| source == replaces && copy != replaces);
            return Ok(last.map(|[_, copy]| copy));
        }
        let now = store
            .version(&to.key)
            .await
            .map_err(|error| from_ufs(&error))?;
        let Some(now) = now.filter(|now| now.size == replaces.size) else {
            return Ok(None);
        };
        Ok(Some(after_move(replaces, now, last.await?)))
    }
}
