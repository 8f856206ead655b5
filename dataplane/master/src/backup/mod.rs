//! Backups of the metadata, in directories and in stores.

pub(crate) mod checkpoint;
mod manifest;
mod restore;
mod retention;
pub(crate) mod store;
mod take;

pub use manifest::{Item, MANIFEST, Manifest};
pub use restore::restore;
pub use take::{Taken, take};
