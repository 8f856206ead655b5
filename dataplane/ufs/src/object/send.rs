//! Sends changes to a bucket until they are made or refused.

use super::{
    bucket::{Bucket, MAX_ERROR_DOCUMENT},
    change::Change,
    checksum::{Chunks, checked_bytes, with_crc},
    generation::version_like,
    refusal::Operation,
    request::Draft,
    xml::{self, change_document},
};
use crate::{
    error::{Error, Result},
    http::client::Response,
    retry::{Attempts, Failure, Retry},
    under_store::Object,
    writer::{Checksum, LargePart, Precondition},
};
use bytes::Bytes;
use forebay_types::Code;
use futures::{FutureExt as _, SinkExt as _, TryStreamExt as _, channel::mpsc};
use http::{HeaderMap, StatusCode, header::ETAG};
use std::future::pending;

/// The response to a change that was made.
pub(super) struct Written {
    pub(super) headers: HeaderMap,
    pub(super) document: Bytes,
}

/// A change that the store has not made, or not at the last attempt.
pub(super) struct Refused {
    pub(super) error: Error,
    /// An earlier attempt had no response: it may have succeeded.
    pub(super) retried: bool,
}

impl Bucket {
    /// The head of an object that should exist. `None` only if a listing confirms that it does not: a gateway without
    /// its backend answers HEAD with 404, too.
    pub(super) async fn present(&self, key: &Bytes) -> Result<Option<(Object, HeaderMap)>> {
        match self.head(key).await {
            Err(error) if error.code == Code::NotFound => {}
            found => return found.map(Some),
        }
        if self.listed(key).await?.is_none() {
            return Ok(None);
        }
        let found = self.head(key).await;
        found.map(Some).map_err(Error::into_unavailable)
    }

    /// Fails with `Stale` unless a condition holds now. Returns the headers of the object, if there is one.
    pub(super) async fn compare(
        &self,
        key: &Bytes,
        condition: &Precondition,
    ) -> Result<Option<HeaderMap>> {
        let (expected, present) = match condition {
            Precondition::Version(expected) => (Some(expected), self.present(key).await?),
            // No listing for each new file: a gateway that is down refuses the change, too.
            Precondition::Absent => match self.head(key).await {
                Err(error) if error.code == Code::NotFound => (None, None),
                found => (None, Some(found?)),
            },
        };
        let holds = match (expected, &present) {
            (Some(expected), Some((object, head))) => {
                version_like(expected, head, object.fingerprint.size) == *expected
            }
            (expected, present) => expected.is_none() && present.is_none(),
        };
        if holds {
            return Ok(present.map(|(_, headers)| headers));
        }
        let text = format!("cannot write {}: it has changed", self.uri(key));
        Err(Error::new(Code::Stale, text))
    }

    /// Sends a change that has no condition, or one that the store is known to compare. `None`: the service needs no
    /// request for it.
    pub(super) async fn write(
        &self,
        key: &Bytes,
        change: &Change<'_>,
    ) -> Result<Option<Written>, Refused> {
        self.write_while(key, change, None).await
    }

    /// Sends a change, and compares `condition` before each retry: another program may have written during the pause.
    pub(super) async fn write_while(
        &self,
        key: &Bytes,
        change: &Change<'_>,
        condition: Option<&Precondition>,
    ) -> Result<Option<Written>, Refused> {
        let mut attempts = Attempts::default();
        loop {
            let failure = match self.try_write(key, change).await {
                Ok(written) => {
                    self.policy.succeeded();
                    return Ok(written);
                }
                Err(failure) => failure,
            };
            let retried = attempts.tried() > 0;
            let next = attempts.next(&self.policy, failure).await;
            next.map_err(|error| Refused { error, retried })?;
            self.counter.retried();
            if let Some(condition) = condition {
                let compared = self.compare(key, condition).await;
                compared.map_err(|error| Refused {
                    error,
                    retried: true,
                })?;
            }
        }
    }

    pub(super) async fn try_write(
        &self,
        key: &Bytes,
        change: &Change<'_>,
    ) -> Result<Option<Written>, Failure> {
        let bytes = checked_bytes(change);
        let checksum = match change {
            Change::UploadPart { upload, .. } | Change::UploadLargePart { upload, .. } => {
                upload.checksum
            }
            _ => self.checksum_for(bytes).await,
        };
        self.send_change(key, change, checksum)
            .await
            .inspect(|_| self.checksums.lock().uploaded += bytes)
    }

    pub(super) async fn send_change(
        &self,
        key: &Bytes,
        change: &Change<'_>,
        checksum: Checksum,
    ) -> Result<Option<Written>, Failure> {
        let route = self.route();
        let writes = route.writes();
        let client = writes.client_for(change).unwrap_or(&route.client);
        let request = writes.request(client.endpoint(), key, change);
        let Some(mut request) = request.map_err(Failure::permanent)? else {
            return Ok(None);
        };
        for (name, value) in change.properties().into_iter().flatten() {
            // The old mark is among the metadata.
            request.headers.entry(name).or_insert_with(|| value.clone());
        }
        if !writes
            .properties()
            .has_room_for(&writes.mark(), &request.headers)
        {
            request.headers.remove(writes.mark());
        }
        self.counter.write();
        self.counter.attribute(key, |it| &mut it.write);
        let send = |request| {
            self.send_by(&*route.protocol, client, request)
                .inspect(|sent| {
                    if is_unanswered(sent) {
                        self.counter.missed_answer();
                    }
                })
        };
        let response = match change {
            Change::PutLarge { content, .. } | Change::UploadLargePart { content, .. } => {
                stream(request, *content, checksum, send).await?
            }
            Change::UploadPart {
                has_checksum: false,
                ..
            } if checksum == Checksum::Md5 => send(request.unchecked()).await?,
            Change::Put { content, .. } | Change::UploadPart { content, .. }
                if checksum != Checksum::Md5 =>
            {
                send(with_crc(request, crc32c::crc32c(content)).map_err(Failure::permanent)?)
                    .await?
            }
            // Object Lock demands a checksum even of no bytes.
            Change::Put { .. }
            | Change::UploadPart { .. }
            | Change::CompleteUpload { .. }
            | Change::Tag { .. } => {
                send(request.with_checksum().await.map_err(Failure::permanent)?).await?
            }
            _ => send(request).await?,
        };
        let status = response.head.status;
        if !status.is_success() {
            let mut failure = self.refused(&route, Operation::Write, key, response).await;
            if checksum != Checksum::Md5
                && [StatusCode::BAD_REQUEST, StatusCode::NOT_IMPLEMENTED].contains(&status)
            {
                // It may demand MD5 for this object.
                self.checksums
                    .lock()
                    .set(Checksum::Md5, std::time::Instant::now());
                if matches!(change, Change::Put { .. } | Change::PutLarge { .. }) {
                    failure.retry = Retry::Backoff;
                }
            }
            if status == StatusCode::CONFLICT
                && failure.error.code.is_transient()
                && writes.ends_upload(change)
            {
                failure = Failure::permanent(Error {
                    code: Code::NotFound,
                    ..failure.error
                });
            }
            return Err(failure);
        }
        let headers = response.head.headers;
        let document = response.body.collect(MAX_ERROR_DOCUMENT).await?;
        let written = Written { headers, document };
        let Some(what) = flaw(change, &written) else {
            return Ok(Some(written));
        };
        let message = format!("cannot write {}: the store returned {what}", self.uri(key));
        Err(Failure {
            error: Error::new(Code::Unavailable, message),
            retry: Retry::Backoff,
        })
    }
}

/// Whether a request may still reach the store. With these statuses, a proxy says that it got no answer.
fn is_unanswered(sent: &Result<Response, Failure>) -> bool {
    match sent {
        Ok(response) => {
            [StatusCode::BAD_GATEWAY, StatusCode::GATEWAY_TIMEOUT].contains(&response.head.status)
        }
        Err(failure) => failure.retry == Retry::Backoff,
    }
}

/// Why a response with the status of a success is none. A copy can fail after the store has sent the status, and a proxy
/// may answer in its place.
fn flaw(change: &Change<'_>, written: &Written) -> Option<String> {
    let error = xml::error_document(&written.document);
    if !error.code.is_empty() {
        return Some(error.code.escape_debug().to_string());
    }
    let is_blank = written.document.trim_ascii().is_empty();
    let document = || change_document(&written.document).unwrap_or_default();
    let is_complete = match change {
        Change::CreateUpload { .. } => document().upload.is_some(),
        Change::CompleteUpload { .. } | Change::Copy { .. } | Change::CopyPart { .. } => {
            document().etag.is_some() || (is_blank && written.headers.contains_key(ETAG))
        }
        Change::Put { .. }
        | Change::PutLarge { .. }
        | Change::UploadPart { .. }
        | Change::UploadLargePart { .. } => is_blank || written.headers.contains_key(ETAG),
        Change::AbortUpload { .. }
        | Change::Delete { .. }
        | Change::Tag { .. }
        | Change::Move { .. } => is_blank,
    };
    (!is_complete).then(|| "a malformed response".to_owned())
}

/// Sends a request whose body is read piece by piece: while it is sent, and before that for a checksum in a header.
async fn stream<F: Future<Output = Result<Response, Failure>>>(
    request: Draft,
    content: &dyn LargePart,
    checksum: Checksum,
    send: impl FnOnce(Draft) -> F,
) -> Result<Response, Failure> {
    let (mut pieces, body) = mpsc::channel(0);
    let mut chunks = (checksum == Checksum::Trailer).then(|| Chunks::new(content.length()));
    let request = match &chunks {
        Some(chunks) => chunks.announce(request),
        None if checksum == Checksum::Md5 => request.with_checksum_of(content).await,
        None => content
            .pieces()
            .try_fold(0, |crc, piece| {
                std::future::ready(Ok(crc32c::crc32c_append(crc, &piece)))
            })
            .await
            .and_then(|crc| with_crc(request, crc)),
    };
    let request = request.map_err(Failure::permanent)?.with_stream(
        chunks
            .as_ref()
            .map_or(content.length(), Chunks::framed_length),
        body,
    );
    let feed = async {
        let mut source = content.pieces();
        let mut has_ended = false;
        while !has_ended {
            let piece = source.try_next().await.map_err(Failure::permanent)?;
            has_ended = piece.is_none();
            let frames = match (&mut chunks, piece) {
                (Some(chunks), Some(piece)) => chunks.frame(piece),
                (Some(chunks), None) => vec![chunks.end()],
                (None, piece) => Vec::from_iter(piece),
            };
            for frame in frames {
                has_ended |= pieces.send(frame).await.is_err();
            }
        }
        pieces.close_channel();
        pending().await
    };
    tokio::select! {
        response = send(request) => response,
        unreadable = feed => unreadable,
    }
}
