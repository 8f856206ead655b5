//! What the options of a mount mean for its clients.

use super::Namespace;
use forebay_client::Result;
use forebay_proto::v1::{BehaviorRequest, BehaviorResponse};
use forebay_types::Ino;
use quick_cache::sync::Cache;
use std::time::{Duration, Instant};

/// Inodes whose last answer is remembered, and how long that counts.
const REMEMBERED: usize = 4_096;
const VALID: Duration = Duration::from_secs(5);

pub(super) struct Behaviors(Cache<Ino, (Instant, BehaviorResponse)>);

impl Default for Behaviors {
    fn default() -> Behaviors {
        Behaviors(Cache::new(REMEMBERED))
    }
}

impl Namespace {
    /// That of the mount of an inode. Without masters, it is the last answer, or that of a mount without options.
    pub async fn behavior(&self, ino: Ino) -> Result<BehaviorResponse> {
        match self.view.behaviors.0.get(&ino) {
            Some((at, answer)) if at.elapsed() < VALID => Ok(answer),
            _ => self.present_behavior(ino).await,
        }
    }

    /// The behavior of an inode's mount. Bypasses the cache, because a directory can become one of a table at any time.
    pub(crate) async fn present_behavior(&self, ino: Ino) -> Result<BehaviorResponse> {
        let view = &self.view;
        let known = self.view.behaviors.0.get(&ino);
        let ask = || {
            let mut metadata = view.master.metadata();
            async move { metadata.behavior(BehaviorRequest { ino: ino.0 }).await }
        };
        let by_default = BehaviorResponse {
            shows_symlinks: true,
            ..BehaviorResponse::default()
        };
        let answer = tokio::select! {
            biased;
            () = view.reachability.lost() => return Ok(known.map_or(by_default, |(_, it)| it)),
            answer = Box::pin(view.master.retrying("options", ask)) => answer,
        };
        let answer = answer?.into_inner();
        view.behaviors.0.insert(ino, (Instant::now(), answer));
        Ok(answer)
    }
}
