//! Calls to the leader of a cluster. Mounts and unmounts run in the background, since a store may
//! not respond.

use crate::{
    clock,
    informers::Queues,
    masters::group::MasterGroup,
    metrics::Metrics,
    plan::{
        cluster::membership::Step,
        dataset::mount::{Attempt, Call, Outcome, Wanted, is_running, reason},
        name::Key,
    },
};
use forebay_client::Error as CallError;
use forebay_proto::{
    convert::mount_request,
    v1::{self, admin_client::AdminClient},
};
use forebay_service::Shutdown;
use forebay_types::Code;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};
use tonic::transport::Channel;

type Admin = AdminClient<Channel>;

/// Maximum number of concurrent calls.
const AT_ONCE: usize = 128;
/// Longer than the masters' own timeout.
const LIMIT: Duration = Duration::from_secs(45);

/// The calls of one Dataset.
#[derive(Default)]
struct Attempts {
    generation: Option<i64>,
    by_path: BTreeMap<String, Attempt>,
}

/// The last call about every path of every Dataset.
pub(crate) struct MountCalls {
    attempts: Mutex<BTreeMap<String, Attempts>>,
    room: Arc<Semaphore>,
    queues: Queues,
    metrics: Arc<Metrics>,
    shutdown: Shutdown,
}

impl MountCalls {
    pub(crate) fn new(queues: Queues, metrics: Arc<Metrics>, shutdown: Shutdown) -> MountCalls {
        MountCalls {
            attempts: Mutex::default(),
            room: Arc::new(Semaphore::new(AT_ONCE)),
            queues,
            metrics,
            shutdown,
        }
    }

    /// The last calls of the Dataset with that uid. An edit discards their failures: if it repeats an earlier edit, that
    /// may well succeed now.
    pub(crate) fn of(&self, uid: &str, generation: Option<i64>) -> BTreeMap<String, Attempt> {
        let mut attempts = self.attempts.lock();
        let attempts = attempts.entry(uid.to_owned()).or_default();
        if std::mem::replace(&mut attempts.generation, generation) != generation {
            attempts
                .by_path
                .retain(|_, attempt| is_running(Some(attempt)));
        }
        attempts.by_path.clone()
    }

    /// Forgets a deleted Dataset.
    pub(crate) fn forget(&self, uid: &str) {
        self.attempts.lock().remove(uid);
    }

    /// Starts a call for a Dataset, which is requeued when the call ends.
    pub(crate) fn start(
        self: &Arc<MountCalls>,
        dataset: &Key,
        uid: &str,
        masters: &Arc<MasterGroup>,
        call: Call,
    ) {
        let (path, wanted) = match &call {
            Call::Mount(wanted) => (wanted.path.clone(), Some(wanted.clone())),
            Call::Unmount(path) => (path.clone(), None),
        };
        let failures = self.begin(uid, &path, wanted.clone());
        let calls = Arc::clone(self);
        let masters = Arc::clone(masters);
        let dataset = dataset.clone();
        let uid = uid.to_owned();
        self.shutdown.spawn(async move {
            let _room = calls.room.acquire().await;
            let called = timeout(LIMIT, make(&masters, call)).await;
            let called = called.unwrap_or_else(|_| {
                let text = format!("no response within {} s", LIMIT.as_secs());
                Err(CallError::new(Code::Timeout, text))
            });
            let kind = if wanted.is_some() { "mount" } else { "unmount" };
            let outcome = match called {
                Ok(()) => {
                    masters.set_mounted(&path, wanted.as_ref().map(Wanted::row));
                    calls.metrics.call(kind, "Done");
                    tracing::info!(%dataset, path, "{kind} has succeeded");
                    Outcome::Done
                }
                Err(error) => {
                    calls.metrics.call(kind, reason(error.code).as_str());
                    tracing::warn!(%dataset, path, %error, "{kind} has failed");
                    Outcome::Failed {
                        at: clock::now(),
                        failures: failures + 1,
                        error,
                    }
                }
            };
            if let Some(attempts) = calls.attempts.lock().get_mut(&uid) {
                attempts.by_path.insert(path, Attempt { wanted, outcome });
            }
            calls.queues.datasets.push(&dataset);
        });
    }

    /// Notes that a call is in progress. Returns how often it has failed before.
    fn begin(&self, uid: &str, path: &str, wanted: Option<Wanted>) -> u32 {
        let mut attempts = self.attempts.lock();
        let attempts = &mut attempts.entry(uid.to_owned()).or_default().by_path;
        let (failures, previous) = match attempts.get(path) {
            Some(Attempt {
                wanted: before,
                outcome: Outcome::Failed {
                    failures, error, ..
                },
            }) if *before == wanted => (*failures, Some(error.clone())),
            _ => (0, None),
        };
        let since = clock::now();
        let outcome = Outcome::Running { since, previous };
        attempts.insert(path.to_owned(), Attempt { wanted, outcome });
        failures
    }
}

async fn make(masters: &MasterGroup, call: Call) -> Result<(), CallError> {
    match call {
        Call::Mount(wanted) => mount(masters, wanted).await,
        Call::Unmount(path) => unmount(masters, &path, false).await,
    }
}

async fn mount(masters: &MasterGroup, wanted: Wanted) -> Result<(), CallError> {
    masters.mounts_allowed().await;
    let before = wanted.before.clone();
    let spec = wanted.spec();
    let request = v1::MountRequest {
        before,
        ..mount_request(&spec)
    };
    let mount = |mut admin: Admin| async move { admin.mount(request).await };
    masters.call("mount", mount).await.map(drop)
}

/// Unmounts a path, if something is mounted there. `force`: even with dirty files.
pub(crate) async fn unmount(
    masters: &MasterGroup,
    path: &str,
    force: bool,
) -> Result<(), CallError> {
    let path = path.to_owned();
    let unmount =
        |mut admin: Admin| async move { admin.unmount(v1::UnmountRequest { path, force }).await };
    match masters.call("unmount", unmount).await {
        Err(error) if error.code != Code::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes a step towards another number of masters.
pub(crate) async fn step(masters: &MasterGroup, step: Step) -> Result<(), CallError> {
    match step {
        Step::Transfer(id) => {
            let transfer =
                |mut admin: Admin| async move { admin.transfer(v1::TransferRequest { id }).await };
            masters.call("transfer", transfer).await.map(|_| ())
        }
        Step::Remove(id) => {
            let remove = |mut admin: Admin| async move {
                admin.remove_master(v1::RemoveMasterRequest { id }).await
            };
            masters.call("remove a master", remove).await.map(|_| ())
        }
    }
}

/// How soon a job on a volume is asked about again.
pub(crate) const JOB_INTERVAL: Duration = Duration::from_secs(2);

/// Starts a job on the directory of a volume, unless it runs. Returns whether it is done.
pub(crate) async fn run_volume_job(
    masters: &MasterGroup,
    job: v1::VolumeJob,
) -> Result<bool, CallError> {
    let run = |mut admin: Admin| async move { admin.run_volume_job(job).await };
    let Ok(progress) = timeout(JOB_INTERVAL * 2, masters.call("job", run)).await else {
        return Ok(false);
    };
    Ok(progress?.into_inner().done)
}

/// Starts a run of a warm-up.
pub(crate) async fn start_warmup(
    masters: &MasterGroup,
    request: v1::StartWarmupRequest,
) -> Result<(), CallError> {
    let start = |mut admin: Admin| async move { admin.start_warmup(request).await };
    masters.call("start a warm-up", start).await.map(|_| ())
}

/// Ends a warm-up, if it exists.
pub(crate) async fn remove_warmup(masters: &MasterGroup, name: String) -> Result<(), CallError> {
    let request = v1::RemoveWarmupRequest { name };
    let remove = |mut admin: Admin| async move { admin.remove_warmup(request).await };
    match masters.call("end a warm-up", remove).await {
        Err(error) if error.code != Code::NotFound => Err(error),
        _ => Ok(()),
    }
}
