//! The work of the leader on the caches of its workers.

pub(crate) mod context;
pub(crate) mod dispatch;
pub(crate) mod drain;
pub(crate) mod free;
mod hand_over;
pub(crate) mod load;
pub(crate) mod location;
mod marks;
pub(crate) mod outdate;
mod partial;
pub(crate) mod pin;
pub(crate) mod progress;
pub(crate) mod replicate;
pub(crate) mod scratch;
pub(crate) mod warmup;
