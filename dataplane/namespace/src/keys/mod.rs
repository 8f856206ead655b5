//! The tree as an object store sees it, for S3 gateways: a file has a key, and directories come and go with their files.
//!
//! [`walk`] puts names into the order of keys, [`spot`] finds the place of a path, [`change`] adds files and [`remove`]
//! removes them, [`marker`] decides which directories are objects, and [`uploads`] passes multipart uploads on to the
//! under store. [`copy`] has files copied, and [`headers`] finds out what they have besides their bytes. [`find`] and
//! [`list`] give strict answers, and [`odd`] passes on the keys that are no paths.

pub mod change;
mod copy;
mod find;
mod headers;
pub mod list;
mod marker;
mod odd;
mod position;
mod remove;
mod spot;
pub mod uploads;
mod walk;
