//! The client for the FUSE host of this node, which runs in another container.

use crate::{
    error::Error,
    plan::Served,
    volume::{Volume, VolumeId, record::Record},
};
use forebay_proto::v1::{
    self, AttachRequest, AwaitRequest, DetachRequest, SetGroupRequest, VolumesRequest,
    fuse_host_client::FuseHostClient, volumes_response::State,
};
use forebay_rpc::Dialer;
use forebay_types::Address;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tonic::{Request, Status, transport::Channel};

/// Includes calls to the masters, which may be electing a leader.
const ATTACH: Duration = Duration::from_secs(40);
const DETACH: Duration = Duration::from_secs(20);
/// The FUSE host gives up earlier.
const AWAIT: Duration = Duration::from_secs(40);
/// Answered from memory.
const VOLUMES: Duration = Duration::from_secs(5);

/// The volumes that the FUSE host serves.
#[derive(Clone, Debug, Default)]
pub struct Volumes(Vec<State>);

impl Volumes {
    pub fn get(&self, id: &VolumeId) -> Option<&State> {
        let name = |state: &State| state.volume.as_ref().map(|v| v.id.clone());
        self.0
            .iter()
            .find(|s| name(s).as_deref() == Some(id.as_str()))
    }

    /// All volumes with their ID and mount point.
    pub fn all(&self) -> impl Iterator<Item = (&str, &Path)> {
        let volumes = self.0.iter().filter_map(|state| state.volume.as_ref());
        volumes.map(|v| (v.id.as_str(), Path::new(&v.mount_point)))
    }
}

/// The connection, opened on first use and reopened after a failure.
#[derive(Clone, Debug)]
pub struct Host {
    client: FuseHostClient<Channel>,
    socket: PathBuf,
    sockets_dir: PathBuf,
}

impl Host {
    /// `sockets_dir` contains one directory per cluster, with the worker's socket.
    pub fn new(dialer: &Dialer, socket: PathBuf, sockets_dir: PathBuf) -> Host {
        let channel = dialer.channel(&Address::Unix(socket.clone()));
        Host {
            client: FuseHostClient::new(channel),
            socket,
            sockets_dir,
        }
    }

    /// Attaches a volume at `mount_point`. Returns when it can be read.
    pub async fn attach(&self, volume: &Volume, mount_point: &Path) -> Result<(), Error> {
        let volume = Some(self.spell(volume, mount_point)?);
        let request = within(ATTACH, AttachRequest { volume });
        let answer = self.client.clone().attach(request).await;
        answer.map(drop).map_err(|status| self.failed(status))
    }

    pub async fn detach(&self, id: &VolumeId) -> Result<(), Error> {
        let id = id.as_str().to_owned();
        let request = within(DETACH, DetachRequest { id });
        let answer = self.client.clone().detach(request).await;
        answer.map(drop).map_err(|status| self.failed(status))
    }

    /// Applies the `fsGroup` of a record, if it has one.
    pub async fn set_group(&self, record: &Record) -> Result<(), Error> {
        let Some(group) = record.group else {
            return Ok(());
        };
        let request = within(
            VOLUMES,
            SetGroupRequest {
                id: record.id().as_str().to_owned(),
                group,
            },
        );
        let answer = self.client.clone().set_group(request).await;
        answer.map(drop).map_err(|status| self.failed(status))
    }

    /// Waits for a worker, before the pod of `target` starts.
    /// `FailedPrecondition`: the pod `writes`, and the node has no worker.
    pub async fn await_writers(
        &self,
        volume: &Volume,
        target: &Path,
        writes: bool,
    ) -> Result<(), Error> {
        let answer = self
            .client
            .clone()
            .await_writers(waiting(volume, target, writes)?)
            .await;
        answer.map(drop).map_err(|status| self.failed(status))
    }

    /// Waits for the under store to have what the pod of `target` has written.
    pub async fn await_uploads(&self, volume: &Volume, target: &Path) -> Result<(), Error> {
        let answer = self
            .client
            .clone()
            .await_uploads(waiting(volume, target, true)?)
            .await;
        answer.map(drop).map_err(|status| self.failed(status))
    }

    pub async fn volumes(&self) -> Result<Volumes, Error> {
        let request = within(VOLUMES, VolumesRequest {});
        let answer = self.client.clone().volumes(request).await;
        let answer = answer.map_err(|status| self.failed(status))?;
        Ok(Volumes(answer.into_inner().volumes))
    }

    /// Compares a recorded volume with what is served.
    pub fn served(&self, record: &Record, volumes: &Volumes) -> Result<Served, Error> {
        let Some(state) = volumes.get(record.id()) else {
            return Ok(Served::Not);
        };
        let wanted = self.spell(&record.volume, &record.staging)?;
        Ok(if state.volume.as_ref() == Some(&wanted) {
            Served::AsRecorded
        } else {
            Served::Otherwise
        })
    }

    fn spell(&self, volume: &Volume, mount_point: &Path) -> Result<v1::Volume, Error> {
        let worker = self.sockets_dir.join(volume.cluster.as_str());
        Ok(v1::Volume {
            id: volume.id.as_str().to_owned(),
            masters: volume.masters.to_string(),
            path: volume.path.as_str().to_owned(),
            worker_socket: text(&worker.join("worker.sock"))?,
            mount_point: text(mount_point)?,
            writable: volume.writable,
            selinux_context: volume.selinux_context.clone(),
        })
    }

    fn failed(&self, status: Status) -> Error {
        // Only errors of the transport have a source: the host did not respond.
        if std::error::Error::source(&status).is_some() {
            let socket = self.socket.display();
            let why = status.message();
            return Error::NoHost(format!("unix:{socket}: {why}"));
        }
        Error::Host(status)
    }
}

fn waiting(volume: &Volume, target: &Path, writes: bool) -> Result<Request<AwaitRequest>, Error> {
    let sub_path = volume
        .sub_path
        .as_ref()
        .map_or(Path::new(""), |path| path.as_path());
    let request = AwaitRequest {
        id: volume.id.as_str().to_owned(),
        sub_path: text(sub_path)?,
        target: text(target)?,
        writes,
    };
    Ok(within(AWAIT, request))
}

fn within<T>(time: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(time);
    request
}

fn text(path: &Path) -> Result<String, Error> {
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| Error::Invalid(format!("path {} is not UTF-8", path.display())))
}
