//! The Hadoop Distributed File System as an under store, through the crate `hdfs-native`.
//!
//! A version of a file is identified by its size and modification time, which HDFS keeps in
//! milliseconds. Directories are compared by listing them: their own modification time does not
//! change when a file in them grows.

use crate::{
    descriptor::Descriptor,
    error::{Error, Result},
    location::Location,
    options::Options,
    under_store::UnderStore,
};
use forebay_types::{Code, Credentials};
use std::sync::Arc;
use store::HdfsStore;

mod configuration;
mod failure;
mod listing;
mod namenodes;
mod owners;
mod reading;
mod staged;
mod store;
mod tree;
mod uploads;
mod writer;

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &forebay_ufs_spec::hdfs::STORE,
    open,
    service: None,
};

fn open(
    location: &Location,
    options: &Options,
    _: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let path = location.prefix.trim_end_matches('/');
    if !path.is_empty() && !path.split('/').all(tree::is_name) {
        let text = format!(
            "invalid path '{}' in an hdfs URI: remove empty, '.' and '..' segments",
            path.escape_debug()
        );
        return Err(Error::new(Code::InvalidArgument, text));
    }
    Ok(Arc::new(HdfsStore::new(location, options)?))
}
