//! Object stores over HTTP: what S3, Google Cloud Storage and Azure have in common. A `Protocol`
//! says how a service differs.

mod archive;
pub(crate) mod bucket;
pub(crate) mod change;
pub(crate) mod checksum;
mod conditional;
pub(crate) mod conditions;
mod copy;
mod escapes;
mod folder;
pub(crate) mod generation;
pub(crate) mod headers;
mod inheritance;
mod list;
mod parts;
pub(crate) mod properties;
pub(crate) mod protocol;
mod read;
pub(crate) mod refusal;
pub(crate) mod request;
mod send;
pub(crate) mod signing;
mod small;
pub(crate) mod store;
mod unlisted;
mod uploads;
pub(crate) mod versions;
mod writer;
pub(crate) mod xml;
