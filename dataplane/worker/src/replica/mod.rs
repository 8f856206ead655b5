//! The copies of dirty files on other workers (`docs/internals/writing.md`).
//!
//! An [origin] has one [stream](link) to each [holder]. A [shipment] sends what has changed since the last seal, and large
//! amounts while the program still writes. The holder keeps those in a [stage](stages) until the next seal, builds the new
//! [content], and accepts it only if its [sums] are the origin's. So a wrong guess costs time, and never a byte.

pub(crate) mod content;
pub(crate) mod holder;
mod link;
pub(crate) mod origin;
pub(crate) mod service;
mod shipment;
mod stages;
pub(crate) mod sums;

use forebay_client::Error;
use forebay_types::Code;
use std::{fmt::Display, time::Duration};

const STAGE_PATH: &str = "/forebay.v1.Replication/Stage";
const STAGE_HEADER: &str = "forebay-stage";
/// Most bytes that travel with a seal.
const INLINE: u64 = 256 << 10;
/// What is known of a draft is dropped if it has not changed for this long.
const IDLE: Duration = Duration::from_mins(10);
/// Timeout of calls without content.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// How long a holder may take for so many bytes: 10 s, and one more for each 4 MiB.
pub(crate) fn patience(bytes: u64) -> Duration {
    Duration::from_secs(10 + (bytes >> 22))
}

pub(crate) fn refused(why: impl Display) -> Error {
    Error::new(Code::Unavailable, format!("cannot keep a replica: {why}"))
}
