//! The metadata of very many files on one master: what they cost and how fast they are.
//!
//! The state machine makes the rows, from the commands of listings. Those of files reach RocksDB by bulk ingestion. All
//! figures are then those of a real master process.

mod build;
mod measure;
mod tree;

pub use build::Builder;
pub use measure::{Figures, Plan, measure};
pub use tree::Tree;
