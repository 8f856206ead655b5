//! What happens to every request before and after `s3s`.

pub(crate) mod inflow;
mod lenient;
mod response;
mod screen;

pub(crate) use screen::parameters;

use crate::{
    access::{Directory, Key, Secrets},
    api::{Api, ahead::Ahead},
    metrics::{Metrics, RequestLabels},
    wire::{line::Busy, sendfile::Files},
};
use forebay_vfs::volume::objects::Objects;
use futures::FutureExt as _;
use http::{Extensions, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use inflow::Inflow;
use lenient::{Lenient, Verified};
use parking_lot::Mutex;
use response::{SILENCE, SLOW};
use s3s::{
    Body, S3Error, S3Request, S3Result,
    access::{S3Access, S3AccessContext},
    auth::Credentials,
    config::{S3Config, StaticConfigProvider},
    dto::GetObjectInput,
    s3_error,
    service::{S3Service, S3ServiceBuilder},
    validation::NameValidation,
};
use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Most bytes of a request that is not the content of an object.
pub(crate) const MAX_DOCUMENT: usize = 2 << 20;
/// How long a connection or a response waits for room. SDKs give up after 30 s or more, and repeat after `SlowDown`.
pub(crate) const QUEUE_TIME: Duration = Duration::from_secs(25);
/// The operations that metrics name.
const OPERATIONS: [&str; 21] = [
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
    "GetObjectAttributes",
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
    /// For the second pass of [`lenient`] requests.
    second: S3Service,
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
    pub(crate) verified: OnceLock<Verified>,
}

impl Exchange {
    pub(crate) fn of(extensions: &Extensions) -> &Exchange {
        extensions
            .get::<Arc<Exchange>>()
            .expect("the front adds it to every request")
    }

    /// Lets the request in as one of its key.
    pub(crate) fn admit(&self, credentials: Option<&Credentials>, operation: &str) -> S3Result<()> {
        let id = credentials
            .map(|it| &it.access_key)
            .or(self.verified.get().map(|it| &it.key));
        let key = self.front.directory.key(id.ok_or_else(unsigned)?)?;
        let permit = key.requests.clone().try_acquire_owned();
        let permit =
            permit.map_err(|_| s3_error!(SlowDown, "too many requests of this key are running"))?;
        self.permits.lock().push(permit);
        let operation = OPERATIONS.into_iter().find(|known| *known == operation);
        self.caller
            .get_or_init(|| (key, operation.unwrap_or("Other")));
        Ok(())
    }

    fn operation(&self) -> &'static str {
        self.caller.get().map_or("Other", |caller| caller.1)
    }

    pub(crate) fn key(&self) -> S3Result<&Key> {
        Ok(&self.caller.get().ok_or_else(unsigned)?.0)
    }

    /// Takes bytes of the budget for buffers, in the order of arrival.
    pub(crate) async fn reserve(&self, bytes: u32) -> S3Result<()> {
        let permit = timeout(
            QUEUE_TIME,
            self.front.buffers.clone().acquire_many_owned(bytes),
        )
        .await;
        self.permits.lock().push(
            permit
                .ok()
                .and_then(Result::ok)
                .ok_or_else(inflow::crowded)?,
        );
        Ok(())
    }

    /// `None`: the connection cannot send files.
    pub(crate) fn files(&self) -> Option<&Arc<Files>> {
        self.busy.0.files.as_ref()
    }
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

    /// The gateway takes these from the query itself, because `s3s` refuses what is not ASCII.
    async fn get_object(&self, request: &mut S3Request<GetObjectInput>) -> S3Result<()> {
        let input = &mut request.input;
        input.response_cache_control = None;
        input.response_content_disposition = None;
        input.response_content_encoding = None;
        input.response_content_language = None;
        input.response_content_type = None;
        Ok(())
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
        let api = Api::new(objects);
        let builder = || {
            let mut config = S3Config::default();
            config.xml_max_body_size = MAX_DOCUMENT;
            // The gateway has its own limits, with clearer errors. Uploads also take the route `Lenient`.
            config.put_object_max_size = None;
            config.custom_route_max_body_size = None;
            config.aws_chunked_stream_max_chunk_size = usize::MAX;
            // As in S3, `x-id` selects nothing.
            config.operation_id_routing = false;
            let mut service = S3ServiceBuilder::new(api.clone());
            service.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
            service.set_auth(Secrets(directory.clone()));
            service.set_access(Admission);
            service.set_validation(AnyName);
            service
        };
        let mut service = builder();
        let mut second = builder();
        second.set_route(Ahead(api.clone()));
        let second = second.build();
        service.set_route(Lenient {
            second: second.clone(),
            ahead: Ahead(api),
        });
        Front {
            service: service.build(),
            second,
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
        let exchange = Arc::new(Exchange {
            busy,
            inflow: Arc::new(Inflow::new(self.buffers.clone())),
            front: self.clone(),
            caller: OnceLock::new(),
            permits: Mutex::default(),
            verified: OnceLock::new(),
        });
        let is_read = request.method().is_safe();
        let mut real = self.respond(request, exchange.clone()).boxed();
        let response = loop {
            if is_read {
                break real.await;
            }
            match timeout(SILENCE, &mut real).await {
                Ok(response) => break response,
                Err(_) if SLOW.contains(&exchange.operation()) => break response::early(real),
                Err(_) => {}
            }
        };
        response.map(|body| {
            body.map_err(move |error| {
                let _lives_with_the_body = &exchange;
                error
            })
        })
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        exchange: Arc<Exchange>,
    ) -> Response<Body> {
        let started = Instant::now();
        let response = self
            .pass(request, &exchange)
            .await
            .or_else(S3Error::to_http_response);
        let response = response.unwrap_or_else(|_| {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
            response
        });

        let labels = RequestLabels {
            operation: exchange.operation(),
            status: response.status().as_u16(),
        };
        self.metrics.requests.get_or_create(&labels).inc();
        self.metrics
            .latency
            .observe(started.elapsed().as_secs_f64());
        response::complete(response, exchange.operation())
    }

    async fn pass(
        &self,
        request: Request<Incoming>,
        exchange: &Arc<Exchange>,
    ) -> S3Result<Response<Body>> {
        let (mut head, body) = request.into_parts();
        let region = screen::require_safe(&head)?;
        head.extensions.insert(exchange.clone());
        let mut service = &self.service;
        let mut hash = None;
        if region.is_some_and(|region| lenient::has_odd_region(&head, &region)) {
            match Box::pin(lenient::verify(service, &head)).await? {
                Ok(key) => lenient::unsign(&mut head, key, None)?,
                Err(refusal) => return Ok(refusal),
            }
            service = &self.second;
            hash = head
                .headers
                .get("x-amz-content-sha256")
                .and_then(|hash| hex::decode(hash).ok());
        }
        let body = if body.is_end_stream() && hash.is_none() {
            Body::empty()
        } else {
            exchange.inflow.meter(body, hash)
        };
        let response = lenient::call(service, head, body).await;
        // `s3s` knows only that the body has failed.
        exchange.inflow.check()?;
        response
    }
}
