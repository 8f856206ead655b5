//! The webhook of `forebay local`, to which stores post their events. The path of a URL is that of a mount.

use crate::failure::Failure;
use bytes::Bytes;
use forebay_client::Master;
use forebay_proto::{convert::code_of, v1::ChangedRequest};
use forebay_service::{
    Shutdown, listen,
    webhook::{Receiver, Token},
};
use forebay_types::{MountSpec, input};
use forebay_ufs_spec::EventSource;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use std::{convert::Infallible, env, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

const TOKEN_VARIABLE: &str = "FOREBAY_WEBHOOK_TOKEN";

/// Further connections wait.
const MAX_CONNECTIONS: usize = 256;

/// Largest header of a request, in bytes.
const MAX_HEADER: usize = 16 << 10;

/// A connection without a complete header is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long, and up to how many bytes, a refused body is discarded. Closing at once would reset the connection before
/// the sender has read the refusal.
const LINGER: (Duration, u64) = (Duration::from_secs(2), 16 << 20);

/// Pause after a connection could not be accepted.
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Webhook {
    listen: SocketAddr,
    token: Token,
    receiver: Receiver,
}

impl Webhook {
    /// Checks that the settings fit the mounts, and reads the token.
    pub(crate) fn plan(
        listen: Option<SocketAddr>,
        token_file: Option<PathBuf>,
        mounts: &[MountSpec],
    ) -> Result<Option<Arc<Webhook>>, Failure> {
        if !mounts
            .iter()
            .any(|mount| EventSource::of(mount) == Some(EventSource::Webhook))
        {
            if listen.is_some() || token_file.is_some() {
                return Err(Failure::usage(
                    "no mount uses the webhook: add --option events=webhook",
                ));
            }
            return Ok(None);
        }
        let no_address =
            || Failure::usage("events=webhook needs an address: add --webhook-listen HOST:PORT");
        Ok(Some(Arc::new(Webhook {
            listen: listen.ok_or_else(no_address)?,
            token: read_token(token_file).map_err(Failure::usage)?,
            receiver: Receiver::default(),
        })))
    }

    /// Serves until shutdown.
    pub(crate) async fn serve(
        self: Arc<Webhook>,
        master: Master,
        shutdown: &Shutdown,
    ) -> Result<(), Failure> {
        let listener = listen::tcp(&self.listen.to_string())
            .await
            .map_err(|error| {
                Failure::usage(format!(
                    "cannot serve the webhook on {}: {error}: choose another address",
                    self.listen
                ))
            })?;
        let address = listener.local_addr()?;
        shutdown.spawn(self.accept(listener, master, shutdown.clone()));
        tracing::info!("receiving events at http://{address}");
        Ok(())
    }

    async fn accept(self: Arc<Webhook>, listener: TcpListener, master: Master, shutdown: Shutdown) {
        let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let permit = connections.clone().acquire_owned().await;
            match listener.accept().await {
                Ok((stream, _)) => {
                    let (webhook, master) = (self.clone(), master.clone());
                    shutdown.spawn(async move {
                        webhook.converse(stream, &master).await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "the webhook cannot accept a connection");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    /// Errors of a connection only end it.
    async fn converse(&self, mut stream: TcpStream, master: &Master) {
        let service = service_fn(|request| self.respond(request, master));
        let _ = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(MAX_HEADER)
            .serve_connection(TokioIo::new(&mut stream), service)
            .await;
        let _ = stream.shutdown().await;
        let _ = timeout(LINGER.0, copy(&mut stream.take(LINGER.1), &mut sink())).await;
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        master: &Master,
    ) -> Result<Response<String>, Infallible> {
        let path = percent_decode_str(request.uri().path().trim_matches('/'));
        let (mount, mut admin) = (format!("/{}", path.decode_utf8_lossy()), master.admin());
        let deliver = move |body: Bytes| async move {
            let answer = admin.changed(ChangedRequest { mount, body }).await;
            answer
                .map(drop)
                .map_err(|status| (code_of(&status), status.message().to_owned()))
        };
        Ok(self
            .receiver
            .respond(request, Some(&self.token), deliver)
            .await)
    }
}

fn read_token(file: Option<PathBuf>) -> Result<Token, String> {
    let (origin, text) = match (file, env::var_os(TOKEN_VARIABLE)) {
        (Some(file), _) => {
            let origin = file.display().to_string();
            let text = input::read(file)
                .map_err(|error| format!("cannot read the token in {origin}: {error}"))?;
            (origin, text)
        }
        (None, Some(text)) => (TOKEN_VARIABLE.to_owned(), text.into_encoded_bytes()),
        (None, None) => {
            return Err(format!(
                "the webhook needs a token: set {TOKEN_VARIABLE}, or add --webhook-token-file FILE"
            ));
        }
    };
    Token::new(&text).map_err(|why| format!("invalid token in {origin}: {why}"))
}
