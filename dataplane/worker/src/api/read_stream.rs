//! Streams a range of a file to another node: from the cache, which is filled on the way, or
//! directly from a source.

use crate::{
    draft::unreadable,
    engine::Engine,
    fill::{Access, FillHandle, Pattern},
    source::{Fetch, Reach, schedule::Urgency},
};
use bytes::Bytes;
use forebay_cache::{CachedFile, Lease};
use forebay_client::{Ensured, Error, Result};
use forebay_types::{Code, FileRef, PAGE_SIZE, page::pages_of};
use futures::Stream;
use rustix::io::{ReadWriteFlags, preadv2};
use std::{
    fs::File,
    io::{self, IoSliceMut},
    ops::Range,
    os::unix::fs::FileExt,
    sync::Arc,
};
use tracing::Instrument as _;

/// Message size for a completely cached file, in bytes.
const CHUNK: u64 = 1 << 20;
/// Message size while the file is being filled: smaller, so that bytes are forwarded soon.
const FILLING_CHUNK: u64 = 256 << 10;

pub(crate) struct ReadStream {
    engine: Arc<Engine>,
    file_ref: Arc<FileRef>,
    /// The bytes not sent yet.
    range: Range<u64>,
    /// The end of the bytes that were verified for this stream.
    verified_until: u64,
    access: Access,
    origin: Origin,
}

enum Origin {
    Cache {
        fill: FillHandle,
        file: Arc<File>,
        lease: Lease,
    },
    /// Only the pages that are cached.
    Held { file: Arc<File>, lease: Lease },
    /// A source directly: the cache cannot take the bytes.
    Source(Box<Fetch>),
    /// The content of a scratch file that this worker holds.
    Scratch(Result<Arc<File>>),
}

impl ReadStream {
    /// Streams the bytes `range`, cut at the end of the file. `is_use`: it is the first request of its reader.
    pub(crate) async fn new(
        engine: Arc<Engine>,
        file_ref: FileRef,
        range: Range<u64>,
        reach: Reach,
        is_use: bool,
    ) -> ReadStream {
        let file_ref = Arc::new(file_ref);
        let end = range.end.min(file_ref.size());
        let range = range.start.min(end)..end;
        let access = Access {
            pattern: Pattern::Until(end),
            reach,
            urgent: true,
        };
        let origin = if let Some(content) = engine.drafts.own_scratch(&file_ref) {
            Origin::Scratch(engine.drafts.open_scratch(content, file_ref.size()).await)
        } else {
            match engine.join_fill(&file_ref).await {
                Ok((mut lease, file, fill)) => {
                    if !lease.file().treatment().is_admitted {
                        // So that it is dropped afterwards.
                        lease.open();
                    } else if is_use && !continues_scan(lease.file(), range.start) {
                        engine.store.record_use(lease.file());
                    }
                    Origin::Cache { fill, file, lease }
                }
                Err(error) => {
                    tracing::debug!(%error, "bypassing the cache");
                    past_the_cache(&engine, &file_ref, &range, reach)
                }
            }
        };
        ReadStream {
            engine,
            file_ref,
            range,
            verified_until: 0,
            access,
            origin,
        }
    }

    /// Streams a range as far as it is cached. `NotFound`: the next page is not.
    pub(crate) async fn cached(
        engine: Arc<Engine>,
        file_ref: FileRef,
        range: Range<u64>,
    ) -> Result<ReadStream> {
        let file = engine.store.get_proven(&file_ref);
        let file = file.filter(|file| file.cached_bytes() > 0);
        let file = file.ok_or_else(not_cached)?;
        let lease = engine.store.lease(&file);
        let descriptor = engine.disk.run(move || file.file()).await;
        let file = descriptor.map_err(|_| not_cached())?;
        let end = range.end.min(file_ref.size());
        Ok(ReadStream {
            engine,
            file_ref: Arc::new(file_ref),
            range: range.start.min(end)..end,
            verified_until: 0,
            access: Access::LOCAL,
            origin: Origin::Held { file, lease },
        })
    }

    /// `verify`: damaged pages count as not cached.
    pub(crate) fn pieces(self, verify: bool) -> impl Stream<Item = Result<Bytes>> + Send {
        let span = tracing::debug_span!("read", file = %self.file_ref.id, bytes = ?self.range);
        let next = move |mut stream: ReadStream| async move {
            if verify {
                stream.verify_next_page().await?;
            }
            Ok(stream.next().await?.map(|piece| (piece, stream)))
        };
        futures::stream::try_unfold(self, move |stream| next(stream).instrument(span.clone()))
    }

    async fn verify_next_page(&mut self) -> Result<()> {
        let next = self.range.start..step(self.range.start, self.range.end, PAGE_SIZE);
        let (Origin::Cache { lease, .. } | Origin::Held { lease, .. }) = &self.origin else {
            return Ok(());
        };
        if next.end <= self.verified_until || next.is_empty() {
            return Ok(());
        }
        self.verified_until = next.end;
        if !self.engine.drop_damaged(lease.file(), next).await {
            return Err(not_cached());
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.range.is_empty() {
            return Ok(None);
        }
        if let Origin::Scratch(file) = &self.origin {
            let piece = self.range.start..step(self.range.start, self.range.end, CHUNK);
            self.range.start = piece.end;
            let bytes = read(&self.engine, &file.clone()?, piece).await;
            return bytes.map(Some).map_err(|error| unreadable(&error));
        }
        if let Origin::Held { file, lease } = &self.origin {
            let piece = self.range.start..step(self.range.start, self.range.end, CHUNK);
            let cached = lease.file();
            let pages = pages_of(piece.clone(), self.file_ref.size());
            if !cached.is_verified() {
                let store = self.engine.store.clone();
                let cached = cached.clone();
                let pages = pages.clone();
                let verified = self
                    .engine
                    .disk
                    .blocking(move || store.verify(&cached, pages));
                verified.await.map_err(|_| not_cached())?;
            }
            if !cached.absent(piece.clone()).is_empty() {
                return Err(not_cached());
            }
            self.range.start = piece.end;
            let bytes = read(&self.engine, file, piece).await;
            return bytes.map(Some).map_err(|_| not_cached());
        }
        if let Origin::Cache { fill, file, .. } = &self.origin {
            let chunk = if fill.file().is_whole() {
                CHUNK
            } else {
                FILLING_CHUNK
            };
            let piece = self.range.start..step(self.range.start, self.range.end, chunk);
            if fill.ensure(piece.clone(), self.access).await? == Ensured::Present {
                match read(&self.engine, file, piece.clone()).await {
                    Ok(bytes) => {
                        self.range.start = piece.end;
                        return Ok(Some(bytes));
                    }
                    Err(error) => {
                        tracing::warn!(file = %self.file_ref.id, %error, "cannot read a cached file; using the source");
                    }
                }
            }
            self.origin =
                past_the_cache(&self.engine, &self.file_ref, &self.range, self.access.reach);
        }
        let mut failing = None;
        while let Origin::Source(fetch) = &mut self.origin {
            match fetch.next().await {
                Ok(piece) => {
                    self.range.start += piece.as_ref().map_or(0, Bytes::len) as u64;
                    return Ok(piece);
                }
                Err(error) => {
                    self.file_ref = self
                        .engine
                        .filler
                        .source_failed(&self.file_ref, fetch.generation, error, &mut failing)
                        .await?;
                    self.origin = past_the_cache(
                        &self.engine,
                        &self.file_ref,
                        &self.range,
                        self.access.reach,
                    );
                }
            }
        }
        Ok(None)
    }
}

/// Whether a request adds to a partly cached file. One pass over many extents must not look like many uses.
fn continues_scan(file: &CachedFile, offset: u64) -> bool {
    offset > 0 && file.cached_bytes() > 0 && !file.absent(offset..offset + 1).is_empty()
}

fn not_cached() -> Error {
    Error::new(Code::NotFound, "the bytes are not cached here")
}

fn past_the_cache(
    engine: &Arc<Engine>,
    file: &Arc<FileRef>,
    range: &Range<u64>,
    reach: Reach,
) -> Origin {
    engine.metrics.uncached_reads.inc();
    let urgent = Urgency::new(true);
    Origin::Source(Box::new(engine.sources.fetch(
        file.clone(),
        range.clone(),
        reach,
        urgent,
    )))
}

/// Reads bytes that are in the file: inline what is in the page cache, the rest on a thread that
/// may block.
async fn read(engine: &Engine, file: &Arc<File>, range: Range<u64>) -> io::Result<Bytes> {
    let mut buffer = engine.drafts.buffers.take(range.end - range.start);
    let mut done = 0;
    while done < buffer.bytes.len() {
        let mut slices = [IoSliceMut::new(&mut buffer.bytes[done..])];
        match preadv2(
            file,
            &mut slices,
            range.start + done as u64,
            ReadWriteFlags::NOWAIT,
        ) {
            Ok(0) | Err(_) => break,
            Ok(n) => done += n,
        }
    }
    if done == buffer.bytes.len() {
        return Ok(Bytes::from_owner(buffer));
    }
    let file = file.clone();
    let rest = move || {
        file.read_exact_at(&mut buffer.bytes[done..], range.start + done as u64)?;
        Ok(Bytes::from_owner(buffer))
    };
    engine.disk.blocking(rest).await
}

/// The end of the next step of a transfer: at most `step` bytes, and never past a page boundary.
fn step(offset: u64, end: u64, step: u64) -> u64 {
    let boundary = (offset + 1).next_multiple_of(PAGE_SIZE);
    (offset + step).min(boundary).min(end)
}
