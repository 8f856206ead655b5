//! Reading published files (`docs/internals/reading.md`).
//!
//! [`locate`] finds what names the bytes of a file. [`Sources`] chooses where they come from, and returns a [`ReadHandle`].
//! [`ahead`] and [`hints`] have the next files loaded. [`following`] and [`throttling`] repeat reads that can succeed later.
//! [`kept`] holds files open for readers that never close them.

mod ahead;
mod data;
mod following;
mod handle;
mod hints;
mod homes;
mod kept;
mod locate;
mod sources;
mod throttling;

pub(crate) use data::Buffer;
pub use data::{Data, seems_cached};
pub use handle::{ReadHandle, Source};
pub use homes::FileHomes;
pub use kept::{KeptFiles, OpenObject};
pub use locate::Located;
pub(crate) use sources::Sources;
