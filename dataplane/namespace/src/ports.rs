//! What the namespace needs of the process around it. Stores come from an [`OpenUnderStore`](crate::mounts::OpenUnderStore).

use crate::error::{Error, Result};
use async_trait::async_trait;
use forebay_meta::{Command, Invalidated, Meta, Reply};
use forebay_proto::v1::{CopyEvent, CopyTask, DirtyFiles};
use forebay_types::{Code, FileId, Level, MountId, RequestId};
use futures::stream::BoxStream;
use std::sync::Weak;
use tokio::sync::mpsc;

/// The time of day, and chance. Durations are measured with the clock of Tokio.
pub trait Clock: Send + Sync {
    /// Nanoseconds since the Unix epoch.
    fn now_ns(&self) -> i64;

    /// A number that no other process draws, for the names of marks, probes and jobs.
    fn unique(&self) -> u128 {
        uuid::Uuid::new_v4().as_u128()
    }
}

/// Sees each command after it was applied. Runs on the apply thread, so it must not wait.
pub trait Observer: Send + Sync {
    fn applied(&self, meta: &Meta, command: &Command);
}

/// The replicated journal, and the clients that watch it.
#[async_trait]
pub trait Journal: Clock {
    /// Proposes commands as one entry, with the first poll; more than one only if all are small. Resolves when they are
    /// durable and applied here, with a reply to each.
    async fn propose_all(&self, commands: Vec<(Option<RequestId>, Command)>) -> Result<Vec<Reply>>;

    /// Proposes one command of the master itself. Resolves when it is durable and applied here.
    async fn propose(&self, command: Command) -> Result<Reply> {
        match self.propose_all(vec![(None, command)]).await?.pop() {
            Some(Reply::Refused { code, reason }) => Err(Error::new(code, reason)),
            Some(reply) => Ok(reply),
            None => Err(Error::new(Code::Internal, "a command without an outcome")),
        }
    }

    /// Resolves when everything is applied here that was acknowledged before the call.
    async fn barrier(&self) -> Result<()>;

    /// Fails unless this master was the leader at some time during the call.
    async fn confirm_leadership(&self) -> Result<()>;

    /// The error that sends a client to the leader.
    fn not_leader(&self) -> Error;

    /// The budget of this master, in bytes.
    fn memory(&self) -> u64 {
        u64::MAX
    }

    /// Replaces the observer.
    fn observe(&self, observer: Weak<dyn Observer>);

    /// Makes clients forget answers, for a reason that is not in the journal.
    fn invalidate(&self, invalidated: &Invalidated);
}

/// The feature level of the cluster.
#[async_trait]
pub trait Levels: Send + Sync {
    /// Raises it, unless it is that high already. `UpgradePending` says which processes prevent that.
    async fn raise(&self, wanted: Level) -> Result<()>;
}

/// The live workers.
#[async_trait]
pub trait Workers: Send + Sync {
    fn count(&self) -> usize;

    /// Resolves when those of the previous leader have had time to register.
    async fn settled(&self);

    /// Resolves when the workers have had time to register, and at least one is live.
    async fn staffed(&self);

    /// Resolves when each has sent a heartbeat since the call, or counts as dead.
    async fn reported(&self);

    /// The dirty files of a mount by directory, according to the last heartbeats.
    fn dirty(&self, mount: MountId) -> Vec<DirtyFiles>;

    /// Has one of them run a task. Each message of `permits` lets it go on after an event.
    fn copy(
        &self,
        task: CopyTask,
        permits: mpsc::Receiver<CopyTask>,
    ) -> BoxStream<'_, Result<CopyEvent>>;

    /// Lets them serve the first file of each pair from the cached bytes of the second.
    async fn share(&self, pairs: &[FileId]) -> Result<()>;
}
