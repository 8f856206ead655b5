//! Makes the only master that still has metadata a quorum by itself. That happens at its next start, and only on request,
//! because it may lack the last changes.

use super::{
    rebuild::{start_quorum, tables},
    restored::record_owner,
};
use crate::raft::stored::{JOURNAL, commands, damaged, write_durably};
use anyhow::Context as _;
use forebay_config::MasterConfig;
use forebay_kv_rocksdb::{Options, RocksKv};
use forebay_meta::{Entry, Meta, Proposal};
use forebay_service::data_dir::DataDir;
use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// A file in the data directory that records the request, with the new owner of a restored disk, …
const REQUESTED: &str = "forced";
/// … and its name once the tables have all of the journal.
const APPLIED: &str = "forced-applied";

/// `owner`: the CacheCluster that takes a restored disk over.
pub(crate) fn request(data_dir: &Path, owner: Option<&str>) -> io::Result<()> {
    write_durably(data_dir, REQUESTED, owner.unwrap_or_default())
}

/// Removes a request, if there is one.
pub(super) fn withdraw(data_dir: &Path) -> io::Result<()> {
    let files = [REQUESTED, APPLIED].map(|name| data_dir.join(name));
    files
        .iter()
        .filter(|file| file.exists())
        .try_for_each(fs::remove_file)
}

/// Whether the master of this directory has stopped in order to start again as a quorum of one.
pub fn is_forced(data_dir: &Path) -> bool {
    [REQUESTED, APPLIED]
        .iter()
        .any(|name| data_dir.join(name).exists())
}

/// Carries a request out, if there is one. Can be repeated after a crash.
pub(crate) fn resume(config: &MasterConfig) -> anyhow::Result<()> {
    let dir = &config.data_dir;
    if !is_forced(dir) {
        return Ok(());
    }
    let data_dir = DataDir::open(dir, "master")?;
    let node = data_dir.id().context("its data directory is empty")?;
    let meta = tables(config).open()?;
    if dir.join(REQUESTED).exists() {
        apply_journal(dir, &meta)?;
        fs::rename(dir.join(REQUESTED), dir.join(APPLIED))?;
        File::open(dir)?.sync_all()?;
    }
    match fs::read_to_string(dir.join(APPLIED))?.as_str() {
        "" => {
            let source = format!("master {} alone", config.id);
            start_quorum(config, node, &meta, Some(source))?;
        }
        owner => {
            meta.set_cluster(owner)?;
            let source = format!("the restored disk of master {}", config.id);
            start_quorum(config, node, &meta, Some(source))?;
            data_dir.rebind(Some(owner))?;
            record_owner(dir, owner)?;
        }
    }
    fs::remove_file(dir.join(APPLIED))?;
    Ok(File::open(dir)?.sync_all()?)
}

/// Also the entries that are not known to be committed: the leader may have acknowledged them.
fn apply_journal(dir: &Path, meta: &Meta) -> anyhow::Result<()> {
    let kv = RocksKv::open(&dir.join(JOURNAL), &Options::default())?;
    for command in commands(&*kv, meta.applied() + 1) {
        let (index, bytes) = command?;
        let proposals = Proposal::decode_all(&bytes).with_context(|| damaged(index))?;
        meta.apply(&[Entry { index, proposals }])?;
    }
    meta.flush()?;
    Ok(())
}
