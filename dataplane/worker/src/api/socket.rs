//! The interface for the FUSE host of this node: a private Unix `SOCK_SEQPACKET` socket. Each
//! connection is one [`LocalSession`]; file descriptors are passed as `SCM_RIGHTS`.

use super::local::LocalSession;
use crate::engine::{Engine, is_single_page};
use anyhow::Context as _;
use forebay_ahead::Guess;
use forebay_client::{
    Ensured, Error, Keep, LeaseEvent, LeaseId, LocalFile, LocalReader as _, LocalWorker as _,
    LocalWriter as _, Reservation, Result, StreamEvent,
    seqpacket::{Listener, MAX_PACKET, Socket},
};
use forebay_proto::v1::{
    self, DraftRow, LocalKeep, LocalPut, LocalRequest, LocalReserve, LocalResponse, LocalStream,
    LocalUpload, local_request::Call,
};
use forebay_rpc::unix::SocketFile;
use forebay_service::Shutdown;
use forebay_types::{Code, FileRef, MountId, Tag, WorkerId, object::Receipt};
use futures::poll;
use prost::Message;
use std::{
    fs::{DirBuilder, File},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::{ffi::OsStringExt, fs::DirBuilderExt},
    },
    path::Path,
    sync::{Arc, OnceLock},
    task::Poll,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// Concurrent calls per connection; further requests are read once one has finished.
const MAX_CALLS: usize = 1024;

/// Serves the socket at `path` until shutdown.
pub fn serve(path: &Path, engine: Arc<Engine>, shutdown: &Shutdown) -> anyhow::Result<()> {
    let (file, listener) =
        bind(path).with_context(|| format!("cannot listen on the socket {}", path.display()))?;
    let connections = shutdown.clone();
    shutdown.spawn(async move {
        let _file = file;
        loop {
            let connection = Arc::new(Connection {
                socket: listener.accept().await,
                session: LocalSession::new(engine.clone()),
                writer: OnceLock::new(),
            });
            connections.spawn(connection.run());
        }
    });
    Ok(())
}

fn bind(path: &Path) -> anyhow::Result<(SocketFile, Listener)> {
    let dir = path.parent().context("the path has no directory")?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let listener = Listener::bind(path)?;
    Ok((SocketFile::new(path)?, listener))
}

struct Connection {
    socket: Socket,
    session: LocalSession,
    /// Set if it is that of a writable volume.
    writer: OnceLock<watch::Receiver<()>>,
}

/// A response, with the descriptor to pass.
type Answer = (LocalResponse, Option<Arc<File>>);

impl Connection {
    async fn run(self: Arc<Self>) {
        match self.converse().await {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => tracing::debug!(%error, "connection to the local socket failed"),
        }
    }

    async fn converse(self: &Arc<Self>) -> io::Result<()> {
        let mut events = self.session.take_events();
        let mut calls = JoinSet::<io::Result<()>>::new();
        let mut buffer = vec![0; MAX_PACKET];
        loop {
            tokio::select! {
                Some(sent) = calls.join_next() => sent??,
                Some(event) = next_event(&mut events) => self.send((report(event), None)).await?,
                packet = self.socket.recv(&mut buffer), if calls.len() < MAX_CALLS => {
                    let Some(packet) = packet? else { return Ok(()) };
                    let request = LocalRequest::decode(&buffer[..packet.len])
                        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
                    let may_use_disk = !matches!(request.call, Some(Call::Release(_) | Call::Reuse(_) | Call::LoadAhead(_) | Call::Writes(_) | Call::Stream(_)));
                    let mut call = Box::pin(self.clone().respond(request, packet.fd));
                    // A lone call is faster without a task, and many need all cores.
                    if may_use_disk && self.socket.has_packet() {
                        calls.spawn(call);
                    } else if let Poll::Ready(sent) = poll!(call.as_mut()) {
                        sent?;
                    } else {
                        calls.spawn(call);
                    }
                }
            }
        }
    }

    async fn respond(
        self: Arc<Self>,
        request: LocalRequest,
        passed: Option<OwnedFd>,
    ) -> io::Result<()> {
        match self.answer(request, passed).await {
            Some(answer) => self.send(answer).await,
            None => Ok(()),
        }
    }

    async fn send(&self, (response, file): Answer) -> io::Result<()> {
        let descriptor = file.as_ref().map(|f| f.as_fd());
        self.socket
            .send(&response.encode_to_vec(), descriptor)
            .await
    }

    /// Handles a request, which may have passed the descriptor of content. `None`: it has no response.
    async fn answer(&self, request: LocalRequest, passed: Option<OwnedFd>) -> Option<Answer> {
        self.session.engine.metrics.socket_calls.inc();
        let id = request.id;
        let outcome = match request.call {
            Some(Call::Release(lease)) => {
                self.session.release(LeaseId(lease));
                return None;
            }
            Some(Call::LoadAhead(load)) => {
                let files = load.files.into_iter().map(FileRef::try_from);
                let guess = Guess::ALL.get(load.guess as usize).unwrap_or(&Guess::Hint);
                self.session.load_ahead(files.flatten().collect(), *guess);
                return None;
            }
            Some(Call::Reuse(reuse)) => {
                for file in reuse.streamed {
                    let sources = &self.session.engine.sources;
                    let share = sources.share(MountId(file.mount), &file.key);
                    sources.count_from_peers(share.clone(), file.bytes);
                    sources.count_read(share, file.bytes);
                }
                for lease in reuse.leases {
                    self.session.reuse(LeaseId(lease));
                }
                return None;
            }
            Some(Call::Writes(_)) => {
                self.writer
                    .get_or_init(|| self.session.engine.writers.subscribe());
                return None;
            }
            Some(Call::Identify(_)) => self.session.id().await.map(identified),
            Some(Call::LoadOrRefer(load)) => self.load_or_refer(load),
            Some(Call::Open(open)) => self.open(open).await,
            Some(Call::OpenTagged(open)) => self.open_tagged(open).await,
            Some(Call::Spill(mount)) => {
                self.session.create_spill(MountId(mount)).await.map(created)
            }
            Some(Call::Ensure(ensure)) => {
                let range = ensure.offset..ensure.offset.saturating_add(ensure.length);
                let lease = LeaseId(ensure.lease);
                let ensured = if ensure.verify {
                    self.session.ensure_intact(lease, range)
                } else {
                    self.session.ensure(lease, range)
                };
                ensured.await.and_then(|ensured| {
                    match ensured {
                        Ensured::Present => Ok((LocalResponse::default(), None)),
                        // The protocol has no separate value for this.
                        Ensured::NotCached => {
                            Err(Error::new(Code::NoSpace, "the cache cannot take the bytes"))
                        }
                    }
                })
            }
            Some(Call::Draft(mount)) => {
                self.session.create_draft(MountId(mount)).await.map(created)
            }
            Some(Call::Stream(stream)) => self.stream(stream, passed).await,
            Some(Call::Upload(upload)) => self.upload(upload, passed).await,
            Some(Call::Put(to)) => self.put(to, passed).await,
            Some(Call::Reclaim(_)) => self.reclaim(passed).await,
            Some(Call::Sync(_)) => self.sync(passed).await,
            Some(Call::Hold(keep)) => self.keep(keep, passed).await,
            Some(Call::SendAhead(ahead)) => self.send_ahead(ahead, passed).await,
            Some(Call::EndSeries(series)) => {
                self.session.end_series(series);
                return None;
            }
            Some(Call::PutAhead(progress)) => content(passed)
                .map(|content| accepted(self.session.engine.uploads.put_ahead(content, progress))),
            Some(Call::Successor(mounts)) => self.check_successor(mounts).await,
            Some(Call::Forget(_)) => self.forget(passed).await,
            Some(Call::MakeRoom(bytes)) => self.make_room(bytes, passed).await,
            Some(Call::Reserve(wanted)) => self.reserve(wanted, passed).await,
            Some(Call::Adopt(file)) => self.adopt(file, passed).await,
            Some(Call::Rescue(rescue)) => {
                self.rescue(rescue.file.unwrap_or_default(), rescue.reason, passed)
                    .await
            }
            None => Err(Error::new(
                Code::Unsupported,
                "unknown call on the local socket",
            )),
        };
        let (mut response, file) = outcome.unwrap_or_else(|error| {
            let code = u32::from(error.code as u8);
            (
                LocalResponse {
                    code,
                    reason: error.message,
                    ..LocalResponse::default()
                },
                None,
            )
        });
        response.id = id;
        Some((response, file))
    }

    async fn open(&self, v1::LocalOpen { file, may_stream }: v1::LocalOpen) -> Result<Answer> {
        let file = file_ref(file.ok_or_else(|| invalid("open without a file"))?)?;
        if may_stream && let Some(homes) = self.session.engine.refer(&file) {
            let homes = Some(homes.into());
            return Ok((
                LocalResponse {
                    homes,
                    ..LocalResponse::default()
                },
                None,
            ));
        }
        self.session.open(&file).await.map(opened)
    }

    fn load_or_refer(&self, load: v1::LocalLoad) -> Result<Answer> {
        let engine = &self.session.engine;
        let mut response = LocalResponse::default();
        let mut loaded = Vec::new();
        for (at, file) in (0..).zip(load.files) {
            let file = file_ref(file)?;
            match is_single_page(&file).then(|| engine.refer(&file)).flatten() {
                Some(homes) => drop(response.referred.insert(at, homes.into())),
                None => loaded.push(file),
            }
        }
        engine.load_ahead(loaded, Guess::Hint);
        Ok((response, None))
    }

    async fn open_tagged(&self, open: v1::LocalTagged) -> Result<Answer> {
        let (file, tag) = open
            .file
            .zip(Tag::new(open.tag))
            .ok_or_else(|| invalid("open without a file or tag"))?;
        self.session.open_tagged(file.into(), tag).await.map(opened)
    }

    async fn stream(&self, stream: LocalStream, passed: Option<OwnedFd>) -> Result<Answer> {
        let mount = MountId(stream.mount);
        let key = stream.key;
        let range = stream.start..stream.end;
        let event = if range.is_empty() {
            StreamEvent::Aborted
        } else {
            StreamEvent::Written { mount, key, range }
        };
        self.session
            .stream(content(passed)?, event)
            .await
            .map(accepted)
    }

    async fn send_ahead(
        &self,
        ahead: v1::LocalSendAhead,
        passed: Option<OwnedFd>,
    ) -> Result<Answer> {
        let changes = ahead.changes.ok_or_else(|| invalid("no changes"))?.into();
        Ok(accepted(
            self.session
                .send_ahead(content(passed)?, MountId(ahead.mount), changes)
                .await,
        ))
    }

    async fn upload(&self, upload: LocalUpload, passed: Option<OwnedFd>) -> Result<Answer> {
        let stored = self.session.upload(content(passed)?, upload.into()).await;
        stored.map(stored_answer)
    }

    async fn put(&self, to: LocalPut, passed: Option<OwnedFd>) -> Result<Answer> {
        self.session
            .put(content(passed)?, to)
            .await
            .map(stored_answer)
    }

    async fn keep(&self, keep: LocalKeep, passed: Option<OwnedFd>) -> Result<Answer> {
        let keep = Keep::read(keep).ok_or_else(|| invalid("the record of a file is invalid"))?;
        let hold = self.session.keep_draft(content(passed)?, keep).await?;
        let response = LocalResponse {
            is_kept: hold.is_some_and(|it| it.is_safe),
            held: hold.map(|it| it.content.into()),
            ..LocalResponse::default()
        };
        Ok((response, None))
    }

    async fn reclaim(&self, passed: Option<OwnedFd>) -> Result<Answer> {
        let response = LocalResponse {
            is_kept: self.session.reclaim_draft(content(passed)?).await?,
            ..LocalResponse::default()
        };
        Ok((response, None))
    }

    async fn sync(&self, passed: Option<OwnedFd>) -> Result<Answer> {
        let response = LocalResponse {
            is_kept: self.session.sync_draft(content(passed)?).await?,
            ..LocalResponse::default()
        };
        Ok((response, None))
    }

    async fn check_successor(&self, mounts: v1::LocalSuccessor) -> Result<Answer> {
        self.session
            .check_successor(MountId(mounts.lost), MountId(mounts.present))
            .await?;
        Ok((LocalResponse::default(), None))
    }

    async fn forget(&self, passed: Option<OwnedFd>) -> Result<Answer> {
        self.session.forget_draft(content(passed)?).await?;
        Ok((LocalResponse::default(), None))
    }

    async fn make_room(&self, bytes: u64, passed: Option<OwnedFd>) -> Result<Answer> {
        self.session.make_room(content(passed)?, bytes).await?;
        Ok((LocalResponse::default(), None))
    }

    async fn reserve(&self, wanted: LocalReserve, passed: Option<OwnedFd>) -> Result<Answer> {
        let wanted = Reservation {
            range: wanted.start..wanted.end.max(wanted.start),
            ahead: wanted.ahead,
        };
        let response = LocalResponse {
            ahead: self.session.reserve(content(passed)?, wanted).await?,
            ..LocalResponse::default()
        };
        Ok((response, None))
    }

    async fn adopt(&self, file: v1::FileRef, passed: Option<OwnedFd>) -> Result<Answer> {
        let file = file_ref(file)?;
        self.session.adopt(content(passed)?, &file).await?;
        Ok((LocalResponse::default(), None))
    }

    async fn rescue(
        &self,
        file: DraftRow,
        reason: String,
        passed: Option<OwnedFd>,
    ) -> Result<Answer> {
        let path = self
            .session
            .engine
            .dirty
            .rescue(content(passed)?, file, reason, false)
            .await?;
        let response = LocalResponse {
            path: path.into_os_string().into_vec().into(),
            ..LocalResponse::default()
        };
        Ok((response, None))
    }
}

fn opened(local: LocalFile) -> Answer {
    (
        LocalResponse {
            lease: local.lease.0,
            whole: local.whole,
            mount: local.mount.0,
            ..LocalResponse::default()
        },
        Some(local.file),
    )
}

fn identified(worker: WorkerId) -> Answer {
    let response = LocalResponse {
        worker: worker.0,
        ..LocalResponse::default()
    };
    (response, None)
}

fn accepted(is_accepted: bool) -> Answer {
    (
        LocalResponse {
            is_declined: !is_accepted,
            ..LocalResponse::default()
        },
        None,
    )
}

fn created(file: File) -> Answer {
    (LocalResponse::default(), Some(Arc::new(file)))
}

fn stored_answer(stored: impl Into<Receipt>) -> Answer {
    let Receipt {
        content,
        encryption,
    } = stored.into();
    let response = LocalResponse {
        stored: Some(content.into()),
        encryption,
        ..LocalResponse::default()
    };
    (response, None)
}

fn invalid(what: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, what)
}

fn file_ref(file: v1::FileRef) -> Result<FileRef> {
    FileRef::try_from(file).map_err(|status| invalid(status.message()))
}

/// The content that a request is about.
fn content(passed: Option<OwnedFd>) -> Result<Arc<File>> {
    let passed = passed.ok_or_else(|| invalid("a request without the content that it is about"))?;
    Ok(Arc::new(passed.into()))
}

async fn next_event(events: &mut Option<mpsc::Receiver<LeaseEvent>>) -> Option<LeaseEvent> {
    events.as_mut()?.recv().await
}

/// An event as a message to the holder. `Lost` and `Connected` are implied by the connection
/// itself.
fn report(event: LeaseEvent) -> LocalResponse {
    let mut response = LocalResponse::default();
    match event {
        LeaseEvent::Recalled(lease) => response.recall = lease.0,
        LeaseEvent::Revoked(lease) => response.revoked = lease.0,
        LeaseEvent::Lost(_) | LeaseEvent::Connected => {}
    }
    response
}
