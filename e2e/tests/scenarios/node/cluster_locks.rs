//! Locks across nodes.
