//! Uploads in parts, and the metadata that clients give their objects.

use super::Content;
use bytes::Bytes;
use parking_lot::Mutex;
use s3s::dto::Metadata;
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
};

/// An upload that is not finished.
#[derive(Debug, Default)]
pub(super) struct Upload {
    key: String,
    pub(super) metadata: Option<Metadata>,
    /// By number.
    parts: BTreeMap<i32, Bytes>,
    /// The parts that are ranges of another object.
    copied: BTreeMap<i32, (Content, Range<u64>)>,
}

impl Upload {
    /// A part that equals the first one shares its memory, so benchmarks can upload more than the machine has.
    fn add(&mut self, number: i32, content: Bytes) {
        let first = self.parts.values().next();
        let shared = first.filter(|first| **first == content).cloned();
        self.parts.insert(number, shared.unwrap_or(content));
    }

    /// The parts, one after the other.
    pub(super) fn content(&self) -> Content {
        if let Some((source, _)) = self.copied.values().next() {
            let end = self
                .copied
                .values()
                .try_fold(0, |at, (_, range)| (range.start == at).then_some(range.end));
            if end == Some(source.size()) && self.parts.is_empty() {
                return source.clone();
            }
            let copied = self.copied.iter().map(|(number, (source, range))| {
                (
                    *number,
                    source
                        .bytes(range.clone())
                        .expect("the source can be read")
                        .into(),
                )
            });
            let parts: BTreeMap<_, Bytes> = copied.chain(self.parts.clone()).collect();
            return Bytes::from(parts.into_values().collect::<Vec<_>>().concat()).into();
        }
        let parts: Vec<&[u8]> = self.parts.values().map(|part| &part[..]).collect();
        match self.parts.values().next() {
            Some(first) if parts.iter().all(|part| std::ptr::eq(*part, first.as_ref())) => {
                Content::Memory {
                    block: first.clone(),
                    start: 0,
                    size: (parts.len() * first.len()) as u64,
                }
            }
            _ => Bytes::from(parts.concat()).into(),
        }
    }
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
    pub(super) fn start(&self, key: String, metadata: Option<Metadata>) -> String {
        let id = self.ids.fetch_add(1, Ordering::Relaxed).to_string();
        let upload = Upload {
            key,
            metadata,
            ..Upload::default()
        };
        self.started.lock().insert(id.clone(), upload);
        id
    }

    /// Adds a part; returns whether there is such an upload.
    pub(super) fn add(&self, id: &str, number: i32, content: Bytes) -> bool {
        let mut started = self.started.lock();
        let upload = started.get_mut(id);
        upload.map(|upload| upload.add(number, content)).is_some()
    }

    /// Adds a range of an object as a part; returns whether there is such an upload.
    pub(super) fn add_copy(&self, id: &str, number: i32, part: (Content, Range<u64>)) -> bool {
        self.started
            .lock()
            .get_mut(id)
            .map(|upload| upload.copied.insert(number, part))
            .is_some()
    }

    /// The sizes of the parts by their numbers.
    pub(super) fn sizes(&self, id: &str) -> Option<BTreeMap<i32, u64>> {
        let started = self.started.lock();
        let Upload { parts, copied, .. } = started.get(id)?;
        let copied = copied
            .iter()
            .map(|(number, (_, range))| (*number, range.end - range.start));
        Some(
            copied
                .chain(
                    parts
                        .iter()
                        .map(|(number, part)| (*number, part.len() as u64)),
                )
                .collect(),
        )
    }

    /// Keys and ids.
    pub(super) fn all(&self) -> std::collections::BTreeSet<(String, String)> {
        self.started
            .lock()
            .iter()
            .map(|(id, upload)| (upload.key.clone(), id.clone()))
            .collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_parts_share_their_memory() {
        for (parts, stored) in [(["ab", "ab", "ab"], 2), (["ab", "ab", "a"], 5)] {
            let mut upload = Upload::default();
            for number in [1, 0, 2] {
                upload.add(number as i32, parts[number].to_owned().into());
            }
            let content = upload.content();
            let bytes = content.bytes(0..content.size()).unwrap();
            assert_eq!(bytes, parts.concat().as_bytes());
            assert!(matches!(content, Content::Memory { block, .. } if block.len() == stored));
        }
    }
}
