//! Reads a version from the store that has it.

use super::{changed, parent};
use crate::{
    error::{Error, Result},
    under_store::{Body, UnderStore},
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};
use xxhash_rust::xxh3::xxh3_64;

/// Directories for which the store of the last read is remembered.
const HINTS: usize = 256;
/// How often a read changes its store: after a wrong guess, and after a move.
const SWITCHES: u32 = 2;

pub(super) struct Reader {
    stores: [Arc<dyn UnderStore>; 2],
    /// Indexes of `stores`, by the hash of a directory.
    hints: [AtomicUsize; HINTS],
}

impl Reader {
    pub(super) fn new(stores: [Arc<dyn UnderStore>; 2]) -> Reader {
        Reader {
            stores,
            hints: std::array::from_fn(|_| AtomicUsize::new(0)),
        }
    }

    fn hint(&self, key: &[u8]) -> &AtomicUsize {
        &self.hints[xxh3_64(parent(key)) as usize % HINTS]
    }

    pub(super) async fn read(
        self: &Arc<Self>,
        key: &[u8],
        left: Range<u64>,
        version: &Fingerprint,
    ) -> Result<Body> {
        let mut reading = Reading {
            reader: self.clone(),
            key: key.to_vec(),
            version: version.clone(),
            left,
            at: self.hint(key).load(Relaxed),
            switches: 0,
        };
        let pieces = reading.open().await?;
        let pieces =
            stream::try_unfold((reading, pieces), |(mut reading, mut pieces)| async move {
                loop {
                    match pieces.try_next().await {
                        Ok(Some(piece)) => {
                            reading.left.start += piece.len() as u64;
                            return Ok(Some((piece, (reading, pieces))));
                        }
                        Ok(None) => return Ok(None),
                        Err(error) if reading.left.is_empty() => return Err(error),
                        Err(error) => {
                            reading.switch(error).await?;
                            pieces = reading.open().await?;
                        }
                    }
                }
            });
        Ok(Body {
            fingerprint: version.clone(),
            bytes: pieces.boxed(),
        })
    }
}

struct Reading {
    reader: Arc<Reader>,
    key: Vec<u8>,
    version: Fingerprint,
    left: Range<u64>,
    /// The store to ask.
    at: usize,
    switches: u32,
}

impl Reading {
    async fn open(&mut self) -> Result<BoxStream<'static, Result<Bytes>>> {
        loop {
            let store = &self.reader.stores[self.at];
            match store
                .read(&self.key, self.left.clone(), &self.version)
                .await
            {
                Ok(body) => return Ok(body.bytes),
                Err(error) => self.switch(error).await?,
            }
        }
    }

    /// Looks for the version after a store has failed. A store may refuse the fingerprint of another with any error.
    async fn switch(&mut self, error: Error) -> Result<()> {
        self.switches += 1;
        if self.switches > SWITCHES {
            return Err(error);
        }
        let other = 1 - self.at;
        if self.is_in(other).await? {
            self.at = other;
            self.reader.hint(&self.key).store(other, Relaxed);
            return Ok(());
        }
        if !error.code.is_transient() && !self.is_in(self.at).await? {
            return Err(changed(&self.key));
        }
        // With `Stale`, it has arrived there meanwhile.
        if error.code == Code::Stale {
            Ok(())
        } else {
            Err(error)
        }
    }

    async fn is_in(&self, store: usize) -> Result<bool> {
        let found = self.reader.stores[store].version(&self.key).await?;
        Ok(found.as_ref() == Some(&self.version))
    }
}
