//! The long calls to the masters of a cluster: backups and recoveries. One runs at a time.

use crate::plan::reason::Reason;
use forebay_crds::BackupStatus;
use forebay_proto::v1::{HealRequest, StoreBackupRequest};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// How long a healed master may take to lead.
const STARTING: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    pub master: u64,
    pub request: Request,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Backup {
        request: StoreBackupRequest,
        uri: String,
    },
    Heal(HealRequest),
}

/// What this operator has done for a cluster.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    pub is_running: bool,
    /// The last one.
    pub ended: Option<Ended>,
    pub last_backup: Option<BackupStatus>,
}

#[derive(Clone, Debug)]
pub struct Ended {
    pub task: Task,
    pub at: Timestamp,
    pub error: Option<String>,
}

impl Tasks {
    pub(super) fn has_just_healed(&self, now: Timestamp) -> bool {
        self.ended.as_ref().is_some_and(|ended| {
            matches!(ended.task.request, Request::Heal(_))
                && ended.error.is_none()
                && now < ended.at + STARTING
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) start: Option<Task>,
    pub(super) fault: Option<(Reason, String)>,
    pub(super) backup_due: Option<Timestamp>,
    pub(super) requeue_after: Option<Duration>,
}

impl Plan {
    /// Starts a task, unless one runs, or the same one has failed within `pause`. Returns the error of that.
    pub(super) fn attempt(
        &mut self,
        tasks: &Tasks,
        now: Timestamp,
        task: Task,
        pause: Duration,
    ) -> Option<String> {
        let same = tasks.ended.as_ref().filter(|ended| ended.task == task);
        // After a success, the view has to catch up.
        let again = same.map(|ended| {
            ended.at
                + if ended.error.is_some() {
                    pause
                } else {
                    STARTING
                }
        });
        match again.filter(|again| *again > now) {
            Some(again) => self.requeue_after = Some(again.duration_since(now).unsigned_abs()),
            None => self.start = (!tasks.is_running).then_some(task),
        }
        same?.error.clone()
    }
}
