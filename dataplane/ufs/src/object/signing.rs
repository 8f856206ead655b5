//! Signs requests with the crate `reqsign`.

use super::request::Draft;
use crate::{
    error::{Error, Result},
    http::{
        endpoint::Endpoint,
        identity::{explained, no_credentials},
    },
};
use forebay_types::Code;
use http::{Request, Uri};
use reqsign_core::{Signer, SigningCredential};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time to wait for an identity service.
const WAIT: Duration = Duration::from_secs(8);

/// Signs a request. `remedy` says how to give credentials if there are none.
pub(crate) async fn sign<K: SigningCredential>(
    signer: &Signer<K>,
    endpoint: &Endpoint,
    request: &mut Draft,
    remedy: &str,
) -> Result<()> {
    let url = if request.query.is_empty() {
        format!("{endpoint}{}", request.path)
    } else {
        format!("{endpoint}{}?{}", request.path, request.query)
    };
    let url = Uri::try_from(url).map_err(|e| {
        Error::caused(
            Code::InvalidArgument,
            "the key is too long for a request",
            e,
        )
    })?;
    let (mut parts, ()) = Request::new(()).into_parts();
    parts.method = request.method.clone();
    parts.headers = request.headers.clone();
    parts.uri = url;
    match timeout(WAIT, explained(signer.sign(&mut parts, None))).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(no_credentials(format!("no credentials: {remedy}"), error)),
        Err(late) => {
            let text = "cannot get credentials: the identity service does not respond";
            return Err(Error::caused(Code::Unavailable, text, late));
        }
    }
    request.headers = parts.headers;
    // Signatures of Azure can be part of the query.
    parts
        .uri
        .query()
        .unwrap_or_default()
        .clone_into(&mut request.query);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::endpoint;
    use reqsign_azure_storage::{Credential, RequestSigner};
    use reqsign_core::{Context, ProvideCredential};

    #[derive(Debug)]
    struct Silent;

    impl ProvideCredential for Silent {
        type Credential = Credential;

        async fn provide_credential(
            &self,
            _: &Context,
        ) -> reqsign_core::Result<Option<Credential>> {
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_identity_service_denies_nothing() {
        let signer = Signer::new(Context::new(), Silent, RequestSigner::new());
        let endpoint = endpoint::parse("http://127.0.0.1").unwrap();
        let mut request = Draft::object(http::Method::PUT, &endpoint, b"key");
        let failed = sign(&signer, &endpoint, &mut request, "").await;
        assert_eq!(failed.unwrap_err().code, Code::Unavailable);
    }
}
