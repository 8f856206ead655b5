//! The gRPC service for mounts with `write=back`.

use super::{held, scratch::admit};
use crate::{
    access::{Authorizer, node::Need, node_of, worker_of},
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
    raft::proposer::Proposer,
};
use forebay_client::DraftRecord;
use forebay_meta::{Command, Mount};
use forebay_namespace::{
    change::{Intent, Publish},
    error::{Error, Result},
    jobs::dirty::dirty,
    ports::Journal as _,
};
use forebay_proto::v1::{self, DirtyFiles, write_back_server::WriteBack};
use forebay_types::{Code, MountId, Op, ScratchContent, SetAttr};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct WriteBackService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
}

impl WriteBackService {
    /// Refuses a node that may not use the store of the record.
    fn admit_record(
        &self,
        term: &LeaderTerm,
        node: Option<&str>,
        row: Option<v1::DraftRow>,
    ) -> std::result::Result<DraftRecord, Status> {
        let invalid = || Error::new(Code::InvalidArgument, "the record is invalid");
        let record = row.and_then(DraftRecord::read).ok_or_else(invalid)?;
        if let Some(row) = term.namespace.meta().mount(record.mount) {
            self.authorizer.admit_to_store(node, &row.spec)?;
        }
        Ok(record)
    }

    /// The worker is not trusted with the content: that is looked up in the under store.
    async fn publish_record(&self, term: &LeaderTerm, record: Option<DraftRecord>) -> Result<()> {
        let invalid = || {
            Error::new(
                Code::InvalidArgument,
                "the record names no directory of a writable mount",
            )
        };
        let record = record.ok_or_else(invalid)?;
        let details = record.details();
        let ((parent, name), meta) = (record.place.ok_or_else(invalid)?, term.namespace.meta());
        let exists = meta.path(parent)?.is_some();
        let prefix = meta.dir_state(parent)?.map(|state| state.prefix);
        let has_key =
            prefix.is_some_and(|prefix| record.key == [&prefix, name.as_bytes()].concat());
        // Its directory may have been renamed during the upload, removed, or lost in a restore.
        let parent = if exists && has_key {
            parent
        } else {
            let of_key = term.stores.through.directory_of(record.mount, &record.key);
            of_key
                .await?
                .or(exists.then_some(parent))
                .ok_or_else(invalid)?
        };
        let mount = meta.dir_state(parent)?.and_then(|state| state.mount);
        let is_shared = |row: Mount| row.spec.is_writable() && !row.spec.is_isolated();
        let mount = mount
            .filter(|id| meta.mount(*id).is_some_and(is_shared))
            .ok_or_else(invalid)?;
        if let Some(content) = &record.stored {
            let place = (parent, &name);
            let key = (mount, &record.key[..]);
            let orphan = Publish::Orphan {
                place,
                key,
                content,
            };
            term.stores.through.submit(Intent::Publish(orphan)).await?;
            // The comparison would replace the time that a program has given the directory.
            if meta
                .details(parent)?
                .is_some_and(|dir| dir.was_set_after(&record.attr))
            {
                let attr = &record.attr;
                let stored = Publish::IfStored {
                    place,
                    attr,
                    content,
                };
                term.stores.through.submit(Intent::Publish(stored)).await?;
            }
        }
        term.namespace.sync().compare_name(parent, &name).await?;
        term.namespace.sync().announce(parent, &name);
        if let Some(found) = meta.lookup(parent, &name)?
            && meta
                .file_ref(found.ino)?
                .is_some_and(|file| Some(file.fingerprint) == record.stored)
        {
            let ino = found.ino;
            let set = SetAttr::all_of(&record.attr);
            for command in [
                Command::Op(Op::SetAttr { ino, set }),
                Command::SetDetails { ino, details },
            ] {
                self.proposer.propose(command).await?;
            }
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl WriteBack for WriteBackService {
    async fn dirty(
        &self,
        request: Request<v1::DirtyRequest>,
    ) -> std::result::Result<Response<v1::DirtyResponse>, Status> {
        self.metrics.call("Dirty");
        let node = node_of(&request);
        let v1::DirtyRequest { path, fresh } = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit(Need::Read, &path).await?;
        }
        // The error may name a file of another volume.
        let dirty = dirty(&term.stores, &path, fresh)
            .await
            .map(|dirty| DirtyFiles {
                error: "see the status of the Dataset".to_owned(),
                ..dirty
            });
        Ok(Response::new(v1::DirtyResponse { dirty }))
    }

    async fn trace(
        &self,
        request: Request<v1::TraceRequest>,
    ) -> std::result::Result<Response<v1::TraceResponse>, Status> {
        self.metrics.call("Trace");
        let node = worker_of(&request);
        let asked = request.into_inner();
        let worker = forebay_types::WorkerId(asked.worker);
        let term = admit(
            &self.leadership,
            &self.authorizer,
            node,
            worker,
            &asked.cluster,
        )
        .await?;
        Ok(Response::new(held::trace(&term, asked).await?))
    }

    async fn enter(
        &self,
        request: Request<v1::EnterRequest>,
    ) -> std::result::Result<Response<v1::DraftRow>, Status> {
        self.metrics.call("Enter");
        let node = worker_of(&request);
        let asked = request.into_inner();
        let content = ScratchContent::from(asked.content.unwrap_or_default());
        let leadership = &self.leadership;
        let authorizer = &self.authorizer;
        let holder = content.worker;
        let term = admit(leadership, authorizer, node.clone(), holder, &asked.cluster).await?;
        let record = self.admit_record(&term, node.as_deref(), asked.file)?;
        let entry = authorizer.audit_left_file(node.as_deref(), &record);
        let entered = held::enter(&term, record, content.fingerprint(asked.size)).await;
        entry.close(&entered);
        Ok(Response::new(entered?.into()))
    }

    async fn locate(
        &self,
        request: Request<v1::DraftRow>,
    ) -> std::result::Result<Response<v1::DraftRow>, Status> {
        self.metrics.call("Locate");
        let term = self.leadership.confirmed_term().await?;
        let node = worker_of(&request);
        self.authorizer.admit_worker(node.as_deref())?;
        let record = self.admit_record(&term, node.as_deref(), Some(request.into_inner()))?;
        Ok(Response::new(held::locate(&term, record).await?.into()))
    }

    async fn moved(
        &self,
        request: Request<v1::MovedRequest>,
    ) -> std::result::Result<Response<v1::MovedResponse>, Status> {
        self.metrics.call("Moved");
        let term = self.leadership.confirmed_term().await?;
        let node = worker_of(&request);
        self.authorizer.admit_worker(node.as_deref())?;
        let mount = MountId(request.get_ref().mount);
        let key = &request.get_ref().key;
        let meta = term.namespace.meta();
        if let Some(row) = meta.mount(mount) {
            self.authorizer.admit_to_store(node.as_deref(), &row.spec)?;
        }
        let moved = term
            .stores
            .through
            .last_move(mount, key)
            .await?
            .map(|[source, copy]| v1::MovedResponse {
                source: Some(source.into()),
                copy: Some(copy.into()),
            });
        Ok(Response::new(moved.unwrap_or_default()))
    }

    async fn lost(
        &self,
        request: Request<v1::LostRequest>,
    ) -> std::result::Result<Response<v1::LostResponse>, Status> {
        self.metrics.call("Lost");
        let term = self.leadership.confirmed_term().await?;
        let era = term.namespace.meta().era().map_err(Error::from)?;
        let is_lost = era.is_some_and(|era| era.has_lost(MountId(request.get_ref().mount)));
        Ok(Response::new(v1::LostResponse { is_lost }))
    }

    async fn publish(
        &self,
        request: Request<v1::DraftRow>,
    ) -> std::result::Result<Response<v1::PublishDirtyResponse>, Status> {
        self.metrics.call("Publish");
        let term = self.leadership.confirmed_term().await?;
        let node = worker_of(&request);
        self.authorizer.admit_worker(node.as_deref())?;
        let record = DraftRecord::read(request.into_inner());
        let entry = record
            .as_ref()
            .map_or_default(|it| self.authorizer.audit_left_file(node.as_deref(), it));
        let published = self.publish_record(&term, record).await;
        entry.close(&published);
        published?;
        Ok(Response::new(v1::PublishDirtyResponse {}))
    }
}
