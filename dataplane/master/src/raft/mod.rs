//! The replicated state: the quorum of masters, their journal, and the metadata that it is applied to.

pub(crate) mod bootstrap;
pub(crate) mod hello;
pub(crate) mod membership;
pub(crate) mod node_id;
mod notices;
pub(crate) mod proposer;
pub(crate) mod state_machine;
pub(crate) mod stored;
pub(crate) mod tables;
pub(crate) mod transport;
pub(crate) mod watch;
