//! The certificate that clients see.

use super::line::Stream;
use forebay_client::{Error, Result};
use forebay_types::{Code, input};
use parking_lot::Mutex;
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

/// How long the files are used before they are read again.
const INTERVAL: Duration = Duration::from_secs(10);

/// The first byte of a TLS handshake, with which no HTTP request starts.
const HANDSHAKE: u8 = 0x16;

pub(crate) struct Certificates {
    dir: PathBuf,
    allows_plain: bool,
    /// `None` until the files were read.
    current: Mutex<Option<(TlsAcceptor, Instant)>>,
}

impl Certificates {
    /// Clients must use TLS.
    pub(crate) fn required(dir: PathBuf) -> Result<Certificates> {
        let current = Mutex::new(Some((read(&dir)?, Instant::now())));
        Ok(Certificates {
            dir,
            allows_plain: false,
            current,
        })
    }

    /// Clients may use TLS. The files may be written later.
    pub(crate) fn offered(dir: PathBuf) -> Certificates {
        Certificates {
            dir,
            allows_plain: true,
            current: Mutex::default(),
        }
    }

    /// Does the handshake, unless the client sends plain HTTP and may do so.
    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<Stream> {
        if self.allows_plain {
            let mut first = [0];
            socket.peek(&mut first).await?;
            if first != [HANDSHAKE] {
                return Ok(Either::Left(socket));
            }
        }
        let acceptor = self.acceptor().map_err(io::Error::other)?;
        Ok(Either::Right(Box::new(acceptor.accept(socket).await?)))
    }

    fn acceptor(&self) -> Result<TlsAcceptor> {
        let mut current = self.current.lock();
        let (acceptor, read_at) = match &mut *current {
            Some(known) => known,
            None => current.insert((read(&self.dir)?, Instant::now())),
        };
        if read_at.elapsed() >= INTERVAL {
            *read_at = Instant::now();
            match read(&self.dir) {
                Ok(new) => *acceptor = new,
                Err(error) => tracing::warn!(%error, "the previous certificate stays in use"),
            }
        }
        Ok(acceptor.clone())
    }
}

fn read(dir: &Path) -> Result<TlsAcceptor> {
    let config = || -> std::result::Result<_, Box<dyn std::error::Error>> {
        let chain = input::read(dir.join("tls.crt"))?;
        let chain =
            CertificateDer::pem_slice_iter(&chain).collect::<std::result::Result<_, _>>()?;
        let key = PrivateKeyDer::from_pem_slice(&input::read(dir.join("tls.key"))?)?;
        #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
        let builder = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let builder = builder
            .with_safe_default_protocol_versions()?
            .with_no_client_auth();
        Ok(builder.with_single_cert(chain, key)?)
    };
    let failed = |error| {
        let text = format!(
            "https {}: {error}: it needs tls.crt and tls.key in PEM",
            dir.display()
        );
        Error::new(Code::InvalidArgument, text)
    };
    Ok(Arc::new(config().map_err(failed)?).into())
}
