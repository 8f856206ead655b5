//! A worker that serves made-up bytes over real gRPC on a Unix socket, and can be made to fail.

use forebay_proto::{
    convert::{code_of, status},
    v1::{
        self,
        worker_data_server::{WorkerData, WorkerDataServer},
    },
};
use forebay_types::Code;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use std::{
    path::{Path, PathBuf},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};
use tokio::net::UnixListener;
use tokio_stream::{Stream, wrappers::UnixListenerStream};
use tonic::{Request, Response, Status, Streaming, transport::Server};

/// The byte of a file at an offset.
pub(crate) fn byte(ino: u64, offset: u64) -> u8 {
    (ino.wrapping_mul(131) ^ offset ^ (offset >> 8) ^ (offset >> 17)) as u8
}

/// The bytes of a file in a range.
pub(crate) fn bytes(ino: u64, range: std::ops::Range<u64>) -> Vec<u8> {
    range.map(|offset| byte(ino, offset)).collect()
}

/// What a worker was asked for, and when it is to fail.
#[derive(Default)]
pub(crate) struct Conduct {
    /// Requests for bytes.
    pub(crate) reads: AtomicU64,
    /// The calls that have carried them.
    pub(crate) calls: AtomicU64,
    /// Bytes that it sends.
    pub(crate) sent: AtomicU64,
    /// Bytes of a request after which it breaks off; 0: never.
    pub(crate) breaks_after: AtomicU64,
    /// It takes requests, and sends nothing.
    pub(crate) hangs: AtomicBool,
    /// The number of the code with which it refuses; 0: it serves.
    pub(crate) refuses: AtomicU64,
}

/// The worker.
pub(crate) struct FakeWorker {
    pub(crate) conduct: Arc<Conduct>,
    pub(crate) socket: PathBuf,
}

impl FakeWorker {
    /// Serves at `socket` until the runtime ends.
    pub(crate) fn start(socket: &Path) -> FakeWorker {
        let conduct = Arc::new(Conduct::default());
        let incoming = UnixListenerStream::new(UnixListener::bind(socket).unwrap());
        let service = WorkerDataServer::new(Service(conduct.clone()));
        let server = Server::builder()
            .add_service(service)
            .serve_with_incoming(incoming);
        tokio::spawn(async move { server.await.unwrap() });
        FakeWorker {
            conduct,
            socket: socket.to_owned(),
        }
    }

    /// As the master tells of it.
    pub(crate) fn row(&self, id: u64) -> v1::Worker {
        v1::Worker {
            id,
            address: format!("unix:{}", self.socket.display()),
            capacity: 1 << 30,
            joined_s: 0,
            zone: None,
        }
    }
}

struct Service(Arc<Conduct>);

type Answer<T> = Result<Response<T>, Status>;

impl Conduct {
    fn answer(
        &self,
        request: v1::ReadRequest,
    ) -> BoxStream<'static, Result<v1::ReadResponse, Status>> {
        let file = request.file.unwrap();
        self.reads.fetch_add(1, Ordering::Relaxed);
        let refuses = self.refuses.load(Ordering::Relaxed) as u8;
        if refuses > 0 {
            return stream::iter([Err(status(Code::from_number(refuses), "refused"))]).boxed();
        }
        if self.hangs.load(Ordering::Relaxed) {
            return stream::pending().boxed();
        }
        let size = file.fingerprint.unwrap().size;
        let breaks = self.breaks_after.load(Ordering::Relaxed);
        let end = (request.offset + request.length).min(size);
        let mut at = request.offset;
        let mut messages = Vec::new();
        while at < end {
            let next = (at + (1 << 20)).min(end);
            messages.push(Ok(v1::ReadResponse {
                data: bytes(file.ino, at..next).into(),
            }));
            self.sent.fetch_add(next - at, Ordering::Relaxed);
            at = next;
            if breaks > 0 && at - request.offset >= breaks {
                messages.push(Err(status(Code::Unavailable, "broke off")));
                break;
            }
        }
        stream::iter(messages).boxed()
    }
}

#[tonic::async_trait]
impl WorkerData for Service {
    type ReadsStream = BoxStream<'static, Result<v1::ReadsResponse, Status>>;

    async fn reads(
        &self,
        requests: Request<Streaming<v1::ReadRequest>>,
    ) -> Answer<Self::ReadsStream> {
        self.0.calls.fetch_add(1, Ordering::Relaxed);
        let conduct = self.0.clone();
        let answers = requests.into_inner().map_ok(move |request| {
            conduct.answer(request).map(|piece| {
                let mut message = v1::ReadsResponse::default();
                match piece {
                    Ok(piece) => message.data = piece.data,
                    Err(status) => {
                        (message.code, message.reason) =
                            (code_of(&status) as u32, status.message().into());
                    }
                }
                Ok(message)
            })
        });
        Ok(Response::new(answers.try_flatten().boxed()))
    }

    type ReadStream = BoxStream<'static, Result<v1::ReadResponse, Status>>;

    async fn read(&self, _: Request<v1::ReadRequest>) -> Answer<Self::ReadStream> {
        Err(status(Code::Unsupported, "not needed"))
    }

    type LoadStream = Pin<Box<dyn Stream<Item = Result<v1::LoadFileResult, Status>> + Send>>;

    async fn load(&self, _: Request<Streaming<v1::LoadFile>>) -> Answer<Self::LoadStream> {
        Err(status(Code::Unsupported, "not needed"))
    }

    type ListStream = futures::stream::Empty<Result<v1::ListResponse, Status>>;

    async fn list(
        &self,
        _: Request<v1::ListRequest>,
    ) -> Result<Response<Self::ListStream>, Status> {
        Err(Status::unimplemented("as in version 0.2"))
    }

    async fn free(&self, _: Request<v1::FilesRequest>) -> Answer<v1::FilesResponse> {
        Err(status(Code::Unsupported, "not needed"))
    }

    async fn outdate(&self, _: Request<v1::FilesRequest>) -> Answer<v1::FilesResponse> {
        Err(status(Code::Unsupported, "not needed"))
    }

    async fn pin(&self, _: Request<v1::FilesRequest>) -> Answer<v1::FilesResponse> {
        Err(status(Code::Unsupported, "not needed"))
    }

    async fn unpin(&self, _: Request<v1::FilesRequest>) -> Answer<v1::FilesResponse> {
        Err(status(Code::Unsupported, "not needed"))
    }

    async fn put(
        &self,
        _: Request<Streaming<v1::PutRequest>>,
    ) -> Result<Response<v1::Fingerprint>, Status> {
        Err(Status::unimplemented("not needed"))
    }

    type KeepStream = futures::stream::Empty<Result<v1::FilesResponse, Status>>;

    async fn keep(
        &self,
        _: Request<v1::KeepRequest>,
    ) -> Result<Response<Self::KeepStream>, Status> {
        Err(Status::unimplemented("as in version 0.3"))
    }

    async fn free_mount(
        &self,
        _: Request<v1::FreeMountRequest>,
    ) -> Result<Response<v1::FilesResponse>, Status> {
        Err(Status::unimplemented("as in version 0.3"))
    }

    async fn alias(
        &self,
        _: Request<v1::FilesRequest>,
    ) -> Result<Response<v1::FilesResponse>, Status> {
        Err(Status::unimplemented("not needed"))
    }

    async fn stat(&self, _: Request<v1::FilesRequest>) -> Answer<v1::StatResponse> {
        Err(status(Code::Unsupported, "not needed"))
    }
}
