//! The gRPC service.

use super::{slot::VolumeState, volumes::Volumes};
use forebay_proto::v1::{
    AttachRequest, AttachResponse, AwaitRequest, AwaitResponse, DetachRequest, DetachResponse,
    SetGroupRequest, SetGroupResponse, Volume, VolumesRequest, VolumesResponse,
    fuse_host_server::FuseHost, volumes_response,
};
use tonic::{Request, Response, Status, async_trait};

/// The fault of a volume that waits to be taken over.
const WAITING: &str = "its masters have not answered since the FUSE host started";
/// The fault of a volume whose place is locked.
const BUSY: &str = "it is being taken over, attached or detached";

pub(super) struct Service(pub(super) Volumes);

#[async_trait]
impl FuseHost for Service {
    async fn attach(
        &self,
        request: Request<AttachRequest>,
    ) -> Result<Response<AttachResponse>, Status> {
        let volume = request.into_inner().volume;
        let volume = volume.ok_or_else(|| Status::invalid_argument("no volume is named"))?;
        self.0.attach(volume).await?;
        Ok(Response::new(AttachResponse {}))
    }

    async fn detach(
        &self,
        request: Request<DetachRequest>,
    ) -> Result<Response<DetachResponse>, Status> {
        self.0.detach(&request.into_inner().id).await?;
        Ok(Response::new(DetachResponse {}))
    }

    async fn set_group(
        &self,
        request: Request<SetGroupRequest>,
    ) -> Result<Response<SetGroupResponse>, Status> {
        let SetGroupRequest { id, group } = request.into_inner();
        let set = self.0.served(&id, |served| served.set_group(group)).await;
        set.ok_or_else(|| Status::unavailable(format!("volume {id} is not served")))??;
        Ok(Response::new(SetGroupResponse {}))
    }

    async fn await_writers(
        &self,
        request: Request<AwaitRequest>,
    ) -> Result<Response<AwaitResponse>, Status> {
        if let Some(barrier) = self
            .0
            .served(&request.get_ref().id, |served| served.barrier.clone())
            .await
        {
            barrier.await_worker(request.get_ref().writes).await?;
        }
        Ok(Response::new(AwaitResponse {}))
    }

    async fn await_uploads(
        &self,
        request: Request<AwaitRequest>,
    ) -> Result<Response<AwaitResponse>, Status> {
        if let Some(barrier) = self
            .0
            .served(&request.get_ref().id, |served| served.barrier.clone())
            .await
        {
            barrier.await_uploads(request.into_inner()).await?;
        }
        Ok(Response::new(AwaitResponse {}))
    }

    async fn volumes(
        &self,
        _: Request<VolumesRequest>,
    ) -> Result<Response<VolumesResponse>, Status> {
        let slots: Vec<_> = self.0.slots();
        let mut volumes = Vec::new();
        for slot in slots {
            let Some(state) = slot.try_lock() else {
                volumes.extend(slot.volume().map(|volume| faulty(&volume, BUSY)));
                continue;
            };
            match &*state {
                VolumeState::None => {}
                VolumeState::Waiting(handover) => {
                    let declined = slot.declined.lock();
                    volumes.push(faulty(
                        &handover.volume,
                        declined.as_deref().unwrap_or(WAITING),
                    ));
                }
                VolumeState::Served(served) => volumes.push(volumes_response::State {
                    stale: served.is_stale(),
                    has_cluster_locks: served.has_cluster_locks(),
                    ..faulty(&served.volume, &served.fault())
                }),
            }
        }
        Ok(Response::new(VolumesResponse { volumes }))
    }
}

fn faulty(volume: &Volume, fault: &str) -> volumes_response::State {
    volumes_response::State {
        volume: Some(volume.clone()),
        fault: fault.to_owned(),
        ..Default::default()
    }
}
