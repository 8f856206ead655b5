//! Secrets as the operator observes them.

use crate::plan::name::Labels;
use std::{collections::BTreeMap, fmt, sync::Arc};

/// The last known state of a Secret.
#[derive(Clone, Debug)]
pub enum SecretState {
    Loading,
    Absent,
    Unreadable(String),
    Present(Arc<Contents>),
}

/// The contents of a Secret. Values are not part of its Debug output.
pub struct Contents {
    pub uid: String,
    pub version: Option<String>,
    pub labels: Labels,
    pub annotations: Labels,
    pub data: BTreeMap<String, Vec<u8>>,
}

impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.data.keys()).finish()
    }
}
