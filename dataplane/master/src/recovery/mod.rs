//! Goes on after the masters have lost their state: from a backup, from a surviving master, or from nothing
//! (decision 61). Each way keeps the identity of the cluster, starts an era, and leaves one master that the others join.

pub(crate) mod heal;
pub(crate) mod rebuild;
pub(crate) mod report;
pub(crate) mod survivor;

pub use rebuild::start_empty;
pub use survivor::is_forced;
