//! A Ceph cluster of one monitor and one OSD, with gateways for S3.

use super::server::{Server, run};
use forebay_testkit::port;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

/// Its daemons end with it: the OSD first, since it needs the monitor.
pub(crate) struct Cluster {
    _osd: Server,
    _monitor: Server,
    config: PathBuf,
    _data: TempDir,
}

impl Cluster {
    pub(crate) fn start() -> anyhow::Result<Cluster> {
        let data = TempDir::new()?;
        let config = configure(data.path())?;
        let map = data.path().join("map");
        // The monitor admits an OSD only if its map has a place for it.
        run(Command::new("osdmaptool")
            .args(["--createsimple", "1"])
            .arg(&map))?;
        run(Command::new("ceph-mon")
            .args(["-d", "-i", "a", "--mkfs", "--osdmap"])
            .arg(&map)
            .env("CEPH_CONF", &config))?;
        let monitor = Server::start("ceph-mon", "is new leader", |command, _, _| {
            command.args(["-d", "-i", "a"]).env("CEPH_CONF", &config);
        })?;
        run(Command::new("ceph-osd")
            .args(["-d", "-i", "0", "--mkfs"])
            .env("CEPH_CONF", &config))?;
        let osd = Server::start("ceph-osd", "booting -> active", |command, _, _| {
            command.args(["-d", "-i", "0"]).env("CEPH_CONF", &config);
        })?;
        Ok(Cluster {
            _osd: osd,
            _monitor: monitor,
            config,
            _data: data,
        })
    }

    /// Starts a gateway and creates a user with these keys.
    pub(crate) fn gateway(&self, access: &str, secret: &str) -> anyhow::Result<Server> {
        run(Command::new("radosgw-admin")
            .args(["user", "create", "--uid=test", "--display-name=test"])
            .args(["--access-key", access, "--secret-key", secret])
            .env("CEPH_CONF", &self.config))?;
        let listens = "frontend listening on";
        Server::start("radosgw", listens, |command, address, _| {
            command
                // From this level on, it says that it listens.
                .args(["-d", "--debug-rgw=4"])
                .arg("--rgw-trust-forwarded-https=true")
                .arg(format!("--rgw-frontends=beast endpoint={address}"))
                .env("CEPH_CONF", &self.config);
        })
    }
}

/// Writes the configuration of a cluster that keeps its data below `data`, and objects in memory.
fn configure(data: &Path) -> anyhow::Result<PathBuf> {
    let (monitor, osd) = (data.join("monitor"), data.join("osd"));
    fs::create_dir(&monitor)?;
    fs::create_dir(&osd)?;
    let (address, monitor, osd) = (port::reserve()?, monitor.display(), osd.display());
    // Without `paxos propose interval`, each of many changes to the cluster's maps takes a second.
    let text = format!(
        "[global]
        fsid = 00000000-0000-4000-8000-000000000000
        mon host = v2:{address}
        mon data = {monitor}
        mon cluster log to file = false
        osd data = {osd}
        osd objectstore = memstore
        osd pool default size = 1
        osd pool default pg num = 1
        auth cluster required = none
        auth service required = none
        auth client required = none
        ms mon client mode = crc
        admin socket =
        paxos propose interval = 0.01\n"
    );
    let file = data.join("ceph.conf");
    fs::write(&file, text)?;
    Ok(file)
}
