//! Names across nodes.
