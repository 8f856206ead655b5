//! What the masters know for people: traffic and usage, search, and why a file is cached where it is.

pub(crate) mod activity;
mod books;
pub(crate) mod browse;
pub(crate) mod explain;
pub(crate) mod ledger;
pub(crate) mod metrics;
pub(crate) mod search;
mod spending;
