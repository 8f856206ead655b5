//! A certificate authority for the processes of Forebay: it says who holds a key, and under which host names
//! and addresses he serves.
//!
//! The operator has one. Who may get which certificate is decided there, and what a certificate allows by the
//! processes that it is shown to.

use forebay_types::Principal;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
    SignatureAlgorithm,
};
use std::{
    net::IpAddr,
    time::{Duration, SystemTime},
};

/// How long a certificate is valid. Its holder renews it every day, so that nothing stops while there is no
/// operator for some weeks.
pub const LIFETIME: Duration = Duration::from_hours(30 * 24);

/// How long the authority is valid.
const AUTHORITY_LIFETIME: Duration = Duration::from_hours(10 * 366 * 24);

/// Clocks of other machines may be behind by this much.
const CLOCK_SKEW: Duration = Duration::from_mins(5);

const NAME: &str = "Forebay";

/// The authority, with its private key.
pub struct Authority {
    certificate: String,
    key: KeyPair,
}

/// Who gets a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Who he is.
    pub principal: Principal,
    /// Names and IP addresses under which others connect to him; none if nobody does.
    pub hosts: Vec<String>,
}

impl Authority {
    /// A new one.
    pub fn generate() -> Result<Authority, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = authority().self_signed(&key)?.pem();
        Ok(Authority { certificate, key })
    }

    /// One that was generated before, from [`Authority::certificate`] and [`Authority::key`].
    pub fn from_pem(certificate: &str, key: &str) -> Result<Authority, Error> {
        Ok(Authority {
            certificate: certificate.to_owned(),
            key: KeyPair::from_pem(key)?,
        })
    }

    /// What others need to recognize its certificates, in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The private key, in PEM.
    pub fn key(&self) -> String {
        self.key.serialize_pem()
    }

    /// Certifies that `holder` has the private key of `public_key`: a point of the curve P-256, uncompressed.
    /// In PEM.
    pub fn issue(
        &self,
        holder: &Holder,
        public_key: &[u8],
        lifetime: Duration,
    ) -> Result<String, Error> {
        let now = SystemTime::now();
        let principal = SanType::URI(holder.principal.to_string().try_into()?);
        let hosts = holder
            .hosts
            .iter()
            .map(|host| match host.parse::<IpAddr>() {
                Ok(ip) => Ok(SanType::IpAddress(ip)),
                Err(_) => Ok(SanType::DnsName(host.clone().try_into()?)),
            });
        let names = std::iter::once(Ok(principal)).chain(hosts);
        let mut params = CertificateParams::default();
        params.not_before = (now - CLOCK_SKEW).into();
        params.not_after = (now + lifetime).into();
        params.subject_alt_names = names.collect::<Result<_, Error>>()?;
        params.distinguished_name = DistinguishedName::new();
        // S3 clients in Python 3.13 and later refuse a certificate without it.
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        let issuer = Issuer::new(authority(), &self.key);
        Ok(params.signed_by(&PublicKey(public_key), &issuer)?.pem())
    }

    /// Certificate and private key for a holder in the same process, in PEM.
    pub fn equip(&self, holder: &Holder, lifetime: Duration) -> Result<[String; 2], Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = self.issue(holder, key.public_key_raw(), lifetime)?;
        Ok([certificate, key.serialize_pem()])
    }
}

fn authority() -> CertificateParams {
    let now = SystemTime::now();
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, NAME);
    let mut params = CertificateParams::default();
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + AUTHORITY_LIFETIME).into();
    params.distinguished_name = name;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

struct PublicKey<'a>(&'a [u8]);

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}
