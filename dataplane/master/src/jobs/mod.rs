//! The work of the leader on many files. What takes long is a job in the [`table`].

pub(crate) mod context;
pub(crate) mod copy;
pub(crate) mod dispatch;
pub(crate) mod drain;
pub(crate) mod free;
mod hand_over;
pub(crate) mod load;
pub(crate) mod location;
pub(crate) mod moves;
pub(crate) mod pin;
pub(crate) mod progress;
pub(crate) mod quota;
pub(crate) mod reap;
pub(crate) mod refresh;
pub(crate) mod replicate;
pub(crate) mod table;
pub(crate) mod volume;
pub(crate) mod walk;
pub(crate) mod warmup;
