//! Sends requests to a console.

use super::{direct::Whole, kubectl::Proxy};
use crate::{cluster::shown, failure::Failure};
use forebay_console::{ACTION_HEADER, respond, views::Message};
use hyper::{Method, Request, Response, StatusCode};
use serde::de::DeserializeOwned;

pub(super) enum Client {
    Direct(Whole),
    Kubectl(Box<Proxy>),
}

impl Client {
    /// `route`: with its query.
    pub(super) async fn send(
        &self,
        method: Method,
        route: &str,
    ) -> Result<Response<String>, Failure> {
        let request = Request::builder().method(method).header(ACTION_HEADER, "1");
        match self {
            Client::Direct(cluster) => {
                let request = request
                    .uri(route)
                    .body(())
                    .map_err(|error| Failure::usage(format!("invalid request: {error}")))?;
                Ok(respond(cluster, &request.into_parts().0).await)
            }
            Client::Kubectl(proxy) => proxy.send(request, route).await,
        }
    }

    /// The body of a success.
    pub(super) async fn text(&self, method: Method, route: &str) -> Result<String, Failure> {
        let (head, body) = self.send(method, route).await?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let message = serde_json::from_str(&body).map_or_else(
            |_| head.status.to_string(),
            |it: Message| shown(it.message.as_bytes()),
        );
        Err(if head.status == StatusCode::BAD_REQUEST {
            Failure::usage(message)
        } else {
            Failure::run(message)
        })
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        name: &str,
    ) -> Result<T, Failure> {
        serde_json::from_str(&self.text(method, &format!("/api/v1/{name}")).await?)
            .map_err(|error| Failure::run(format!("cannot read the answer of the console: {error}: use the version of the operator")))
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, name: &str) -> Result<T, Failure> {
        self.call(Method::GET, name).await
    }
}
