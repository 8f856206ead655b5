//! How tasks wait for each other and for what has failed: backoff, single flight, a lock per key, and names for waits.

mod backoff;
mod locks;
mod single_flight;
mod waits;

pub use backoff::Backoff;
pub use locks::Locks;
pub use single_flight::{Flight, Join, NoResult, Progress, SingleFlight};
pub use waits::{Awaited, waiting_for};
