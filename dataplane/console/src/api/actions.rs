//! Sync, load and free. None of them changes a spec or an under store.

use super::Result;
use crate::{
    query::Query,
    scope::{Cluster, Refusal, Scope},
    tables::format::{count, size},
    text::shown,
    views::Outcome,
};
use bytes::Bytes;
use forebay_proto::v1::{Failure, LoadRequest, PathRequest};
use forebay_service::audit::Entry;
use http::StatusCode;
use std::time::Duration;
use tokio::{sync::Semaphore, time::timeout};

/// Actions that are under way in this process.
static RUNNING: Semaphore = Semaphore::const_new(32);
/// A longer one goes on after its answer.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(crate) enum Action {
    Sync,
    Load,
    Free,
}

pub(crate) async fn run(scope: &Scope, query: &Query, action: Action) -> Result<Outcome> {
    let path = scope.path(query)?;
    let metadata_only = query.bytes("metadata_only") == b"true";
    let (cluster, dataset) = scope.around(&path)?;
    let leader = cluster.clone();
    let busy = |_| {
        Refusal::new(
            StatusCode::TOO_MANY_REQUESTS,
            "32 actions are under way: wait for one, or use a WarmupPolicy",
        )
    };
    let turn = RUNNING.try_acquire().map_err(busy)?;
    let name = match action {
        Action::Sync => "sync",
        Action::Load => "load",
        Action::Free => "free",
    };
    let entry = Entry::new(&scope.who, name, shown(&path));
    let task = tokio::spawn(async move {
        let done = perform(&leader, action, path, metadata_only).await;
        entry.close(&done.as_ref().map_err(|refusal| &refusal.message));
        drop(turn);
        done
    });
    let waited = timeout(PATIENCE, task).await;
    let is_finished = waited.is_ok();
    let message = match waited {
        Ok(done) => done
            .map_err(|_| {
                Refusal::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the console is stopping: try again",
                )
            })?
            .map_err(|refusal| cluster.shown_of(dataset, refusal))?,
        Err(_) => format!("the {name} goes on in the background"),
    };
    Ok(Outcome {
        message,
        is_finished,
    })
}

async fn perform(
    cluster: &Cluster,
    action: Action,
    path: Bytes,
    metadata_only: bool,
) -> Result<String> {
    let mut admin = cluster.admin()?;
    let below = PathRequest {
        path: path.clone(),
        recursive: true,
    };
    Ok(match action {
        Action::Sync => {
            let done = admin.sync(below).await?.into_inner();
            format!(
                "synced: {} added, {} changed, {} removed",
                count(done.added),
                count(done.changed),
                count(done.removed)
            )
        }
        Action::Free => shown(admin.free(below).await?.get_ref().to_string().as_bytes()),
        Action::Load => {
            let mut updates = admin
                .load(LoadRequest {
                    path,
                    include: Vec::new(),
                    metadata_only,
                })
                .await?
                .into_inner();
            let early = || {
                Refusal::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "the leader has ended the load early: start it again",
                )
            };
            let mut first_failure = None;
            loop {
                let done = updates.message().await?.ok_or_else(early)?;
                first_failure = first_failure.or(done.failures.into_iter().next());
                if done.finished {
                    let files = count(done.files_done);
                    let loaded = if metadata_only {
                        format!("listed {files} files")
                    } else {
                        format!("loaded {files} files, {}", size(done.bytes_done))
                    };
                    if let Some(Failure { path, reason }) = first_failure {
                        let text = format!(
                            "{loaded}; {} failed, such as {}: {}",
                            count(done.files_failed),
                            shown(&path),
                            shown(reason.as_bytes())
                        );
                        return Err(Refusal::new(StatusCode::FAILED_DEPENDENCY, text));
                    }
                    break loaded;
                }
            }
        }
    })
}
