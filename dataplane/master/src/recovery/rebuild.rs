//! Gives an empty data directory tables, and the journal of a quorum of one.

use crate::{
    backup::Manifest,
    chance,
    raft::{
        node_id,
        proposer::now_ns,
        stored::{JOURNAL, SNAPSHOTS, TABLES, remove_dir},
        tables::Tables,
    },
};
use anyhow::ensure;
use forebay_config::MasterConfig;
use forebay_consensus::journal;
use forebay_kv_rocksdb::{Options, RocksKv};
use forebay_meta::{Command, Entry, Meta, Proposal};
use forebay_service::data_dir::DataDir;
use forebay_types::Level;
use std::{
    fs::{self, File},
    io,
    path::PathBuf,
};

/// A directory that exists while tables and journal are incomplete.
const REBUILDING: &str = "rebuilding";

/// Makes the empty data directory of `config` the only master of a cluster whose metadata is lost.
pub fn start_empty(config: &MasterConfig, cluster: &str) -> anyhow::Result<()> {
    let Ok(cluster) = uuid::Uuid::parse_str(cluster.trim()).map(|id| id.to_string()) else {
        anyhow::bail!(
            "'{}' is no ID of a cluster: copy it from forebay.json in the data_dir of a worker",
            cluster.escape_debug()
        );
    };
    let data_dir = DataDir::open(&config.data_dir, "master")?;
    let rebuild = Rebuild::start(config, &data_dir)?;
    rebuild.take_nothing(&cluster, Level::HIGHEST, None)?;
    rebuild.finish(&data_dir, &cluster).map(drop)
}

/// Removes what an interrupted rebuild has left. Fails if the master would then found another cluster.
pub(crate) fn clean_up(config: &MasterConfig) -> anyhow::Result<()> {
    if config.data_dir.join(REBUILDING).exists() {
        let data_dir = DataDir::open(&config.data_dir, "master")?;
        ensure!(
            config.cluster.is_some() || data_dir.id().is_some(),
            "data directory {} is incomplete: run 'forebay restore' or 'forebay recover' again",
            config.data_dir.display()
        );
        abandon(&data_dir)?;
    }
    Ok(())
}

/// Removes what an interrupted rebuild has left in a directory that is open.
pub(super) fn abandon(data_dir: &DataDir) -> io::Result<()> {
    let dir = data_dir.path();
    if dir.join(REBUILDING).exists() && data_dir.id().is_none() {
        remove_dir(&dir.join(JOURNAL))?;
        remove_dir(&dir.join(TABLES))?;
    }
    remove_dir(&dir.join(REBUILDING))
}

#[derive(Clone)]
pub(crate) struct Rebuild {
    config: MasterConfig,
    /// A new one, so that a master which returns with its old disk reaches no member of its quorum.
    node: u64,
}

impl Rebuild {
    pub(crate) fn start(config: &MasterConfig, data_dir: &DataDir) -> anyhow::Result<Rebuild> {
        abandon(data_dir)?;
        ensure!(
            data_dir.id().is_none() && !data_dir.path().join(TABLES).exists(),
            "data directory {} belongs to a master already: give an empty one",
            data_dir.path().display()
        );
        let rebuild = Rebuild {
            config: config.clone(),
            node: node_id::joiner(config.id, chance::draw() as u32),
        };
        fs::create_dir_all(rebuild.files())?;
        File::open(data_dir.path())?.sync_all()?;
        Ok(rebuild)
    }

    /// Where the files of a backup are put, by their own names.
    pub(crate) fn files(&self) -> PathBuf {
        self.config.data_dir.join(REBUILDING).join("files")
    }

    /// Makes the tables of `cluster` from those files. `source` names them for people.
    pub(crate) fn take_backup(
        &self,
        manifest: &Manifest,
        cluster: &str,
        source: String,
    ) -> anyhow::Result<()> {
        let meta = tables(&self.config).adopt(&self.files())?;
        ensure!(
            meta.applied() == manifest.index,
            "it says that it goes up to index {}, its tables to {}: restore another backup",
            manifest.index,
            meta.applied()
        );
        let (said, found) = (&manifest.cluster, meta.cluster()?.unwrap_or_default());
        ensure!(
            *said == found,
            "it says that it is of cluster {said}, its tables of {found}: restore another backup"
        );
        meta.set_cluster(cluster)?;
        start_quorum(&self.config, self.node, &meta, Some(source))
    }

    /// Makes tables without files, to which the command `then` is applied.
    pub(super) fn take_nothing(
        &self,
        cluster: &str,
        level: Level,
        then: Option<Command>,
    ) -> anyhow::Result<()> {
        let (meta, cluster) = (tables(&self.config).open()?, cluster.to_owned());
        let commands = [
            Command::InitCluster { cluster },
            Command::RaiseLevel { level },
        ];
        for (index, command) in (1..).zip(commands.into_iter().chain(then)) {
            let proposals = vec![Proposal {
                now_ns: now_ns(),
                request: None,
                command,
            }];
            meta.apply(&[Entry { index, proposals }])?;
        }
        start_quorum(&self.config, self.node, &meta, None)
    }

    /// Makes the directory usable. Returns its node.
    pub(crate) fn finish(&self, data_dir: &DataDir, cluster: &str) -> anyhow::Result<u64> {
        data_dir.bind_id(self.node)?;
        data_dir.bind(cluster)?;
        remove_dir(&data_dir.path().join(REBUILDING))?;
        Ok(self.node)
    }
}

pub(super) fn tables(config: &MasterConfig) -> Tables {
    Tables::new(config.data_dir.join(TABLES), [config.memory.0 / 2; 2])
}

/// Starts an era, and a journal that follows the tables and has `node` as its only member.
pub(super) fn start_quorum(
    config: &MasterConfig,
    node: u64,
    meta: &Meta,
    source: Option<String>,
) -> anyhow::Result<()> {
    let (dir, index) = (
        &config.data_dir,
        meta.record_loss(source, now_ns(), chance::draw())?,
    );
    remove_dir(&dir.join(SNAPSHOTS))?;
    remove_dir(&dir.join(JOURNAL))?;
    let kv = RocksKv::open(&dir.join(JOURNAL), &Options::default())?;
    let own = config.peers.iter().find(|peer| peer.id == config.id);
    let address = own.map_or(&config.listen, |peer| &peer.address);
    journal::begin_behind(&*kv, node, address.to_string().into(), index)?;
    Ok(File::open(dir)?.sync_all()?)
}
