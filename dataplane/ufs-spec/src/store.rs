//! What is declared about an under store.

use crate::StoreOption;
use std::{collections::BTreeMap, sync::LazyLock};

/// An under store.
#[derive(Debug)]
pub struct StoreSpec {
    /// Scheme of its URIs, such as `s3`.
    pub scheme: &'static str,
    /// Its name in the documentation.
    pub name: &'static str,
    /// Form of its URIs, such as `s3://bucket/prefix`.
    pub uri: &'static str,
    /// The part of a URI between `://` and the next `/`. `None`: the URI holds an absolute path.
    pub authority: Option<Authority>,
    /// Its options, in the order of the documentation.
    pub options: LazyLock<Vec<StoreOption>>,
    /// The credentials that it accepts from the environment or from a Secret.
    pub credentials: &'static [CredentialKey],
    /// How it accepts tokens of ServiceAccounts, if it does.
    pub federation: Option<Federation>,
    /// What it can do.
    pub capabilities: Capabilities,
    /// URI and options of an example, as arguments of `forebay local DIR`.
    pub example: &'static str,
}

/// Name of a bucket, container or host.
#[derive(Clone, Copy, Debug)]
pub struct Authority {
    /// What it names: `bucket`.
    pub noun: &'static str,
    /// The characters that are allowed besides letters and digits; `-` comes last, because they
    /// become part of a regular expression.
    pub punctuation: &'static str,
}

/// A credential of an under store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CredentialKey {
    /// Name of the environment variable and of the key in a Secret.
    pub name: &'static str,
    /// Whether a Secret must contain it.
    pub required: bool,
}

/// How a cloud exchanges the token of a ServiceAccount for temporary credentials.
#[derive(Clone, Copy, Debug)]
pub struct Federation {
    /// The audience of the token; `{key}` stands for the value of one of `options`.
    pub audience: &'static str,
    /// Keys of the options that the exchange requires.
    pub options: &'static [&'static str],
}

impl Federation {
    /// The audience for a mount with these options, or the key of a missing option.
    pub fn audience(&self, options: &BTreeMap<String, String>) -> Result<String, &'static str> {
        self.options
            .iter()
            .try_fold(self.audience.to_owned(), |audience, key| {
                let value = options.get(*key).ok_or(*key)?;
                Ok(audience.replace(&format!("{{{key}}}"), value))
            })
    }
}

/// What an under store can do.
#[derive(Clone, Copy, Debug)]
pub struct Capabilities {
    /// Datasets can mount it. Otherwise it is only for mounts outside Kubernetes.
    pub datasets: bool,
    /// It serves keys of any bytes. Otherwise a key must be a path without empty, `.` and `..`
    /// segments.
    pub any_key: bool,
}

impl StoreSpec {
    /// Its option `key`.
    pub fn option(&self, key: &str) -> Option<&StoreOption> {
        self.options.iter().find(|option| option.key == key)
    }
}

impl Authority {
    /// Names of buckets and containers.
    pub const fn bucket(noun: &'static str) -> Authority {
        Authority {
            noun,
            punctuation: "._-",
        }
    }

    /// Maximum length in bytes.
    const MAX: usize = 255;

    /// Whether it can have this value.
    pub fn accepts(self, value: &str) -> bool {
        let plain = |c: char| c.is_ascii_alphanumeric() || self.punctuation.contains(c);
        (1..=Authority::MAX).contains(&value.len()) && value.chars().all(plain)
    }

    /// The same as a regular expression.
    pub fn pattern(self) -> String {
        format!("[A-Za-z0-9{}]{{1,{}}}", self.punctuation, Authority::MAX)
    }
}

/// Certificates that are trusted besides those of the system, in PEM format.
pub const CA_CERTIFICATE: CredentialKey = CredentialKey::optional("ca.crt");

impl CredentialKey {
    /// A credential that every Secret contains.
    pub const fn required(name: &'static str) -> CredentialKey {
        let required = true;
        CredentialKey { name, required }
    }

    /// A credential that some Secrets contain.
    pub const fn optional(name: &'static str) -> CredentialKey {
        let required = false;
        CredentialKey { name, required }
    }
}
