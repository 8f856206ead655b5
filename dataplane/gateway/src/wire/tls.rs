//! The certificate that clients see.

use forebay_client::{Error, Result};
use forebay_types::{Code, input};
use parking_lot::Mutex;
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio_rustls::TlsAcceptor;

/// How long the files are used before they are read again.
const INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Certificates {
    dir: PathBuf,
    current: Mutex<(TlsAcceptor, Instant)>,
}

impl Certificates {
    pub(crate) fn open(dir: PathBuf) -> Result<Certificates> {
        let current = Mutex::new((read(&dir)?, Instant::now()));
        Ok(Certificates { dir, current })
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        let (acceptor, read_at) = &mut *self.current.lock();
        if read_at.elapsed() >= INTERVAL {
            *read_at = Instant::now();
            match read(&self.dir) {
                Ok(new) => *acceptor = new,
                Err(error) => tracing::warn!(%error, "the previous certificate stays in use"),
            }
        }
        acceptor.clone()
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
