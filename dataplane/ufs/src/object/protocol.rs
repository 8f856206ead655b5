//! How the services differ.

use super::{
    change::WriteProtocol,
    refusal::{Explanation, Operation, Refusal},
    request::{Draft, ListQuery},
    xml::{BadAnswer, Listing},
};
use crate::{
    error::{Error, Result},
    http::{client::Client, endpoint::Endpoint},
    retry::Failure,
};
use async_trait::async_trait;
use forebay_types::Code;
use std::sync::Arc;

/// The requests, listings and errors of a service.
#[async_trait]
pub(crate) trait Protocol: Send + Sync {
    /// The query string that requests a page of a listing.
    fn list(&self, query: &ListQuery<'_>) -> String;

    /// Reads a page of a listing.
    fn page(&self, document: &[u8]) -> Result<Listing, BadAnswer>;

    /// The parameters that list the versions of a key, in the order of their names. `token` continues the listing.
    fn versions<'a>(
        &self,
        key: &'a [u8],
        token: Option<&'a [u8]>,
    ) -> Vec<(&'static str, Option<&'a [u8]>)>;

    /// The parameter with which a GET names a version.
    fn version_parameter(&self) -> &'static str;

    /// Adds the headers that every request needs, and proves the identity of the caller.
    async fn sign(&self, endpoint: &Endpoint, request: &mut Draft) -> Result<()>;

    /// The meaning of a refusal that is particular to the service.
    fn explain(&self, _refusal: &Refusal<'_>) -> Option<Explanation> {
        None
    }

    /// The permissions that reading a bucket requires, for messages.
    fn permissions(&self) -> &'static str;

    /// Whether an object can stand for the directory of its own name.
    fn has_directory_objects(&self) -> bool {
        false
    }

    /// Whether the object with these headers does.
    fn is_directory(&self, _headers: &http::HeaderMap) -> bool {
        false
    }

    /// How objects are changed; `None`: the service is only read.
    fn writes(&self) -> Option<&dyn WriteProtocol> {
        None
    }

    /// What can be changed so that a refused request succeeds.
    async fn adapt(&self, _refusal: &Refusal<'_>) -> Adaptation {
        Adaptation::None
    }
}

/// The failure that a refusal stands for.
pub(crate) fn failure(protocol: &dyn Protocol, refusal: &Refusal<'_>) -> Failure {
    let particular = protocol.explain(refusal);
    let permissions = match protocol.writes() {
        Some(writes) if refusal.operation == Operation::Write => writes.permissions(),
        _ => protocol.permissions(),
    };
    let (code, retry, why) = particular.unwrap_or_else(|| refusal.explain(permissions));
    let verb = refusal.operation.verb();
    let message = format!("cannot {verb} {}: {why}", refusal.uri);
    let mut error = Error::new(code, message);
    error.is_denial = code == Code::PermissionDenied && refusal.is_denial();
    Failure { error, retry }
}

/// What was changed after a refusal.
pub(crate) enum Adaptation {
    /// Nothing.
    None,
    /// The refused request can succeed now if it is repeated.
    Repeat,
    /// The bucket is at another host.
    Move(Arc<Route>),
}

/// How a bucket is reached.
pub(crate) struct Route {
    pub(crate) client: Arc<Client>,
    pub(crate) protocol: Box<dyn Protocol>,
}

impl Route {
    /// How objects are changed in a bucket that has a [`crate::StoreWriter`].
    pub(super) fn writes(&self) -> &dyn WriteProtocol {
        let writes = self.protocol.writes();
        writes.expect("only a writable bucket has a writer")
    }
}
