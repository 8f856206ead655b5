//! Azure Blob Storage.

use crate::{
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
        refusal::{Explanation, Operation, Refusal, archived},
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
use forebay_types::{Code, Credentials};
use forebay_ufs_spec::azure::{ACCOUNT_KEY, CLIENT_SECRET, SAS_TOKEN};
use http::header::{CONTENT_LENGTH, HeaderName, HeaderValue};
use reqsign_azure_storage::{
    ClientSecretCredentialProvider, Credential, DefaultCredentialProvider, RequestSigner,
    StaticCredentialProvider, WorkloadIdentityCredentialProvider,
};
use reqsign_core::{Context, Signer};
use std::sync::Arc;

mod change;
mod listing;
mod queue;
mod shared_key;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &forebay_ufs_spec::azure::STORE,
    open,
    service: Some(service_url),
};

fn account(options: &Options, environment: &Context) -> Option<String> {
    let given = options.text("account");
    given.or_else(|| variable(environment, "AZURE_STORAGE_ACCOUNT_NAME"))
}

fn service_url(options: &Options, environment: &Context) -> Option<String> {
    let of_account = |name| format!("https://{name}.blob.core.windows.net");
    let given = options.text("endpoint");
    given.or_else(|| account(options, environment).map(of_account))
}

const VERSION: HeaderName = HeaderName::from_static("x-ms-version");

const API_VERSION: HeaderValue = HeaderValue::from_static("2021-12-02");
const REMEDY: &str = "set AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN, or run 'az login', or set the option anonymous=true for a public container";

fn open(
    location: &Location,
    options: &Options,
    credentials: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let environment = match credentials {
        Some(given) => environment::of_mount(location.store, options, given)?,
        None => environment::of_process(),
    };
    let account = account(options, &environment);
    let no_account = || {
        let text =
            "the storage account is missing: set the option account or AZURE_STORAGE_ACCOUNT_NAME";
        Error::new(Code::InvalidArgument, text)
    };
    let endpoint = endpoint::parse(&service_url(options, &environment).ok_or_else(no_account)?)?;
    let token = credentials.and_then(Credentials::token);
    let remedy = match (token, variable(&environment, CLIENT_SECRET.name)) {
        (Some(_), _) => FEDERATION_REMEDY,
        (None, Some(_)) => {
            "check that AZURE_CLIENT_SECRET belongs to the application, and has not expired"
        }
        (None, None) => REMEDY,
    };
    let mut shared_key = None;
    let signer = if options.boolean("anonymous") == Some(true) {
        None
    } else if let Some(token) = token {
        let mut provider = WorkloadIdentityCredentialProvider::new()
            .with_tenant_id(options.text("tenant_id").unwrap_or_default())
            .with_client_id(options.text("client_id").unwrap_or_default())
            .with_subject_token(token);
        if let Some(url) = options.text("token_endpoint") {
            provider = provider.with_authority_host(url);
        }
        Some(Signer::new(environment, provider, RequestSigner::new()))
    } else if let Some(key) = variable(&environment, ACCOUNT_KEY.name) {
        let account = account.ok_or_else(no_account)?;
        let provider = StaticCredentialProvider::new_shared_key(&account, &key);
        shared_key = Some(shared_key::SharedKey { account, key });
        Some(Signer::new(environment, provider, RequestSigner::new()))
    } else if let Some(signature) = variable(&environment, SAS_TOKEN.name) {
        let provider =
            StaticCredentialProvider::new_sas_token(signature.trim().trim_start_matches('?'));
        Some(Signer::new(environment, provider, RequestSigner::new()))
    } else if let Some(provider) = application(options, &environment, credentials.is_some())? {
        Some(Signer::new(environment, provider, RequestSigner::new()))
    } else {
        let provider = DefaultCredentialProvider::new();
        Some(Signer::new(environment, provider, RequestSigner::new()))
    };
    let network = Network::of(options, credentials, None)?;
    let endpoint = endpoint.bucket(&location.authority, true);
    let mut files = None;
    if endpoint.host.contains(".blob.") {
        let host = endpoint.host.replacen(".blob.", ".dfs.", 1);
        // If the option `networks` does not allow it, renames copy.
        files = Client::new(
            Endpoint {
                host,
                ..endpoint.clone()
            },
            &network,
        )
        .ok()
        .map(Arc::new);
    }
    let properties = Properties::new(
        &change::NAMES,
        options,
        [options.text("encryption_scope")],
        capitalized,
    )?;
    let open_queue =
        |url| queue::AzureQueue::open(url, Scope::at(location), &network, signer.clone(), remedy);
    let queue = options.queue().map(open_queue).transpose()?;
    let route = Route {
        client: Arc::new(Client::new(endpoint, &network)?),
        protocol: Box::new(Azure {
            signer,
            shared_key,
            remedy,
            properties,
            files,
        }),
    };
    // A listing cannot start in the middle.
    Ok(ObjectStore::open(location, options, route, 1, queue))
}

/// The application of the options, if there is a client secret. Without the options, variables of the process may name it.
fn application(
    options: &Options,
    environment: &Context,
    is_of_mount: bool,
) -> Result<Option<ClientSecretCredentialProvider>> {
    let Some(secret) = variable(environment, CLIENT_SECRET.name) else {
        return Ok(None);
    };
    let Some((tenant, client)) = options.text("tenant_id").zip(options.text("client_id")) else {
        let text = "AZURE_CLIENT_SECRET needs the options tenant_id and client_id: set them";
        return if is_of_mount {
            Err(Error::new(Code::InvalidArgument, text))
        } else {
            Ok(None)
        };
    };
    let provider = ClientSecretCredentialProvider::new()
        .with_tenant_id(tenant)
        .with_client_id(client)
        .with_client_secret(secret.trim());
    Ok(Some(match options.text("token_endpoint") {
        Some(url) => provider.with_authority_host(url),
        None => provider,
    }))
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    let first = letters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(letters.flat_map(char::to_lowercase)).collect()
}

struct Azure {
    /// `None`: requests are not signed.
    signer: Option<Signer<Credential>>,
    /// Signs in its place.
    shared_key: Option<shared_key::SharedKey>,
    /// What to do if there are no credentials.
    remedy: &'static str,
    properties: Properties,
    /// For the endpoint of Data Lake Storage, which renames. `None`: it is that of the blobs.
    files: Option<Arc<Client>>,
}

#[async_trait]
impl Protocol for Azure {
    fn list(&self, query: &ListQuery<'_>) -> String {
        listing::query(query)
    }

    fn page(&self, document: &[u8]) -> Result<Listing, BadAnswer> {
        listing::read(document)
    }

    fn versions<'a>(
        &self,
        key: &'a [u8],
        token: Option<&'a [u8]>,
    ) -> Vec<(&'static str, Option<&'a [u8]>)> {
        vec![
            ("comp", Some(b"list")),
            ("include", Some(b"versions")),
            ("marker", token),
            ("prefix", Some(key)),
            ("restype", Some(b"container")),
        ]
    }

    fn version_parameter(&self) -> &'static str {
        "versionid"
    }

    async fn sign(&self, endpoint: &Endpoint, request: &mut Draft) -> Result<()> {
        request.headers.insert(VERSION, API_VERSION);
        if !request.body.is_empty() {
            let length = HeaderValue::from(request.body.len());
            request.headers.insert(CONTENT_LENGTH, length);
        }
        if let Some(key) = &self.shared_key {
            key.sign(request, jiff::Timestamp::now())?;
        } else if let Some(signer) = &self.signer {
            sign(signer, endpoint, request, self.remedy).await?;
            change::authorize_source(request);
        }
        Ok(())
    }

    fn explain(&self, refusal: &Refusal<'_>) -> Option<Explanation> {
        let (code, why) = match refusal.code() {
            "BlobArchived" => return Some(archived()),
            "DirectoryIsNotEmpty" => (
                Code::Stale,
                "another program has stored something in the directory",
            ),
            // A hierarchical namespace has no markers that end in `/`.
            "InvalidUri" if refusal.operation == Operation::Write && refusal.uri.ends_with('/') => {
                (Code::Stale, "there is no such marker")
            }
            "BlobAlreadyExists" | "PathAlreadyExists" => {
                (Code::Stale, "another program has stored the object")
            }
            // Its blocks have vanished.
            "InvalidBlockList" => (
                Code::Stale,
                "another program has stored the object since the upload started",
            ),
            "InvalidBlobOrBlock" => (
                Code::Unsupported,
                "another program has not completed its upload of the blob: complete it, or wait a week",
            ),
            "BlobImmutableDueToPolicy" => (
                Code::PermissionDenied,
                "a policy of the container protects the blob",
            ),
            "LeaseIdMissing" => (
                Code::PermissionDenied,
                "another program has leased the blob: break the lease",
            ),
            "SnapshotsPresent" => (
                Code::Unsupported,
                "the blob has snapshots: delete them first",
            ),
            _ => return None,
        };
        Some((code, Retry::Never, why.to_owned()))
    }

    fn has_directory_objects(&self) -> bool {
        true
    }

    fn is_directory(&self, headers: &http::HeaderMap) -> bool {
        let says = |name: &str, word: &str| {
            headers
                .get(name)
                .is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(word.as_bytes()))
        };
        says(change::RESOURCE_TYPE.as_str(), "directory")
            || (says("x-ms-meta-hdi_isfolder", "true") && says("content-length", "0"))
    }

    fn permissions(&self) -> &'static str {
        "the role Storage Blob Data Reader"
    }

    fn writes(&self) -> Option<&dyn WriteProtocol> {
        // Azure refuses unsigned changes, whatever the settings of the container.
        self.signer.as_ref().map(|_| self as &dyn WriteProtocol)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        object::{
            change::{Change, Expected},
            protocol::failure,
            refusal::Operation,
            xml::ErrorDocument,
        },
        writer::Precondition,
    };
    use forebay_types::Fingerprint;
    use http::{HeaderMap, StatusCode};

    fn signed() -> Azure {
        let token = StaticCredentialProvider::new_sas_token("sv=1&sig=s%2F");
        let signer = Signer::new(environment::of_process(), token, RequestSigner::new());
        Azure {
            remedy: REMEDY,
            signer: Some(signer),
            shared_key: None,
            properties: Properties::plain(&change::NAMES),
            files: None,
        }
    }

    #[test]
    fn a_refused_change_says_what_to_do() {
        for (status, code, meaning, remedy) in [
            (
                403,
                "AuthorizationPermissionMismatch",
                Code::PermissionDenied,
                "Data Contributor",
            ),
            (409, "BlobAlreadyExists", Code::Stale, "another program"),
            (400, "InvalidBlockList", Code::Stale, "another program"),
            (400, "InvalidBlobOrBlock", Code::Unsupported, "wait a week"),
            (
                409,
                "BlobImmutableDueToPolicy",
                Code::PermissionDenied,
                "policy",
            ),
            (
                412,
                "LeaseIdMissing",
                Code::PermissionDenied,
                "break the lease",
            ),
            (409, "SnapshotsPresent", Code::Unsupported, "delete them"),
        ] {
            let refusal = Refusal {
                had_condition: true,
                operation: Operation::Write,
                uri: "az://c/k",
                status: StatusCode::from_u16(status).unwrap(),
                headers: &HeaderMap::new(),
                document: ErrorDocument {
                    code: code.to_owned(),
                    ..ErrorDocument::default()
                },
            };
            let failure = failure(&signed(), &refusal);
            assert_eq!((failure.error.code, failure.retry), (meaning, Retry::Never));
            assert!(failure.error.message.contains(remedy), "{}", failure.error);
        }
    }

    #[tokio::test]
    async fn a_shared_access_signature_also_covers_the_source_of_a_copy() {
        let azure = signed();
        let endpoint = endpoint::parse("https://h").unwrap().bucket("c", true);
        let copy = Change::Copy {
            from: b"a b",
            version: &Fingerprint::default(),
            source: &HeaderMap::new(),
            properties: &HeaderMap::new(),
            replaces: &Expected::Unchecked(&Precondition::Absent),
        };
        let request = azure.writes().unwrap().request(&endpoint, b"k", &copy);
        let mut request = request.unwrap().unwrap();
        azure.sign(&endpoint, &mut request).await.unwrap();
        let source = &request.headers["x-ms-copy-source"];
        assert_eq!(source, "https://h/c/a%20b?sv=1&sig=s%2F");
        assert!(source.is_sensitive());
    }
}
