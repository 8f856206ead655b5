//! HTTP/1.1 requests to the host of an object store.

pub(crate) mod client;
mod connect;
mod early_response;
pub(crate) mod encode;
pub(crate) mod endpoint;
pub(crate) mod identity;
mod lifetime;
pub(crate) mod network;
pub(crate) mod reading;
pub(crate) mod tls;
