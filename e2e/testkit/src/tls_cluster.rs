//! A master and its workers as processes with certificates, and callers with any certificate.

use crate::{
    port,
    process::{Forebay, Running},
};
use anyhow::Context as _;
use forebay_ca::{Authority, Holder, LIFETIME};
use forebay_rpc::{Certificate, Dialer, Identity, Transport};
use forebay_types::{Address, Principal};
use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Until a daemon serves.
const START: Duration = Duration::from_secs(30);
const CLUSTER: &str = "test";

/// The processes end when this is dropped.
pub struct TlsCluster {
    /// Address of the master.
    pub master: Address,
    /// Address of its metrics.
    pub http: String,
    /// The master first.
    pub processes: Vec<Running>,
    dir: PathBuf,
    authority: Option<Authority>,
}

/// The identity of the worker on a node.
pub fn worker(node: &str) -> Principal {
    Principal::Worker {
        cluster: CLUSTER.to_owned(),
        node: node.to_owned(),
    }
}

impl TlsCluster {
    /// The key for the credentials of mounts.
    pub const SEAL_KEY: [u8; 32] = [7; 32];

    /// Starts a master with its files in `dir`.
    pub fn start(dir: &Path) -> anyhow::Result<TlsCluster> {
        TlsCluster::with(dir, Some(Authority::generate()?))
    }

    /// Starts a master without certificates, for comparison.
    pub fn in_clear_text(dir: &Path) -> anyhow::Result<TlsCluster> {
        TlsCluster::with(dir, None)
    }

    fn with(dir: &Path, authority: Option<Authority>) -> anyhow::Result<TlsCluster> {
        fs::write(dir.join("key"), TlsCluster::SEAL_KEY)?;
        let listen = port::reserve()?.to_string();
        let http = port::reserve()?.to_string();
        let settings = format!("listen = '{listen}'\nhttp = '{http}'");
        let mut cluster = TlsCluster {
            master: Address::Tcp(listen),
            http,
            processes: Vec::new(),
            dir: dir.to_owned(),
            authority,
        };
        let master = Principal::Master {
            cluster: CLUSTER.to_owned(),
            id: 1,
        };
        cluster.spawn("master", "master", master, &settings)?;
        Ok(cluster)
    }

    /// Starts the worker of a node, with the socket `NODE.sock`; returns its address.
    pub fn start_worker(&mut self, node: &str, cache: &str) -> anyhow::Result<Address> {
        let master = &self.master;
        let dir = self.dir.display();
        let settings = format!(
            "listen = '127.0.0.1:0'\nmaster = '{master}'\nsocket = '{dir}/{node}.sock'\n\
             tiers = [{{medium = 'SSD', dir = '{dir}/{node}-cache', size = '{cache}'}}]"
        );
        self.spawn("worker", node, worker(node), &settings)
    }

    /// A new directory with a certificate; `None` in clear text.
    pub fn certificates(&self, principal: Principal) -> anyhow::Result<Option<PathBuf>> {
        let Some(certificate) = self.certificate(principal)? else {
            return Ok(None);
        };
        let dir = tempfile::tempdir_in(&self.dir)?.keep();
        fs::write(dir.join("tls.crt"), certificate.chain)?;
        fs::write(dir.join("tls.key"), certificate.key)?;
        fs::write(dir.join("ca.crt"), certificate.authorities)?;
        Ok(Some(dir))
    }

    /// Connects as `principal`.
    pub fn dialer(&self, principal: Principal) -> anyhow::Result<Dialer> {
        let Some(certificate) = self.certificate(principal)? else {
            return Ok(Dialer::new());
        };
        let identity = Identity::default();
        identity.show(&certificate)?;
        Ok(Dialer::over(Transport::Tls(Arc::new(identity))))
    }

    fn certificate(&self, principal: Principal) -> anyhow::Result<Option<Certificate>> {
        let Some(authority) = &self.authority else {
            return Ok(None);
        };
        let hosts = vec!["127.0.0.1".to_owned()];
        let [chain, key] = authority.equip(&Holder { principal, hosts }, LIFETIME)?;
        let authorities = authority.certificate().to_owned();
        Ok(Some(Certificate {
            chain,
            key,
            authorities,
        }))
    }

    fn spawn(
        &mut self,
        role: &str,
        name: &str,
        principal: Principal,
        settings: &str,
    ) -> anyhow::Result<Address> {
        let dir = self.dir.display();
        let mut config = format!("data_dir = '{dir}/{name}'\nseal_key = '{dir}/key'\n{settings}\n");
        if let Some(certificates) = self.certificates(principal)? {
            writeln!(config, "tls = {{dir = '{}'}}", certificates.display())?;
        }
        let file = self.dir.join(name).with_extension("toml");
        fs::write(&file, config)?;
        let mut running = Forebay::new(role)?.arg("--config").arg(&file).spawn()?;
        let line = running.line(START)?;
        let address = line
            .strip_prefix("ready ")
            .with_context(|| format!("{role}: {line}{}", running.stderr()))?;
        self.processes.push(running);
        Ok(Address::Tcp(address.to_owned()))
    }
}
