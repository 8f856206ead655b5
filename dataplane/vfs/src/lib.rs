//! File access for every front end: the FUSE host, the S3 gateway, the command line, and your own programs. Start at
//! [`Objects`](volume::objects::Objects), which works by path; `examples/objects.rs` is a whole program.
//!
//! ```text
//! FUSE host   CLI   gateway    speak to the kernel, to people
//!        \     |    /
//!        [`Volume`]            names and files as one writer sees them: [`Reader`], [`Writer`]
//!             |
//!          [`Vfs`]             reads published files, each in one version
//!             |
//!        [`Namespace`]         names, attributes, listings: a cache with leases over the masters
//!             |
//!      `forebay-client`        connections to masters and workers
//! ```
//!
//! It knows neither inode numbers of a kernel nor errno.

mod draft;
mod inodes;
pub mod namespace;
mod outage;
mod read;
mod served;
mod user;
mod vfs;
pub mod volume;

pub use draft::{DirtySnapshot, DraftId, Durability, Observer, Place, Snapshot, now_ns};
pub use namespace::{Barrier, Invalidation, Leased, Listed, Listing, Namespace, Resolved, Usage};
pub use read::{Data, FileHomes, KeptFiles, Located, ReadHandle, Source, seems_cached};
pub use served::Served;
pub use user::as_user;
pub use vfs::{NodeWorker, Vfs};
pub use volume::{
    Entry, LockRequest, Lockable, Locked, NewFile, Outdated, Reader, Space, Start, Target, Volume,
    Writer,
};
