//! The masters: a playground without workers, whose leader can be killed and started again.

use anyhow::Context;
use forebay_client::Master;
use forebay_proto::v1::QuorumRequest;
use forebay_testkit::{
    daemon::Daemon,
    playground::{Member, Playground},
    process::Forebay,
};
use forebay_types::{Address, Addresses};
use std::{
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::Duration,
};

/// How long a page of metrics may take; a master that is busy is asked again.
const PAGE: Duration = Duration::from_secs(5);

/// The masters; all taken down when this is dropped.
pub(super) struct Masters {
    members: Vec<Member>,
    daemons: Vec<Daemon>,
    _playground: Playground,
}

/// What a master counts.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) workers_live: u64,
    /// Calls of all methods.
    pub(super) calls: u64,
}

impl Masters {
    /// Starts so many below `dir`.
    pub(super) fn start(dir: &Path, count: u16) -> anyhow::Result<Masters> {
        let command = Forebay::new("playground")?.arg(dir);
        let command = command.args(["--masters", &count.to_string()]);
        let playground = Playground::start(command.args(["--workers", "0", "--mounts", "0"]))?;
        Ok(Masters {
            members: playground.role("master").cloned().collect(),
            daemons: playground.role("master").map(Daemon::new).collect(),
            _playground: playground,
        })
    }

    /// Where they serve.
    pub(super) fn addresses(&self) -> anyhow::Result<Addresses> {
        let address = |member: &Member| -> anyhow::Result<Address> {
            let address = member.address.as_deref().context("no address")?;
            address.parse().map_err(anyhow::Error::msg)
        };
        let all = self.members.iter().map(address);
        Addresses::new(all.collect::<anyhow::Result<_>>()?).map_err(anyhow::Error::msg)
    }

    /// The member that leads.
    pub(super) async fn leader(&self, master: &Master) -> anyhow::Result<usize> {
        let ask = || {
            let mut admin = master.admin();
            async move { admin.quorum(QuorumRequest { of_leader: true }).await }
        };
        let id = master.retrying("quorum", ask).await?.into_inner().id;
        let found = self.members.iter().position(|m| m.id == Some(id));
        found.context("a stranger leads")
    }

    /// SIGKILL; returns when it is dead.
    pub(super) fn kill(&self, member: usize) -> anyhow::Result<()> {
        self.daemons[member].kill()
    }

    /// Starts a killed one again; returns when it serves.
    pub(super) fn start_again(&mut self, member: usize) -> anyhow::Result<()> {
        self.daemons[member].start()?;
        self.daemons[member].ready()
    }

    /// Processes of all.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.daemons.iter().map(Daemon::pid).collect()
    }

    /// What each counts; nothing of one that does not answer.
    pub(super) fn counts(&self) -> Vec<Counts> {
        let members = self.members.iter();
        members.map(|m| page(&m.http).unwrap_or_default()).collect()
    }
}

/// Reads the page of metrics at `http`.
fn page(http: &str) -> anyhow::Result<Counts> {
    let mut stream = TcpStream::connect(http)?;
    stream.set_read_timeout(Some(PAGE))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    let sum = |metric: &str| {
        let lines = page.lines().filter(|line| line.starts_with(metric));
        let figures = lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok());
        figures.sum()
    };
    Ok(Counts {
        workers_live: sum("forebay_master_workers_live "),
        calls: sum("forebay_master_calls_total{"),
    })
}
