//! Goes on after the masters have lost their state: from a backup, from a surviving master, from a restored disk, or
//! from nothing (decision 84). Each way starts an era, and leaves one master that the others join.

pub(crate) mod heal;
pub(crate) mod rebuild;
pub(crate) mod report;
pub(crate) mod restored;
pub(crate) mod survivor;

pub use rebuild::start_empty;
pub use restored::note_owner;
pub use survivor::is_forced;
