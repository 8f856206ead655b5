//! The state machine: applies entries of the journal, one batch to the store each.

use crate::{
    apply::{
        self,
        txn::{ApplyState, Txn},
    },
    command::Entry,
    error::Result,
    legacy,
    name_hints::NameHints,
    outcome::Outcome,
    table::{
        counters::Counters,
        era::{Era, Loss},
        format,
        inode::{InodeCache, InodeRow},
        lock::LockTable,
        mount::Mounts,
        policy::StoredPolicy,
        problem,
        rename::Renames,
        schema,
        session::Sessions,
        usage::Usages,
    },
};
use forebay_kv::{Durability, Kv};
use forebay_types::{Level, MountAccess, MountId};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

/// Writes are [`Durability::Volatile`], because the journal is the log: [`Meta::flush`] returns up to where it
/// is no longer needed.
pub struct Meta {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) cache: InodeCache,
    pub(crate) hints: NameHints,
    /// Changed by apply only.
    pub(crate) usages: Usages,
    /// As it was when the tables were opened.
    loss: Option<Loss>,
    /// Locked by apply.
    applying: Mutex<Applying>,
    // Copies for reads, set after each commit.
    pub(crate) mounts: RwLock<Arc<Mounts>>,
    /// With the applied index.
    pub(crate) locks: RwLock<(u64, Arc<LockTable>)>,
    pub(crate) policy: RwLock<Option<Arc<StoredPolicy>>>,
    /// The mounts whose options set permissions or owners, which is rare …
    pub(crate) access: RwLock<BTreeMap<MountId, MountAccess>>,
    /// … and whether there is one.
    pub(crate) has_access: AtomicBool,
    /// The background renames, which are rare …
    pub(crate) renames: RwLock<Arc<Renames>>,
    /// … and whether there is one.
    pub(crate) has_renames: AtomicBool,
    /// Counts the beginnings and ends of commits, so it is odd while cached rows may be of two states.
    pub(crate) commits: AtomicU64,
    applied: AtomicU64,
    level: AtomicU32,
    pub(crate) root: AtomicU64,
    pub(crate) inodes: AtomicU64,
    pub(crate) pins: AtomicU64,
    pub(crate) problems: AtomicU64,
}

/// What apply keeps in memory between batches.
struct Applying {
    state: ApplyState,
    sessions: Sessions,
}

/// What [`Meta::inspect`] has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The last applied index.
    pub applied: u64,
    /// They are legacy tables.
    pub is_legacy: bool,
}

impl Meta {
    /// Fails if [`Meta::open`] would, but writes nothing.
    pub fn inspect(kv: Arc<dyn Kv>) -> Result<Inspection> {
        if format::load(&*kv)?.is_none() {
            return Ok(Inspection::default());
        }
        let applied = Counters::load(&*kv)?.applied;
        let is_legacy = legacy::tables::migration(&*kv)?.is_some();
        if !is_legacy {
            Meta::open(kv, 0)?;
        }
        Ok(Inspection { applied, is_legacy })
    }

    /// Opens the state in `kv`: creates the root in an empty store, and migrates legacy tables. `cache_bytes`
    /// limits the memory for inodes and names.
    pub fn open(kv: Arc<dyn Kv>, cache_bytes: u64) -> Result<Meta> {
        let level = format::load(&*kv)?;
        if level.is_none() {
            make_root(&*kv)?;
        } else if let Some(migration) = legacy::tables::migration(&*kv)? {
            kv.write(&migration, Durability::Volatile)?;
            // Tables that still look old after a crash would make today's journal entries look old, too.
            kv.flush()?;
        }
        let level = level.unwrap_or(Level::BASE);
        // With this division there are hints for ten times as many inodes as rows in memory.
        let cache = InodeCache::new(cache_bytes / 4 * 3);
        let hints = NameHints::new(cache_bytes / 4);
        let counters = Counters::load(&*kv)?;
        let problems = problem::load_totals(&*kv)?;
        let state = ApplyState {
            counters,
            level,
            locks: Arc::new(LockTable::load(&*kv)?),
            mounts: Arc::default(),
            policy: StoredPolicy::load(&*kv)?.map(Arc::new),
            problems: Arc::new(problems),
            renames: Arc::new(Renames::load(&*kv)?),
        };
        let usages = Usages::load(&*kv)?;
        let mut txn = Txn::new(&*kv, &cache, &usages, state, Sessions::default());
        apply::mount::load(&mut txn)?;
        let Txn {
            state, sessions, ..
        } = txn;
        let meta = Meta {
            loss: Era::load(&*kv)?.and_then(|era| era.loss),
            kv,
            cache,
            hints,
            usages,
            mounts: RwLock::default(),
            locks: RwLock::default(),
            policy: RwLock::default(),
            access: RwLock::default(),
            has_access: AtomicBool::new(false),
            renames: RwLock::default(),
            has_renames: AtomicBool::new(false),
            applying: Mutex::new(Applying {
                state: state.clone(),
                sessions,
            }),
            commits: AtomicU64::new(0),
            applied: AtomicU64::new(0),
            level: AtomicU32::new(0),
            root: AtomicU64::new(0),
            inodes: AtomicU64::new(0),
            pins: AtomicU64::new(0),
            problems: AtomicU64::new(0),
        };
        meta.publish(&state);
        Ok(meta)
    }

    /// The last applied index.
    pub fn applied(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// The feature level of the cluster.
    pub fn level(&self) -> Level {
        Level(self.level.load(Ordering::Acquire))
    }

    /// Applies consecutive entries of the journal, and returns the outcomes of the commands of each. An entry
    /// that was applied before changes nothing, and its outcomes are empty. Each entry takes effect as a whole
    /// or not at all. After an error the state is that after some earlier entry, and the same entries can be
    /// applied again.
    pub fn apply(&self, entries: &[Entry]) -> Result<Vec<Vec<Outcome>>> {
        let mut applying = self.applying.lock();
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut rest = entries;
        while let Some(first) = rest.first() {
            let small = |entry: &&Entry| entry.proposals.iter().all(|c| c.command.is_small());
            let run = if small(&first) {
                rest.iter().take_while(small).count()
            } else {
                1
            };
            let (now, later) = rest.split_at(run);
            self.commit_together(&mut applying, |txn| {
                for entry in now {
                    outcomes.push(if entry.index <= txn.state.counters.applied {
                        vec![Outcome::default(); entry.proposals.len()]
                    } else {
                        apply::apply(txn, entry)?
                    });
                }
                Ok(())
            })?;
            rest = later;
        }
        Ok(outcomes)
    }

    /// Advances the applied index over an entry without commands.
    pub fn skip(&self, index: u64) -> Result<()> {
        self.commit_together(&mut self.applying.lock(), |txn| {
            let applied = &mut txn.state.counters.applied;
            *applied = index.max(*applied);
            Ok(())
        })
    }

    /// Starts an era in tables that lack changes, before they get a journal and are opened again. That needs no feature
    /// level, because other masters copy the result. `chance` is random. Returns the index that the journal follows.
    pub fn record_loss(&self, source: Option<String>, now_ns: i64, chance: u64) -> Result<u64> {
        self.commit_together(&mut self.applying.lock(), |txn| {
            apply::era::start_after_loss(txn, source, now_ns, chance);
            apply::outbox::follow::forget_all(txn)?;
            apply::relocation::forget_unfinished(txn)
        })?;
        self.flush()
    }

    /// Gives tables without a journal the identity of another cluster. [`Meta::record_loss`] must follow.
    pub fn set_cluster(&self, cluster: &str) -> Result<()> {
        self.commit_together(&mut self.applying.lock(), |txn| {
            txn.batch.put(schema::cluster(), cluster);
            Ok(())
        })
    }

    /// The last loss of the masters' state, even if it was released.
    pub fn loss(&self) -> Option<&Loss> {
        self.loss.as_ref()
    }

    /// Whether a loss has ended all tickets, and no new ones were issued yet.
    pub fn awaits_policy(&self) -> bool {
        self.loss.is_some() && self.policy().is_some_and(|it| it.access.nodes.is_empty())
    }

    /// The present era, if one was ever started.
    pub fn era(&self) -> Result<Option<Era>> {
        Era::load(&*self.kv)
    }

    /// Whether no inode was ever created, and no era started.
    pub fn is_new(&self) -> Result<bool> {
        Ok(self.next_ino()?.0 == Counters::first().next_ino)
    }

    /// Commits the changes of `work` in one batch.
    fn commit_together(
        &self,
        applying: &mut Applying,
        work: impl FnOnce(&mut Txn) -> Result<()>,
    ) -> Result<()> {
        // After an error the sessions must be read again.
        let sessions = std::mem::take(&mut applying.sessions);
        let state = applying.state.clone();
        let mut txn = Txn::new(&*self.kv, &self.cache, &self.usages, state, sessions);
        work(&mut txn)?;
        self.commits.fetch_add(1, Ordering::SeqCst);
        let committed = txn.commit().inspect(|(state, _)| self.publish(state));
        self.commits.fetch_add(1, Ordering::SeqCst);
        (applying.state, applying.sessions) = committed?;
        Ok(())
    }

    /// Makes everything durable that is applied; returns its last index.
    pub fn flush(&self) -> Result<u64> {
        let applied = self.applied();
        self.kv.flush()?;
        Ok(applied)
    }

    /// Writes a consistent copy of the state to the new directory `dir`; returns its applied index. Blocks
    /// [`Meta::apply`] only while it writes what was applied meanwhile.
    pub fn checkpoint(&self, dir: &Path) -> Result<u64> {
        // Nearly all of the data, without blocking apply.
        self.kv.flush()?;
        let applying = self.applying.lock();
        self.kv.checkpoint(dir)?;
        Ok(applying.state.counters.applied)
    }

    fn publish(&self, state: &ApplyState) {
        if !Arc::ptr_eq(&self.mounts.read(), &state.mounts) {
            let rows = state.mounts.rows().iter();
            let access = rows.map(|(id, row)| (*id, row.spec.access()));
            let access = access.filter(|(_, access)| *access != MountAccess::default());
            let access: BTreeMap<_, _> = access.collect();
            self.has_access.store(!access.is_empty(), Ordering::Relaxed);
            *self.access.write() = access;
            *self.mounts.write() = Arc::clone(&state.mounts);
        }
        if !Arc::ptr_eq(&self.renames.read(), &state.renames) {
            *self.renames.write() = Arc::clone(&state.renames);
            self.has_renames
                .store(!state.renames.0.is_empty(), Ordering::Release);
        }
        *self.locks.write() = (state.counters.applied, Arc::clone(&state.locks));
        self.policy.write().clone_from(&state.policy);
        self.level.store(state.level.0, Ordering::Release);
        self.root.store(state.counters.root.0, Ordering::Release);
        self.inodes.store(state.counters.inodes, Ordering::Release);
        self.pins.store(state.counters.pins, Ordering::Release);
        self.problems
            .store(problem::count(&state.problems), Ordering::Release);
        self.applied
            .store(state.counters.applied, Ordering::Release);
    }
}

/// The first rows of an empty store.
fn make_root(kv: &dyn Kv) -> Result<()> {
    let counters = Counters::first();
    let mut batch = forebay_kv::Batch::default();
    format::put(&mut batch, Level::BASE);
    batch.put(
        schema::inode(counters.root),
        schema::encode(&InodeRow::directory(None, 0, None)),
    );
    counters.put(&mut batch);
    Ok(kv.write(&batch, Durability::Volatile)?)
}
