//! Uploads in parts, and the metadata that clients give their objects.

use bytes::Bytes;
use parking_lot::Mutex;
use s3s::dto::Metadata;
use std::{
    collections::{BTreeMap, HashMap},
    sync::atomic::{AtomicU64, Ordering},
};

/// An upload that is not finished.
#[derive(Debug, Default)]
pub(super) struct Upload {
    pub(super) metadata: Option<Metadata>,
    /// By number.
    pub(super) parts: BTreeMap<i32, Bytes>,
}

#[derive(Debug, Default)]
pub(super) struct Uploads {
    ids: AtomicU64,
    started: Mutex<HashMap<String, Upload>>,
    /// By etag.
    metadata: Mutex<HashMap<String, Metadata>>,
}

impl Uploads {
    /// Returns the id of a new upload.
    pub(super) fn start(&self, metadata: Option<Metadata>) -> String {
        let id = self.ids.fetch_add(1, Ordering::Relaxed).to_string();
        let parts = BTreeMap::new();
        let upload = Upload { metadata, parts };
        self.started.lock().insert(id.clone(), upload);
        id
    }

    /// Adds a part; returns whether there is such an upload.
    pub(super) fn add(&self, id: &str, number: i32, content: Bytes) -> bool {
        let mut started = self.started.lock();
        let upload = started.get_mut(id);
        upload
            .map(|upload| upload.parts.insert(number, content))
            .is_some()
    }

    pub(super) fn incomplete(&self) -> usize {
        self.started.lock().len()
    }

    /// Ends an upload.
    pub(super) fn take(&self, id: &str) -> Option<Upload> {
        self.started.lock().remove(id)
    }

    /// Keeps the metadata of a stored object.
    pub(super) fn describe(&self, etag: &str, metadata: Option<Metadata>) {
        if let Some(metadata) = metadata {
            self.metadata.lock().insert(etag.to_owned(), metadata);
        }
    }

    pub(super) fn metadata(&self, etag: &str) -> Option<Metadata> {
        self.metadata.lock().get(etag).cloned()
    }
}
