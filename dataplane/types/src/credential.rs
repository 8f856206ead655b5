//! Credentials of an under store. Neither form shows them when it is printed.

use crate::{Side, mount_option::SECONDARY_PREFIX};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

const TOKEN: &str = "SERVICE_ACCOUNT_TOKEN";

/// Credentials in the clear, named like environment variables: `AWS_ACCESS_KEY_ID` and so on.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials(BTreeMap<String, String>);

impl Credentials {
    /// These.
    pub fn new(named: BTreeMap<String, String>) -> Credentials {
        Credentials(named)
    }

    /// A token of a ServiceAccount, to be exchanged for temporary credentials.
    pub fn of_token(token: String) -> Credentials {
        Credentials([(TOKEN.to_owned(), token)].into())
    }

    /// The token of [`Credentials::of_token`].
    pub fn token(&self) -> Option<&str> {
        self.get(TOKEN)
    }

    /// Only those with one of these names.
    #[must_use]
    pub fn only<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Credentials {
        let named = names.into_iter().filter_map(|name| {
            let value = self.0.get(name)?;
            Some((name.to_owned(), value.clone()))
        });
        Credentials(named.collect())
    }

    /// These for the primary store of a mount, with others for its secondary store.
    #[must_use]
    pub fn with_secondary(mut self, secondary: Credentials) -> Credentials {
        let prefixed = |(name, value)| (format!("{SECONDARY_PREFIX}{name}"), value);
        self.0.extend(secondary.0.into_iter().map(prefixed));
        self
    }

    /// The reverse. `None`: only the other store has some.
    pub fn of(&self, side: Side) -> Option<Credentials> {
        let own = side.select(&self.0);
        (!own.is_empty() || self.0.is_empty()).then_some(Credentials(own))
    }

    /// The one of that name; an empty one is none.
    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name).map(String::as_str);
        value.filter(|value| !value.is_empty())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Credentials that only the owner of a key can open (crate `seal`), so that they can be stored and sent.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(pub Bytes);

/// Tells sealed credentials of a mount from others that it has had, and opens nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedId(pub Bytes);

impl Sealed {
    /// Most bytes. Every journal entry, snapshot and backup of the masters carries them along.
    pub const MAX_BYTES: usize = 16 << 10;

    /// Bytes at the front that differ from those of all other credentials: the nonce.
    pub const ID_BYTES: usize = 12;

    /// Which they are.
    pub fn id(&self) -> SealedId {
        SealedId(self.0.slice(..self.0.len().min(Sealed::ID_BYTES)))
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sealed({} bytes)", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_printed() {
        let named = [("KEY", "hidden"), ("EMPTY", "")];
        let named = named.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let credentials = Credentials::new(named.into());
        assert_eq!(
            (credentials.get("KEY"), credentials.get("EMPTY")),
            (Some("hidden"), None)
        );
        let shown = format!("{credentials:?} {:?}", Sealed("hidden".into()));
        assert!(
            shown.contains("KEY") && !shown.contains("hidden"),
            "{shown}"
        );
    }
}
