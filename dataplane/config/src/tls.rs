//! Certificates of a daemon.

use forebay_types::Address;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The certificate that a daemon shows to others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// Directory with `tls.crt`, `tls.key` and `ca.crt`, in PEM. They are read again when they change.
    pub dir: PathBuf,
    /// The operator that issues and renews the certificate. Absent: you provide the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<IssuerConfig>,
}

/// The operator, as a daemon reaches it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerConfig {
    /// Address on which the operator issues certificates.
    pub address: Address,
    /// File with the certificate of the operator's certificate authority, in PEM.
    pub authority: PathBuf,
    /// File with a token of the pod's ServiceAccount, for the audience `forebay`.
    pub token: PathBuf,
}
