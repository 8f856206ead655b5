//! S3's requests, and the meaning of its refusals.

use super::{
    Service, check_region,
    listing::{self, Version},
    sign::Signer,
};
use crate::{
    error::{Error, Result},
    http::endpoint::Endpoint,
    object::{
        change::WriteProtocol,
        protocol::{Adaptation, Protocol},
        refusal::{Explanation, Operation, Refusal, archived},
        request::{Draft, ListQuery},
        xml::{BadAnswer, Listing},
    },
    retry::Retry,
};
use async_trait::async_trait;
use forebay_types::Code;
use http::header::LOCATION;
use jiff::Timestamp;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// Refusals that other keys may change: the present ones have expired or were replaced.
const OUTDATED_KEYS: [&str; 7] = [
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidAccessKeyId",
    "InvalidClientTokenId",
    "InvalidToken",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

/// How Alibaba Cloud OSS and Tencent COS refuse a bucket in the path.
const HOSTS_ONLY: [&str; 2] = ["SecondLevelDomainForbidden", "PathStyleDomainForbidden"];

pub(super) struct S3 {
    pub(super) service: Arc<Service>,
    region: String,
    signer: Signer,
    /// The store knows only the first version of the list request.
    lists_by_marker: AtomicBool,
}

impl S3 {
    pub(super) fn new(service: Arc<Service>, region: &str, endpoint: &Endpoint) -> S3 {
        S3 {
            region: region.to_owned(),
            signer: Signer::new(region, endpoint.authority(), service.requester_pays),
            service,
            lists_by_marker: AtomicBool::new(false),
        }
    }

    fn version(&self) -> Version {
        if self.lists_by_marker.load(Relaxed) {
            Version::First
        } else {
            Version::Second
        }
    }
}

/// The region of the bucket, if the refusal names it.
fn region_of<'a>(refusal: &'a Refusal<'_>) -> Option<&'a str> {
    let region = refusal.header("x-amz-bucket-region");
    region.or(refusal.document.region.as_deref())
}

/// Whether the store says that the bucket is in another region. Without a body, this is only known by
/// the status.
fn is_elsewhere(refusal: &Refusal<'_>) -> bool {
    matches!(
        (refusal.status.as_u16(), refusal.code()),
        (301 | 302 | 307 | 308, _)
            | (
                400,
                "" | "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException"
            )
    )
}

#[async_trait]
impl Protocol for S3 {
    fn list(&self, query: &ListQuery<'_>) -> String {
        listing::query(self.version(), query)
    }

    fn page(&self, document: &[u8]) -> Result<Listing, BadAnswer> {
        let listing = listing::read(self.version(), document);
        if matches!(listing, Err(BadAnswer::OtherVersion)) {
            self.lists_by_marker.store(true, Relaxed);
        }
        listing
    }

    fn versions<'a>(
        &self,
        key: &'a [u8],
        token: Option<&'a [u8]>,
    ) -> Vec<(&'static str, Option<&'a [u8]>)> {
        vec![
            ("encoding-type", Some(b"url")),
            ("key-marker", token.and(Some(key))),
            ("prefix", Some(key)),
            ("version-id-marker", token),
            ("versions", Some(b"")),
        ]
    }

    fn version_parameter(&self) -> &'static str {
        "versionId"
    }

    async fn sign(&self, _endpoint: &Endpoint, request: &mut Draft) -> Result<()> {
        let Some(keys) = &self.service.keys else {
            return Ok(());
        };
        let credential = keys.get().await?;
        let body = request.signed_body();
        let signed = self.signer.sign(
            &mut request.headers,
            &credential,
            request.method.as_str(),
            &request.path,
            &request.query,
            body.as_deref(),
            Timestamp::now(),
        );
        signed.map_err(|e| Error::caused(Code::InvalidArgument, "cannot sign a request", e))
    }

    fn explain(&self, refusal: &Refusal<'_>) -> Option<Explanation> {
        let never = |code, why: String| Some((code, Retry::Never, why));
        let denied = |remedy: &str| {
            let why = format!("{}: {remedy}", refusal.server_message());
            never(Code::PermissionDenied, why)
        };
        let said = refusal.document.message.to_lowercase();
        match (refusal.status.as_u16(), refusal.code()) {
            (301 | 302 | 307 | 308, _)
            | (400, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                let why = match (region_of(refusal), refusal.header(LOCATION.as_str())) {
                    (Some(region), _) => format!(
                        "the bucket is in region '{0}': set the option region={0}",
                        region.escape_debug()
                    ),
                    (None, Some(location)) => {
                        // The query may contain a signature.
                        let location = location.split('?').next().unwrap_or_default();
                        let location = location.escape_debug();
                        format!(
                            "the bucket is at '{location}': set the options endpoint and region"
                        )
                    }
                    (None, None) => "the bucket is in another region: set the option region".into(),
                };
                never(Code::InvalidArgument, why)
            }
            (400 | 403, code)
                if self.service.path_style
                    && (HOSTS_ONLY.contains(&code)
                        || said.replace('-', " ").contains("virtual host")) =>
            {
                let why = "the service takes the bucket only in the host name: set the option path_style=false";
                never(Code::InvalidArgument, why.to_owned())
            }
            (400, "RequestTimeout") => {
                Some((Code::Timeout, Retry::Backoff, refusal.server_message()))
            }
            (
                400 | 401 | 403,
                "ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired",
            ) => {
                let why = "the credentials have expired: renew them";
                never(Code::PermissionDenied, why.to_owned())
            }
            (403, "InvalidObjectState") => Some(archived()),
            (403, "InvalidAccessKeyId") => denied(
                "the store does not know this access key: check AWS_ACCESS_KEY_ID or the profile",
            ),
            (403, "SignatureDoesNotMatch") => denied(
                "the secret key does not match the access key: check AWS_SECRET_ACCESS_KEY or the profile",
            ),
            (403, "RequestTimeTooSkewed") => {
                denied("the clock of this machine is wrong: correct it")
            }
            (403, "AllAccessDisabled" | "AccountProblem") => {
                denied("the account or bucket is closed")
            }
            (400 | 403, code) if code.starts_with("KMS.") || said.contains("kms:") => denied(
                "the key must be enabled, and the credentials need kms:GenerateDataKey and kms:Decrypt for it",
            ),
            (403, _)
                if refusal.operation == Operation::Write
                    && (said.contains("explicit deny") || said.contains("encrypt")) =>
            {
                // Not the words of the store, which name a permission that the caller has.
                let why = "a policy denies the request: it may demand the option sse, sse_kms_key_id, storage_class or acl";
                never(Code::PermissionDenied, why.to_owned())
            }
            // Also the response to a listing of a Requester Pays bucket: nothing says that it is one.
            (403, "AccessDenied")
                if refusal.operation == Operation::List && !self.service.requester_pays =>
            {
                denied(
                    "the credentials need s3:ListBucket; for a public bucket, set the option anonymous=true, for one whose owner lets requesters pay, requester_pays=true; without permission to list, listing=false opens files by path",
                )
            }
            _ => None,
        }
    }

    fn permissions(&self) -> &'static str {
        "s3:GetObject and s3:ListBucket"
    }

    fn writes(&self) -> Option<&dyn WriteProtocol> {
        Some(self)
    }

    async fn adapt(&self, refusal: &Refusal<'_>) -> Adaptation {
        if is_elsewhere(refusal)
            && let Some(region) = region_of(refusal)
            && region != self.region
            && check_region(region).is_ok()
            && let Ok(route) = self.service.clone().route(region)
        {
            tracing::info!(
                bucket = self.service.bucket,
                region,
                "the bucket is in another region"
            );
            return Adaptation::Move(Arc::new(route));
        }
        let may_be_outdated = match refusal.status.as_u16() {
            // A response to HEAD has no error code.
            400 | 401 | 403 => refusal.code().is_empty() || OUTDATED_KEYS.contains(&refusal.code()),
            _ => false,
        };
        match &self.service.keys {
            Some(keys) if may_be_outdated && keys.renew().await => Adaptation::Repeat,
            _ => Adaptation::None,
        }
    }
}

/// The protocol of an open bucket at Amazon, or at `endpoint`.
#[cfg(test)]
pub(super) fn protocol_of(endpoint: &str) -> S3 {
    use crate::{location::Location, options::Options};
    let location = Location::parse("s3://b").unwrap();
    let options = [("anonymous", "true"), ("endpoint", endpoint)];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let options = Options::parse(location.store, &options.into()).unwrap();
    let nothing = reqsign_core::Context::new();
    let service = Arc::new(Service::find(&location, &options, nothing, None).unwrap());
    let endpoint = service.endpoint("us-east-1").unwrap();
    S3::new(service, "us-east-1", &endpoint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        object::{protocol::failure, xml::ErrorDocument},
        retry::Failure,
    };
    use http::{HeaderMap, StatusCode};

    fn refuse(operation: Operation, status: u16, code: &str, headers: &HeaderMap) -> Failure {
        let refusal = Refusal {
            had_condition: true,
            operation,
            uri: "s3://b/k",
            status: StatusCode::from_u16(status).unwrap(),
            headers,
            document: ErrorDocument {
                code: code.to_owned(),
                message: "line\ntwo".to_owned(),
                ..ErrorDocument::default()
            },
        };
        failure(&protocol_of(""), &refusal)
    }

    #[test]
    fn each_refusal_has_its_code_and_its_retry() {
        use Operation::{List, Read, Stat};
        for (operation, status, code, want, retry) in [
            (Read, 404, "NoSuchKey", Code::Stale, Retry::Never),
            (Read, 404, "", Code::Unavailable, Retry::Backoff),
            (Stat, 404, "", Code::NotFound, Retry::Never),
            (List, 404, "NoSuchBucket", Code::NotFound, Retry::Never),
            (Read, 404, "NoSuchBucket", Code::Unavailable, Retry::Backoff),
            (Read, 412, "PreconditionFailed", Code::Stale, Retry::Never),
            (Read, 416, "InvalidRange", Code::Stale, Retry::Never),
            (
                Read,
                403,
                "InvalidObjectState",
                Code::Unsupported,
                Retry::Never,
            ),
            (
                List,
                403,
                "AccessDenied",
                Code::PermissionDenied,
                Retry::Never,
            ),
            (List, 503, "SlowDown", Code::Busy, Retry::SlowDown),
            (List, 429, "", Code::Busy, Retry::SlowDown),
            (
                Read,
                500,
                "InternalError",
                Code::Unavailable,
                Retry::Backoff,
            ),
            (Read, 502, "", Code::Unavailable, Retry::Backoff),
            (Read, 400, "RequestTimeout", Code::Timeout, Retry::Backoff),
            (
                List,
                400,
                "InvalidArgument",
                Code::InvalidArgument,
                Retry::Never,
            ),
            (List, 501, "NotImplemented", Code::Unsupported, Retry::Never),
            (List, 200, "", Code::Unsupported, Retry::Never),
        ] {
            let failure = refuse(operation, status, code, &HeaderMap::new());
            let found = (failure.error.code(), failure.retry);
            assert_eq!(found, (want, retry), "{status} {code}");
            assert!(!failure.error.message.contains('\n'));
        }
        let denied = refuse(Operation::Write, 403, "AccessDenied", &HeaderMap::new());
        let text = denied.error.message;
        assert!(text.contains("need permission to put"), "{text}");
    }

    #[tokio::test]
    async fn another_region_is_followed() {
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-bucket-region", "eu-west-3".parse().unwrap());
        let failure = refuse(Operation::List, 301, "PermanentRedirect", &headers);
        let text = failure.error.message;
        assert!(text.contains("region=eu-west-3"), "{text}");
        let refusal = Refusal {
            had_condition: true,
            operation: Operation::List,
            uri: "s3://b/",
            status: StatusCode::MOVED_PERMANENTLY,
            headers: &headers,
            document: ErrorDocument::default(),
        };
        let Adaptation::Move(route) = protocol_of("").adapt(&refusal).await else {
            panic!("the region is known");
        };
        let endpoint = route.client.endpoint().to_string();
        assert_eq!(endpoint, "https://b.s3.eu-west-3.amazonaws.com");
    }
}
