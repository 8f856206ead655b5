//! What is declared about an under store.

use crate::{StoreOption, one_of};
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
    pub need: Need,
}

/// Whether a Secret must contain a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Required,
    /// It must contain one of the store's alternatives.
    Alternative,
    Optional,
}

/// How a cloud exchanges the token of a ServiceAccount for temporary credentials.
#[derive(Clone, Copy, Debug)]
pub struct Federation {
    /// The audience of the token for a mount with these options, or the key of a missing option.
    pub audience: fn(&BTreeMap<String, String>) -> Result<String, &'static str>,
}

/// The value of an option that an exchange requires, or its key.
pub(crate) fn required<'a>(
    options: &'a BTreeMap<String, String>,
    key: &'static str,
) -> Result<&'a String, &'static str> {
    options.get(key).ok_or(key)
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

    fn names(&self, need: Need) -> impl Iterator<Item = &'static str> {
        let keys = self.credentials.iter().filter(move |key| key.need == need);
        keys.map(|key| key.name)
    }

    /// What a Secret lacks that has only the credentials for which `has` is true.
    pub fn missing_credential(&self, has: impl Fn(&str) -> bool) -> Option<String> {
        let alternatives = one_of(self.names(Need::Alternative));
        if !alternatives.is_empty() && !self.names(Need::Alternative).any(&has) {
            return Some(alternatives);
        }
        self.names(Need::Required)
            .find(|name| !has(name))
            .map(str::to_owned)
    }

    /// Its credentials, for the documentation.
    pub fn describe_credentials(&self) -> String {
        let quoted = |name| format!("`{name}`");
        let alternatives: Vec<_> = self.names(Need::Alternative).map(quoted).collect();
        let mut all = vec![one_of(alternatives.iter().map(String::as_str))];
        all.extend(self.names(Need::Required).map(quoted));
        all.extend(
            self.names(Need::Optional)
                .map(|name| format!("`{name}` (optional)")),
        );
        all.retain(|text| !text.is_empty());
        all.join(", ")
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

    /// The accepted values as a regular expression.
    pub fn pattern(self) -> String {
        format!("[A-Za-z0-9{}]{{1,{}}}", self.punctuation, Authority::MAX)
    }
}

/// Certificates that are trusted besides those of the system, in PEM format.
pub const CA_CERTIFICATE: CredentialKey = CredentialKey::optional("ca.crt");

impl CredentialKey {
    /// A credential that every Secret contains.
    pub const fn required(name: &'static str) -> CredentialKey {
        let need = Need::Required;
        CredentialKey { name, need }
    }

    /// One of several credentials, each of which is enough.
    pub const fn alternative(name: &'static str) -> CredentialKey {
        let need = Need::Alternative;
        CredentialKey { name, need }
    }

    /// A credential that some Secrets contain.
    pub const fn optional(name: &'static str) -> CredentialKey {
        let need = Need::Optional;
        CredentialKey { name, need }
    }
}
