//! Unsent files: those whose upload was given up. Their writer got an error, or their mount or directory is gone, so
//! only a person may decide to store them after all.

use super::{
    from_cache, id_of, path_of,
    recovery::publish,
    table::{Entry, random_id},
};
use crate::{dirty::Dirty, draft::unreadable, engine::Engine};
use bytes::Bytes;
use forebay_cache::Unsent;
use forebay_client::{DraftRecord, Error, Master, Result};
use forebay_proto::{
    convert::status,
    v1::{
        DiscardUnsentResponse, DraftRow, ListUnsentRequest, RetryUnsentRequest,
        RetryUnsentResponse, UnsentFile, UnsentId, UnsentRecord, unsent_server,
    },
};
use forebay_rpc::caller_name;
use forebay_service::audit;
use forebay_types::{Code, MountId, Name};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use jiff::Timestamp;
use prost::Message as _;
use std::{fs::File, os::unix::ffi::OsStrExt as _, path::PathBuf, sync::Arc};
use tonic::{Request, Response, Status};

impl Dirty {
    /// Makes a dirty file an unsent one, and leaves its replicas to their holders.
    pub(super) async fn set_aside(&self, entry: &Entry, why: &str, is_damaged: bool) -> Result<()> {
        let Some(content) = self.open(entry).await? else {
            return Ok(());
        };
        if let Some(file) = entry.row.file.clone().filter(|file| file.name.is_some()) {
            let kept = self
                .rescue(content.clone(), file, why.to_owned(), is_damaged)
                .await?;
            tracing::error!(key = %entry.key().escape_ascii(), kept = %kept.display(), why, "a dirty file is not stored: it is kept on this node");
        }
        self.table.lock().incarnation = random_id();
        self.remove(content).await
    }

    /// Keeps content as an unsent file, and returns its path on this node.
    pub(crate) async fn rescue(
        &self,
        content: Arc<File>,
        file: DraftRow,
        reason: String,
        is_damaged: bool,
    ) -> Result<PathBuf> {
        let name = Name::new(file.name.clone().unwrap_or_default());
        let name = name.map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))?;
        let dirty = self.table.lock().entries.get(&id_of(&content)?).cloned();
        let mounted = self
            .sources
            .view()
            .mounts
            .get(&self.drafts.present(MountId(file.mount)))
            .cloned();
        let (uri, service, mount_path) = match (dirty, mounted) {
            (Some(dirty), _) => (dirty.row.uri, dirty.row.service, dirty.row.mount_path),
            (None, Some(mounted)) => {
                let spec = mounted.spec();
                let service = mounted.service_of(&spec.uri).to_owned();
                (spec.uri.clone(), service, spec.path.clone())
            }
            (None, None) => Default::default(),
        };
        let record = UnsentRecord {
            file: Some(file),
            reason,
            uri,
            mount_path,
            is_damaged,
            service,
        };
        let store = self.store.clone();
        let rescue = move || store.unsent.keep(&content, &name, &record.encode_to_vec());
        self.disk
            .blocking(rescue)
            .await
            .map_err(|error| from_cache(&error))
    }
}

fn record_of(unsent: &Unsent) -> UnsentRecord {
    UnsentRecord::decode(&unsent.record[..]).unwrap_or_default()
}

fn describe(id: u64, unsent: &Unsent) -> UnsentFile {
    let record = record_of(unsent);
    let path = match record.file {
        Some(file) if !file.key.is_empty() && !record.mount_path.is_empty() => {
            path_of(&record.mount_path, &file.key)
        }
        _ => path_of(
            "/(unknown)",
            unsent.path.file_name().unwrap_or_default().as_bytes(),
        ),
    };
    UnsentFile {
        id: Some(UnsentId { id }),
        path,
        size: unsent.size,
        since_ns: Timestamp::try_from(unsent.since).map_or(0, |since| since.as_nanosecond() as i64),
        reason: record.reason,
        local_path: Bytes::copy_from_slice(unsent.path.as_os_str().as_bytes()),
    }
}

fn describe_dirty(entry: Entry) -> UnsentFile {
    UnsentFile {
        path: path_of(&entry.row.mount_path, entry.key()),
        size: entry.size,
        since_ns: entry.row.since_ns,
        reason: entry.error.unwrap_or_default(),
        ..UnsentFile::default()
    }
}

#[derive(Clone)]
pub(crate) struct UnsentService {
    pub(crate) engine: Arc<Engine>,
    pub(crate) master: Master,
}

type Answer<T> = std::result::Result<Response<T>, Status>;

impl UnsentService {
    async fn find(&self, id: u64) -> Option<Arc<Unsent>> {
        let store = self.engine.store.clone();
        self.engine
            .disk
            .blocking(move || store.unsent.get(id))
            .await
            .map(Arc::new)
    }

    /// Returns the path under which the file is stored.
    async fn upload(&self, unsent: Arc<Unsent>, force: bool) -> Result<RetryUnsentResponse> {
        let UnsentRecord {
            file,
            uri,
            mount_path,
            is_damaged,
            service,
            ..
        } = record_of(&unsent);
        let refused = |why: &str| {
            Error::new(
                Code::InvalidArgument,
                format!("{why}; its content is in {}", unsent.path.display()),
            )
        };
        if is_damaged && !force {
            return Err(refused(
                "it is damaged, or follows a file that is: discard it, or check it and use --force",
            ));
        }
        let file = file
            .filter(|_| !mount_path.is_empty())
            .and_then(DraftRecord::read);
        let file = file.ok_or_else(|| refused("its destination is unknown"))?;
        let mount_on = |service| {
            self.engine
                .drafts
                .writable_mount(&uri, service, &mount_path)
        };
        let any = self
            .engine
            .sources
            .await_mount(|| mount_on(""))
            .await
            .ok_or_else(|| {
                refused(&format!(
                    "first mount its under store for writing at {mount_path} again"
                ))
            })?;
        let mount = mount_on(&service).or(force.then_some(any)).ok_or_else(|| {
            refused(&format!(
                "it was written for another service: mount {uri} of {service} again, or use --force"
            ))
        })?;
        // The upload would count as one of that file, and could replace its contents.
        let is_later = |dirty: &Entry| dirty.mount() == mount && dirty.key() == file.key;
        if self
            .engine
            .dirty
            .table
            .lock()
            .entries
            .values()
            .any(is_later)
        {
            return Err(refused("it was written again: retry when that is stored"));
        }
        let opened = self.engine.disk.blocking(move || File::open(&unsent.path));
        let content = Arc::new(opened.await.map_err(|error| unreadable(&error))?);
        let engine = &self.engine;
        let record = DraftRecord { mount, ..file };
        let stored = match engine.uploads.upload_record(&content, record.clone()).await {
            Err(conflict) if conflict.code == Code::Stale => {
                engine
                    .uploads
                    .upload_beside(&content, &record, (conflict, &self.master))
                    .await?
            }
            stored => stored?,
        };
        publish(&self.master, &stored).await?;
        Ok(RetryUnsentResponse {
            path: path_of(&mount_path, &stored.key),
        })
    }

    /// Deletes an unsent file if `first` succeeds.
    async fn settle<T, F: Future<Output = Result<T>>>(
        &self,
        request: Request<UnsentId>,
        action: &'static str,
        first: impl FnOnce(Arc<Unsent>) -> F,
    ) -> Answer<T> {
        let id = request.get_ref().id;
        let gone = || status(Code::NotFound, "it was retried or discarded meanwhile");
        let unsent = self.find(id).await.ok_or_else(gone)?;
        let entry = audit::Entry::new(
            caller_name(&request),
            action,
            describe(id, &unsent).path.escape_ascii(),
        );
        let first = first(unsent.clone());
        let settled = async {
            let response = first.await?;
            let removed = self.engine.disk.blocking(move || unsent.remove()).await;
            removed.map(|()| response).map_err(|error| {
                Error::new(
                    Code::Internal,
                    format!("cannot delete the unsent file: {error}"),
                )
            })
        };
        let settled = settled.await;
        entry.close(&settled);
        settled
            .map(Response::new)
            .map_err(|error| status(error.code, error.message))
    }
}

#[tonic::async_trait]
impl unsent_server::Unsent for UnsentService {
    type ListStream = BoxStream<'static, std::result::Result<UnsentFile, Status>>;

    async fn list(&self, _: Request<ListUnsentRequest>) -> Answer<Self::ListStream> {
        let this = self.clone();
        let store = self.engine.store.clone();
        let ids = self.engine.disk.blocking(move || store.unsent.ids()).await;
        let unsent = stream::iter(ids).filter_map(move |id| {
            let this = this.clone();
            async move { Some(describe(id, &*this.find(id).await?)) }
        });
        let dirty = self
            .engine
            .dirty
            .table
            .lock()
            .select(|entry| entry.error.is_some());
        Ok(Response::new(
            stream::iter(dirty)
                .map(describe_dirty)
                .chain(unsent)
                .map(Ok)
                .boxed(),
        ))
    }

    async fn retry(&self, request: Request<RetryUnsentRequest>) -> Answer<RetryUnsentResponse> {
        let RetryUnsentRequest { id, force } = *request.get_ref();
        self.settle(request.map(|_| id.unwrap_or_default()), "retry", |unsent| {
            self.upload(unsent, force)
        })
        .await
    }

    async fn discard(&self, request: Request<UnsentId>) -> Answer<DiscardUnsentResponse> {
        self.settle(request, "discard", |_| async {
            Ok(DiscardUnsentResponse {})
        })
        .await
    }
}
