//! A local directory (or any mounted file system) as an under store.
//!
//! Names are raw bytes. Symbolic links are followed; a link that leads back to a directory above
//! itself is left out, a broken one too, and so are sockets, pipes and devices. The fingerprint is
//! size, modification time, inode and change time, so that an overwrite of the same size within
//! the same second is noticed; a read compares it before the first and after every piece.
//!
//! When a disk or share is unmounted, the directory that it was mounted on shows, and is empty. So an
//! empty root proves only then that files were deleted when it is on the file system that held them.

use crate::{
    access::View,
    descriptor::Descriptor,
    error::{Error, Result},
    location::Location,
    options::Options,
    under_store::UnderStore,
};
use forebay_types::{Code, Credentials};
use forebay_ufs_spec::claim;
use std::sync::Arc;

mod file;
mod inotify;
mod links;
mod modes;
mod on_disk;
mod parts;
mod reading;
mod root;
mod staged;
mod store;
mod threads;
mod version;
mod walk;
mod writer;

pub use store::LocalStore;
pub use version::{is_of_directory, is_touched};

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    spec: &forebay_ufs_spec::local::STORE,
    open,
    service: None,
};

pub(crate) static CLAIM_DESCRIPTOR: Descriptor = Descriptor {
    spec: &claim::STORE,
    open: open_claim,
    service: None,
};

fn open_claim(
    location: &Location,
    options: &Options,
    _: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    location.require_plain_path()?;
    let mounted = options
        .text(claim::PATH.key)
        .filter(|path| path.starts_with('/'));
    let mounted = mounted.ok_or_else(|| Error::new(Code::InvalidArgument, "pvc:// is for Datasets: name the directory itself, or set the option claim_path to an absolute path"))?;
    Ok(Arc::new(LocalStore::in_claim(
        mounted.as_ref(),
        &location.prefix,
    )))
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of every store")]
fn open(
    location: &Location,
    options: &Options,
    _: Option<&Credentials>,
) -> Result<Arc<dyn UnderStore>> {
    let mut store = LocalStore::new(&location.prefix);
    store.view = View::of(options);
    Ok(Arc::new(store))
}
