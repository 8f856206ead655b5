//! Sends requests to a hub: follows its redirects, keeps the token from other hosts, and obeys its rate limits.

use super::{answer, token::Token};
use crate::{
    error::{Error, Result},
    http::{
        client::{Client, Response},
        endpoint::{self, Endpoint},
        network::Network,
    },
    object::request::Draft,
    retry::Failure,
};
use bytes::Bytes;
use forebay_types::Code;
use http::{
    Method, StatusCode,
    header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE},
};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use reqwest::Url;
use std::{ops::Range, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const MAX_REDIRECTS: usize = 20;
/// Hosts to which connections are kept.
const HOSTS: usize = 16;
const MAX_REDIRECT_BYTES: usize = 64 << 10;

pub(super) enum Request {
    Document,
    Form(Bytes),
    Part(Range<u64>),
    /// Finds the URL of a file's bytes, and stops before another host. It has no range, for which the hub would sign that URL.
    Location,
}

/// The last response, and the URL at which the redirects have ended.
pub(super) struct Arrival {
    pub(super) url: Url,
    pub(super) response: Response,
    /// What the responses on the way have called the content.
    pub(super) hashes: Vec<String>,
    /// Those of them that are meant as its hash. A plain ETag can be anything.
    pub(super) linked: Vec<String>,
}

pub(super) struct Session {
    hub: Url,
    token: Token,
    network: Network,
    /// By origin.
    clients: Cache<String, Arc<Client>>,
    /// When the limit of API calls ends, and that of downloads.
    limits: Mutex<[Option<Instant>; 2]>,
}

/// The error omits the URL, which may have a signature.
pub(super) fn follow(from: &Url, to: &str) -> Result<Url> {
    let next = from
        .join(to)
        .ok()
        .filter(|next| next.scheme() == "https" || next.scheme() == from.scheme());
    next.ok_or_else(|| {
        Error::new(
            Code::Unsupported,
            "the hub refers to an invalid or unencrypted URL: check the endpoint",
        )
    })
}

impl Session {
    pub(super) fn new(endpoint: &Endpoint, token: Token, network: Network) -> Result<Session> {
        let hub = Url::parse(&format!("{endpoint}{}", endpoint.base))
            .map_err(|error| Error::caused(Code::InvalidArgument, "invalid endpoint", error))?;
        Ok(Session {
            hub,
            token,
            network,
            clients: Cache::new(HOSTS),
            limits: Mutex::default(),
        })
    }

    pub(super) fn url(&self, route: &str) -> Result<Url> {
        follow(&self.hub, route)
    }

    /// One attempt. It waits for the end of a rate limit if that takes at most `patience`.
    pub(super) async fn send(
        &self,
        mut url: Url,
        request: &Request,
        patience: Duration,
    ) -> Result<Arrival, Failure> {
        let (limit, mut is_at_hub, mut hashes) = (
            usize::from(matches!(request, Request::Part(_) | Request::Location)),
            true,
            Vec::new(),
        );
        let mut linked = Vec::new();
        for _ in 0..=MAX_REDIRECTS {
            is_at_hub &= url.origin() == self.hub.origin();
            if is_at_hub {
                self.await_turn(limit, patience)
                    .await
                    .map_err(Failure::permanent)?;
            }
            let client = self.client(&url).map_err(Failure::permanent)?;
            let draft = self
                .draft(client.endpoint(), &url, request, is_at_hub)
                .and_then(|draft| draft.finish(client.host()));
            let response = client.send(draft.map_err(Failure::permanent)?, 1).await?;
            let head = &response.head;
            hashes.extend(answer::hash(&head.headers).map(str::to_owned));
            if head.headers.contains_key("x-linked-etag") {
                linked.extend(hashes.last().cloned());
            }
            if head.status == StatusCode::TOO_MANY_REQUESTS
                && let Some(pause) = answer::pause(&head.headers)
            {
                self.limits.lock()[limit] = Some(Instant::now() + pause);
            }
            let Some(next) =
                answer::header(&head.headers, "location").filter(|_| head.status.is_redirection())
            else {
                return Ok(Arrival {
                    url,
                    response,
                    hashes,
                    linked,
                });
            };
            url = follow(&url, next).map_err(Failure::permanent)?;
            if matches!(request, Request::Location) && url.origin() != self.hub.origin() {
                return Ok(Arrival {
                    url,
                    response,
                    hashes,
                    linked,
                });
            }
            // Only then is the connection used again.
            let _ = response.body.collect(MAX_REDIRECT_BYTES).await;
        }
        Err(Failure::permanent(Error::new(
            Code::Unsupported,
            format!("the hub redirects more than {MAX_REDIRECTS} times: check the endpoint"),
        )))
    }

    async fn await_turn(&self, limit: usize, patience: Duration) -> Result<()> {
        let Some(left) =
            self.limits.lock()[limit].and_then(|end| end.checked_duration_since(Instant::now()))
        else {
            return Ok(());
        };
        if left > patience {
            return Err(Error::new(
                Code::Busy,
                format!(
                    "the rate limit of the hub ends in {} s: wait, or use a token with a higher one",
                    left.as_secs()
                ),
            ));
        }
        sleep(left).await;
        Ok(())
    }

    /// Every host gets the same filter of addresses.
    fn client(&self, url: &Url) -> Result<Arc<Client>> {
        let origin = url.origin().ascii_serialization();
        self.clients.get_or_insert_with(&origin, || {
            Ok(Arc::new(Client::new(
                endpoint::parse(&origin)?,
                &self.network,
            )?))
        })
    }

    fn draft(
        &self,
        endpoint: &Endpoint,
        url: &Url,
        request: &Request,
        is_at_hub: bool,
    ) -> Result<Draft> {
        let mut draft = Draft::bucket(endpoint, url.query().unwrap_or_default().to_owned())
            .with_header(ACCEPT_ENCODING, "identity")?;
        url.path().clone_into(&mut draft.path);
        if is_at_hub {
            let token = self.token.header()?;
            draft
                .headers
                .extend(token.map(|token| (AUTHORIZATION, token)));
        }
        match request {
            Request::Document => Ok(draft),
            Request::Part(range) => draft.part(range, ""),
            Request::Location => {
                draft.method = Method::HEAD;
                Ok(draft)
            }
            Request::Form(body) => {
                draft.method = Method::POST;
                draft
                    .with_body(body.clone())
                    .with_header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            }
        }
    }
}
