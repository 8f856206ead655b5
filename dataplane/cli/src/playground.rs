//! `forebay playground`: a cluster of separate processes on loopback, with all files in one
//! directory.

use crate::{
    args::PlaygroundArgs, failure::Failure, mount_arg, process::PARENT, signal::StopSignals,
};
use forebay_client::Master;
use forebay_proto::v1::{QuorumRequest, TopologyRequest};
use forebay_rpc::Dialer;
use forebay_types::{Address, Addresses, MountSpec};
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use std::{
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpSocket,
    process::{Child, ChildStdout, Command},
    time::timeout,
};

const START_TIMEOUT: Duration = Duration::from_mins(1);
/// A process that has not stopped by then is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize)]
struct MasterFile<'a> {
    data_dir: PathBuf,
    id: u64,
    listen: &'a Address,
    http: SocketAddr,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    peers: &'a [Peer],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    mounts: &'a [MountSpec],
}

#[derive(Clone, Serialize)]
struct Peer {
    id: u64,
    address: Address,
}

#[derive(Serialize)]
struct WorkerFile<'a> {
    data_dir: PathBuf,
    master: &'a Addresses,
    listen: &'a Address,
    socket: &'a Path,
    http: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    takeover_seconds: Option<u64>,
    tiers: [TierEntry; 1],
}

#[derive(Serialize)]
struct TierEntry {
    medium: &'static str,
    dir: PathBuf,
    size: u64,
}

#[derive(Serialize)]
struct FuseFile<'a> {
    mount_point: &'a Path,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    writable: bool,
    master: &'a Addresses,
    #[serde(skip_serializing_if = "Option::is_none")]
    worker_socket: Option<&'a Path>,
    http: SocketAddr,
}

/// A process in the output of the command.
#[derive(Serialize)]
struct Member {
    role: &'static str,
    pid: u32,
    /// Masters only.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<bool>,
    /// gRPC address; FUSE hosts have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<Address>,
    http: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    mount_point: Option<PathBuf>,
    /// To restart the process manually: `forebay ROLE --config CONFIG`.
    config: PathBuf,
    log: PathBuf,
}

/// The processes, in the order in which they were started.
struct Cluster {
    children: Vec<(&'static str, Child)>,
    members: Vec<Member>,
    ports: Ports,
}

/// Starts the cluster, prints one JSON line, and stops it on SIGINT or SIGTERM.
pub(crate) async fn run(dialer: &Dialer, args: PlaygroundArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    forebay_service::telemetry::init();
    let mounts = mount_arg::mounts(&args.uris)?;
    if args.mounts > 0 {
        crate::local::overlap::check_stores(&mounts, &args.dir)?;
    }
    if !matches!(args.masters, 1 | 3 | 5) {
        return Err(Failure::usage(format!(
            "invalid value for --masters {}: use 1, 3 or 5",
            args.masters
        )));
    }
    if args.workers == 0 && args.mounts > 0 {
        return Err(Failure::usage(
            "--workers 0 requires --mounts 0, because a mount needs a worker",
        ));
    }
    let mut cluster = Cluster {
        children: Vec::new(),
        members: Vec::new(),
        ports: Ports::default(),
    };
    let started = tokio::select! {
        started = cluster.start(dialer, &args, &mounts) => started,
        () = stop.wait() => {
            cluster.stop().await;
            return Ok(());
        }
    };
    if let Err(failure) = started {
        cluster.stop().await;
        return Err(failure);
    }
    println!("{}", serde_json::json!({ "processes": cluster.members }));
    stop.wait().await;
    cluster.stop().await;
    Ok(())
}

impl Cluster {
    async fn start(
        &mut self,
        dialer: &Dialer,
        args: &PlaygroundArgs,
        mounts: &[MountSpec],
    ) -> Result<(), Failure> {
        let dir = std::path::absolute(&args.dir)?;
        make_dir(&dir)?;
        let masters = self
            .start_masters(dialer, &dir, args.masters, mounts)
            .await?;
        let mut sockets = Vec::new();
        for n in 0..args.workers {
            let listen = self.ports.reserve()?;
            let http = self.ports.reserve()?;
            let address = Address::Tcp(listen.to_string());
            let home = dir.join(format!("worker-{n}"));
            sockets.push(dir.join(format!("w{n}.sock")));
            let config = WorkerFile {
                data_dir: home.join("data"),
                master: &masters,
                listen: &address,
                socket: &sockets[usize::from(n)],
                http,
                takeover_seconds: args.takeover_seconds,
                tiers: [TierEntry {
                    medium: "SSD",
                    dir: home.join("cache"),
                    size: args.tier_size.0,
                }],
            };
            make_dir(&home)?;
            self.spawn("worker", &dir, n, &config, Some(&address), http, None)?
                .wait_ready()
                .await?;
        }
        for n in 0..args.mounts {
            let http = self.ports.reserve()?;
            let mount_point = dir.join(format!("mount-{n}"));
            make_dir(&mount_point)?;
            let config = FuseFile {
                mount_point: &mount_point,
                writable: mounts
                    .iter()
                    .any(|mount| mount.is_writable() || mount.is_scratch()),
                master: &masters,
                worker_socket: sockets.get(usize::from(n)).map(PathBuf::as_path),
                http,
            };
            self.spawn("fuse", &dir, n, &config, None, http, Some(&mount_point))?
                .wait_ready()
                .await?;
        }
        Ok(())
    }

    /// Starts the masters and waits for a leader.
    async fn start_masters(
        &mut self,
        dialer: &Dialer,
        dir: &Path,
        count: u16,
        mounts: &[MountSpec],
    ) -> Result<Addresses, Failure> {
        let ports = (0..2 * count).map(|_| self.ports.reserve());
        let ports = ports.collect::<io::Result<Vec<_>>>()?;
        let peer = |(id, listen): (u64, &SocketAddr)| Peer {
            id,
            address: Address::Tcp(listen.to_string()),
        };
        let peers: Vec<Peer> = (1..).zip(&ports).take(count.into()).map(peer).collect();
        let mut starting = Vec::new();
        for (n, peer) in (0..).zip(&peers) {
            let http = ports[usize::from(count + n)];
            let config = MasterFile {
                data_dir: dir.join(format!("master-{n}")),
                id: peer.id,
                listen: &peer.address,
                http,
                peers: if count == 1 { &[] } else { &peers },
                mounts,
            };
            let address = Some(&peer.address);
            starting.push(self.spawn("master", dir, n, &config, address, http, None)?);
        }
        // Only now, because new masters wait for each other.
        for master in starting {
            master.wait_ready().await?;
        }
        let addresses = peers.iter().map(|peer| peer.address.clone()).collect();
        let addresses = Addresses::new(addresses).map_err(Failure::run)?;
        let leader = leader(dialer, &addresses).await?;
        for (member, peer) in self.members.iter_mut().zip(&peers) {
            member.id = Some(peer.id);
            member.leader = Some(peer.id == leader);
        }
        Ok(addresses)
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "one call site per role, each argument its own"
    )]
    fn spawn(
        &mut self,
        role: &'static str,
        dir: &Path,
        n: u16,
        config: &impl Serialize,
        address: Option<&Address>,
        http: SocketAddr,
        mount_point: Option<&Path>,
    ) -> Result<Starting, Failure> {
        let file = dir.join(format!("{role}-{n}.toml"));
        let log = dir.join(format!("{role}-{n}.log"));
        let text = toml::to_string(config)
            .map_err(|error| Failure::run(format!("cannot write {}: {error}", file.display())))?;
        fs::write(&file, text)
            .map_err(|error| Failure::run(format!("cannot write {}: {error}", file.display())))?;
        let errors = fs::File::create(&log)
            .map_err(|error| Failure::run(format!("cannot write {}: {error}", log.display())))?;
        let mut child = Command::new(std::env::current_exe()?)
            .args([role, "--config"])
            .arg(&file)
            .env(PARENT, std::process::id().to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors)
            .kill_on_drop(true)
            .spawn()?;
        let output = child.stdout.take().expect("stdout is piped");
        let pid = child.id().unwrap_or_default();
        self.children.push((role, child));
        self.members.push(Member {
            role,
            pid,
            id: None,
            leader: None,
            address: address.cloned(),
            http,
            mount_point: mount_point.map(Path::to_owned),
            config: file,
            log: log.clone(),
        });
        Ok(Starting {
            name: format!("{role} {n}"),
            output,
            log,
        })
    }

    /// Stops FUSE hosts first and masters last.
    async fn stop(&mut self) {
        while let Some((role, mut child)) = self.children.pop() {
            let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) else {
                continue;
            };
            // Fails only if the process has already exited.
            let _ = kill_process(pid, Signal::TERM);
            if timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
                tracing::warn!(role, ?pid, "process did not stop in time, killing it");
                if let Err(error) = child.kill().await {
                    tracing::warn!(role, %error, "cannot kill process");
                }
            }
        }
    }
}

/// A process that is not ready yet.
struct Starting {
    name: String,
    output: ChildStdout,
    log: PathBuf,
}

impl Starting {
    async fn wait_ready(self) -> Result<(), Failure> {
        let mut lines = BufReader::new(self.output).lines();
        match timeout(START_TIMEOUT, lines.next_line()).await {
            Ok(Ok(Some(line))) if line.starts_with("ready ") => Ok(()),
            Err(_) => Err(Failure::run(format!(
                "{} is not ready after {} s: see {}",
                self.name,
                START_TIMEOUT.as_secs(),
                self.log.display()
            ))),
            _ => {
                let said = fs::read_to_string(&self.log).unwrap_or_default();
                let last = said.lines().last().unwrap_or("no error message").to_owned();
                Err(Failure::run(format!(
                    "{} failed to start: {last}",
                    self.name
                )))
            }
        }
    }
}

/// Waits for a leader and returns its ID.
async fn leader(dialer: &Dialer, masters: &Addresses) -> Result<u64, Failure> {
    let master = Master::new(dialer, masters);
    let ask = || {
        let mut registry = master.registry();
        let mut admin = master.admin();
        async move {
            // Only a leader that is ready answers this.
            registry.topology(TopologyRequest::default()).await?;
            admin.quorum(QuorumRequest { of_leader: true }).await
        }
    };
    Ok(master.retrying("start", ask).await?.into_inner().leader)
}

/// The ports of the cluster.
///
/// Each is held by a socket that is bound with `SO_REUSEADDR` and does not listen. Linux gives such a port to no program
/// that asks for any free one, but our process can listen on it, also after a restart.
#[derive(Default)]
struct Ports(Vec<TcpSocket>);

impl Ports {
    /// Reserves a free port on loopback until this is dropped.
    fn reserve(&mut self) -> io::Result<SocketAddr> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = socket.local_addr()?;
        self.0.push(socket);
        Ok(address)
    }
}

fn make_dir(dir: &Path) -> Result<(), Failure> {
    fs::create_dir_all(dir)
        .map_err(|error| Failure::run(format!("cannot create {}: {error}", dir.display())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn a_reserved_port_is_free_only_for_its_server() {
        let mut ports = Ports::default();
        let reserved: Vec<_> = (0..100).map(|_| ports.reserve().unwrap()).collect();
        for address in &reserved {
            TcpListener::bind(address).unwrap();
        }
        // Without the reservation, about 1 in 70 would get one of them.
        for _ in 0..2_000 {
            let any = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            assert!(!reserved.contains(&any.local_addr().unwrap()));
        }
    }
}
