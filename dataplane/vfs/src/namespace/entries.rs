//! Directories of any size, in batches: memory holds one of them.

use bytes::BytesMut;
use forebay_client::{Master, Result};
use forebay_proto::v1::{DirEntry, ReadDirRequest, ReadDirResponse};
use forebay_types::{Attr, Name};
use tokio::sync::Mutex;
use tonic::Streaming;

/// The entries of a directory, in the order of names. If the master fails in between, the listing continues after the
/// last name.
pub struct Entries {
    master: Master,
    /// The request for the names that are left.
    request: ReadDirRequest,
    stream: Mutex<Option<Streaming<ReadDirResponse>>>,
}

impl Entries {
    pub(super) fn new(master: Master, request: ReadDirRequest) -> Entries {
        Entries {
            master,
            request,
            stream: Mutex::new(None),
        }
    }

    /// The next batch, which may be empty; `None` at the end of the directory.
    pub async fn next(&mut self) -> Result<Option<Vec<(Name, Attr)>>> {
        let ask = || async {
            let mut open = self.stream.lock().await;
            let mut stream = if let Some(stream) = open.take() {
                stream
            } else {
                let request = self.request.clone();
                self.master.metadata().read_dir(request).await?.into_inner()
            };
            let batch = stream.message().await?;
            *open = Some(stream);
            Ok(batch)
        };
        let Some(batch) = self.master.retrying("list", ask).await? else {
            return Ok(None);
        };
        if let Some(last) = batch.entries.last() {
            self.request.after = last.name.clone();
            self.request.strictly = false;
        }
        let mut entries = Vec::with_capacity(batch.entries.len());
        add_entries(&mut entries, batch.entries);
        Ok(Some(entries))
    }
}

/// Adds the entries of a message.
fn add_entries(entries: &mut Vec<(Name, Attr)>, received: Vec<DirEntry>) {
    // One allocation for the names of a batch; a slice of the message would keep all of it.
    let bytes = received.iter().map(|e| e.name.len()).sum();
    let mut names = BytesMut::with_capacity(bytes);
    for entry in received {
        let Some(attr) = entry.attr else { continue };
        names.extend_from_slice(&entry.name);
        // A name that Linux cannot show never gets this far; the master keeps it out.
        if let Ok(name) = Name::new(names.split().freeze()) {
            entries.push((name, attr.into()));
        }
    }
}
