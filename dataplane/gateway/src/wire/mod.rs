//! The connections of clients.

pub(crate) mod line;
mod phase;
pub(crate) mod sendfile;
pub(crate) mod server;
pub(crate) mod tls;

pub(crate) use phase::STALL;
