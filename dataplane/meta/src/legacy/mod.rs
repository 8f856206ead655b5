//! Reads *legacy* data: what version 0.1 has stored (`docs/decisions/0039-data-of-version-0-1.md`). Its formats have the same
//! number as later ones, but other mounts and other commands. The types here never change.

mod change;
mod mount;
pub(crate) mod tables;

pub use change::{Change, translate};
