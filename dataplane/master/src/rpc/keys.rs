//! The gRPC services for S3 gateways: operations by key, and the keys of their clients.

use crate::{
    access::{Authorizer, node::Need, node_of},
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
};
use forebay_namespace::{
    error::{Error, Result},
    keys::{change::Stored, list::list, uploads::Uploads},
};
use forebay_proto::v1::{self, gateways_server::Gateways, keys_server::Keys};
use forebay_types::{Code, Ino, policy::is_within};
use std::sync::Arc;
use tonic::{Request, Response, Status};

type Answer<T> = std::result::Result<Response<T>, Status>;

#[derive(Clone)]
pub(crate) struct KeyService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) metrics: Arc<Metrics>,
}

impl KeyService {
    /// Refuses a caller that may not do that with a path, and with `adds`, one whose tenant has too many files.
    async fn admit(
        &self,
        node: Option<String>,
        need: Need,
        path: &[u8],
        adds: bool,
    ) -> Result<Arc<LeaderTerm>> {
        let term = self.leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit(need, path).await?;
            if adds {
                node.check_files(path, 0)?;
            }
        }
        if adds {
            term.context.proposer.disk().require_room()?;
        }
        Ok(term)
    }

    async fn admit_upload(
        &self,
        node: Option<String>,
        name: &v1::UploadName,
    ) -> Result<Arc<LeaderTerm>> {
        self.admit(node, Need::Write, &name.path, false).await
    }
}

fn uploads(term: &LeaderTerm) -> Uploads<'_> {
    Uploads::new(&term.keys, &term.cluster)
}

fn changed() -> Response<v1::KeyChanged> {
    Response::new(v1::KeyChanged {})
}

/// Finishes a change of the under store and the tree even if the caller hangs up between the two.
async fn to_the_end<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    term: Arc<LeaderTerm>,
    change: impl FnOnce(Arc<LeaderTerm>) -> F,
) -> Result<T> {
    let (done, outcome) = tokio::sync::oneshot::channel();
    let change = change(term.clone());
    term.shutdown
        .spawn(async move { drop(done.send(change.await)) });
    drop(term);
    outcome
        .await
        .map_err(|_| Error::new(Code::NotLeader, "lost leadership"))?
}

#[tonic::async_trait]
impl Keys for KeyService {
    async fn list(&self, request: Request<v1::ListKeysRequest>) -> Answer<v1::ListKeysResponse> {
        self.metrics.call("ListKeys");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self.admit(node, Need::Read, &asked.path, false).await?;
        Ok(Response::new(
            Box::pin(list(&term.namespace, &asked)).await?,
        ))
    }

    async fn find(&self, request: Request<v1::FindKeyRequest>) -> Answer<v1::FoundKey> {
        self.metrics.call("FindKey");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self.admit(node, Need::Read, &asked.path, false).await?;
        Ok(Response::new(Box::pin(term.keys.look_up(&asked)).await?))
    }

    async fn prepare(&self, request: Request<v1::PrepareRequest>) -> Answer<v1::PrepareResponse> {
        self.metrics.call("PrepareKey");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self
            .admit(node, Need::Write, &asked.path, asked.upload.is_empty())
            .await?;
        let mut upload = String::new();
        if !asked.upload.is_empty() {
            upload = uploads(&term).open(&asked.path, &asked.upload)?;
        }
        let prepared = term
            .keys
            .prepare(&asked.path, &asked.condition.unwrap_or_default())
            .await?;
        Ok(Response::new(v1::PrepareResponse { upload, ..prepared }))
    }

    async fn publish(&self, request: Request<v1::PublishKeyRequest>) -> Answer<v1::KeyEntry> {
        self.metrics.call("PublishKey");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self.admit(node, Need::Write, &asked.path, false).await?;
        let publish = async |term: Arc<LeaderTerm>| {
            let asked = asked;
            let stored = Stored {
                key: &asked.key,
                content: asked.content.unwrap_or_default().into(),
                headers: &asked.headers,
                before: Ino(asked.ino),
                since: asked.since,
                is_described: asked.is_described,
            };
            term.keys.publish(&asked.path, stored).await
        };
        Ok(Response::new(to_the_end(term, publish).await?))
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeKeyRequest>,
    ) -> Answer<v1::KeyDescription> {
        self.metrics.call("DescribeKey");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self.admit(node, Need::Read, &asked.path, false).await?;
        Ok(Response::new(
            term.keys.describe(&asked.path, Ino(asked.ino)).await?,
        ))
    }

    async fn compare(&self, request: Request<v1::CompareKeyRequest>) -> Answer<v1::ComparedKey> {
        self.metrics.call("CompareKey");
        let node = node_of(&request);
        let v1::CompareKeyRequest { path, seen } = request.into_inner();
        let term = self.admit(node, Need::Read, &path, false).await?;
        Ok(Response::new(term.keys.compare(&path, seen).await?))
    }

    async fn copy(&self, request: Request<v1::CopyKeyRequest>) -> Answer<v1::KeyEntry> {
        self.metrics.call("CopyKey");
        let node = node_of(&request);
        let asked = request.into_inner();
        self.admit(node.clone(), Need::Read, &asked.source, false)
            .await?;
        let adds = matches!(asked.what, Some(v1::copy_key_request::What::Object(_)));
        let term = self.admit(node, Need::Write, &asked.path, adds).await?;
        let copy = |term: Arc<LeaderTerm>| async move {
            Box::pin(term.keys.copy(asked, &uploads(&term))).await
        };
        Ok(Response::new(to_the_end(term, copy).await?))
    }

    async fn tag(&self, request: Request<v1::TagKeyRequest>) -> Answer<v1::KeyTags> {
        self.metrics.call("TagKey");
        let (node, v1::TagKeyRequest { path, new }) = (node_of(&request), request.into_inner());
        let need = if new.is_some() {
            Need::Write
        } else {
            Need::Read
        };
        let term = self.admit(node, need, &path, false).await?;
        let Some(new) = new else {
            return Ok(Response::new(v1::KeyTags {
                tags: term.keys.tags(&path).await?,
            }));
        };
        term.keys.set_tags(&path, &new.tags).await?;
        Ok(Response::new(new))
    }

    async fn create_directory(&self, request: Request<v1::KeyPath>) -> Answer<v1::KeyChanged> {
        self.metrics.call("CreateKeyDirectory");
        let node = node_of(&request);
        let path = request.into_inner().path;
        let term = self.admit(node, Need::Write, &path, true).await?;
        to_the_end(term, |term| async move {
            term.keys.create_directory(&path).await
        })
        .await?;
        Ok(changed())
    }

    async fn remove(&self, request: Request<v1::RemoveKeyRequest>) -> Answer<v1::KeyChanged> {
        self.metrics.call("RemoveKey");
        let (node, v1::RemoveKeyRequest { path, top }) = (node_of(&request), request.into_inner());
        let below = path.strip_suffix(b"/").unwrap_or(&path);
        if !is_within(below, &top) || is_within(&top, below) {
            return Err(Error::new(Code::InvalidArgument, "the path is not below its top").into());
        }
        let term = self.admit(node, Need::Write, &top, false).await?;
        to_the_end(
            term,
            |term| async move { term.keys.remove(&path, &top).await },
        )
        .await?;
        Ok(changed())
    }

    async fn create_upload(
        &self,
        request: Request<v1::CreateUploadRequest>,
    ) -> Answer<v1::UploadName> {
        self.metrics.call("CreateUpload");
        let (node, v1::CreateUploadRequest { path, headers }) =
            (node_of(&request), request.into_inner());
        let term = self.admit(node, Need::Write, &path, true).await?;
        let upload = uploads(&term).create(&path, &headers).await?;
        Ok(Response::new(v1::UploadName { path, upload }))
    }

    async fn complete_upload(
        &self,
        request: Request<v1::CompleteUploadRequest>,
    ) -> Answer<v1::KeyEntry> {
        self.metrics.call("CompleteUpload");
        let node = node_of(&request);
        let mut asked = request.into_inner();
        let name = asked.name.take().unwrap_or_default();
        let term = self.admit_upload(node, &name).await?;
        let complete =
            |term: Arc<LeaderTerm>| async move { uploads(&term).complete(&name, asked).await };
        Ok(Response::new(to_the_end(term, complete).await?))
    }

    async fn abort_upload(&self, request: Request<v1::UploadName>) -> Answer<v1::KeyChanged> {
        self.metrics.call("AbortUpload");
        let node = node_of(&request);
        let name = request.into_inner();
        let term = self.admit_upload(node, &name).await?;
        uploads(&term).abort(&name).await?;
        Ok(changed())
    }

    async fn list_parts(
        &self,
        request: Request<v1::ListPartsRequest>,
    ) -> Answer<v1::ListPartsResponse> {
        self.metrics.call("ListParts");
        let node = node_of(&request);
        let name = request.into_inner().name.unwrap_or_default();
        let term = self.admit(node, Need::Read, &name.path, false).await?;
        let parts = uploads(&term).parts(&name).await?;
        Ok(Response::new(v1::ListPartsResponse { parts }))
    }

    async fn list_uploads(
        &self,
        request: Request<v1::ListUploadsRequest>,
    ) -> Answer<v1::ListUploadsResponse> {
        self.metrics.call("ListUploads");
        let node = node_of(&request);
        let asked = request.into_inner();
        let term = self.admit(node, Need::Read, &asked.path, false).await?;
        let uploads = uploads(&term).list(&asked.path, &asked.prefix).await?;
        Ok(Response::new(v1::ListUploadsResponse { uploads }))
    }
}

#[tonic::async_trait]
impl Gateways for KeyService {
    async fn access(
        &self,
        request: Request<v1::GatewayAccessRequest>,
    ) -> Answer<v1::GatewayAccessResponse> {
        self.metrics.call("GatewayAccess");
        let term = self.leadership.confirmed_term().await?;
        self.authorizer
            .admit_gateway(node_of(&request).as_deref())?;
        Ok(Response::new(
            term.announced.gateway_access(request.get_ref().known),
        ))
    }
}
