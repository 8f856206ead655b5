//! Programs that measure: each runs Forebay under load or faults and prints a table.

pub mod benchmark;
pub mod chaos;
pub mod fleet;
pub mod operator_scale;
pub mod policies;
pub mod scale;
pub mod soak;
