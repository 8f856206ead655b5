//! The HTTPS server of the operator's webhooks and console.

use crate::{
    admission::patiently,
    certificates::RENEWAL,
    error::{Error, Result},
    plan::dataset::events::holder,
};
use forebay_ca::{Authority, LIFETIME};
use forebay_service::Shutdown;
use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

/// Maximum number of connections. An API server keeps up to 25 idle ones …
const CONNECTIONS_MOST: usize = 256;
/// … which are closed after this time.
const IDLE_MOST: Duration = Duration::from_secs(30);
const HANDSHAKE_MOST: Duration = Duration::from_secs(10);
/// Bytes that a connection buffers, which also limits the header of a request.
const BUFFER_MOST: usize = 64 << 10;
/// How long shutdown waits for answers.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// Pause after a connection could not be accepted.
const PAUSE: Duration = Duration::from_secs(1);

/// Answers requests, within a time limit of its own.
pub(crate) trait Handler: Send + Sync + 'static {
    fn respond(&self, request: Request<Incoming>) -> impl Future<Output = Response<String>> + Send;
}

/// From a certificate and its key in PEM.
pub(crate) fn acceptor(certificate: &str, key: &str) -> Result<TlsAcceptor> {
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let config = || -> std::result::Result<_, Box<dyn std::error::Error>> {
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes())?];
        Ok(
            ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?,
        )
    };
    let config = config().map_err(|error| Error::Webhook(error.to_string()))?;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// A certificate for a Service of the operator, which is renewed until shutdown.
pub(crate) async fn certified(
    authority: Arc<Authority>,
    service: &str,
    namespace: &str,
    shutdown: &Shutdown,
) -> watch::Receiver<TlsAcceptor> {
    async fn issue(authority: &Authority, service: &str, namespace: &str) -> TlsAcceptor {
        let attempt = || async {
            let issued = authority.equip(&holder(service, namespace), LIFETIME);
            let [certificate, key] = issued.map_err(|error| Error::Webhook(error.to_string()))?;
            acceptor(&certificate, &key)
        };
        patiently("a Service of the operator gets no certificate", attempt).await
    }
    let (latest, tls) = watch::channel(issue(&authority, service, namespace).await);
    let service = service.to_owned();
    let namespace = namespace.to_owned();
    shutdown.spawn(async move {
        loop {
            sleep(RENEWAL).await;
            latest.send_replace(issue(&authority, &service, &namespace).await);
        }
    });
    tls
}

/// Serves until shutdown, each connection with the latest certificate. Returns the address with the actual port.
pub(crate) async fn serve(
    listen: SocketAddr,
    tls: watch::Receiver<TlsAcceptor>,
    handler: Arc<impl Handler>,
    shutdown: &Shutdown,
) -> Result<SocketAddr> {
    let failed = |error| Error::Webhook(format!("{listen}: {error}"));
    let listener = forebay_service::listen::tcp(&listen.to_string())
        .await
        .map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    shutdown.spawn(accept(listener, tls, handler, shutdown.clone()));
    Ok(address)
}

async fn accept(
    listener: TcpListener,
    tls: watch::Receiver<TlsAcceptor>,
    handler: Arc<impl Handler>,
    shutdown: Shutdown,
) {
    let connections = Arc::new(Semaphore::new(CONNECTIONS_MOST));
    loop {
        let permit = Arc::clone(&connections).acquire_owned().await;
        match listener.accept().await {
            Ok((stream, _)) => {
                let handler = Arc::clone(&handler);
                let acceptor = tls.borrow().clone();
                let stopping = shutdown.clone();
                shutdown.spawn_graceful(|_| async move {
                    converse(stream, acceptor, handler, stopping).await;
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "a webhook cannot accept a connection");
                sleep(PAUSE).await;
            }
        }
    }
}

/// Serves one connection until it is idle for too long.
async fn converse(
    stream: TcpStream,
    acceptor: TlsAcceptor,
    handler: Arc<impl Handler>,
    stopping: Shutdown,
) {
    let stream = tokio::select! {
        shaken = timeout(HANDSHAKE_MOST, acceptor.accept(stream)) => shaken,
        () = stopping.begun() => return,
    };
    let Ok(Ok(stream)) = stream else {
        return;
    };
    let service = service_fn(move |request| {
        let handler = Arc::clone(&handler);
        async move { Ok::<_, Infallible>(handler.respond(request).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_MOST)
        .max_buf_size(BUFFER_MOST)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    tokio::select! {
        // Closed by the client.
        _ = connection.as_mut() => return,
        () = stopping.begun() => connection.as_mut().graceful_shutdown(),
    }
    let _ = timeout(LAST_ANSWERS, connection).await;
}
