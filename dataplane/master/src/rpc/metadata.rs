//! The gRPC service for the namespace: FUSE hosts and the command line use it.

use super::{
    Answer,
    calls::Calls,
    listing::Listing,
    reads::{whole, with_files},
};
use crate::{
    access::{
        Authorizer,
        node::{Need, session_client},
        node_of,
        watch::WatchFilter,
        worker_of,
    },
    leader::leadership::Leadership,
    metrics::Metrics,
    raft::{proposer::Proposer, watch::Hub},
    upgrade::admit_version,
};
use forebay_client::compat;
use forebay_meta::{Command, Reply};
use forebay_namespace::sync::Readable;
use forebay_namespace::{
    change::Earlier, error::Error, paths::join, ports::Journal as _, stores::max_file_size,
    tree::unknown,
};
use forebay_proto::{
    attr::xattrs_to_wire,
    convert::{generation_of, status, wants_any_voter},
    v1::{self, metadata_server::Metadata},
};
use forebay_service::Shutdown;
use forebay_types::{
    Code, FileRef, Ino, Level, MountId, Name, SessionId, Side,
    mount_option::{RETRIES, SYMLINKS, SYMLINKS_FILES},
};
use forebay_ufs::generation;
use futures::{StreamExt, future, stream};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status, Streaming};

/// How long a node waits for a ticket: the kubelet and the operator see a new pod at the same time.
const TICKET_WAIT: Duration = Duration::from_secs(5);
const TICKET_POLL: Duration = Duration::from_millis(20);
/// Lets a worker learn that a mount has got a second store.
const SWITCH_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct MetadataService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: Shutdown,
}

impl MetadataService {
    /// Refuses a node that may not read an inode.
    async fn admit(&self, node: Option<String>, ino: Ino) -> Result<(), Error> {
        match self.authorizer.restrict(node.as_deref()) {
            Some(node) => node.admit(Need::Read, &node.path(ino)?).await,
            None => Ok(()),
        }
    }
}

#[tonic::async_trait]
impl Metadata for MetadataService {
    async fn open_session(
        &self,
        request: Request<v1::OpenSessionRequest>,
    ) -> Result<Response<v1::OpenSessionResponse>, Status> {
        self.metrics.call("OpenSession");
        let node = node_of(&request);
        let client = node
            .as_deref()
            .map_or(request.into_inner().client, session_client);
        let term = self.leadership.term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit_opening().await?;
        }
        match self
            .proposer
            .propose(Command::OpenSession { client })
            .await?
        {
            Reply::Session(session) => Ok(compat::with_level(v1::OpenSessionResponse {
                cluster: term.cluster.clone(),
                session: session.0,
                level: self.proposer.level().0,
            })),
            _ => Err(status(
                Code::Internal,
                "the journal answered without a session",
            )),
        }
    }

    type CallsStream = Answer<v1::AnswerBatch>;

    async fn calls(
        &self,
        request: Request<Streaming<v1::CallBatch>>,
    ) -> Result<Response<Self::CallsStream>, Status> {
        self.metrics.call("Calls");
        let node = node_of(&request);
        let source = self.leadership.source(wants_any_voter(&request)).await?;
        let shutdown = source.shutdown().clone();
        let calls = Calls::new(
            request.into_inner(),
            source,
            self.authorizer.clone(),
            node,
            self.proposer.clone(),
            self.hub.clone(),
            self.metrics.clone(),
        );
        // The stream ends with this term; the next leader answers the calls after it.
        let answers = calls.take_until(async move { shutdown.begun().await });
        Ok(compat::with_level(answers.boxed()))
    }

    type ReadDirStream = Answer<v1::ReadDirResponse>;

    async fn read_dir(
        &self,
        request: Request<v1::ReadDirRequest>,
    ) -> Result<Response<Self::ReadDirStream>, Status> {
        self.metrics.call("ReadDir");
        let node = node_of(&request);
        let source = self.leadership.source(wants_any_voter(&request)).await?;
        let tree = source.ready().await?;
        let request = request.into_inner();
        let after = Some(request.after.clone()).filter(|after| !after.is_empty());
        let after = after.map(Name::new).transpose().map_err(Error::from)?;
        let dir = Ino(request.ino);
        let limit = Some(request.limit).filter(|limit| *limit > 0);
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            let path = node.path(dir)?;
            // FUSE hosts prefetch directories with many lookups, also those above a volume.
            if request.ahead && !node.permits(Need::Read, &path) {
                return Ok(Response::new(stream::empty().boxed()));
            }
            node.admit(Need::Read, &path).await?;
        }
        if request.with_files {
            return Ok(Response::new(
                stream::iter([Ok(with_files(tree.files_after(dir, after.as_ref())?))]).boxed(),
            ));
        }
        if request.ahead && !tree.is_quickly_listed(dir).await? {
            return Ok(Response::new(stream::empty().boxed()));
        }
        let mut listing = Listing::open(&tree, &request, after, limit).await?;
        listing.index = self.hub.latest();
        if request.is_in_use {
            tree.sync().keep_fresh(dir, limit == Some(1))?;
        }
        // With an error, or the client would take the part for the whole directory.
        let shutdown = self.shutdown.clone();
        let batches = stream::try_unfold(listing, move |listing| {
            let is_stopping = shutdown.has_begun();
            async move {
                if is_stopping {
                    return Err(status(Code::Unavailable, "the master is stopping"));
                }
                listing.next().await
            }
        });
        Ok(Response::new(batches.boxed()))
    }

    type WatchStream = Answer<v1::Invalidation>;

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.metrics.call("Watch");
        let node = node_of(&request);
        let session = SessionId(request.get_ref().session);
        let leadership = self.leadership.clone();
        let term = leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit_opening().await?;
        }
        let name = match &node {
            Some(node) => node.clone(),
            None => (term.namespace.meta().session_client(session))
                .map_err(Error::from)?
                .unwrap_or_else(|| format!("of session {session}")),
        };
        let level = Level(request.get_ref().level);
        admit_version(level, format!("the FUSE host {name}"))?;
        let presence = term.upgrade.hosts.enter(name, level);
        let authorizer = self.authorizer.clone();
        let mut filter = WatchFilter::default();
        let hub = self.hub.clone();
        let changes = hub.subscribe(session, level, term.shutdown.clone());
        let mut lost_below = term
            .namespace
            .meta()
            .loss()
            .map_or(0, |loss| loss.first_ino.0);
        let changes = changes.map(move |mut message| {
            let _lives_with_the_stream = &presence;
            if let Some(node) = authorizer.restrict(node.as_deref()) {
                let hidden = filter.apply(&node, &mut message);
                if !hidden.is_empty() {
                    hub.confirm(session, &hidden, false);
                }
            }
            message.lost_below = std::mem::take(&mut lost_below);
            message
        });
        // Clients keep their leases while messages arrive. A partitioned master misses changes, so it must
        // prove that it leads before it sends a heartbeat.
        let proven = changes.then(move |message| {
            let leadership = leadership.clone();
            async move {
                if message.index == 0 && !message.all && message.notices.is_empty() {
                    leadership.confirmed_term().await?;
                }
                Ok(message)
            }
        });
        // The stream ends with the first failure.
        let proven = proven.scan(true, |sound, message: Result<_, Status>| {
            let go_on = std::mem::replace(sound, message.is_ok());
            future::ready(go_on.then_some(message))
        });
        Ok(Response::new(proven.boxed()))
    }

    async fn hold(
        &self,
        request: Request<v1::HoldRequest>,
    ) -> Result<Response<v1::HoldResponse>, Status> {
        self.metrics.call("Hold");
        let node = node_of(&request);
        let mut report = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            report.dirs.retain(|dir| {
                node.path(Ino(*dir))
                    .is_ok_and(|path| node.permits(Need::Write, &path))
            });
        }
        tokio::select! {
            response = term.stores.through.leases.hold(report) => Ok(Response::new(response)),
            () = term.shutdown.begun() => Err(self.proposer.not_leader().into()),
        }
    }

    async fn behavior(
        &self,
        request: Request<v1::BehaviorRequest>,
    ) -> Result<Response<v1::BehaviorResponse>, Status> {
        self.metrics.call("Behavior");
        let node = node_of(&request);
        let ino = Ino(request.get_ref().ino);
        let term = self.leadership.confirmed_term().await?;
        self.admit(node, ino).await?;
        let meta = term.namespace.meta();
        let id = match meta.file_ref(ino).map_err(Error::from)? {
            Some(file) => Some(file.mount),
            None => meta
                .dir_state(ino)
                .map_err(Error::from)?
                .and_then(|dir| dir.mount),
        };
        let Some((id, mount)) = id.and_then(|id| Some((id, meta.mount(id)?))) else {
            return Ok(Response::new(v1::BehaviorResponse::default()));
        };
        let options = &mount.spec.options;
        let table_prefix = term.namespace.sync().prefix_of_table(ino)?;
        Ok(Response::new(v1::BehaviorResponse {
            copies_links: mount.spec.copies_links(table_prefix.is_some()),
            table_prefix: table_prefix.map(|length| length as u32),
            shows_symlinks: options
                .get(SYMLINKS)
                .is_none_or(|value| value != SYMLINKS_FILES),
            limits_retries: options.keys().any(|key| Side::of(key).1 == RETRIES),
            is_throttled: term.workers().is_throttled(id),
        }))
    }

    async fn readable(
        &self,
        request: Request<v1::ReadableRequest>,
    ) -> Result<Response<v1::ReadableResponse>, Status> {
        self.metrics.call("Readable");
        let ino = Ino(request.get_ref().ino);
        let term = self.leadership.confirmed_term().await?;
        self.admit(node_of(&request), ino).await?;
        let mut answer = v1::ReadableResponse::default();
        match term.namespace.sync().readable(ino).await? {
            Readable::For(lease) => answer.lease_ms = super::millis(lease),
            Readable::Denied(why) => answer.denial = why,
        }
        Ok(Response::new(answer))
    }

    async fn report_hanging(
        &self,
        request: Request<v1::HangingCall>,
    ) -> Result<Response<v1::ReportHangingResponse>, Status> {
        self.metrics.call("ReportHanging");
        let node = node_of(&request);
        let mut call = request.into_inner();
        let term = self.leadership.term().await?;
        self.admit(node.clone(), Ino(call.ino)).await?;
        let path = term.namespace.meta().last_path(Ino(call.ino));
        call.path = path.map_err(Error::from)?.unwrap_or_default().into();
        call.node = node.unwrap_or(call.node);
        term.hanging_calls.report(call, std::time::Instant::now());
        Ok(Response::new(v1::ReportHangingResponse {}))
    }

    async fn report_stale(
        &self,
        request: Request<v1::FileRef>,
    ) -> Result<Response<v1::ReportStaleResponse>, Status> {
        self.metrics.call("ReportStale");
        let worker = worker_of(&request);
        let used = generation_of(&request);
        let node = node_of(&request);
        let file = FileRef::try_from(request.into_inner())?;
        let term = self.leadership.confirmed_term().await?;
        self.authorizer.admit_worker(worker.as_deref())?;
        self.admit(node, file.id.ino).await?;
        // The under store has the new key of a renamed file before the tree.
        let changes = Earlier::Changes((file.mount, &file.key));
        term.stores.through.wait_for(changes).await;
        let mut moved = term.namespace.moved(&file)?;
        if moved.is_none() {
            // This waits for the rename of a large directory that only the under store has made so far.
            let is_current = term.namespace.is_current(file.id.ino, true).await?;
            moved = term.namespace.moved(&file)?;
            let is_outdated = || {
                let mount = term.namespace.meta().mount(file.mount);
                mount.is_some_and(|mount| used.is_some_and(|used| used != generation(&*mount.spec)))
            };
            if moved.is_none() && is_current && is_outdated() {
                // The worker has looked in one of two stores, and tries again.
                sleep(SWITCH_PAUSE).await;
                moved = Some(file);
            } else if moved.is_none() && is_current {
                term.namespace.sync().report_changed(file.id.ino).await?;
            }
        }
        let moved = moved.map(Into::into);
        Ok(Response::new(v1::ReportStaleResponse { moved }))
    }

    async fn is_current(
        &self,
        request: Request<v1::FileRef>,
    ) -> Result<Response<v1::IsCurrentResponse>, Status> {
        self.metrics.call("IsCurrent");
        let node = node_of(&request);
        let file = FileRef::try_from(request.into_inner())?;
        let term = self.leadership.confirmed_term().await?;
        self.admit(node, file.id.ino).await?;
        let current = term.namespace.is_current(file.id.ino, false).await?;
        if current {
            term.namespace.require_readable(file.id.ino).await?;
        }
        Ok(Response::new(v1::IsCurrentResponse { current }))
    }

    async fn xattrs(
        &self,
        request: Request<v1::XattrsRequest>,
    ) -> Result<Response<v1::XattrsResponse>, Status> {
        self.metrics.call("Xattrs");
        let node = node_of(&request);
        let ino = Ino(request.get_ref().ino);
        let term = self.leadership.confirmed_term().await?;
        self.admit(node, ino).await?;
        let details = term.namespace.meta().details(ino).map_err(Error::from)?;
        let xattrs = xattrs_to_wire(&details.ok_or_else(|| unknown(ino))?.xattrs);
        Ok(Response::new(v1::XattrsResponse { xattrs }))
    }

    async fn following(
        &self,
        request: Request<v1::FollowingRequest>,
    ) -> Result<Response<v1::FollowingResponse>, Status> {
        self.metrics.call("Following");
        let node = node_of(&request);
        let asked = request.into_inner();
        let ino = Ino(asked.ino);
        let count = asked.count as usize;
        let term = self.leadership.confirmed_term().await?;
        let node = self.authorizer.restrict(node.as_deref());
        if let Some(node) = &node {
            let path = node.path(ino)?;
            let slash = path.iter().rposition(|byte| *byte == b'/');
            node.admit(Need::Read, &path[..slash.unwrap_or(0)]).await?;
        }
        let may_read = |dir| {
            node.as_ref().is_none_or(|node| {
                node.path(dir)
                    .is_ok_and(|path| node.permits(Need::Read, &path))
            })
        };
        let found = term
            .namespace
            .following(ino, count, asked.scope(), may_read)
            .await?;
        Ok(Response::new(v1::FollowingResponse {
            files: found.files.into_iter().map(Into::into).collect(),
            directories: found.directories.into_iter().map(whole).collect(),
        }))
    }

    async fn await_ticket(
        &self,
        request: Request<v1::AwaitTicketRequest>,
    ) -> Result<Response<v1::AwaitTicketResponse>, Status> {
        self.metrics.call("AwaitTicket");
        let node = node_of(&request);
        self.leadership.confirmed_term().await?;
        let deadline = Instant::now() + TICKET_WAIT;
        while let Some(node) = self.authorizer.restrict(node.as_deref())
            && !node.has_ticket(&request.get_ref().volume)
        {
            if Instant::now() >= deadline {
                return Err(node.refusal().into());
            }
            sleep(TICKET_POLL).await;
        }
        Ok(Response::new(v1::AwaitTicketResponse {}))
    }

    async fn quotas(
        &self,
        request: Request<v1::QuotasRequest>,
    ) -> Result<Response<v1::QuotasResponse>, Status> {
        self.metrics.call("Quotas");
        let node = node_of(&request);
        let term = self.leadership.confirmed_term().await?;
        let request = request.into_inner();
        let Some(mount) = term.mounts.path(MountId(request.mount)) else {
            return Ok(Response::new(v1::QuotasResponse::default()));
        };
        let node = self.authorizer.restrict(node.as_deref());
        if let Some(node) = &node {
            node.admit(Need::Traverse, mount.as_bytes()).await?;
        }
        let is_visible = |prefix: &str| {
            let path = join(mount.clone().into_bytes(), prefix.as_bytes());
            node.as_ref()
                .is_none_or(|node| node.permits(Need::Traverse, &path))
        };
        let store = term.mounts.store(MountId(request.mount)).ok();
        let max_file_size = store.and_then(|store| max_file_size(&*store));
        let quotas = term.stores.quotas.quotas(request, is_visible).await?;
        Ok(Response::new(v1::QuotasResponse {
            quotas,
            max_file_size,
        }))
    }

    async fn usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<Response<v1::UsageResponse>, Status> {
        self.metrics.call("Usage");
        let node = node_of(&request);
        let term = self.leadership.confirmed_term().await?;
        let path = request.into_inner().path;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit(Need::Traverse, path.as_bytes()).await?;
        }
        let usage = term.mounts.usage(&path);
        Ok(Response::new(v1::UsageResponse {
            files: usage.files,
            bytes: usage.bytes,
        }))
    }
}
