//! The file system: the meaning of every request. Async, and free of the FUSE protocol, so that it is tested
//! without a kernel. Futures are ready at the first poll whenever nothing has to be waited for.
//!
//! What is written, and when, is up to [`forebay_vfs::Volume`]. This adds what only a kernel needs: its node ids
//! ([`nodes`]), its opens ([`reading`], [`open_drafts`]), and what a successor of this process must know ([`draft_log`]).

mod attributes;
pub mod directory;
pub(crate) mod draft_log;
mod exchange;
mod failure;
mod file_system;
mod files;
mod for_readers;
pub(crate) mod granted_names;
mod hanging;
mod leased_names;
pub(crate) mod links;
mod listings;
mod locks;
mod mount_root;
mod named_files;
mod names;
pub(crate) mod nodes;
mod open_drafts;
mod outdated_paths;
pub(crate) mod ownership;
mod parting;
mod reading;
mod replaced_directories;
mod request;
pub(crate) mod saves;
mod second_open;
mod seen;
mod serial;
pub(crate) mod usage;

pub use attributes::{CURRENT_XATTR, MASTER_XATTR, ROOT_XATTR};
pub use failure::{Failure, Result};
pub(crate) use file_system::Writable;
pub use file_system::{Found, Fs};
pub(crate) use files::{Access, Opened};
pub use listings::OpenDir;
pub(crate) use locks::LockCall;
pub use mount_root::MountRoot;
pub use request::RequestId;
