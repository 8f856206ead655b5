//! Google Cloud Storage, through its XML API, which understands the requests of S3.

use crate::{
    backend::s3::listing::{self, Version},
    descriptor::Descriptor,
    environment::{self, variable},
    error::{Error, Result},
    events::Scope,
    http::{
        client::Client,
        endpoint::{self, Endpoint},
        identity::FEDERATION_REMEDY,
        network::Network,
    },
    location::Location,
    object::{
        change::WriteProtocol,
        properties::Properties,
        protocol::{Protocol, Route},
        refusal::{Explanation, Refusal},
        request::{Draft, ListQuery},
        signing::sign,
        store::ObjectStore,
        xml::{BadAnswer, Listing},
    },
    options::Options,
    retry::Retry,
    under_store::UnderStore,
};
use async_trait::async_trait;
use forebay_types::{
    Code, Credentials,
    mount_option::{WRITE, WRITE_OFF},
};
use forebay_ufs_spec::gcs::gke_pool;
use http::header::{ACCEPT_ENCODING, HeaderValue};
use reqsign_core::Signer;
use reqsign_google::{
    Credential, DefaultCredentialProvider, ExternalAccountConfig,
    ExternalAccountCredentialProvider, RequestSigner, StaticCredentialProvider,
};
use std::sync::Arc;

mod change;
mod pubsub;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &forebay_ufs_spec::gcs::STORE,
    open,
    service: Some(|options, _| Some(url(options))),
};

fn url(options: &Options) -> String {
    let given = options.text("endpoint");
    given.unwrap_or_else(|| "https://storage.googleapis.com".to_owned())
}

const READ_ONLY: &str = "https://www.googleapis.com/auth/devstorage.read_only";
const READ_WRITE: &str = "https://www.googleapis.com/auth/devstorage.read_write";

const REMEDY: &str = "set GOOGLE_APPLICATION_CREDENTIALS to the file of a service account, or run 'gcloud auth application-default login', or set the option anonymous=true for a public bucket";

fn open(
    location: &Location,
    options: &Options,
    credentials: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let environment = match credentials {
        Some(given) => environment::of_mount(location.store, options, given)?,
        None => environment::of_process(),
    };
    let token = credentials.and_then(Credentials::token);
    let remedy = token.map_or(REMEDY, |_| FEDERATION_REMEDY);
    if token.is_none() && options.text("impersonate").is_some() {
        return Err(invalid(
            "the option impersonate needs auth.serviceAccountName of a Dataset: set that, or remove the option",
        ));
    }
    let federation = federation(options)?;
    let signer_for = |scope: &str| {
        if options.boolean("anonymous") == Some(true) {
            return None;
        }
        let environment = environment.clone();
        let request_signer = RequestSigner::new("storage").with_scope(scope);
        let key = variable(&environment, "GOOGLE_SERVICE_ACCOUNT_KEY");
        Some(match (token, key) {
            (Some(token), _) => {
                let exchange = ExternalAccountCredentialProvider::from_subject_token(
                    federation.clone(),
                    token,
                );
                Signer::new(environment, exchange, request_signer)
            }
            (None, Some(key)) => {
                let account = StaticCredentialProvider::new(key).with_scope(scope);
                Signer::new(environment, account, request_signer)
            }
            (None, None) => Signer::new(
                environment,
                DefaultCredentialProvider::new(),
                request_signer,
            ),
        })
    };
    let endpoint = endpoint::parse(&url(options))?.bucket(&location.authority, true);
    let network = Network::of(options, credentials, None)?;
    let open_queue = |name| {
        let signer = signer_for(pubsub::OAUTH_SCOPE);
        pubsub::PubSub::open(name, Scope::at(location), &network, signer, remedy)
    };
    let queue = options.queue().map(open_queue).transpose()?;
    let writes = options.text(WRITE).is_some_and(|mode| mode != WRITE_OFF);
    let signer = signer_for(if writes { READ_WRITE } else { READ_ONLY });
    let route = Route {
        client: Arc::new(Client::new(endpoint, &network)?),
        protocol: Box::new(Gcs {
            bucket: location.authority.clone(),
            signer,
            remedy,
            properties: Properties::new(
                &change::NAMES,
                options,
                [options.text("kms_key_name")],
                str::to_uppercase,
            )?,
        }),
    };
    let list_parallel = options.number("list_parallel") as usize;
    Ok(ObjectStore::open(
        location,
        options,
        route,
        list_parallel,
        queue,
    ))
}

/// How the token of a ServiceAccount is exchanged for access tokens (RFC 8693).
fn federation(options: &Options) -> Result<ExternalAccountConfig> {
    let audience = match (
        options.text("gke_cluster"),
        options.text("identity_provider"),
    ) {
        (None, provider) => format!("//iam.googleapis.com/{}", provider.unwrap_or_default()),
        (Some(cluster), None) => {
            let pool = gke_pool(&cluster).ok_or_else(|| {
                invalid(
                    "invalid option gke_cluster: use projects/ID/locations/LOCATION/clusters/NAME",
                )
            })?;
            format!("identitynamespace:{pool}:https://container.googleapis.com/v1/{cluster}")
        }
        (Some(_), Some(_)) => {
            return Err(invalid(
                "set only one of the options gke_cluster and identity_provider",
            ));
        }
    };
    let service = |key, default: &str| {
        let url = options.text(key).unwrap_or_else(|| default.to_owned());
        url.trim_end_matches('/').to_owned()
    };
    let config = ExternalAccountConfig::new(
        audience,
        "urn:ietf:params:oauth:token-type:jwt",
        service("token_endpoint", "https://sts.googleapis.com") + "/v1/token",
    );
    let Some(account) = options.text("impersonate") else {
        return Ok(config);
    };
    if !account.contains('@') || account.contains(['/', ':']) {
        return Err(invalid(
            "invalid option impersonate: use NAME@PROJECT.iam.gserviceaccount.com",
        ));
    }
    let service = service(
        "impersonation_endpoint",
        "https://iamcredentials.googleapis.com",
    );
    let url = format!("{service}/v1/projects/-/serviceAccounts/{account}:generateAccessToken");
    Ok(config.with_service_account_impersonation_url(url))
}

fn invalid(text: &str) -> Error {
    Error::new(Code::InvalidArgument, text)
}

struct Gcs {
    bucket: String,
    /// `None`: requests are not signed.
    signer: Option<Signer<Credential>>,
    /// What to do if there are no credentials.
    remedy: &'static str,
    properties: Properties,
}

#[async_trait]
impl Protocol for Gcs {
    fn list(&self, query: &ListQuery<'_>) -> String {
        listing::query(Version::Second, query)
    }

    fn page(&self, document: &[u8]) -> Result<Listing, BadAnswer> {
        match listing::read(Version::Second, document) {
            Err(BadAnswer::OtherVersion) => Err(BadAnswer::NoListing),
            listing => listing,
        }
    }

    fn versions<'a>(
        &self,
        key: &'a [u8],
        token: Option<&'a [u8]>,
    ) -> Vec<(&'static str, Option<&'a [u8]>)> {
        vec![
            ("encoding-type", Some(b"url")),
            ("generation-marker", token),
            ("marker", token.and(Some(key))),
            ("prefix", Some(key)),
            ("versions", Some(b"true")),
        ]
    }

    fn version_parameter(&self) -> &'static str {
        "generation"
    }

    async fn sign(&self, endpoint: &Endpoint, request: &mut Draft) -> Result<()> {
        // Otherwise the service decompresses objects that were uploaded with gzip, and ignores ranges.
        let gzip = HeaderValue::from_static("gzip");
        request.headers.insert(ACCEPT_ENCODING, gzip);
        match &self.signer {
            Some(signer) => sign(signer, endpoint, request, self.remedy).await,
            None => Ok(()),
        }
    }

    /// Google refuses a federated token with the status of a failed condition.
    fn explain(&self, refusal: &Refusal<'_>) -> Option<Explanation> {
        let is_about_access = refusal
            .document
            .message
            .contains("Uniform Bucket Level Access");
        is_about_access.then(|| {
            let why = format!(
                "{}: enable uniform bucket-level access, or set the option impersonate",
                refusal.server_message()
            );
            (Code::PermissionDenied, Retry::Never, why)
        })
    }

    fn permissions(&self) -> &'static str {
        "the role Storage Object Viewer"
    }

    fn writes(&self) -> Option<&dyn WriteProtocol> {
        Some(self)
    }
}
