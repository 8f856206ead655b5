//! The admission webhook for pods: HTTPS with a self-signed certificate that lives as long as the
//! process.

use crate::{
    admission::placements::Placements,
    error::{Error, Result},
    https::{self, Handler},
    metrics::Metrics,
    plan::admission::webhook::{ANSWER, Review, answer, claims, patch},
};
use forebay_service::Shutdown;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use std::{net::SocketAddr, sync::Arc};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

/// Maximum number of concurrent reviews; others wait until the API server gives up.
const REVIEWS_MOST: usize = 16;
/// Maximum size of a review. A pod that makes it longer would hardly fit into etcd.
const REVIEW_MOST: usize = 1 << 20;

pub(crate) struct Webhook {
    placements: Arc<Placements>,
    metrics: Arc<Metrics>,
    room: Semaphore,
}

pub(crate) struct Serving {
    /// With the actual port.
    pub(crate) address: SocketAddr,
    /// Its certificate, in PEM.
    pub(crate) ca: String,
}

impl Webhook {
    pub(crate) fn new(placements: Arc<Placements>, metrics: Arc<Metrics>) -> Arc<Webhook> {
        Arc::new(Webhook {
            placements,
            metrics,
            room: Semaphore::new(REVIEWS_MOST),
        })
    }

    /// Serves until shutdown under that host name.
    pub(crate) async fn serve(
        self: &Arc<Webhook>,
        listen: SocketAddr,
        name: String,
        shutdown: &Shutdown,
    ) -> Result<Serving> {
        let made = rcgen::generate_simple_self_signed([name]);
        let made = made.map_err(|error| Error::Webhook(error.to_string()))?;
        let ca = made.cert.pem();
        let (_, tls) = watch::channel(https::acceptor(&ca, &made.signing_key.serialize_pem())?);
        let address = https::serve(listen, tls, Arc::clone(self), shutdown).await?;
        Ok(Serving { address, ca })
    }

    async fn review(&self, body: Incoming) -> std::result::Result<String, String> {
        let _room = self.room.acquire().await;
        let body = Limited::new(body, REVIEW_MOST).collect().await;
        let body = body.map_err(|error| error.to_string())?.to_bytes();
        let review: Review = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
        let request = review.request;
        let nodes = (self.placements).of(&request.namespace, claims(&request.object));
        let patch = patch(&request.object, &nodes);
        self.metrics.reviewed(!patch.is_empty());
        Ok(answer(&request.uid, &patch).to_string())
    }
}

impl Handler for Webhook {
    async fn respond(&self, request: Request<Incoming>) -> Response<String> {
        let answered = timeout(ANSWER, self.review(request.into_body())).await;
        let (status, body) = match answered {
            Ok(Ok(answer)) => (StatusCode::OK, answer),
            Ok(Err(why)) => (StatusCode::BAD_REQUEST, why),
            Err(late) => (StatusCode::REQUEST_TIMEOUT, late.to_string()),
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        let json = header::HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, json);
        response
    }
}
