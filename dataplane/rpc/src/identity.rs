//! The certificate of this process, and the authorities that it trusts. Both can be replaced at any time; open
//! connections keep the previous ones.

use forebay_types::Principal;
use prometheus_client::metrics::counter::Counter;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
    version::TLS13,
};
use std::{
    fmt,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};
use tokio::sync::watch;
use x509_parser::{
    certificate::X509Certificate,
    extensions::GeneralName,
    prelude::{FromDer, Validity},
};

/// What TLS negotiates for gRPC.
const HTTP2: &[u8] = b"h2";

/// A certificate as it is kept in files, in PEM.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Certificate {
    /// The certificate, and those between it and an authority.
    pub chain: String,
    /// Its private key.
    pub key: String,
    /// The certificates of the trusted authorities.
    pub authorities: String,
}

impl Certificate {
    /// The process that it names, whether or not it is valid now.
    pub fn principal(&self) -> Result<Principal, CertificateError> {
        let first = CertificateDer::from_pem_slice(self.chain.as_bytes());
        principal(&first.map_err(CertificateError::new)?)
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").finish_non_exhaustive()
    }
}

/// A certificate cannot be used. One line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CertificateError(String);

impl CertificateError {
    fn new(error: impl fmt::Display) -> CertificateError {
        CertificateError(error.to_string())
    }
}

/// What this process shows to others. Cheap to share; connections wait for the first certificate.
#[derive(Debug, Default)]
pub struct Identity {
    shown: watch::Sender<Option<Arc<Shown>>>,
    pub(crate) refused: Refused,
}

/// What servers refused.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refused {
    pub(crate) calls: Counter,
    pub(crate) connections: Counter,
}

/// How connections are made with one certificate.
pub(crate) struct Shown {
    pub(crate) client: Arc<ClientConfig>,
    /// None of a process that is only a client.
    pub(crate) server: Option<Servers>,
    pub(crate) principal: Option<Arc<Principal>>,
}

pub(crate) struct Servers {
    /// Demands a certificate of its clients.
    pub(crate) strict: Arc<ServerConfig>,
    /// Checks it if there is one.
    pub(crate) open: Arc<ServerConfig>,
}

impl fmt::Debug for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shown")
            .field("principal", &self.principal)
            .finish_non_exhaustive()
    }
}

impl Identity {
    /// For a client without a certificate, which trusts these authorities.
    pub fn stranger(authorities: &str) -> Result<Identity, CertificateError> {
        let client = client(roots(authorities)?)?;
        let mut client = client.with_no_client_auth();
        client.alpn_protocols = vec![HTTP2.to_vec()];
        Ok(Identity {
            shown: watch::Sender::new(Some(Arc::new(Shown {
                client: Arc::new(client),
                server: None,
                principal: None,
            }))),
            refused: Refused::default(),
        })
    }

    /// Shows a certificate from now on. Fails if it is not valid now, or does not name a process of Forebay; the
    /// one before stays then.
    pub fn show(&self, certificate: &Certificate) -> Result<(), CertificateError> {
        let chain = certificates(&certificate.chain)?;
        let first = chain.first().ok_or_else(|| {
            CertificateError("there is no certificate: put one in PEM into tls.crt".to_owned())
        })?;
        let principal = valid(first)?;
        let key = PrivateKeyDer::from_pem_slice(certificate.key.as_bytes())
            .map_err(|error| CertificateError(format!("the private key: {error}")))?;
        let roots = roots(&certificate.authorities)?;
        let server = |open: bool| -> Result<_, CertificateError> {
            let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
            let clients = if open {
                clients.allow_unauthenticated()
            } else {
                clients
            };
            let clients = clients.build().map_err(CertificateError::new)?;
            let config = ServerConfig::builder_with_provider(provider())
                .with_protocol_versions(&[&TLS13])
                .map_err(CertificateError::new)?
                .with_client_cert_verifier(clients)
                .with_single_cert(chain.clone(), key.clone_key());
            let mut config = config.map_err(CertificateError::new)?;
            config.alpn_protocols = vec![HTTP2.to_vec()];
            Ok(Arc::new(config))
        };
        let servers = Servers {
            strict: server(false)?,
            open: server(true)?,
        };
        let client = client(roots.clone())?;
        let client = client.with_client_auth_cert(chain.clone(), key.clone_key());
        let mut client = client.map_err(CertificateError::new)?;
        client.alpn_protocols = vec![HTTP2.to_vec()];
        self.shown.send_replace(Some(Arc::new(Shown {
            client: Arc::new(client),
            server: Some(servers),
            principal: Some(Arc::new(principal)),
        })));
        Ok(())
    }

    /// Who this process is; `None` before it has a certificate.
    pub fn principal(&self) -> Option<Arc<Principal>> {
        self.shown.borrow().as_ref()?.principal.clone()
    }

    /// Resolves when there is a certificate.
    pub async fn ready(&self) {
        self.shown().await;
    }

    /// How connections are made now; waits for the first certificate.
    pub(crate) async fn shown(&self) -> Arc<Shown> {
        let mut changes = self.shown.subscribe();
        let shown = changes.wait_for(Option::is_some).await;
        let shown = shown.expect("the sender lives as long as `self`");
        Arc::clone(shown.as_ref().expect("it was waited for"))
    }
}

/// The process that a certificate names.
pub(crate) fn principal(certificate: &CertificateDer<'_>) -> Result<Principal, CertificateError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(CertificateError::new)?;
    principal_of(&parsed)
}

fn principal_of(certificate: &X509Certificate<'_>) -> Result<Principal, CertificateError> {
    let names = certificate.subject_alternative_name();
    let names = names.map_err(CertificateError::new)?;
    let names = names.iter().flat_map(|names| &names.value.general_names);
    let mut uris = names.filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uri = uris.next().unwrap_or_default();
    uri.parse()
        .map_err(|why| CertificateError(format!("the certificate: {why}")))
}

/// The process that a certificate names, if it is valid now.
fn valid(certificate: &CertificateDer<'_>) -> Result<Principal, CertificateError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(CertificateError::new)?;
    let Validity {
        not_before,
        not_after,
    } = parsed.validity();
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs() as i64;
    if !(not_before.timestamp()..not_after.timestamp()).contains(&now) {
        let text = format!(
            "the certificate is valid from {not_before} to {not_after}, and not now: renew it, or correct the clock"
        );
        return Err(CertificateError(text));
    }
    principal_of(&parsed)
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let all = CertificateDer::pem_slice_iter(pem.as_bytes());
    all.collect::<Result<_, _>>().map_err(CertificateError::new)
}

fn roots(authorities: &str) -> Result<Arc<RootCertStore>, CertificateError> {
    let mut roots = RootCertStore::empty();
    for authority in certificates(authorities)? {
        roots.add(authority).map_err(CertificateError::new)?;
    }
    if roots.is_empty() {
        let text = "there is no trusted authority: put its certificate in PEM into ca.crt";
        return Err(CertificateError(text.to_owned()));
    }
    Ok(Arc::new(roots))
}

fn client(
    roots: Arc<RootCertStore>,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, CertificateError>
{
    let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    Ok(config
        .map_err(CertificateError::new)?
        .with_root_certificates(roots))
}

/// With the fastest cipher first: all of them are strong.
fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let mut provider = ring::default_provider();
    provider.cipher_suites = vec![
        ring::cipher_suite::TLS13_AES_128_GCM_SHA256,
        ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    Arc::new(provider)
}
