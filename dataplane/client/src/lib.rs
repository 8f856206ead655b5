//! The client of masters and workers: connections, placement, and readers. Used by file access (`forebay-vfs`), the
//! workers (to reach each other), and the command line.
//!
//! Layers, lowest first: [`call`] (error mapping), [`calls`] (many over one
//! stream), [`master`] (the way to the leader, retry) and [`worker`] (typed stubs), [`session`] (operations,
//! once each), [`watch`] (changes that others make), [`topology`] (who is there), then [`read`] (bytes from other
//! nodes) and [`socket`] (the worker of this node).
//!
//! It holds no policy of the cache and never writes a file's bytes.

pub mod call;
pub mod calls;
pub mod commit;
pub mod compat;
pub mod disk;
pub mod draft;
pub mod error;
mod home_set;
mod lanes;
mod liveness;
pub mod local;
mod local_wire;
mod locks;
pub mod master;
mod mounts;
pub mod object;
pub mod placement;
mod quorum;
pub mod read;
pub mod read_streams;
pub mod seqpacket;
mod sequence;
pub mod session;
pub mod socket;
pub mod topology;
mod voter;
pub mod watch;
pub mod worker;

pub use calls::Calls;
pub use draft::DraftRecord;
pub use error::{Error, Result};
pub use home_set::HomeSet;
pub use local::{
    Changes, Ensured, Hold, Homes, Keep, KeptDraft, LeaseEvent, LeaseId, LocalFile, LocalReader,
    LocalWorker, LocalWriter, Opened, Reservation, StreamEvent, Upload, is_in_memory,
};
pub use locks::{Held, LockSession, sharing, skips_opens};
pub use master::Master;
pub use read::{Hinted, HomeReader, Kept, ReadAhead, RemoteReader};
pub use session::Session;
pub use socket::SocketWorker;
pub use topology::{Topology, TopologyCache, WorkerInfo};
pub use voter::Voter;
pub use watch::Watch;
pub use worker::WorkerPool;
