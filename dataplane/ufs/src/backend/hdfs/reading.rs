//! A read of a file that fails as soon as the file changes.

use super::{
    failure::failure,
    tree::{Tree, fingerprint},
};
use crate::{
    error::{Error, Result},
    retry::{Attempts, Failure, Retry},
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use futures::{StreamExt as _, stream::BoxStream};
use std::{ops::Range, sync::Arc};
use tokio::sync::OwnedSemaphorePermit;

/// Bytes after which the version of the file is compared again.
const CHUNK: usize = 1 << 20;

/// The content of a file from some offset on, as its DataNodes send it.
struct Blocks {
    bytes: BoxStream<'static, hdfs_native::Result<Bytes>>,
    _connection: OwnedSemaphorePermit,
}

/// A file in the version that its reader expects.
struct Version {
    tree: Arc<Tree>,
    path: String,
    expected: Fingerprint,
}

/// A read that has begun.
pub(super) struct Reading {
    version: Version,
    /// What is left.
    range: Range<u64>,
    blocks: Option<Blocks>,
    attempts: Attempts,
}

impl Reading {
    pub(super) fn new(
        tree: Arc<Tree>,
        path: String,
        range: Range<u64>,
        expected: Fingerprint,
    ) -> Reading {
        Reading {
            version: Version {
                tree,
                path,
                expected,
            },
            range,
            blocks: None,
            attempts: Attempts::default(),
        }
    }

    /// The next piece, in packets as they arrived; `None` at the end.
    pub(super) async fn piece(&mut self) -> Result<Option<Vec<Bytes>>> {
        while !self.range.is_empty() {
            let received = self.receive().await;
            let tree = &self.version.tree;
            match received {
                Ok(packets) => {
                    let length: usize = packets.iter().map(Bytes::len).sum();
                    self.range.start += length as u64;
                    tree.counter.bytes(length);
                    self.attempts.progressed();
                    return Ok(Some(packets));
                }
                Err(failure) => {
                    self.blocks = None;
                    self.attempts.next(&tree.namenodes.policy, failure).await?;
                    tree.counter.retried();
                }
            }
        }
        Ok(None)
    }

    async fn receive(&mut self) -> Result<Vec<Bytes>, Failure> {
        let blocks = match &mut self.blocks {
            Some(blocks) => blocks,
            closed => closed.insert(self.version.open(&self.range).await?),
        };
        let action = format!("read {}", self.version.uri());
        let left = self.range.end - self.range.start;
        let mut received = 0;
        let mut packets = Vec::new();
        while received < CHUNK && (received as u64) < left {
            match blocks.bytes.next().await {
                Some(Ok(packet)) => {
                    received += packet.len();
                    packets.push(packet);
                }
                Some(Err(error)) => return Err(failure(&action, &error)),
                None => {
                    let text = format!("cannot {action}: the file ended early");
                    return Err(Failure {
                        error: Error::new(Code::Unavailable, text),
                        retry: Retry::Backoff,
                    });
                }
            }
        }
        // Bytes count only if the file is still the expected one after they were read.
        self.version.check().await?;
        Ok(packets)
    }
}

impl Version {
    /// Finds out which DataNodes have the blocks of a range.
    async fn open(&self, range: &Range<u64>) -> Result<Blocks, Failure> {
        let connections = self.tree.connections.clone();
        let connection = connections.acquire_owned().await;
        let connection = connection.expect("the semaphore is never closed");
        let action = format!("open {}", self.uri());
        let path = &self.path;
        let request = |client: hdfs_native::Client| async move { client.read(path).await };
        let reader = match self.tree.namenodes.request(&action, request).await {
            Err(failure) if failure.error.code == Code::NotFound => return Err(self.stale()),
            opened => opened?,
        };
        if (reader.file_length() as u64) < range.end {
            return Err(self.stale());
        }
        let length = (range.end - range.start) as usize;
        let bytes = reader.read_range_stream(range.start as usize, length);
        Ok(Blocks {
            bytes: bytes.boxed(),
            _connection: connection,
        })
    }

    async fn check(&self) -> Result<(), Failure> {
        let status = self.tree.status(&self.path).await;
        match status.map_err(Failure::permanent)? {
            Some(status) if fingerprint(&status) == self.expected => Ok(()),
            _ => Err(self.stale()),
        }
    }

    fn uri(&self) -> String {
        self.tree.uri(&self.path)
    }

    fn stale(&self) -> Failure {
        Failure::permanent(self.tree.changed(&self.path))
    }
}
