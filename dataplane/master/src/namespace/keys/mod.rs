//! The tree as an object store sees it, for S3 gateways: a file has a key, and directories come and go with their files.
//!
//! [`walk`] puts names into the order of keys, [`spot`] finds the place of a path, [`change`] adds and removes files, and
//! [`uploads`] passes multipart uploads on to the under store.

pub(crate) mod change;
pub(crate) mod list;
mod spot;
pub(crate) mod uploads;
mod walk;
