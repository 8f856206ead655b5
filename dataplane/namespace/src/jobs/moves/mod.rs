//! Moves files between the two stores of a mount, by its policy (`docs/internals/writing.md`).
//!
//! [`plan`] decides about an object, [`mover`] acts, and [`runs`] repeats that for a whole store. The journal has a record
//! of each copy, so a new leader lists the store and skips what is done.

mod mover;
mod plan;
mod removal;
mod route;
mod runs;

use super::{
    Context,
    copy::{ABANDONED, PATIENCE},
    refresh::refresh,
    table::{Job, Kind, Spec},
};
use crate::error::{Error, Result};
use forebay_meta::Command;
use forebay_proto::v1::{MoveRequest, MoveResponse, MoveStatus};
use forebay_types::{
    Code, MountId, MountSpec, MovePolicy, Side, mount_option::MOVE_PREFIX, policy::is_within,
};
use parking_lot::Mutex;
use removal::Removal;
use route::{BATCH, Route};
use runs::Runs;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How often the mount table is read.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long records outlive the secondary store, for programs that have opened a file for writing before its move.
const RECORDS_KEPT: Duration = Duration::from_hours(24);
/// How long a request to remove a secondary store waits for its check, …
const REMOVAL_PATIENCE: Duration = Duration::from_secs(3);
/// … and how long the check goes on, or counts, without another one.
const REMOVAL_LEASE: Duration = Duration::from_mins(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct Moves {
    context: Context,

    /// By mount, and whether it is about dry runs.
    slots: Arc<Mutex<BTreeMap<(MountId, bool), Slot>>>,
}

#[derive(Clone, Default)]
struct Slot {
    /// How often a run was started on request.
    starts: u64,
    status: Arc<Mutex<MoveStatus>>,
}

impl Moves {
    pub fn new(context: Context) -> Moves {
        Moves {
            context,
            slots: Arc::default(),
        }
    }

    fn route<'a>(&'a self, mount: MountId, policy: &'a MovePolicy) -> Route<'a> {
        Route {
            context: &self.context,
            linked: HashSet::new(),
            mount,
            policy,
        }
    }

    /// Gives every mount with a policy a job. Never ends.
    pub async fn run(self) {
        let started = Instant::now();
        let mut had_secondary = BTreeMap::new();
        loop {
            self.sweep();
            had_secondary.retain(|_, seen: &mut Instant| seen.elapsed() < RECORDS_KEPT);
            for (mount, row) in self.context.mounts.rows() {
                if row.spec.secondary().is_some() {
                    had_secondary.insert(mount, Instant::now());
                } else if started.elapsed() >= RECORDS_KEPT && !had_secondary.contains_key(&mount) {
                    match self.forget_some(mount).await {
                        Ok(true) => {}
                        // Looked at again after the same time.
                        Ok(false) | Err(_) => had_secondary.extend([(mount, Instant::now())]),
                    }
                }
            }
            sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Makes the jobs agree with the mount table.
    pub fn sweep(&self) {
        let mut rows = self.context.mounts.rows();
        rows.retain(|(mount, row)| self.ensure(*mount, &row.spec, false, false).is_some());
        let is_wanted = |name: &str| rows.iter().any(|(mount, _)| mount.to_string() == name);
        self.context
            .jobs
            .retain(Kind::Move, |spec| is_wanted(&spec.name));
        self.slots
            .lock()
            .retain(|(mount, _), _| is_wanted(&mount.to_string()));
    }

    /// Deletes some records of a mount; returns whether it had any.
    async fn forget_some(&self, mount: MountId) -> Result<bool> {
        let rows = self
            .context
            .namespace
            .meta()
            .relocations(mount, b"", BATCH)?;
        if rows.is_empty() {
            return Ok(false);
        }
        let keys = rows.into_iter().map(|(key, _)| key).collect();
        self.context
            .journal
            .propose(Command::ForgetRelocations { mount, keys })
            .await?;
        Ok(true)
    }

    /// The job of a mount, if it has a policy. `restart`: in place of the present one.
    fn ensure(
        &self,
        mount: MountId,
        spec: &MountSpec,
        is_dry: bool,
        restart: bool,
    ) -> Option<(Arc<Job>, Slot)> {
        let secondary = spec.secondary()?;
        let mut policy = MovePolicy::of(spec).ok()??;
        // A restored policy may have been withdrawn or reversed since.
        let era = self.context.namespace.meta().era().ok()?;
        let is_restored = era.is_some_and(|era| era.may_lack_names(mount));
        policy.delete_source_after.take_if(|_| is_restored);
        let mut slots = self.slots.lock();
        let slot = slots.entry((mount, is_dry)).or_default();
        slot.starts += u64::from(restart);
        let options: Vec<_> = spec
            .options
            .iter()
            .filter(|(key, _)| key.starts_with(MOVE_PREFIX))
            .collect();
        let job = Spec {
            kind: if is_dry { Kind::Survey } else { Kind::Move },
            name: mount.to_string(),
            revision: format!("{} {secondary} {options:?} {is_restored}", slot.starts),
            subject: spec.path.clone().into(),
            // With a lease, a cancelled job is not started again at once.
            lease: Some(ABANDONED),
        };
        let job = self.context.jobs.ensure(job, || {
            let status = &mut *slot.status.lock();
            (status.to, status.is_running) = (policy.to.to_string(), !is_dry);
            Runs {
                moves: self.clone(),
                mount,
                policy,
                status: slot.status.clone(),
                is_requested: restart,
                is_dry,
            }
        });
        Some((job, slot.clone()))
    }

    /// `None`: the mount has no policy.
    pub fn status(&self, mount: MountId) -> Option<MoveStatus> {
        let mut status = self
            .slots
            .lock()
            .get(&(mount, false))?
            .status
            .lock()
            .clone();
        let job = self.context.jobs.get(Kind::Move, &mount.to_string());
        status.is_running &= job.is_some_and(|job| !job.has_ended());
        Some(status)
    }

    pub async fn request(&self, request: MoveRequest) -> Result<MoveResponse> {
        let around = self
            .context
            .mounts
            .rows()
            .into_iter()
            .filter(|(_, row)| is_within(&request.path, row.spec.path.as_bytes()));
        let nearest = around.max_by_key(|(_, row)| row.spec.path.len());
        let found = nearest
            .and_then(|(mount, row)| self.ensure(mount, &row.spec, request.dry_run, request.start));
        let (job, slot) = found.ok_or_else(|| {
            let text = "its mount moves nothing: set secondary and move_to, or use 'forebay fs mv'";
            Error::new(Code::InvalidArgument, text).context(String::from_utf8_lossy(&request.path))
        })?;
        // The answer has its error.
        let _ = job.outcome(PATIENCE).await;
        let job = Some(job.to_wire());
        Ok(MoveResponse {
            job,
            status: Some(slot.status.lock().clone()),
        })
    }

    /// Fails with `NotEmpty` until a full listing has found nothing that only the secondary store has.
    pub async fn require_moved(&self, mount: MountId, old: &MountSpec) -> Result<()> {
        if MovePolicy::deletes_from(old) == Some(Side::Primary) {
            let text = "files are still being tiered to the secondary store: keep it, and move them to primary first";
            return Err(Error::new(Code::NotEmpty, text));
        }
        let name = format!("removal {mount}");
        let spec = Spec {
            kind: Kind::Survey,
            name: name.clone(),
            revision: format!("{:?}", old.options),
            subject: old.path.clone().into(),
            lease: Some(REMOVAL_LEASE),
        };
        let job = self.context.jobs.ensure(spec, || Removal {
            moves: self.clone(),
            mount,
        });
        let outcome = job.outcome(REMOVAL_PATIENCE).await;
        if outcome == Ok(false) {
            let text = "the primary store is being checked for all files of the secondary one: try again in a minute";
            return Err(Error::new(Code::NotEmpty, text));
        }
        self.context
            .jobs
            .retain(Kind::Survey, |spec| spec.name != name);
        outcome.map(drop)
    }

    /// Shows the names of a store that a mount has gained, whatever its sync interval.
    pub async fn show_both(self, path: String) {
        let namespace = &self.context.namespace;
        let compared =
            async { refresh(namespace, namespace.resolve(path.as_bytes()).await?, true).await };
        if let Err(error) = compared.await {
            tracing::warn!(%error, path, "the files of a second store show after the sync interval");
        }
    }
}
