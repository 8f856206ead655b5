//! Write leases: which volumes have unpublished files in a directory (`docs/internals/writing.md`).
//!
//! A volume gets a lease with the key of a file, and reports once a second what it still needs. Leases are not in the
//! journal.

mod table;

use super::key_locks::{KeyGuard, KeyLocks, Subtree};
use crate::{
    error::{Error, Result},
    start::Start,
};
use forebay_meta::Meta;
use forebay_proto::v1::{HoldRequest, HoldResponse, LeaseRequest, RecallState};
use forebay_service::Shutdown;
use forebay_types::{Code, Ino, MountId};
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use table::Table;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until, timeout},
};

/// How long a report waits for recalls.
const POLL: Duration = Duration::from_secs(1);
/// A holder is lost after this time without a call.
const SILENCE: Duration = Duration::from_secs(3);
/// How long a call waits for uploads before its client has to repeat it.
const PATIENCE: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(250);
/// Most directories with leases, and most holders.
const MAX_LEASES: usize = 100_000;

pub struct Leases {
    meta: Arc<Meta>,
    table: Mutex<Table>,
    /// A holder has answered, or was lost.
    answered: Notify,
    /// Directories in which no lease is granted.
    closed: Arc<KeyLocks>,
    /// A holder cannot answer a recall while an overlapping one keeps its files waiting.
    order: Arc<KeyLocks>,
    has_predecessor: bool,
    /// Holders need [`SILENCE`] from then on to find this leader.
    started: Instant,
    shutdown: Shutdown,
}

/// A recall, which ends when this is dropped.
struct Asked {
    leases: Arc<Leases>,
    id: u64,
    holders: BTreeSet<u64>,
}

/// Nobody uploads to the directories while this lives.
pub(crate) struct Recalled {
    _asked: Vec<Asked>,
    closed: Vec<KeyGuard>,
    _order: KeyGuard,
}

/// The directories that an operation takes away.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Taken {
    pub(crate) moved: Option<Ino>,
    pub(crate) removed: Option<Ino>,
}

fn waiting() -> Error {
    Error::new(
        Code::Renaming,
        "other nodes are still saving files of the directory",
    )
}

impl Leases {
    pub(super) fn start(start: &Start) -> Arc<Leases> {
        let now_ns = start.journal.now_ns();
        // So that no answer to a recall of an earlier leader counts.
        let table = Table {
            last_recall: now_ns as u64,
            ..Table::default()
        };
        let leases = Arc::new(Leases {
            meta: start.meta.clone(),
            table: Mutex::new(table),
            answered: Notify::new(),
            closed: Arc::default(),
            order: Arc::default(),
            started: Instant::now(),
            has_predecessor: start.has_predecessor,
            shutdown: start.shutdown.clone(),
        });
        let swept = leases.clone();
        start.shutdown.spawn(async move {
            loop {
                sleep(TICK).await;
                swept.expire(&mut swept.table.lock());
            }
        });
        leases
    }

    fn expire(&self, table: &mut Table) {
        let silent = table
            .holders
            .iter()
            .filter(|(_, holder)| holder.seen.elapsed() > SILENCE);
        for id in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
            table.release(id, |_, _| true);
            table.holders.remove(&id);
            self.answered.notify_waiters();
        }
    }

    /// `None`: it is no directory of a writable store.
    fn subtree(&self, dir: Ino) -> Option<Subtree> {
        let state = self.meta.dir_state(dir).ok()??;
        self.meta
            .mount(state.mount?)?
            .spec
            .is_writable()
            .then_some((state.mount?, state.prefix.to_vec()))
    }

    fn has_dirty_files(&self, mount: MountId) -> bool {
        self.meta
            .mount(mount)
            .is_some_and(|mount| mount.spec.has_dirty_files())
    }

    /// Returns whether the directory needs a lease.
    fn try_grant(&self, table: &mut Table, request: LeaseRequest, dir: Ino) -> Result<bool> {
        let Some((mount, prefix)) = self.subtree(dir) else {
            return Ok(false);
        };
        // No directory below has this prefix.
        if self
            .closed
            .is_locked(&[(mount, [&prefix[..], b"/"].concat())])
        {
            return Err(waiting());
        }
        if table.dirs.len().max(table.holders.len()) >= MAX_LEASES
            && !table
                .dirs
                .get(&dir)
                .is_some_and(|all| all.contains(&request.holder))
        {
            return Err(Error::new(
                Code::Busy,
                format!(
                    "files are being written in {MAX_LEASES} directories: wait for their uploads"
                ),
            ));
        }
        table.grant(request.holder, dir, request.serial, Instant::now());
        Ok(true)
    }

    /// To be called before the key of a file in the directory is read. `Renaming`: that is about to change.
    pub fn grant(&self, request: LeaseRequest, dir: Ino) -> Result<()> {
        self.try_grant(&mut self.table.lock(), request, dir)?;
        // The call may have waited for its removal.
        self.meta
            .path(dir)?
            .map(drop)
            .ok_or_else(|| Error::new(Code::NotFound, "the directory was removed"))
    }

    pub(crate) fn is_held(&self, dir: Ino) -> bool {
        self.table.lock().dirs.contains_key(&dir)
    }

    /// Whether a directory has unpublished files, or can get dirty ones at any time.
    pub(crate) fn may_have_files(&self, dir: Ino) -> bool {
        self.is_held(dir)
            || self
                .subtree(dir)
                .is_some_and(|(mount, _)| self.has_dirty_files(mount))
    }

    /// Takes the report of a holder.
    pub async fn hold(&self, report: HoldRequest) -> HoldResponse {
        let HoldRequest { holder, serial, .. } = report;
        let (dirs, mut has_lapsed): (BTreeSet<_>, _) =
            (report.dirs.into_iter().map(Ino).collect(), false);
        let known: BTreeSet<_> = report.recalls.iter().map(|state| state.id).collect();
        let recalled = {
            let table = &mut *self.table.lock();
            table.release(holder, |dir, last| last <= serial && !dirs.contains(&dir));
            for dir in dirs {
                if !table
                    .dirs
                    .get(&dir)
                    .is_some_and(|all| all.contains(&holder))
                {
                    has_lapsed |=
                        self.try_grant(table, LeaseRequest { holder, serial }, dir) == Ok(true);
                }
            }
            let holder = table.meet(holder, Instant::now());
            for answer in report.recalls.into_iter().filter(|state| state.is_answered) {
                if let Some((_, state)) = holder.recalls.get_mut(&answer.id) {
                    *state = answer;
                    self.answered.notify_waiters();
                }
            }
            holder
                .recalls
                .keys()
                .eq(&known)
                .then(|| holder.recalled.clone().notified_owned())
        };
        if let Some(recalled) = recalled.filter(|_| !has_lapsed) {
            let _ = timeout(POLL, recalled).await;
        }
        let table = self.table.lock();
        let recalls = table
            .holders
            .get(&holder)
            .into_iter()
            .flat_map(|holder| holder.recalls.values());
        HoldResponse {
            recalls: recalls.map(|(recall, _)| recall.clone()).collect(),
            has_lapsed,
        }
    }

    fn ask(self: &Arc<Self>, dirs: &[Ino], except: u64) -> Asked {
        let (id, holders) = self.table.lock().recall(dirs, except);
        Asked {
            leases: self.clone(),
            id,
            holders,
        }
    }

    /// Has all holders stop publishing below the directories. `caller` has made sure that it writes nothing in the one that is
    /// removed. To be called before keys are locked.
    /// `Renaming`: that takes longer. `NotEmpty`: a program writes in the one that is removed.
    pub(super) async fn recall(self: &Arc<Self>, taken: Taken, caller: u64) -> Result<Recalled> {
        let find = || [taken.moved, taken.removed].map(|dir| self.subtree(dir?));
        let found = find();
        let subtrees: Vec<_> = found.iter().flatten().cloned().collect();
        if self.has_predecessor
            && subtrees
                .iter()
                .any(|(mount, _)| self.has_dirty_files(*mount))
        {
            sleep_until(self.started + SILENCE).await;
        }
        let closed = self.closed.block(subtrees.clone());
        let recalled = timeout(PATIENCE, async {
            let order = self.order.lock(subtrees.clone()).await;
            let mut all = Vec::new();
            if find() != found {
                return Err(waiting());
            }
            for subtree in &subtrees {
                let mut dirs: Vec<_> = self.table.lock().dirs.keys().copied().collect();
                dirs.retain(|dir| {
                    self.subtree(*dir).is_some_and(|(mount, prefix)| {
                        mount == subtree.0 && prefix.starts_with(&subtree.1)
                    })
                });
                let is_removed = found[1].as_ref() == Some(subtree);
                let asked = self.ask(&dirs, if is_removed { caller } else { 0 });
                for answer in asked.answers().await {
                    if answer.is_writing && is_removed {
                        return Err(Error::new(
                            Code::NotEmpty,
                            "a program is writing a file in the directory: try again when it has closed it",
                        ));
                    }
                }
                all.push(asked);
            }
            Ok((all, order))
        });
        let Ok(recalled) = recalled.await else {
            // Until the call is repeated, or new files would keep it waiting for ever.
            self.shutdown.spawn(async move {
                sleep(POLL).await;
                drop(closed);
            });
            return Err(waiting());
        };
        recalled.map(|(asked, order)| Recalled {
            _asked: asked,
            closed: vec![closed],
            _order: order,
        })
    }

    /// Grants no lease in further subtrees while a recall lasts.
    pub(super) fn close_also(&self, recalled: &mut Recalled, subtrees: Vec<Subtree>) {
        recalled.closed.push(self.closed.block(subtrees));
    }
}

impl Asked {
    /// Waits until each holder has answered, or is lost.
    async fn answers(&self) -> Vec<RecallState> {
        loop {
            let answered = self.leases.answered.notified();
            {
                let table = self.leases.table.lock();
                let states = self
                    .holders
                    .iter()
                    .filter_map(|id| Some(&table.holders.get(id)?.recalls.get(&self.id)?.1));
                if states.clone().all(|state| state.is_answered) {
                    return states.copied().collect();
                }
            }
            answered.await;
        }
    }
}

impl Drop for Asked {
    fn drop(&mut self) {
        let mut table = self.leases.table.lock();
        for id in &self.holders {
            if let Some(holder) = table.holders.get_mut(id) {
                holder.recalls.remove(&self.id);
                holder.recalled.notify_waiters();
            }
        }
    }
}
