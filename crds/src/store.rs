//! What the two under stores of a mount have in common.

use crate::{Auth, OptionValue, SecretRef, mount_option};
use forebay_ufs_spec::{ANONYMOUS, hub, s3::POD_IDENTITY, store_of};
use std::collections::BTreeMap;

/// The primary or the secondary store of a mount.
#[derive(Clone, Copy, Debug)]
pub struct Store<'a> {
    /// As the user wrote it.
    pub uri: &'a str,
    pub(crate) options: &'a BTreeMap<String, OptionValue>,
    pub(crate) auth: Option<&'a Auth>,
    pub(crate) secret_ref: Option<&'a SecretRef>,
}

impl Store<'_> {
    /// How it authenticates, given the default of its Dataset. No field is set if the store takes no
    /// credentials, or the options say how it is reached. A hub is public unless something else is said.
    pub fn auth(&self, default: Option<&Auth>) -> Auth {
        if self.is_anonymous() || self.has_pod_identity() || !self.takes_credentials() {
            return Auth::default();
        }
        if self.secret_ref.is_some() {
            return Auth {
                secret_ref: self.secret_ref.cloned(),
                ..Auth::default()
            };
        }
        self.auth.or(default).cloned().unwrap_or_else(|| Auth {
            anonymous: hub::serves(self.uri).then_some(true),
            ..Auth::default()
        })
    }

    /// The rules that the definition cannot express, given the default `auth` of its Dataset. An admission policy has
    /// them, too, but a cluster may lack it. Without them, a mount could use the identity of the nodes.
    pub fn check(&self, default: Option<&Auth>) -> Result<(), String> {
        for name in mount_option::untyped_options() {
            if self
                .options
                .get(&name)
                .is_some_and(|value| value.as_boolean().is_none())
            {
                return Err(format!("the option {name} must be true or false"));
            }
        }
        let has_own = self.auth.is_some() || self.secret_ref.is_some();
        if self.has_pod_identity() {
            let text = "the option podIdentity excludes auth, secretRef and the option anonymous in its mount";
            return if has_own || self.is_anonymous() {
                Err(text.to_owned())
            } else {
                Ok(())
            };
        }
        match (self.is_anonymous(), has_own) {
            (true, true) => Err(
                "a mount can have only one of auth, secretRef and the option anonymous: true"
                    .to_owned(),
            ),
            (false, false)
                if default.is_none() && self.takes_credentials() && !hub::serves(self.uri) =>
            {
                Err("each bucket requires auth, in its mount or for the whole Dataset".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn is_anonymous(&self) -> bool {
        self.options
            .get(ANONYMOUS.key)
            .and_then(OptionValue::as_boolean)
            == Some(true)
    }

    /// Whether it asks for the identity of masters and workers.
    pub fn has_pod_identity(&self) -> bool {
        let option = self
            .options
            .get(&mount_option::option_name(POD_IDENTITY.key));
        option.and_then(OptionValue::as_boolean) == Some(true)
    }

    fn takes_credentials(&self) -> bool {
        store_of(self.uri).is_some_and(|store| !store.credentials.is_empty())
    }

    /// The options by the names and in the form that masters use: `path_style` is `true`.
    pub fn options(&self) -> BTreeMap<String, String> {
        let options = self.options.iter();
        options
            .map(|(name, value)| mount_option::of_store(name, value))
            .collect()
    }
}
