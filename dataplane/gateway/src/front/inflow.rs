//! Meters the body of a request: the bytes that have left the connection and are not stored yet count towards the budget
//! of the gateway. `s3s` holds a whole signed chunk of `aws-chunked`, and a whole XML document.

use crate::{error, wire::STALL};
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use ring::digest::{Context as Hasher, SHA256};
use s3s::{Body, S3Error, S3Result, s3_error};
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Most bytes that one request holds.
const MAX_HELD: usize = 64 << 20;

pub(crate) struct Inflow {
    budget: Arc<Semaphore>,
    held: Mutex<Option<OwnedSemaphorePermit>>,
    failure: Mutex<Option<fn() -> S3Error>>,
}

pub(super) fn crowded() -> S3Error {
    s3_error!(SlowDown, "the buffers of the gateway are full")
}

impl Inflow {
    pub(super) fn new(budget: Arc<Semaphore>) -> Inflow {
        Inflow {
            budget,
            held: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// `hash`: the SHA-256 that the body must have, unless `s3s` sees to that.
    pub(super) fn meter(self: &Arc<Self>, body: Incoming, hash: Option<Vec<u8>>) -> Body {
        let size = body.size_hint();
        let hashing = hash.map(|hash| Box::new((Hasher::new(&SHA256), hash)));
        let frames = stream::try_unfold(
            (self.clone(), body, hashing),
            async |(inflow, mut body, mut hashing)| {
                let mut next = inflow.next(&mut body).await;
                match (&next, hashing.as_deref_mut()) {
                    (Ok(Some(frame)), Some((hasher, _))) => {
                        hasher.update(frame.data_ref().map_or(&[], |data| data));
                    }
                    (Ok(None), Some((hasher, hash)))
                        if hasher.clone().finish().as_ref() != *hash =>
                    {
                        next = Err(error::wrong_hash);
                    }
                    _ => {}
                }
                match next {
                    Ok(frame) => Ok(frame.map(|frame| (frame, (inflow, body, hashing)))),
                    Err(failure) => {
                        *inflow.failure.lock() = Some(failure);
                        Err(io::Error::other("the body has failed"))
                    }
                }
            },
        );
        Body::http_body_unsync(WithSize(StreamBody::new(frames.boxed()), size))
    }

    async fn next(
        &self,
        body: &mut Incoming,
    ) -> Result<Option<Frame<bytes::Bytes>>, fn() -> S3Error> {
        let frame = match timeout(STALL, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(None),
            Ok(Some(Err(_))) => {
                return Err(|| s3_error!(IncompleteBody, "the body has ended early"));
            }
            Err(_) => {
                return Err(|| {
                    s3_error!(
                        RequestTimeout,
                        "the body has made no progress for {} s",
                        STALL.as_secs()
                    )
                });
            }
        };
        let bytes = frame.data_ref().map_or(0, bytes::Bytes::len);
        let Ok(more) = self.budget.clone().try_acquire_many_owned(bytes as u32) else {
            return Err(crowded);
        };
        match &mut *self.held.lock() {
            Some(held) if held.num_permits() + bytes > MAX_HELD => {
                return Err(|| {
                    s3_error!(
                        InvalidRequest,
                        "a chunk of the body may have {MAX_HELD} bytes: use smaller chunks or parts"
                    )
                });
            }
            Some(held) => held.merge(more),
            none => *none = Some(more),
        }
        Ok(Some(frame))
    }

    /// Records that bytes have left memory.
    pub(crate) fn stored(&self, bytes: usize) {
        if let Some(held) = &mut *self.held.lock() {
            drop(held.split(bytes.min(held.num_permits())));
        }
    }

    /// Fails if the body has.
    pub(super) fn check(&self) -> S3Result<()> {
        self.failure.lock().map_or(Ok(()), |failure| Err(failure()))
    }
}

/// A body that keeps the length of its origin.
struct WithSize<B>(B, SizeHint);

impl<B: hyper::body::Body + Unpin> hyper::body::Body for WithSize<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.0).poll_frame(cx)
    }

    fn size_hint(&self) -> SizeHint {
        self.1
    }
}
