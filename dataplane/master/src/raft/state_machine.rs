//! The state machine that raft applies the journal to: the metadata, whose changes are published to subscribers.

use super::{
    stored,
    tables::Tables,
    watch::{Change, Hub},
};
use forebay_consensus::{ApplyError, Fatal, StateMachine};
use forebay_meta::{Command, Entry, Invalidated, Meta, OutboxStep, Outcome, Proposal};
use forebay_namespace::ports::Observer;
use forebay_service::data_dir::DataDir;
use forebay_types::{Op, error::chain};
use parking_lot::{Mutex, RwLock};
use std::{
    path::Path,
    sync::{Arc, Weak},
};

/// The outcomes of the commands of an entry.
pub(crate) type Outcomes = Vec<Outcome>;

pub(crate) struct Machine {
    /// Replaced when a snapshot is installed.
    meta: RwLock<Arc<Meta>>,
    tables: Tables,
    hub: Arc<Hub>,
    observer: RwLock<Option<Weak<dyn Observer>>>,
    /// Does not keep the directory locked.
    data_dir: Weak<DataDir>,
    /// The last index that is on disk.
    flushed: Mutex<u64>,
}

impl Machine {
    /// Opens the state in `tables`.
    pub(crate) fn open(
        tables: Tables,
        hub: Arc<Hub>,
        data_dir: &Arc<DataDir>,
    ) -> anyhow::Result<Machine> {
        let meta = tables.open()?;
        let machine = Machine {
            flushed: Mutex::new(meta.applied()),
            meta: RwLock::new(meta),
            tables,
            hub,
            observer: RwLock::default(),
            data_dir: Arc::downgrade(data_dir),
        };
        machine.record_level();
        machine.hub.publish_all(machine.applied());
        Ok(machine)
    }

    /// Makes older versions refuse the data directory before they open its databases, and reports the level to clients.
    fn record_level(&self) {
        self.hub.set_level(self.meta().level());
        if let Some(data_dir) = self.data_dir.upgrade()
            && let Err(error) = data_dir.require(self.meta().level())
        {
            // The tables have the level, too, and the next command tries again.
            tracing::debug!(%error, "cannot record the feature level");
        }
    }

    /// Replaces the observer.
    pub(crate) fn observe(&self, observer: Weak<dyn Observer>) {
        *self.observer.write() = Some(observer);
    }

    pub(crate) fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    /// The current state. A snapshot replaces it, but never on a leader.
    pub(crate) fn meta(&self) -> Arc<Meta> {
        self.meta.read().clone()
    }
}

impl StateMachine for Machine {
    type Outcome = Outcomes;

    fn applied(&self) -> u64 {
        self.meta().applied()
    }

    fn apply(&self, index: u64, commands: &[u8]) -> Result<Outcomes, ApplyError> {
        let mut outcomes = self.apply_run(index, &[commands])?;
        Ok(outcomes.pop().unwrap_or_default())
    }

    fn apply_run(&self, first: u64, run: &[&[u8]]) -> Result<Vec<Outcomes>, ApplyError> {
        let entries = (first..).zip(run).map(|(index, bytes)| read(index, bytes));
        let entries = entries.collect::<Result<Vec<_>, _>>()?;
        let outcomes = self.meta().apply(&entries).map_err(|error| {
            if is_full(&error) {
                // Entries may have been applied before the disk was full, and were not published.
                self.hub.publish_all(self.applied());
            }
            failed(first, error)
        })?;
        for (entry, outcomes) in entries.iter().zip(&outcomes) {
            let commands = entry.proposals.iter().zip(outcomes);
            let changes = commands.map(|(proposal, Outcome { invalidated, .. })| Change {
                invalidated,
                author: proposal.request.map(|request| request.session),
                is_known: is_known(proposal, invalidated),
                is_upload: is_upload(&proposal.command),
            });
            self.hub.publish(entry.index, changes);
        }
        if let Some(observer) = self.observer.read().as_ref().and_then(Weak::upgrade) {
            let meta = self.meta();
            for proposal in entries.iter().flat_map(|entry| &entry.proposals) {
                observer.applied(&meta, &proposal.command);
            }
        }
        self.record_level();
        Ok(outcomes)
    }

    fn skip(&self, index: u64) -> Result<(), ApplyError> {
        self.meta().skip(index).map_err(|e| failed(index, e))
    }

    fn flush(&self) -> Result<u64, Fatal> {
        let mut flushed = self.flushed.lock();
        match self.meta().flush() {
            Ok(index) => *flushed = index,
            Err(error) if is_full(&error) => {
                tracing::error!(%error, "the disk of the metadata is full: the journal keeps growing");
            }
            Err(error) => {
                let what =
                    "cannot flush the metadata: check the disk of the master's data directory";
                return Err(Fatal::caused(what, error));
            }
        }
        Ok(*flushed)
    }

    fn checkpoint(&self, dir: &Path) -> Result<u64, Fatal> {
        let made = self.meta().checkpoint(dir);
        made.map_err(|e| Fatal::caused(format!("cannot make a checkpoint in {}", dir.display()), e))
    }

    fn install(&self, dir: &Path) -> Result<(), Fatal> {
        let installed = self.tables.install(dir);
        let meta = installed.map_err(|e| Fatal::caused("cannot install a snapshot", e))?;
        *self.flushed.lock() = meta.applied();
        *self.meta.write() = meta;
        self.record_level();
        self.hub.publish_all(self.applied());
        Ok(())
    }
}

/// Whether a client has published a file, and that has changed nothing but its name and directory. The client invalidates
/// those by itself.
fn is_known(proposal: &Proposal, invalidated: &Invalidated) -> bool {
    let (Command::Op(op) | Command::Ahead { op, .. }) = &proposal.command else {
        return false;
    };
    let Op::Publish { parent, name, .. } = op else {
        return false;
    };
    !invalidated.all
        && invalidated.inodes.iter().all(|ino| ino == parent)
        && invalidated
            .entries
            .iter()
            .all(|(dir, entry)| (dir, entry) == (parent, name))
}

fn is_upload(command: &Command) -> bool {
    matches!(command, Command::Outbox { step, .. } if matches!(step, OutboxStep::Stored(_)))
}

fn is_full(error: &forebay_meta::Error) -> bool {
    matches!(
        error,
        forebay_meta::Error::Store(forebay_kv::Error::NoSpace(_))
    )
}

/// An unreadable entry is fatal: skipping it would make this replica differ from all others.
fn read(index: u64, bytes: &[u8]) -> Result<Entry, Fatal> {
    let proposals = Proposal::decode_all(bytes)
        .map_err(|error| Fatal::caused(stored::damaged(index), error))?;
    Ok(Entry { index, proposals })
}

fn failed(index: u64, error: forebay_meta::Error) -> ApplyError {
    if is_full(&error) {
        return ApplyError::NoSpace(chain(&error));
    }
    if matches!(error, forebay_meta::Error::Newer { .. }) {
        return Fatal::caused("the cluster has raised its feature level", error).into();
    }
    let fatal = Fatal {
        message: format!(
            "cannot apply the journal from entry {index} on: check the disk of the master's data directory"
        ),
        source: Some(Box::new(error)),
    };
    fatal.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_cannot_be_read_is_fatal() {
        let dir = tempfile::tempdir().unwrap();
        let tables = Tables::new(dir.path().join("meta"), [8 << 20, 1 << 20]);
        let data_dir = Arc::new(DataDir::open(dir.path(), "master").unwrap());
        let machine = Machine::open(tables, Arc::new(Hub::new()), &data_dir).unwrap();
        let error = machine.apply(1, b"\xff\xff\xff").unwrap_err();
        assert!(error.to_string().contains("entry 1"), "{error}");
        assert_eq!(machine.applied(), 0);
    }
}
