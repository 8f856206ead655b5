//! The leader, as the copy of a large object sees it.

use forebay_client::{Error, Result};
use forebay_proto::v1::{CopyEvent, CopyTask, copy_event::Kind};
use forebay_types::Code;
use tokio::sync::{Mutex, mpsc};
use tonic::Streaming;

pub(super) struct Leader {
    events: mpsc::Sender<CopyEvent>,
    permits: Mutex<Streaming<CopyTask>>,
}

impl Leader {
    pub(super) fn new(events: mpsc::Sender<CopyEvent>, permits: Streaming<CopyTask>) -> Leader {
        Leader {
            events,
            permits: Mutex::new(permits),
        }
    }

    /// Reports an event, and waits for the permission to go on.
    pub(super) async fn ask(&self, kind: Kind, bytes: u64) -> Result<()> {
        let mut permits = self.permits.lock().await;
        let event = CopyEvent {
            kind: kind.into(),
            bytes,
            ..CopyEvent::default()
        };
        if self.events.send(event).await.is_ok() && matches!(permits.message().await, Ok(Some(_))) {
            return Ok(());
        }
        Err(Error::new(
            Code::Cancelled,
            "the leader has given up the copy",
        ))
    }
}
