//! Which servers are trusted: the certificate authorities of the system (`SSL_CERT_FILE` names
//! others), and those that a mount brings.

use crate::error::{Error, Result};
use forebay_types::Code;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error as TlsError, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use rustls_platform_verifier::Verifier;
use std::sync::Arc;
use x509_parser::{prelude::FromDer as _, time::ASN1Time};

/// Installs the cryptography of rustls for the process, unless it has one.
pub(crate) fn install_provider() {
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// The certificates of a PEM file. `origin` names it in errors.
pub(crate) fn certificates(pem: &[u8], origin: &str) -> Result<Vec<CertificateDer<'static>>> {
    let certificates: std::result::Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(pem).collect();
    match certificates {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => {
            let text = format!("{origin} contains no certificate: use a file in PEM format");
            Err(Error::new(Code::InvalidArgument, text))
        }
    }
}

/// The TLS settings of clients that trust `extra` certificates besides those of the system.
pub(crate) fn config(extra: &[CertificateDer<'static>]) -> Result<Arc<ClientConfig>> {
    install_provider();
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let builder = ClientConfig::builder();
    let verifier =
        Verifier::new_with_extra_roots(extra.to_vec(), builder.crypto_provider().clone());
    let verifier = verifier.map_err(|e| {
        let text = "no usable root certificates: install ca-certificates or set SSL_CERT_FILE";
        Error::caused(Code::Unavailable, text, e)
    })?;
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    trusted.extend_from_slice(extra);
    let verifier = ServerVerifier {
        authorities: verifier,
        trusted,
    };
    let config = builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// Verifies servers as the system does. In addition, a server may present a certificate that is itself
/// among the trusted ones: `openssl req -x509` marks self-signed certificates as authorities, which
/// `WebPKI` does not accept from a server, while OpenSSL and Go do.
#[derive(Debug)]
struct ServerVerifier {
    authorities: Verifier,
    trusted: Vec<CertificateDer<'static>>,
}

fn is_valid(certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
    let now = i64::try_from(now.as_secs()).ok();
    let now = now.and_then(|now| ASN1Time::from_timestamp(now).ok());
    let parsed = x509_parser::certificate::X509Certificate::from_der(certificate);
    match (parsed, now) {
        (Ok((_, parsed)), Some(now)) => parsed.validity().is_valid_at(now),
        _ => false,
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, TlsError> {
        let verified = self.authorities.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        match verified {
            Err(TlsError::InvalidCertificate(CertificateError::Other(_)))
                if self
                    .trusted
                    .iter()
                    .any(|trusted| trusted.as_ref() == end_entity.as_ref()) =>
            {
                if !is_valid(end_entity, now) {
                    return Err(CertificateError::Expired.into());
                }
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, TlsError> {
        self.authorities
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, TlsError> {
        self.authorities
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
