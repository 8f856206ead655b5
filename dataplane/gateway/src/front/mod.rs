//! What happens to every request before and after `s3s`.

pub(crate) mod inflow;
mod screen;

use crate::{
    access::{Directory, Key, Secrets},
    api::{Api, ahead::Ahead},
    metrics::{Metrics, RequestLabels},
    wire::{line::Busy, sendfile::Files},
};
use forebay_vfs::volume::objects::Objects;
use http::{Extensions, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use inflow::Inflow;
use parking_lot::Mutex;
use s3s::{
    Body, S3Error, S3Result,
    access::{S3Access, S3AccessContext},
    auth::Credentials,
    config::{S3Config, StaticConfigProvider},
    s3_error,
    service::{S3Service, S3ServiceBuilder},
    validation::NameValidation,
};
use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, OnceLock},
    time::Instant,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Most bytes of a request that is not the content of an object.
pub(crate) const MAX_DOCUMENT: usize = 2 << 20;
/// The operations that metrics name.
const OPERATIONS: [&str; 20] = [
    "GetObject",
    "HeadObject",
    "ListObjectsV2",
    "PutObject",
    "UploadPart",
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateBucket",
    "CreateMultipartUpload",
    "DeleteBucket",
    "DeleteObject",
    "DeleteObjects",
    "HeadBucket",
    "ListBuckets",
    "ListMultipartUploads",
    "ListObjectVersions",
    "ListObjects",
    "ListParts",
    "UploadPartCopy",
];

pub(crate) struct Front {
    service: S3Service,
    directory: Arc<Directory>,
    /// A permit is a byte of bodies in memory.
    buffers: Arc<Semaphore>,
    pub(crate) metrics: Metrics,
}

/// One request with its response. What it holds is free again when the last byte was passed to the connection.
pub(crate) struct Exchange {
    busy: Busy,
    front: Arc<Front>,
    pub(crate) inflow: Arc<Inflow>,
    /// Set once the signature was checked, with the name of the operation.
    caller: OnceLock<(Arc<Key>, &'static str)>,
    permits: Mutex<Vec<OwnedSemaphorePermit>>,
}

impl Exchange {
    pub(crate) fn of(extensions: &Extensions) -> &Exchange {
        extensions
            .get::<Arc<Exchange>>()
            .expect("the front adds it to every request")
    }

    /// Lets the request in as one of its key.
    pub(crate) fn admit(&self, credentials: Option<&Credentials>, operation: &str) -> S3Result<()> {
        let credentials = credentials.ok_or_else(unsigned)?;
        let key = self.front.directory.key(&credentials.access_key)?;
        let permit = key.requests.clone().try_acquire_owned();
        let permit =
            permit.map_err(|_| s3_error!(SlowDown, "too many requests of this key are running"))?;
        self.permits.lock().push(permit);
        let operation = OPERATIONS.into_iter().find(|known| *known == operation);
        self.caller
            .get_or_init(|| (key, operation.unwrap_or("Other")));
        Ok(())
    }

    pub(crate) fn key(&self) -> S3Result<&Key> {
        Ok(&self.caller.get().ok_or_else(unsigned)?.0)
    }

    /// Takes bytes of the budget for buffers.
    pub(crate) fn reserve(&self, bytes: u32) -> S3Result<()> {
        let permit = self.front.buffers.clone().try_acquire_many_owned(bytes);
        self.permits
            .lock()
            .push(permit.map_err(|_| inflow::crowded())?);
        Ok(())
    }

    /// `None`: the connection cannot send files.
    pub(crate) fn files(&self) -> Option<&Arc<Files>> {
        self.busy.0.files.as_ref()
    }
}

/// Gives a refusal the ID that clients quote, and logs it with that.
fn with_id(mut response: Response<Body>) -> Response<Body> {
    let document = response
        .body()
        .bytes()
        .filter(|_| response.status().as_u16() >= 400);
    let Some(document) = document else {
        return response;
    };
    let (id, document) = (
        RandomState::new().hash_one(0),
        String::from_utf8_lossy(&document),
    );
    let document = document.replace("</Error>", &format!("<RequestId>{id}</RequestId></Error>"));
    tracing::debug!(document, "refused a request");
    response.headers_mut().insert("x-amz-request-id", id.into());
    response.map(|_| document.into())
}

fn unsigned() -> S3Error {
    s3_error!(
        AccessDenied,
        "the request is not signed: use the key of the gateway"
    )
}

struct Admission;

#[async_trait::async_trait]
impl S3Access for Admission {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result<()> {
        let exchange = context.extensions_mut().get::<Arc<Exchange>>().cloned();
        exchange
            .ok_or_else(unsigned)?
            .admit(context.credentials(), context.s3_op().name())?;
        screen::require_known(
            context.uri().query().unwrap_or_default(),
            context.s3_op().name(),
        )?;
        screen::require_supported(context.headers())
    }
}

/// Claims and directories have names that S3 would refuse.
struct AnyName;

impl NameValidation for AnyName {
    fn validate_bucket_name(&self, name: &str) -> bool {
        forebay_types::Name::new(name.to_owned()).is_ok()
    }
}

impl Front {
    /// `buffers`: the budget in bytes for bodies in memory.
    pub(crate) fn new(
        objects: Objects,
        directory: Arc<Directory>,
        buffers: u64,
        metrics: Metrics,
    ) -> Front {
        let api = Api { objects };
        let mut config = S3Config::default();
        config.xml_max_body_size = MAX_DOCUMENT;
        let mut service = S3ServiceBuilder::new(api.clone());
        service.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        service.set_auth(Secrets(directory.clone()));
        service.set_access(Admission);
        service.set_route(Ahead(api));
        service.set_validation(AnyName);
        Front {
            service: service.build(),
            directory,
            buffers: Arc::new(Semaphore::new(buffers as usize)),
            metrics,
        }
    }

    pub(crate) async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
        busy: Busy,
    ) -> Response<
        impl hyper::body::Body<Data = bytes::Bytes, Error = s3s::StdError> + Send + Unpin + use<>,
    > {
        let started = Instant::now();
        let exchange = Arc::new(Exchange {
            busy,
            inflow: Arc::new(Inflow::new(self.buffers.clone())),
            front: self.clone(),
            caller: OnceLock::new(),
            permits: Mutex::default(),
        });
        let response = self
            .pass(request, &exchange)
            .await
            .or_else(S3Error::to_http_response);
        let response = response.unwrap_or_else(|_| {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            response
        });
        let response = with_id(response);
        let labels = RequestLabels {
            operation: exchange.caller.get().map_or("Other", |caller| caller.1),
            status: response.status().as_u16(),
        };
        self.metrics.requests.get_or_create(&labels).inc();
        self.metrics
            .latency
            .observe(started.elapsed().as_secs_f64());
        response.map(|body| {
            body.map_err(move |error| {
                let _lives_with_the_body = &exchange;
                error
            })
        })
    }

    async fn pass(
        &self,
        request: Request<Incoming>,
        exchange: &Arc<Exchange>,
    ) -> S3Result<Response<Body>> {
        let (mut head, body) = request.into_parts();
        screen::require_safe(&head)?;
        head.extensions.insert(exchange.clone());
        let body = if body.is_end_stream() {
            Body::empty()
        } else {
            exchange.inflow.meter(body)
        };
        let response = self.service.call(Request::from_parts(head, body)).await;
        // `s3s` knows only that the body has failed.
        exchange.inflow.check()?;
        response.map_err(|_| s3_error!(InternalError, "the response cannot be encoded"))
    }
}
