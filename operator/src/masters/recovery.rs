//! Has the masters take a backup, or go on after a loss.

use crate::{
    clock,
    informers::Informers,
    masters::{calls, group::MasterGroup},
    plan::{
        cluster::{
            recovery::missing_mounts,
            task::{Ended, Request, Task},
        },
        view::View,
    },
};
use forebay_crds::BackupStatus;
use forebay_proto::v1::{healing_client::HealingClient, recovery_client::RecoveryClient};
use forebay_types::policy::is_within;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Status, transport::Channel};

/// The longest backup or restore.
const LIMIT: Duration = Duration::from_hours(6);
/// How long nodes wait after a loss for a Dataset that cannot be mounted.
const MOUNTING: Duration = Duration::from_secs(15);

/// Carries a task out, and records its result.
pub(super) async fn run(masters: &MasterGroup, channel: Channel, task: Task) {
    let called = timeout(LIMIT, call(channel, task.request.clone())).await;
    let called = called.unwrap_or_else(|_| {
        Err(Status::deadline_exceeded(
            "it has not ended within six hours",
        ))
    });
    let error = called
        .as_ref()
        .err()
        .map(|status| status.message().to_owned());
    tracing::info!(cluster = %masters.names().key, master = task.master, error, "a backup or recovery has ended");
    let tasks = &mut *masters.tasks.lock();
    tasks.is_running = false;
    tasks.ended = Some(Ended {
        task,
        at: clock::now(),
        error,
    });
    if let Ok(Some(backup)) = called {
        tasks.last_backup = Some(backup);
    }
}

async fn call(channel: Channel, request: Request) -> Result<Option<BackupStatus>, Status> {
    match request {
        Request::Heal(request) => HealingClient::new(channel)
            .heal(request)
            .await
            .map(|_| None),
        Request::Backup { request, uri } => {
            // The API server keeps whole seconds.
            let time = Time(Timestamp::from_second(clock::now().as_second()).unwrap_or_default());
            let stored = RecoveryClient::new(channel)
                .store_backup(request)
                .await?
                .into_inner();
            Ok(Some(BackupStatus {
                time,
                uri,
                name: stored.name,
                bytes: stored.bytes,
                other_clusters: stored.other_clusters,
            }))
        }
    }
}

/// Waits until the mount table agrees with the Datasets, so that pods notice no missing mount. Returns `false` while a Dataset
/// would show the store that its name had in the backup, which may be another tenant's.
pub(super) async fn await_mounts(masters: &MasterGroup, informers: &Informers) -> bool {
    let missing = |view: &View| missing_mounts(&informers.users(&masters.names().key), &view.table);
    masters.allow_mounts();
    let _late = timeout(MOUNTING, masters.wait_for(|view| missing(view).is_empty())).await;
    let view = masters.view();
    let mut former = missing(&view);
    former.retain(|path| view.table.contains_key(path));
    // Inner mounts first.
    for path in view.table.keys().rev().filter(|path| {
        former
            .iter()
            .any(|top| is_within(path.as_bytes(), top.as_bytes()))
    }) {
        let unmounted = timeout(MOUNTING, calls::unmount(masters, path, true)).await;
        tracing::info!(
            path,
            ?unmounted,
            "unmounting a restored store that its Dataset no longer has"
        );
        if !matches!(unmounted, Ok(Ok(()))) {
            return false;
        }
    }
    true
}
