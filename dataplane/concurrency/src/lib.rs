//! How tasks wait for each other and for what has failed: backoff, single flight and a lock per key.

mod backoff;
mod locks;
mod single_flight;

pub use backoff::Backoff;
pub use locks::Locks;
pub use single_flight::{Flight, Join, NoResult, Progress, SingleFlight};
