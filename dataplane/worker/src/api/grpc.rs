//! The gRPC service `WorkerData`, for other nodes and the master.

use super::{
    list::list,
    put::put,
    reads::{Reads, file_of},
};
use crate::{compat, engine::Engine, load::Load, source::Reach};
use forebay_cache::CachedFile;
use forebay_client::Error;
use forebay_proto::{
    convert::status,
    v1::{
        FilesRequest, FilesResponse, Fingerprint, FreeMountRequest, KeepRequest, ListRequest,
        ListResponse, LoadFile, LoadFileResult, PutRequest, ReadRequest, ReadResponse,
        ReadsResponse, StatResponse, stat_response, worker_data_server::WorkerData,
    },
};
use forebay_rpc::{
    Transport, caller,
    frames::{self, Part},
};
use forebay_service::bandwidth::BandwidthLimiter;
use forebay_types::page::bytes_of;
use forebay_types::{Code, FileId, WorkerId, page::extents};
use futures::{Stream, StreamExt, stream};
use prost::Message as _;
use std::{pin::Pin, sync::Arc};
use tokio::sync::{Semaphore, mpsc};
use tonic::{Request, Response, Status, Streaming, codec::Codec as _};
use tonic_prost::ProstCodec;

/// Files of one `Load` call that are loaded at the same time.
const MAX_LOADS: usize = 64;
/// Files that are kept for readers on other nodes.
const MAX_KEPT: usize = 16_384;

#[derive(Debug)]
pub struct WorkerService {
    engine: Arc<Engine>,
    reads: Arc<Reads>,
    kept: Arc<Semaphore>,
}

impl WorkerService {
    pub fn new(engine: Arc<Engine>, transport: Transport) -> WorkerService {
        WorkerService {
            reads: Arc::new(Reads::new(engine.clone(), transport)),
            engine,
            kept: Arc::new(Semaphore::new(MAX_KEPT)),
        }
    }

    /// Calls `each` for every file, on a thread that may block, and adds up the results.
    async fn for_each(
        &self,
        files: &[FileId],
        each: impl Fn(&Engine, FileId) -> Result<Option<u64>, forebay_cache::Error> + Send + 'static,
    ) -> Result<Response<FilesResponse>, Status> {
        let engine = self.engine.clone();
        let files = files.to_vec();
        let all = move || {
            let mut sum = FilesResponse::default();
            for id in files {
                if let Some(bytes) = each(&engine, id)? {
                    sum.files += 1;
                    sum.bytes += bytes;
                }
            }
            Ok(Response::new(sum))
        };
        let done: Result<_, forebay_cache::Error> = self.engine.disk.blocking(all).await;
        done.map_err(|error| status(error.code(), forebay_types::error::chain(&error)))
    }

    async fn pin(
        &self,
        request: Request<FilesRequest>,
        pinned: bool,
    ) -> Result<Response<FilesResponse>, Status> {
        self.for_each(&files_of(request), move |engine, id| {
            let Some(file) = engine.store.get(id) else {
                return Ok(None);
            };
            match engine.store.set_pinned(id, pinned) {
                // The next heartbeat reports it.
                Err(forebay_cache::Error::PinLimit(_)) => Ok(None),
                done => done.map(|()| Some(file.cached_bytes())),
            }
        })
        .await
    }
}

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl frames::Method for WorkerService {
    const PATH: &str = forebay_client::read_streams::READS;

    async fn answer(&self, request: Request<frames::Body>) -> Result<Answers<Part>, Status> {
        let decoder = ProstCodec::<ReadsResponse, ReadRequest>::default().decoder();
        let request = request.map(|body| Streaming::new_request(decoder, body, None, None));
        let part = |message: ReadsResponse| match message.code {
            0 => Part::Bytes(message.data),
            _ => Part::Other(message.encode_to_vec().into()),
        };
        let messages = self.reads(request).await?.into_inner();
        Ok(messages.map(move |message| message.map(part)).boxed())
    }
}

#[tonic::async_trait]
impl WorkerData for WorkerService {
    type ReadsStream = Answers<ReadsResponse>;
    type ReadStream = Answers<ReadResponse>;
    type KeepStream = Answers<FilesResponse>;
    type ListStream = Answers<ListResponse>;
    type LoadStream = Answers<LoadFileResult>;

    async fn reads(
        &self,
        request: Request<Streaming<ReadRequest>>,
    ) -> Result<Response<Self::ReadsStream>, Status> {
        self.engine.metrics.read_calls.inc();
        let caller = caller(&request).cloned();
        let answers = self.reads.clone().answer_each(caller, request.into_inner());
        Ok(Response::new(answers.map(Ok).boxed()))
    }

    async fn read(
        &self,
        request: Request<ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        self.engine.metrics.read_calls.inc();
        compat::read(&self.reads, request).await
    }

    async fn list(
        &self,
        request: Request<ListRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        let store = self.engine.store.clone();
        let request = request.into_inner();
        let (out, mut messages) = mpsc::channel(2);
        self.engine.disk.start(move || {
            store.await_loaded();
            // An error means that the caller is gone.
            let _ =
                list(&store, request).try_for_each(|message| out.blocking_send(Ok(message)).ok());
        });
        Ok(Response::new(
            stream::poll_fn(move |cx| messages.poll_recv(cx)).boxed(),
        ))
    }

    async fn keep(
        &self,
        request: Request<KeepRequest>,
    ) -> Result<Response<Self::KeepStream>, Status> {
        let file = self
            .reads
            .permitted(caller(&request), request.get_ref().file.clone())?;
        let store = &self.engine.store;
        let pages = &request.get_ref().pages;
        let place = self
            .kept
            .clone()
            .try_acquire_owned()
            .map_err(|_| status(Code::Busy, "too many files are kept for other nodes"))?;
        let has_all = |file: &CachedFile| {
            !file.is_leaving()
                && file.treatment().is_admitted
                && pages.len() <= extents(file.size()).len()
                && pages
                    .iter()
                    .all(|it| file.missing(it.start..it.end).is_empty())
        };
        let lease = store
            .get_proven(&file)
            .map(|file| store.lease(&file))
            .filter(|lease| has_all(lease.file()));
        let lease = lease.ok_or_else(|| status(Code::NotFound, "the bytes are not cached here"))?;
        let shutdown = self.engine.shutdown.clone();
        Ok(Response::new(
            stream::pending()
                .take_until(async move {
                    let _held = (lease, place);
                    shutdown.begun().await;
                })
                .boxed(),
        ))
    }

    async fn free_mount(
        &self,
        request: Request<FreeMountRequest>,
    ) -> Result<Response<FilesResponse>, Status> {
        let engine = self.engine.clone();
        let mount = request.get_ref().mount;
        let free = move || {
            engine.store.await_loaded();
            let (files, bytes) = engine
                .store
                .free_mounts(|it| it.0 == mount && !engine.shutdown.has_begun());
            engine.recall(&[]);
            if engine.shutdown.has_begun() {
                return Err(status(Code::Unavailable, "the worker is stopping"));
            }
            Ok(Response::new(FilesResponse { files, bytes }))
        };
        self.engine.disk.blocking(free).await
    }

    async fn load(
        &self,
        request: Request<Streaming<LoadFile>>,
    ) -> Result<Response<Self::LoadStream>, Status> {
        let engine = self.engine.clone();
        let limiter = Arc::new(BandwidthLimiter::default());
        let results = request
            .into_inner()
            .map(move |file| load(engine.clone(), limiter.clone(), file))
            .buffer_unordered(MAX_LOADS);
        Ok(Response::new(results.boxed()))
    }

    async fn free(
        &self,
        request: Request<FilesRequest>,
    ) -> Result<Response<FilesResponse>, Status> {
        let files = files_of(request);
        let freed = self
            .for_each(&files, |engine, id| {
                let known = engine.store.get(id).is_some();
                let bytes = engine.store.free(id);
                Ok(known.then_some(bytes))
            })
            .await;
        // Files that readers have open are dropped with their last lease.
        let engine = self.engine.clone();
        self.engine
            .disk
            .blocking(move || engine.recall(&files))
            .await;
        freed
    }

    async fn outdate(
        &self,
        request: Request<FilesRequest>,
    ) -> Result<Response<FilesResponse>, Status> {
        self.for_each(&files_of(request), |engine, id| {
            Ok(engine.store.outdate(id))
        })
        .await
    }

    async fn pin(&self, request: Request<FilesRequest>) -> Result<Response<FilesResponse>, Status> {
        self.pin(request, true).await
    }

    async fn unpin(
        &self,
        request: Request<FilesRequest>,
    ) -> Result<Response<FilesResponse>, Status> {
        self.pin(request, false).await
    }

    async fn put(
        &self,
        request: Request<Streaming<PutRequest>>,
    ) -> Result<Response<Fingerprint>, Status> {
        let stored = put(&self.engine, request.into_inner()).await;
        Ok(Response::new(
            stored
                .map_err(|error| status(error.code, error.message))?
                .into(),
        ))
    }

    async fn alias(
        &self,
        request: Request<FilesRequest>,
    ) -> Result<Response<FilesResponse>, Status> {
        for [copy, original] in files_of(request).as_chunks().0 {
            self.engine.alias(*copy, *original);
        }
        Ok(Response::new(FilesResponse::default()))
    }

    async fn stat(&self, request: Request<FilesRequest>) -> Result<Response<StatResponse>, Status> {
        let known = files_of(request)
            .into_iter()
            .filter_map(|id| self.engine.store.get(id));
        let files = known.map(|file| stat_response::File {
            file: Some(file.id().into()),
            medium: file.medium().to_string(),
            cached_bytes: file.cached_bytes(),
            pinned: file.is_pinned(),
            partial_extents: (0..)
                .zip(extents(file.size()))
                .filter(|(_, pages)| !file.missing(pages.clone()).is_empty())
                .map(|(extent, _)| extent)
                .collect(),
        });
        Ok(Response::new(StatResponse {
            files: files.collect(),
        }))
    }
}

async fn load(
    engine: Arc<Engine>,
    limiter: Arc<BandwidthLimiter>,
    file: Result<LoadFile, Status>,
) -> Result<LoadFileResult, Status> {
    let request = file?;
    let mut load = Load {
        reach: match request.holder {
            0 if request.is_broadcast => Reach::Tree { hops: 0 },
            0 => Reach::Peers,
            holder => Reach::Holder(WorkerId(holder)),
        },
        bandwidth: request.bandwidth,
        is_requested: !request.is_on_trial,
        pin: request.pin,
        cached_s: request.cached_s,
        ..Load::of(file_of(request.file)?)
    };
    if !(request.pages.is_empty() && request.pieces.is_empty()) {
        let size = load.file.size();
        let pages = request
            .pages
            .iter()
            .map(|it| bytes_of(it.start..it.end, size));
        let pieces = request.pieces.iter().map(|it| it.start..it.end);
        load.bytes = pages.chain(pieces).collect();
    }
    let ino = load.file.id.ino.0;
    Ok(match engine.load(load, &limiter).await {
        Ok(loaded) => LoadFileResult {
            ino,
            bytes: loaded.bytes,
            cached_before: loaded.cached_before,
            ..LoadFileResult::default()
        },
        Err(Error { code, message, .. }) => LoadFileResult {
            ino,
            code: u32::from(code as u8),
            reason: message,
            ..LoadFileResult::default()
        },
    })
}

fn files_of(request: Request<FilesRequest>) -> Vec<FileId> {
    request
        .into_inner()
        .files
        .into_iter()
        .map(FileId::from)
        .collect()
}
