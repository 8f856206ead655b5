//! The gRPC service `Replication`.

use super::{
    STAGE_HEADER, STAGE_PATH,
    holder::{Replicas, differs},
    patience, refused,
    stages::Stages,
};
use crate::{dirty::Dirty, draft::Drafts};
use bytes::Bytes;
use forebay_client::{Error, Result};
use forebay_proto::{
    convert::status,
    v1::{
        CheckDirtyRequest, CheckDirtyResponse, MirrorRequest, MirrorResponse, StagedBytes,
        mirror_request::{Seal, What},
        replication_server::{Replication, ReplicationServer},
    },
};
use forebay_rpc::frames::{self, Framed};
use forebay_service::Shutdown;
use forebay_types::{MountId, PAGE_SIZE};
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status, Streaming};

/// Requests of a stream that run at the same time.
const AT_ONCE: usize = 128;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);

type Answer<T> = std::result::Result<Response<T>, Status>;
type Answers<T> = BoxStream<'static, std::result::Result<T, Status>>;

pub(crate) struct Service {
    replicas: Arc<Replicas>,
    streams: Mutex<HashMap<u64, Weak<Mirror>>>,
    shutdown: Shutdown,
}

/// The stream of a confirmed origin.
struct Mirror {
    replicas: Arc<Replicas>,
    origin: u64,
    stages: Stages,
}

pub(crate) fn start(
    drafts: Arc<Drafts>,
    dirty: Arc<Dirty>,
    shutdown: &Shutdown,
) -> Framed<ReplicationServer<Service>, Service> {
    let service = Arc::new(Service {
        replicas: Arc::new(Replicas::new(drafts, dirty)),
        streams: Mutex::default(),
        shutdown: shutdown.clone(),
    });
    let swept = service.clone();
    shutdown.spawn(async move {
        loop {
            sleep(EXPIRY_INTERVAL).await;
            let service = swept.clone();
            swept
                .replicas
                .drafts
                .disk
                .blocking(move || service.expire())
                .await;
        }
    });
    Framed(ReplicationServer::from_arc(service.clone()), service)
}

fn to_status(error: Error) -> Status {
    status(error.code, error.message)
}

impl Service {
    fn expire(&self) {
        let Replicas { drafts, dirty, .. } = &*self.replicas;
        self.streams
            .lock()
            .retain(|_, mirror| mirror.upgrade().inspect(|it| it.stages.expire()).is_some());
        drafts.bases.trim(drafts.store.dirty.largest_tier());
        dirty.holders.expire();
    }

    async fn write<T: Send + 'static>(
        &self,
        request: Request<Answers<Bytes>>,
    ) -> Result<Answers<T>> {
        let header = request
            .metadata()
            .get(STAGE_HEADER)
            .and_then(|it| it.to_str().ok())
            .unwrap_or_default();
        let [Ok(stream), Ok(stage), Ok(mount), Ok(offset)] =
            header.split(' ').map(str::parse::<u64>).collect::<Vec<_>>()[..]
        else {
            return Err(refused("it names no stage"));
        };
        let mirror = self
            .streams
            .lock()
            .get(&stream)
            .and_then(Weak::upgrade)
            .ok_or_else(|| refused("its stream has ended"))?;
        let mut body = request.into_inner();
        let mut pieces = Vec::new();
        let mut end = offset % PAGE_SIZE;
        while let Some(piece) = timeout(patience(PAGE_SIZE), body.try_next())
            .await
            .map_err(refused)?
            .map_err(refused)?
        {
            end += piece.len() as u64;
            if end > PAGE_SIZE {
                return Err(refused("its bytes go beyond their page"));
            }
            pieces.push(piece);
        }
        mirror
            .stages
            .write(
                &self.replicas.drafts,
                (stage, MountId(mount as u32)),
                offset,
                pieces,
            )
            .await?;
        Ok(stream::empty().boxed())
    }
}

impl Mirror {
    async fn answer(
        self: Arc<Self>,
        MirrorRequest { call, what }: MirrorRequest,
    ) -> MirrorResponse {
        let done = match what {
            Some(What::Seal(seal)) => self.seal(seal).await,
            Some(What::Remove(request)) => self.replicas.remove(request).await,
            Some(What::Discard(stage)) => {
                if let Some(staged) = self.stages.take(stage) {
                    self.replicas.drafts.disk.start(|| drop(staged));
                }
                Ok(())
            }
            Some(What::Hello(_)) | None => Err(refused("the request is unknown")),
        };
        let (code, reason) = done
            .err()
            .map_or_default(|error| (u32::from(error.code as u8), error.message));
        MirrorResponse { call, code, reason }
    }

    async fn seal(&self, Seal { record, delta }: Seal) -> Result<()> {
        let staged = delta
            .as_ref()
            .and_then(|it| it.stage)
            .map(|stage| self.stages.take(stage).ok_or_else(differs))
            .transpose()?;
        let replicas = &self.replicas;
        let admitted = replicas
            .admit(
                record
                    .filter(|row| row.origin == self.origin)
                    .ok_or_else(|| refused("it has no record of its origin"))?,
            )
            .await?;
        // The masters may have dismissed the origin since its stream began.
        if replicas.dirty.holders.address(self.origin).is_err()
            && replicas.replaceable(&admitted.0)?.is_empty()
        {
            replicas.confirm(self.origin, admitted.0.id).await?;
        }
        match delta {
            Some(delta) => replicas.seal(admitted, delta, staged).await,
            None => replicas.replace(&admitted.0, None).await,
        }
    }
}

impl frames::Method for Service {
    const PATH: &str = STAGE_PATH;

    async fn answer(
        &self,
        request: Request<frames::Body>,
    ) -> std::result::Result<Answers<frames::Part>, Status> {
        let written = self.write(request.map(|body| frames::pieces(body).boxed()));
        let answer = written.await.map_err(to_status)?;
        Ok(answer.map(|piece| piece.map(frames::Part::Bytes)).boxed())
    }
}

#[tonic::async_trait]
impl Replication for Service {
    type MirrorStream = Answers<MirrorResponse>;
    type StageStream = Answers<StagedBytes>;

    async fn mirror(
        &self,
        request: Request<Streaming<MirrorRequest>>,
    ) -> Answer<Self::MirrorStream> {
        let mut requests = request.into_inner();
        let Ok(Ok(Some(MirrorRequest {
            what: Some(What::Hello(hello)),
            ..
        }))) = timeout(patience(0), requests.message()).await
        else {
            return Err(to_status(refused("its stream names no origin")));
        };
        self.replicas
            .confirm(hello.origin, hello.stream)
            .await
            .map_err(to_status)?;
        let mirror = Arc::new(Mirror {
            replicas: self.replicas.clone(),
            origin: hello.origin,
            stages: Stages::default(),
        });
        let shutdown = self.shutdown.clone();
        self.streams
            .lock()
            .insert(hello.stream, Arc::downgrade(&mirror));
        let responses = requests
            .take_until(async move { shutdown.begun().await })
            .map_ok(move |request| {
                // A task, which goes on if the stream breaks.
                let answer = tokio::spawn(mirror.clone().answer(request));
                async { answer.await.map_err(|error| to_status(refused(error))) }
            });
        Ok(Response::new(
            responses.try_buffer_unordered(AT_ONCE).boxed(),
        ))
    }

    async fn stage(&self, request: Request<Streaming<StagedBytes>>) -> Answer<Self::StageStream> {
        self.write(request.map(|messages| messages.map_ok(|it| it.data).boxed()))
            .await
            .map(Response::new)
            .map_err(to_status)
    }

    async fn check(&self, request: Request<CheckDirtyRequest>) -> Answer<CheckDirtyResponse> {
        let (ids, dirty): (HashSet<_>, _) = (
            request.into_inner().ids.into_iter().collect(),
            &self.replicas.dirty,
        );
        // In this order, because a file moves from there to the table.
        let announced = dirty.holders.announced.lock().clone();
        let table = dirty.table.lock();
        Ok(Response::new(CheckDirtyResponse {
            worker: self.replicas.drafts.sources.own.0,
            incarnation: table.incarnation,
            kept: ids
                .iter()
                .copied()
                .filter(|id| {
                    table.has_id(*id) || announced.contains(id) || dirty.holders.repeat_removal(*id)
                })
                .collect(),
            recovered: table
                .recovered
                .iter()
                .copied()
                .filter(|id| ids.contains(id))
                .collect(),
        }))
    }
}
