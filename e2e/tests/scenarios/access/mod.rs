//! A cluster with certificates and an access policy. The test plays the operator, and nodes that attack.

mod formats;
mod fuzz;
mod gateway;
mod limits;
mod tickets;

use crate::world::{BUCKET, World};
use bytes::Bytes;
use forebay_client::{Master, WorkerPool};
use forebay_proto::{convert::code_of, v1};
use forebay_seal::SealKey;
use forebay_testkit::tls_cluster::TlsCluster;
use forebay_types::{Address, Code, Credentials, MountId, MountSpec, Principal, SyncPolicy};
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::Status;

const PATIENCE: Duration = Duration::from_secs(20);

struct Scene {
    cluster: TlsCluster,
    policy: v1::AccessPolicy,
    runtime: Runtime,
    world: World,
}

fn node(name: &str) -> Principal {
    Principal::Node(name.to_owned())
}

impl Scene {
    fn new() -> Scene {
        Scene::within(World::new())
    }

    fn within(world: World) -> Scene {
        Scene {
            cluster: TlsCluster::start(world.dir.path()).unwrap(),
            policy: v1::AccessPolicy::default(),
            runtime: Runtime::new().unwrap(),
            world,
        }
    }

    /// A connection to the master with this certificate.
    fn connect(&self, caller: Principal) -> Master {
        let _runtime = self.runtime.enter();
        Master::new(
            &self.cluster.dialer(caller).unwrap(),
            self.cluster.master.clone(),
        )
    }

    fn call<T>(&self, call: impl AsyncFnOnce() -> Result<T, Status>) -> Result<T, Code> {
        self.runtime
            .block_on(call())
            .map_err(|status| code_of(&status))
    }

    fn change_policy(&mut self, change: impl FnOnce(&mut v1::AccessPolicy)) {
        change(&mut self.policy);
        let operator = self.connect(Principal::Operator);
        let policy = self.policy.clone();
        self.call(async || operator.admin().set_access_policy(policy).await)
            .unwrap();
    }

    /// Gives a node a ticket; returns its connection.
    fn grant(&mut self, name: &str, path: &str, writable: bool) -> Master {
        self.add_ticket(name, path, writable);
        self.connect(node(name))
    }

    fn add_ticket(&mut self, name: &str, path: &str, writable: bool) {
        let ticket = v1::Ticket {
            volume: path.to_owned(),
            path: path.to_owned(),
            writable,
        };
        self.change_policy(|policy| {
            policy
                .nodes
                .entry(name.to_owned())
                .or_default()
                .tickets
                .push(ticket);
        });
    }

    fn start_worker(&mut self, node: &str) -> Address {
        self.change_policy(|policy| {
            policy.nodes.entry(node.to_owned()).or_default().has_worker = true;
        });
        self.cluster.start_worker(node, "32MiB").unwrap()
    }

    /// Mounts the prefix of the bucket that equals the path.
    fn mount(&self, path: &str, more: &[(&str, &str)]) -> Result<MountId, Code> {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let options = [
            ("endpoint", self.world.server.endpoint.as_str()),
            ("write", "through"),
            ("retries", "0"),
        ];
        let spec = MountSpec {
            path: path.to_owned(),
            uri: format!("s3://{BUCKET}{path}"),
            options: options.iter().chain(more).map(owned).collect(),
            sync: SyncPolicy::Never,
            credentials: None,
        };
        let keys = &self.world.credentials;
        let keys = [
            ("AWS_ACCESS_KEY_ID", &*keys.access_key),
            ("AWS_SECRET_ACCESS_KEY", &*keys.secret_key),
        ];
        let keys = Credentials::new(keys.iter().map(owned).collect());
        let sealed = SealKey::new(&TlsCluster::SEAL_KEY)
            .unwrap()
            .seal(&spec, &keys)
            .unwrap();
        let operator = self.connect(Principal::Operator);
        self.runtime
            .block_on(operator.mount(&spec.with(Some(sealed))))
            .map_err(|error| error.code)
    }

    fn resolve(&self, caller: &Master, path: &str) -> Result<u64, Code> {
        let request = v1::ResolveRequest {
            path: path.to_owned().into(),
            ..Default::default()
        };
        Ok(self
            .call(async || caller.calls().resolve(request).await)?
            .attr
            .unwrap()
            .ino)
    }

    fn open(&self, caller: &Master, path: &str) -> Result<v1::FileRef, Code> {
        let request = v1::OpenFileRequest {
            lease: None,
            seen: None,
            ino: self.resolve(caller, path)?,
            open: false,
            new_name: Bytes::new(),
            write: false,
        };
        self.call(async || caller.calls().open_file(request).await)
    }

    /// Reads a whole file from a worker.
    fn read(
        &self,
        caller: Principal,
        worker: &Address,
        file: &v1::FileRef,
    ) -> Result<Vec<u8>, Code> {
        let workers = WorkerPool::new(&self.cluster.dialer(caller).unwrap());
        let request = v1::ReadRequest {
            file: Some(file.clone()),
            offset: 0,
            length: u64::MAX,
            ..Default::default()
        };
        self.call(async || {
            let mut pieces = workers.get(worker).read(request).await?.into_inner();
            let mut bytes = Vec::new();
            while let Some(piece) = pieces.message().await? {
                bytes.extend_from_slice(&piece.data);
            }
            Ok(bytes)
        })
    }

    fn usage(&self, mount: MountId) -> v1::MountUsage {
        let operator = self.connect(Principal::Operator);
        let report = self.call(async || operator.admin().report(v1::ReportRequest {}).await);
        report
            .unwrap()
            .into_inner()
            .usage
            .into_iter()
            .find(|usage| usage.mount == mount.0)
            .unwrap()
    }
}
