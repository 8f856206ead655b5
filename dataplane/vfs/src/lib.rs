//! File access for every front end: the FUSE host and the command line today, gateways later.
//!
//! ```text
//! FUSE host   CLI   ...        speak to the kernel, to people
//!        \     |    /
//!          [`Vfs`]             open, read, write: decides where the bytes of a file come from and go
//!             |
//!        [`Namespace`]         names, attributes, listings: a cache with leases over the masters
//!             |
//!      `forebay-client`        connections to masters and workers
//! ```
//!
//! It knows neither inode numbers of a kernel nor errno.

mod ahead;
mod data;
mod draft;
mod handle;
pub mod namespace;
mod single_flight;
mod vfs;

pub use data::Data;
pub use draft::{Draft, Passthrough, Place, WriteBehind, WriteBuffer};
pub use handle::{ReadHandle, Source};
pub use namespace::{Invalidation, Leased, Listing, Namespace, Resolved, Usage};
pub use vfs::{Located, Vfs};
