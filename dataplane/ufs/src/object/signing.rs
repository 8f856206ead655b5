//! Signs requests with the crate `reqsign`.

use super::request::Draft;
use crate::{
    error::{Error, Result},
    http::{endpoint::Endpoint, identity::no_credentials},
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
    let text = || format!("no credentials: {remedy}");
    match timeout(WAIT, signer.sign(&mut parts, None)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Err(no_credentials(text(), error)),
        Err(late) => return Err(Error::caused(Code::PermissionDenied, text(), late)),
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
