//! Files of which a worker may have the only copy: [`dirty`], [`unsent`] and [`scratch`] ones.
//!
//! They share the tiers with the cache, and cached files give way to them. But their types reach neither the index nor the
//! table of cached files, and eviction and repair do not reach them.

pub(crate) mod dirty;
pub(crate) mod scratch;
pub(crate) mod unsent;
