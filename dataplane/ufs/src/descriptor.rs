//! What a folder of `backend/` exports.

use crate::{error::Result, location::Location, options::Options, under_store::UnderStore};
use forebay_types::Credentials;
use forebay_ufs_spec::StoreSpec;
use reqsign_core::Context;
use std::sync::Arc;

/// An under store: its declaration, and how to open it.
pub(crate) struct Descriptor {
    pub(crate) spec: &'static StoreSpec,
    pub(crate) open: Open,
    /// `None`: the URI alone identifies the store.
    pub(crate) service: Option<ServiceUrl>,
}

/// The URL of the service that the options or the environment select.
type ServiceUrl = fn(&Options, &Context) -> Option<String>;

/// Opens a store without sending a request. If there are credentials, it uses no others. Otherwise it
/// looks for them in the environment of the process.
type Open = fn(&Location, &Options, Option<&Credentials>) -> Result<Arc<dyn UnderStore>>;
