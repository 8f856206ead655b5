//! Sends the requests of credential providers to the services that issue credentials.

use super::{lifetime, tls};
use crate::{address_filter::AddressFilter, options::Options};
use bytes::{Bytes, BytesMut};
use forebay_types::{Code, Credentials};
use forebay_ufs_spec::azure::CLIENT_SECRET;
use http::{Request, Response, StatusCode, Uri};
use hyper_util::client::proxy::matcher::Matcher;
use reqsign_core::{Error, HttpSend, Result};
use reqwest::{Client, redirect::Policy};
use std::{cell::Cell, error::Error as _, io, net::IpAddr, time::Duration};

/// Largest response, in bytes. Real ones have a few thousand.
const MAX_RESPONSE: usize = 256 << 10;

/// What to check if a token service does not accept a ServiceAccount.
pub(crate) const FEDERATION_REMEDY: &str = "check that the identity in the options trusts the ServiceAccount and the issuer of this Kubernetes cluster";

tokio::task_local! {
    /// Why the last request to an identity service has failed.
    static FAILURE: Cell<Option<String>>;
}

/// Adds to an error what the identity service has said, because Google's providers drop that.
pub(crate) async fn explained(signing: impl Future<Output = Result<()>>) -> Result<()> {
    let explaining = async {
        signing
            .await
            .map_err(|error| match FAILURE.with(Cell::take) {
                Some(why) if error.source().is_none() && why != error.to_string() => {
                    error.with_source(io::Error::other(why))
                }
                _ => error,
            })
    };
    FAILURE.scope(Cell::default(), explaining).await
}

#[derive(Debug)]
pub(crate) enum IdentityServices {
    /// Any service, including the metadata service of the machine.
    OfProcess,
    /// Only services at which the mount could also have its store.
    OfMount {
        filter: AddressFilter,
        https_only: bool,
    },
}

impl IdentityServices {
    pub(crate) fn of_mount(
        options: &Options,
        credentials: &Credentials,
    ) -> crate::error::Result<IdentityServices> {
        Ok(IdentityServices::OfMount {
            filter: AddressFilter::of(options)?,
            // Credential files can name any URL to fetch a token from, also through a proxy. Metadata services
            // speak only clear text. A token or a client secret is sent only to the service in the options.
            https_only: credentials.token().is_none()
                && credentials.get(CLIENT_SECRET.name).is_none(),
        })
    }

    /// A client for one request; they are an hour apart.
    async fn client(&self, uri: &Uri) -> io::Result<Client> {
        tls::install_provider();
        // Short: a machine without an identity service must say so soon.
        let mut client = Client::builder()
            .connect_timeout(Duration::from_secs(2))
            .timeout(Duration::from_secs(5));
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        // No proxy reaches the metadata services of clouds.
        let is_direct = host == "metadata.google.internal"
            || host.parse::<IpAddr>().is_ok()
            || Matcher::from_env().intercept(uri).is_none();
        if is_direct {
            client = client.no_proxy();
        }
        if let IdentityServices::OfMount { filter, https_only } = self {
            client = client.https_only(*https_only).redirect(Policy::none());
            if is_direct {
                client = client.resolve_to_addrs(host, &filter.resolve(host, 0).await?);
            } else {
                filter.check(host, 0).await?;
            }
        }
        client
            .build()
            .map_err(|_| io::Error::other("cannot set up TLS: install CA certificates"))
    }

    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let failed = |e: reqwest::Error| {
            let error = Error::unexpected("no response from the identity service");
            // Its URL may contain a token.
            error
                .set_retryable(!e.is_builder())
                .with_source(e.without_url())
        };
        let request = reqwest::Request::try_from(request).map_err(failed)?;
        // The host as the client reads it, which normalizes numbers and letters.
        let uri = Uri::try_from(request.url().as_str())
            .map_err(|_| Error::config_invalid("invalid URL of the identity service"))?;
        let client = self.client(&uri).await.map_err(|error| {
            Error::unexpected(format!("cannot reach the identity service: {error}"))
                .set_retryable(error.kind() != io::ErrorKind::InvalidInput)
        })?;
        let mut response = client.execute(request).await.map_err(failed)?;
        let status = response.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(
                Error::unexpected(format!("the identity service responds {status}"))
                    .set_retryable(true),
            );
        }
        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > MAX_RESPONSE {
                return Err(Error::unexpected(
                    "the response of the identity service is too large",
                ));
            }
            body.extend_from_slice(&chunk);
        }
        // AWS STS says that this passes, and `reqsign` takes it for a refusal.
        if String::from_utf8_lossy(&body).contains("<Code>IDPCommunicationError</Code>") {
            let text = "the identity service cannot reach the issuer of the token";
            return Err(Error::unexpected(text).set_retryable(true));
        }
        if let Some(reason) = oauth_error(&body).filter(|_| status.is_client_error()) {
            let text = format!("the identity service responds {status}: {reason}");
            return Err(Error::credential_invalid(text));
        }
        let mut answer = Response::new(lifetime::bound(&body));
        *answer.status_mut() = status;
        *answer.headers_mut() = response.headers().clone();
        Ok(answer)
    }
}

impl HttpSend for IdentityServices {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let response = self.send(request).await;
        let why = response.as_ref().err().map(Error::to_string);
        // Only `explained` asks for it.
        let _ = FAILURE.try_with(|failure| failure.set(why));
        response
    }
}

/// The codes in a refusal of OAuth, which `reqsign` drops. Its description could repeat a secret.
fn oauth_error(body: &[u8]) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Refusal {
        error: String,
        /// Those of Microsoft Entra.
        #[serde(default)]
        error_codes: Vec<u32>,
    }
    let refusal: Refusal = serde_json::from_slice(body).ok()?;
    let name = format!("{:.40}", refusal.error.escape_debug().to_string());
    let numbers = refusal.error_codes.iter().take(3);
    let words: Vec<_> = [name]
        .into_iter()
        .chain(numbers.map(|it| format!("AADSTS{it}")))
        .collect();
    Some(words.join(", "))
}

/// A provider has failed. The outage of a service is transient, and no reason to deny access.
pub(crate) fn no_credentials(text: String, error: Error) -> crate::error::Error {
    if error.is_retryable() {
        crate::error::Error::caused(Code::Unavailable, "cannot get credentials", error)
    } else {
        crate::error::Error::caused(Code::PermissionDenied, text, error)
    }
}
