//! The state machine: applies entries of the journal, one batch to the store each.

use crate::{
    apply::{
        self,
        txn::{ApplyState, Txn},
    },
    command::Entry,
    error::{Error, Result},
    name_hints::NameHints,
    outcome::Outcome,
    table::{
        counters::Counters,
        inode::{InodeCache, InodeRow},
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
use forebay_types::{MountAccess, MountId};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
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
    /// Locked by apply.
    applying: Mutex<Applying>,
    // Copies for reads, set after each commit.
    pub(crate) mounts: RwLock<Arc<Mounts>>,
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

impl Meta {
    /// Opens the state in `kv`, and creates the root in an empty store. `cache_bytes` limits the memory for
    /// inodes and names.
    pub fn open(kv: Arc<dyn Kv>, cache_bytes: u64) -> Result<Meta> {
        match kv.get(&schema::format_stamp())? {
            None => make_root(&*kv)?,
            Some(bytes) => {
                let found = schema::decode(&bytes, "format stamp")?;
                if found > schema::FORMAT {
                    return Err(Error::Newer {
                        found,
                        known: schema::FORMAT,
                    });
                }
            }
        }
        // With this division there are hints for ten times as many inodes as rows in memory.
        let cache = InodeCache::new(cache_bytes / 4 * 3);
        let hints = NameHints::new(cache_bytes / 4);
        let counters = Counters::load(&*kv)?;
        let problems = problem::load_totals(&*kv)?;
        let state = ApplyState {
            counters,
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
            kv,
            cache,
            hints,
            usages,
            mounts: RwLock::default(),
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
        self.policy.write().clone_from(&state.policy);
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
    batch.put(schema::format_stamp(), schema::encode(&schema::FORMAT));
    batch.put(
        schema::inode(counters.root),
        schema::encode(&InodeRow::directory(None, 0, None)),
    );
    counters.put(&mut batch);
    Ok(kv.write(&batch, Durability::Volatile)?)
}
