//! Single flight for the work of a leader, which continues when its callers give up, and ends with the term.

use crate::error::{Error, Result};
use forebay_concurrency::NoResult;
use forebay_service::Shutdown;
use forebay_types::Code;
use std::hash::Hash;

pub(crate) use forebay_concurrency::{Join, Progress};

pub(crate) type SingleFlight<K, T> = forebay_concurrency::SingleFlight<K, Result<T>>;
pub(crate) type Flight<T> = forebay_concurrency::Flight<Result<T>>;

/// `shutdown` owns the work.
pub(crate) fn owned_by<K, T>(shutdown: &Shutdown) -> SingleFlight<K, T>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    T: Clone + Send + Sync + 'static,
{
    let shutdown = shutdown.clone();
    SingleFlight::detached(move |work| shutdown.spawn(work))
}

impl From<NoResult> for Error {
    fn from(why: NoResult) -> Error {
        match why {
            NoResult::Cancelled => Error::new(Code::Unavailable, "the master is stopping"),
            NoResult::Stalled(time) => {
                let text = format!("no answer for {} s", time.as_secs_f32());
                Error::new(Code::Timeout, text)
            }
        }
    }
}
