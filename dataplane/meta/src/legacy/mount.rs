//! Legacy mounts.

use forebay_types::{MountSpec, Sealed, SyncPolicy};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The option that holds the sealed credentials, in hexadecimal digits.
const CREDENTIALS: &str = "\0credentials";

/// A mount in tables and journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    path: String,
    uri: String,
    options: BTreeMap<String, String>,
    sync: SyncPolicy,
}

impl Spec {
    /// Converts this mount to the current `MountSpec`.
    pub(super) fn current(&self) -> MountSpec {
        let mut options = self.options.clone();
        let credentials = options.remove(CREDENTIALS);
        MountSpec {
            path: self.path.clone(),
            uri: self.uri.clone(),
            options,
            sync: self.sync,
            // Damaged digits give bytes that no key opens, and so the message to seal them again.
            credentials: credentials
                .map(|digits| Sealed(hex::decode(digits).unwrap_or_default().into())),
        }
    }
}
