//! The FUSE host of a node: volumes that show parts of a tree, entered with credentials of their own.

mod changed_elsewhere;
mod close_to_open;
mod cluster_locks;
mod costs;
mod crash_matrix;
mod databases;
mod declined;
mod deltas;
mod healing;
mod held_copies;
pub(crate) mod in_place;
mod large_writes;
mod late_requests;
mod leases;
mod listed_ahead;
mod long_outage;
pub(crate) mod mappings;
mod mixed_versions;
mod model;
mod mounter;
mod old_kernel;
mod one_winner;
mod opens;
pub(crate) mod program;
mod provisioned;
mod readers;
mod renamed_elsewhere;
mod replacement;
mod restore;
mod scratch;
mod settings;
mod sub_paths;
mod ties;
mod training;
mod write_back;
mod writers;
mod writing;

use crate::world::{BUCKET, World, assert_same, eventually};
use forebay_client::Master;
use forebay_proto::v1::{
    AttachRequest, DetachRequest, Volume, VolumesRequest, fuse_host_client::FuseHostClient,
};
use forebay_rpc::Dialer;
use forebay_seal::SealKey;
use forebay_testkit::{
    node,
    playground::Playground,
    process::{Forebay, Running, forebay},
    s3::Content,
};
use forebay_types::{Address, Addresses, Code, Credentials, MountSpec, SyncPolicy};
use rustix::{
    mount::{UnmountFlags, unmount},
    process::{Pid, Signal, kill_process},
};
use std::{
    fs,
    io::Read,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) struct Node {
    pub(crate) world: World,
    runtime: Runtime,
    playground: Playground,
    key: SealKey,
    master: Master,
    process: Running,
    keeper: Running,
    host: FuseHostClient<Channel>,
}

/// Starts a daemon with this configuration, and waits until it serves.
fn daemon(role: &str, config: &Path) -> Running {
    daemon_of(&forebay().unwrap(), role, config)
}

/// Starts a daemon of `program` with this configuration, and waits until it serves.
fn daemon_of(program: &Path, role: &str, config: &Path) -> Running {
    serving(Forebay::at(program, role), config)
}

fn serving(command: Forebay, config: &Path) -> Running {
    let mut process = command.arg("--config").arg(config).spawn().unwrap();
    assert!(process.line(PATIENCE).unwrap().starts_with("ready "));
    process
}

impl Node {
    pub(crate) fn start() -> Node {
        Node::in_cluster(1, 1)
    }

    /// The first worker is that of this node.
    fn in_cluster(masters: u8, workers: u8) -> Node {
        Node::in_playground(masters, workers, &[])
    }

    /// A node of a cluster whose playground gets `more` arguments.
    fn in_playground(masters: u8, workers: u8, more: &[&str]) -> Node {
        Node::of(&forebay().unwrap(), masters, workers, more)
    }

    /// A node of a cluster whose playground is run by `program`.
    fn of(program: &Path, masters: u8, workers: u8, more: &[&str]) -> Node {
        Node::around(
            Forebay::at(program, "playground").args(more),
            program,
            masters,
            workers,
        )
    }

    /// A node of the cluster that the command `playground` starts.
    fn around(playground: Forebay, program: &Path, masters: u8, workers: u8) -> Node {
        let world = World::new();
        let dir = world.dir.path();
        let key = dir.join("key");
        fs::write(&key, forebay_seal::generate().unwrap()).unwrap();
        // No credentials in the environment: the mounts bring theirs.
        let command = playground
            .env("FOREBAY_SEAL_KEY", key.to_str().unwrap())
            .arg(dir.join("pg"))
            .args([
                "--masters",
                &masters.to_string(),
                "--workers",
                &workers.to_string(),
                "--mounts",
                "0",
            ]);
        let playground = Playground::start(command).unwrap();
        let addresses = playground.masters();
        let runtime = Runtime::new().unwrap();
        let _inside = runtime.enter();
        let master = Master::new(&Dialer::new(), addresses.parse::<Addresses>().unwrap());
        let socket = dir.join("run/host.sock");
        let files = node::configure(dir).unwrap();
        let keeper = daemon_of(program, "keeper", &files.keeper);
        let process = daemon_of(program, "node", &files.host);
        let host = FuseHostClient::new(Dialer::new().channel(&Address::Unix(socket)));
        Node {
            key: SealKey::read(&key).unwrap(),
            world,
            runtime,
            playground,
            master,
            process,
            keeper,
            host,
        }
    }

    /// SIGKILL, or told to go, and a successor.
    pub(crate) fn replace_host(&mut self, kill: bool) {
        if kill {
            self.process.kill();
        } else {
            assert!(self.process.terminate().unwrap().success());
        }
        self.process = start_host(self.world.dir.path());
    }

    /// As Kubernetes does it for pods that were deleted: whichever ends gets a successor.
    fn replace_both(&mut self) {
        let dir = self.world.dir.path().to_owned();
        let (mut keeper, mut host) = (false, false);
        eventually("keeper and FUSE host are replaced", PATIENCE, || {
            if !keeper && self.keeper.wait(Duration::ZERO).is_ok() {
                self.keeper = start_keeper(&dir);
                keeper = true;
            }
            if !host && self.process.wait(Duration::ZERO).is_ok() {
                self.process = start_host(&dir);
                host = true;
            }
            keeper && host
        });
    }

    /// Mounts a prefix of the bucket in the cluster's tree.
    fn mount(
        &self,
        path: &str,
        prefix: &str,
        secret: &str,
        write: &str,
    ) -> Result<(), forebay_client::Error> {
        self.mount_with(path, prefix, secret, write, &[])
    }

    /// With further options.
    fn mount_with(
        &self,
        path: &str,
        prefix: &str,
        secret: &str,
        write: &str,
        more: &[(&str, &str)],
    ) -> Result<(), forebay_client::Error> {
        let spec = self.spec(path, prefix, secret, write, more);
        self.runtime.block_on(self.master.mount(&spec)).map(|_| ())
    }

    fn spec(
        &self,
        path: &str,
        prefix: &str,
        secret: &str,
        write: &str,
        more: &[(&str, &str)],
    ) -> MountSpec {
        let named = [
            (
                "AWS_ACCESS_KEY_ID",
                self.world.credentials.access_key.as_str(),
            ),
            ("AWS_SECRET_ACCESS_KEY", secret),
        ];
        let named = named.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let options = [
            ("endpoint", self.world.server.endpoint.as_str()),
            ("path_style", "true"),
            ("write", write),
        ];
        let spec = MountSpec {
            path: path.to_owned(),
            uri: format!("s3://{BUCKET}/{prefix}"),
            options: options
                .iter()
                .chain(more)
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect(),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let sealed = self
            .key
            .seal(&spec, &Credentials::new(named.into()))
            .unwrap();
        spec.with(Some(sealed))
    }

    pub(crate) fn mount_well(&self, path: &str, prefix: &str) {
        let secret = &self.world.credentials.secret_key;
        self.mount(path, prefix, secret, "off").unwrap();
    }

    fn unmount(&self, path: &str) {
        self.runtime
            .block_on(self.master.unmount(path, false))
            .unwrap();
    }

    pub(crate) fn volume(&self, id: &str, path: &str) -> Volume {
        let at = self.world.dir.path().join("volumes").join(id);
        fs::create_dir_all(&at).unwrap();
        let worker = self.world.dir.path().join("pg/w0.sock");
        Volume {
            id: id.to_owned(),
            masters: self.master.addresses().to_string(),
            path: path.to_owned(),
            worker_socket: worker.to_str().unwrap().to_owned(),
            mount_point: at.to_str().unwrap().to_owned(),
            writable: false,
            selinux_context: None,
        }
    }

    pub(crate) fn attach(&self, volume: &Volume) -> Result<PathBuf, tonic::Status> {
        let request = AttachRequest {
            volume: Some(volume.clone()),
        };
        self.runtime.block_on(self.host.clone().attach(request))?;
        Ok(PathBuf::from(&volume.mount_point))
    }

    pub(crate) fn detach(&self, id: &str) {
        let request = DetachRequest { id: id.to_owned() };
        self.runtime
            .block_on(self.host.clone().detach(request))
            .unwrap();
    }

    /// The volumes with what is wrong with them.
    fn volumes(&self) -> Vec<(String, String)> {
        let asked = self.host.clone();
        let answer = self
            .runtime
            .block_on(async { asked.clone().volumes(VolumesRequest {}).await });
        let states = answer.unwrap().into_inner().volumes;
        states
            .into_iter()
            .map(|s| (s.volume.unwrap().id, s.fault))
            .collect()
    }
}

fn start_keeper(dir: &Path) -> Running {
    daemon("keeper", &node::configure(dir).unwrap().keeper)
}

fn start_host(dir: &Path) -> Running {
    let mut command = Forebay::new("node").unwrap();
    if dir.join(old_kernel::MARK).exists() {
        command = command.env("FOREBAY_KERNEL_FEATURES", "off");
    }
    serving(command, &node::configure(dir).unwrap().host)
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process.kill();
        for volume in fs::read_dir(self.world.dir.path().join("volumes"))
            .into_iter()
            .flatten()
            .flatten()
        {
            // Most are unmounted already.
            let _ = unmount(volume.path(), UnmountFlags::DETACH);
        }
    }
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn volumes_show_their_part_of_the_tree_and_nothing_else() {
    let node = Node::start();
    let content = node.world.put("x/dir/file", 1, 3 << 20);
    node.world.put("y/other", 2, 1000);
    node.mount_well("/team-a/x", "x");
    node.mount_well("/team-b/y", "y");

    let [x, y] = [node.volume("1", "/team-a/x"), node.volume("2", "/team-b/y")];
    let (at_x, at_y) = (node.attach(&x).unwrap(), node.attach(&y).unwrap());
    assert_eq!(
        (names(&at_x), names(&at_y)),
        (vec!["dir".to_owned()], vec!["other".to_owned()])
    );
    assert_same(&at_x.join("dir/file"), &content);
    assert_same(&at_x.join("dir/file"), &content);
    // Asked again it does nothing; with other settings it refuses.
    node.attach(&x).unwrap();
    let other = Volume {
        path: "/team-b/y".to_owned(),
        ..x.clone()
    };
    assert_eq!(
        node.attach(&other).unwrap_err().code(),
        tonic::Code::AlreadyExists
    );
    let none = node.attach(&node.volume("3", "/team-a/none")).unwrap_err();
    assert!(
        none.message().contains("/team-a/none is not mounted"),
        "{none}"
    );
    let well = |id: &str| (id.to_owned(), String::new());
    assert_eq!(node.volumes(), [well("1"), well("2")]);

    // Somebody else's unmounting is noticed; attaching again mends it.
    unmount(&at_y, UnmountFlags::empty()).unwrap();
    eventually("the volume is known to be gone", PATIENCE, || {
        node.volumes()
            .contains(&("2".to_owned(), "it was unmounted".to_owned()))
    });
    node.attach(&y).unwrap();
    assert_eq!(names(&at_y), ["other"]);

    node.detach("1");
    node.detach("1");
    assert!(names(&at_x).is_empty());
    assert_eq!(names(&at_y), ["other"]);
    node.detach("2");
    assert!(node.volumes().is_empty());
}

#[test]
fn as_many_clusters_are_served_as_the_memory_bears() {
    let node = Node::start();
    let content = node.world.put("x/file", 1, 100_000);
    node.mount_well("/ns/x", "x");
    let masters = node.master.addresses().to_string();
    let port = masters.rsplit(':').next().unwrap();
    // Masters with other addresses are another cluster.
    let names = [
        "127.0.0.1",
        "localhost",
        "Localhost",
        "LocalHost",
        "LOCALHOST",
    ];
    let volumes = names.map(|name| Volume {
        masters: format!("{name}:{port}"),
        ..node.volume(name, "/ns/x")
    });
    let [most @ .., last] = &volumes;
    for volume in most {
        let at = node.attach(volume).unwrap();
        assert_same(&at.join("file"), &content);
    }
    // 32 MiB of its 64 are for metadata: four times 8.
    let refused = node.attach(last).unwrap_err();
    assert_eq!(refused.code(), tonic::Code::ResourceExhausted, "{refused}");
    assert!(
        refused.message().contains("volumes of 4 CacheClusters"),
        "{refused}"
    );
    node.detach(&most[1].id);
    let at = node.attach(last).unwrap();
    assert_same(&at.join("file"), &content);
    assert_same(&Path::new(&most[0].mount_point).join("file"), &content);
}

#[test]
fn what_a_volume_shows_may_be_mounted_anew_while_it_is_read() {
    let node = Node::start();
    let old = node.world.put("old/file", 1, 2 << 20);
    let new = node.world.put("new/file", 2, 1 << 20);
    node.mount_well("/ns/set", "old");
    let at = node.attach(&node.volume("1", "/ns/set")).unwrap();
    assert_same(&at.join("file"), &old);
    let mut open = fs::File::open(at.join("file")).unwrap();

    node.unmount("/ns/set");
    eventually("the root is gone", PATIENCE, || fs::read_dir(&at).is_err());
    eventually("the volume's state says so", PATIENCE, || {
        node.volumes()[0].1.contains("not mounted")
    });
    node.mount_well("/ns/set", "new");
    eventually("the new content is shown", PATIENCE, || {
        fs::metadata(at.join("file")).is_ok_and(|file| file.len() == new.size())
    });
    assert_same(&at.join("file"), &new);
    // What was open stays what it was, as far as it can still be read.
    let mut bytes = Vec::new();
    if open.read_to_end(&mut bytes).is_ok() {
        assert_eq!(bytes, old.bytes(0..old.size()).unwrap());
    }
    eventually("the volume's state is good again", PATIENCE, || {
        node.volumes() == [("1".to_owned(), String::new())]
    });
}

#[test]
fn a_wrong_secret_is_told_and_the_right_one_mends_it() {
    let node = Node::start();
    let content = node.world.put("x/file", 1, 100_000);
    let refused = node.mount("/ns/x", "x", "wrong", "off").unwrap_err();
    assert_eq!(refused.code, Code::PermissionDenied, "{refused}");
    assert!(
        refused
            .to_string()
            .contains("the secret key does not match"),
        "{refused}"
    );
    node.mount_well("/ns/x", "x");
    let at = node.attach(&node.volume("1", "/ns/x")).unwrap();
    assert_same(&at.join("file"), &content);
    // What lies on the masters' disk is sealed.
    let dir = node.first_master().config.parent().unwrap();
    let secret = node.world.credentials.secret_key.as_bytes();
    for file in walkdir::WalkDir::new(dir)
        .into_iter()
        .flatten()
        .filter(|f| f.file_type().is_file())
    {
        let bytes = fs::read(file.path()).unwrap();
        let clear = bytes.windows(secret.len()).any(|part| part == secret);
        assert!(
            !clear,
            "{} has the secret in the clear",
            file.path().display()
        );
    }
}

#[test]
fn a_cluster_without_masters_holds_up_no_volume_of_another() {
    let node = Node::start();
    node.world.put("x/file", 1, 1000);
    node.mount_well("/ns/x", "x");
    let dir = node.world.dir.path();
    let data = dir.join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("other"), "other").unwrap();
    let other = Forebay::new("playground").unwrap().arg(dir.join("pg2"));
    let other = other.args(["--masters", "1", "--workers", "1", "--mounts", "0"]);
    let other = Playground::start(other.arg(format!("file://{}", data.display()))).unwrap();
    let dead = Volume {
        masters: other.masters(),
        worker_socket: String::new(),
        ..node.volume("dead", "/")
    };
    let at = node.attach(&dead).unwrap();
    assert_eq!(names(&at), ["other"]);
    other.kill(other.first("master")).unwrap();
    let states = || {
        let mut request = tonic::Request::new(VolumesRequest {});
        // As long as the CSI driver waits.
        request.set_timeout(Duration::from_secs(5));
        let mut host = node.host.clone();
        let answer = node.runtime.block_on(host.volumes(request));
        answer.unwrap().into_inner().volumes
    };
    eventually("the volume is reported as stale", PATIENCE, || {
        states().iter().any(|state| state.stale)
    });
    assert_eq!(names(&at), ["other"], "as it was last known");
    let at = node.attach(&node.volume("1", "/ns/x")).unwrap();
    assert_eq!(names(&at), ["file"]);
    let stale: Vec<bool> = states().iter().map(|state| state.stale).collect();
    assert_eq!(stale, [false, true]);
    node.detach("dead");
}

#[test]
fn a_volume_whose_masters_are_gone_can_be_detached_all_the_same() {
    let mut node = Node::start();
    node.world.put("x/file", 1, 1000);
    node.mount_well("/ns/x", "x");
    let at = node.attach(&node.volume("1", "/ns/x")).unwrap();
    assert_eq!(names(&at), ["file"]);
    node.process.kill();
    node.playground.kill(node.first_master()).unwrap();
    node.process = start_host(node.world.dir.path());
    eventually("it says what it waits for", 2 * PATIENCE, || {
        let volumes = node.volumes();
        volumes
            .iter()
            .any(|(id, fault)| id == "1" && fault.contains("have not answered"))
    });
    node.detach("1");
    assert!(names(&at).is_empty());
    assert!(node.volumes().is_empty());
}
