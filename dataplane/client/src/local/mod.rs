//! The interface to the worker of the same node: calls for control, file descriptors for data.

mod reader;
mod writer;

pub use reader::{Ensured, Homes, LeaseEvent, LeaseId, LocalFile, LocalReader, Opened};
pub use writer::{
    Changes, Hold, Keep, KeptDraft, LocalWriter, Reservation, StreamEvent, Upload, is_in_memory,
};

use crate::Result;
use async_trait::async_trait;
use forebay_types::WorkerId;

/// The worker of this node, in the same process or behind its Unix socket.
///
/// Futures are ready at the first poll unless there is something to wait for, so a caller may poll
/// once on its own thread before spawning them.
#[async_trait]
pub trait LocalWorker: LocalReader + LocalWriter {
    async fn id(&self) -> Result<WorkerId>;

    /// Whether the worker is in this process, whose successor continues with [`LocalWriter::kept_drafts`].
    fn is_embedded(&self) -> bool {
        false
    }
}
