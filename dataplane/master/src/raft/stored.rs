//! What a data directory holds, found out before anything in it changes; and the migration of a journal of version 0.1.

use super::tables::Tables;
use anyhow::{Context, bail};
use forebay_consensus::{
    START_OVER,
    journal::{self, Content},
};
use forebay_kv::Kv;
use forebay_kv_rocksdb::{Options, RocksKv};
use forebay_meta::{Command, Proposal, legacy};
use forebay_service::data_dir::DataDir;
use forebay_types::{Level, Op};
use std::{fs, io, path::Path};

/// The directories of journal and tables in a data directory.
pub(crate) const JOURNAL: &str = "journal";
pub(crate) const TABLES: &str = "meta";
/// That of the snapshots which raft sends and receives.
pub(crate) const SNAPSHOTS: &str = "raft";

/// Removes a directory with all in it, if it exists.
pub(crate) fn remove_dir(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Replaces a small file of a directory atomically, even in a crash.
pub(crate) fn write_durably(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let draft = dir.join(format!("{name}~"));
    fs::write(&draft, text)?;
    fs::File::open(&draft)?.sync_all()?;
    fs::rename(draft, dir.join(name))?;
    fs::File::open(dir)?.sync_all()
}

/// A data directory that this version can open.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stored {
    has_legacy_tables: bool,
    has_legacy_journal: bool,
}

impl Stored {
    /// Fails if the directory is damaged, or if a newer version has written it. Changes no file.
    pub(crate) fn inspect(dir: &Path) -> anyhow::Result<Stored> {
        let shown = dir.display();
        let tables = Tables::inspect(&dir.join(TABLES))?;
        let Some(kv) = RocksKv::inspect(&dir.join(JOURNAL), &Options::default())
            .with_context(|| format!("cannot open the journal in {shown}"))?
        else {
            if tables.applied > 0 {
                bail!("data directory {shown} has lost its journal: {START_OVER}");
            }
            return Ok(Stored::default());
        };
        let place = || format!("cannot open data directory {shown}");
        journal::check(kv.clone(), tables.applied).with_context(place)?;
        let readable = check_entries(&*kv, tables.applied + 1);
        // Legacy tables are empty if their master was killed before their first flush.
        let has_legacy_journal = (tables.is_legacy || readable.is_err()) && is_legacy(&*kv)?;
        if !has_legacy_journal {
            readable.with_context(place)?;
        }
        Ok(Stored {
            has_legacy_tables: tables.is_legacy,
            has_legacy_journal,
        })
    }

    /// Migrates a legacy journal, before the tables are opened and migrate themselves. Each step is atomic,
    /// and is recognized as done by the next start.
    pub(crate) fn migrate(self, data_dir: &DataDir, kv: &dyn Kv) -> anyhow::Result<()> {
        if self.has_legacy_tables || self.has_legacy_journal {
            tracing::info!(dir = %data_dir.path().display(), "migrating the metadata of version 0.1");
            data_dir.require(Level::TRANSLATED)?;
        }
        if self.has_legacy_journal {
            journal::rewrite(kv, legacy::translate)?;
        }
        Ok(())
    }
}

/// The index of the last command that a data directory has, committed or not. Changes no file.
pub(crate) fn last_index(dir: &Path) -> anyhow::Result<u64> {
    let applied = Tables::inspect(&dir.join(TABLES))?.applied;
    let Some(kv) = RocksKv::inspect(&dir.join(JOURNAL), &Options::default())? else {
        return Ok(applied);
    };
    let last = commands(&*kv, applied + 1).last().transpose()?;
    Ok(last.map_or(applied, |(index, _)| index))
}

/// A file or directory whose mode keeps others from reading it, and is only in the metadata.
#[derive(Debug)]
pub enum PrivateFile {
    At(Vec<u8>),
    /// The master was killed, and its journal sets such a mode. The next start finds out whether that still counts.
    Possible,
}

/// Changes no file.
pub(crate) fn find_private(dir: &Path) -> anyhow::Result<Option<PrivateFile>> {
    let tables = Tables::inspect(&dir.join(TABLES))?;
    let Some(kv) = RocksKv::inspect(&dir.join(JOURNAL), &Options::default())? else {
        return Ok(None);
    };
    // Version 0.1 kept no modes for the files of under stores.
    if Stored::inspect(dir)?.has_legacy_journal || tables.is_legacy {
        return Ok(None);
    }
    if tables.applied > 0
        && let Some(path) = Tables::read(&dir.join(TABLES))?.find_private()?
    {
        return Ok(Some(PrivateFile::At(path)));
    }
    for command in commands(&*kv, tables.applied + 1) {
        for Proposal { command, .. } in Proposal::decode_all(&command?.1)? {
            let mode = match command {
                Command::Op(op) | Command::Made { op, .. } | Command::Ahead { op, .. } => {
                    match op {
                        Op::Publish { access, .. } | Op::Mkdir { access, .. } => Some(access.mode),
                        Op::SetAttr { set, .. } => set.mode,
                        _ => None,
                    }
                }
                Command::ChangedAccess { set, .. } => set.mode,
                _ => None,
            };
            if mode.is_some_and(|mode| mode & 0o044 != 0o044) {
                return Ok(Some(PrivateFile::Possible));
            }
        }
    }
    Ok(None)
}

/// The commands from `first` on, with their indexes.
pub(crate) fn commands(
    kv: &dyn Kv,
    first: u64,
) -> impl Iterator<Item = anyhow::Result<(u64, bytes::Bytes)>> {
    journal::records(kv, first).filter_map(|record| match record {
        Ok(record) => match record.content {
            Content::Command(bytes) => Some(Ok((record.index, bytes))),
            Content::Empty | Content::Membership(_) => None,
        },
        Err(error) => Some(Err(error.into())),
    })
}

/// Fails unless this version can apply the entries from `first` on. A newer version raises the feature level before it
/// writes anything else that is unknown here, so an unreadable entry before that is damaged.
pub(crate) fn check_entries(kv: &dyn Kv, first: u64) -> anyhow::Result<()> {
    for command in commands(kv, first) {
        let (index, bytes) = command?;
        let proposals = Proposal::decode_all(&bytes).with_context(|| damaged(index))?;
        for Proposal { command, .. } in proposals {
            if let Command::RaiseLevel { level } = command
                && level > Level::HIGHEST
            {
                bail!(
                    "its cluster has feature level {level}, set by a newer Forebay (this one knows {}): use that version",
                    Level::HIGHEST
                );
            }
        }
    }
    Ok(())
}

pub(crate) fn damaged(index: u64) -> String {
    format!("journal entry {index} is damaged: restore the master's data directory; {START_OVER}")
}

/// Whether all entries can be those of a legacy journal.
pub(crate) fn is_legacy(kv: &dyn Kv) -> anyhow::Result<bool> {
    for command in commands(kv, 0) {
        if legacy::translate(&command?.1).is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}
