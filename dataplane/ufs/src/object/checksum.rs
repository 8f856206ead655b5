//! Protects the body of an upload: by CRC32C where the store has shown that it verifies that, else by MD5.

use super::{
    bucket::Bucket,
    change::{Change, Expected},
    properties::Origin,
    request::{CONTENT_MD5, Draft},
    store::ObjectStore,
    writer::new_mark,
    xml::change_document,
};
use crate::{Checksum, Error, Result, Upload, writer::PROBE_PREFIX};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use forebay_types::{AccessChange, Code};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header::CONTENT_ENCODING};
use std::time::{Duration, Instant};

pub(crate) const CRC32C: HeaderName = HeaderName::from_static("x-amz-checksum-crc32c");
pub(crate) const TRAILER: HeaderName = HeaderName::from_static("x-amz-trailer");
const ALGORITHM: HeaderName = HeaderName::from_static("x-amz-checksum-algorithm");
const DECODED_LENGTH: HeaderName = HeaderName::from_static("x-amz-decoded-content-length");

/// Bytes of a body whose MD5 is not worth saving.
const SMALL: u64 = 1 << 20;
/// Bytes that are uploaded before a probe pays off.
const PROBE_AFTER: u64 = 128 << 20;
/// How long a probe counts. Another service may take over the address.
const TRUSTED: Duration = Duration::from_hours(1);
/// Bytes of a chunk of a body with a trailer.
const CHUNK: u64 = 256 << 10;

/// What is known of a store. Pure.
#[derive(Debug, Default)]
pub(super) struct Checksums {
    found: Option<(Checksum, Instant)>,
    /// Bytes that it has accepted since the last probe.
    pub(super) uploaded: u64,
    /// It has refused an upload in parts with CRC32C, which a probe did not foresee.
    has_refused: bool,
}

impl Checksums {
    /// `None`: the caller has to probe. Others use MD5 meanwhile.
    fn choose(&mut self, bytes: u64, now: Instant) -> Option<Checksum> {
        if self.has_refused {
            return Some(Checksum::Md5);
        }
        if let Some((found, _)) = self
            .found
            .filter(|(_, at)| now.saturating_duration_since(*at) < TRUSTED)
        {
            return Some(found);
        }
        if self.uploaded + bytes < PROBE_AFTER {
            return Some(Checksum::Md5);
        }
        self.set(Checksum::Md5, now);
        None
    }

    pub(super) fn set(&mut self, found: Checksum, now: Instant) {
        self.found = Some((found, now));
        self.uploaded = 0;
    }
}

/// The properties with which an upload starts whose parts have this checksum.
pub(super) fn announced(mut properties: HeaderMap, checksum: Checksum) -> HeaderMap {
    if checksum != Checksum::Md5 {
        properties.insert(ALGORITHM, HeaderValue::from_static("CRC32C"));
    }
    properties
}

pub(super) fn with_crc(request: Draft, crc: u32) -> Result<Draft> {
    request
        .unchecked()
        .with_header(CRC32C, &STANDARD.encode(crc.to_be_bytes()))
}

/// Frames a body as `aws-chunked`, with its CRC32C at the end. Pure.
pub(super) struct Chunks {
    length: u64,
    sent: u64,
    crc: u32,
}

impl Chunks {
    pub(super) fn new(length: u64) -> Chunks {
        Chunks {
            length,
            sent: 0,
            crc: 0,
        }
    }

    pub(super) fn announce(&self, request: Draft) -> Result<Draft> {
        let encoding = match request.headers.get(CONTENT_ENCODING) {
            Some(own) => format!("aws-chunked,{}", String::from_utf8_lossy(own.as_bytes())),
            None => "aws-chunked".to_owned(),
        };
        request
            .with_header(CONTENT_ENCODING, &encoding)?
            .with_header(TRAILER, CRC32C.as_str())?
            .with_header(DECODED_LENGTH, &self.length.to_string())
    }

    pub(super) fn framed_length(&self) -> u64 {
        self.length
            + ((0..self.length)
                .step_by(CHUNK as usize)
                .map(|at| self.head(at).len())
                .sum::<usize>()
                + self.end().len()) as u64
    }

    fn head(&self, at: u64) -> Bytes {
        format!(
            "{}{:x}\r\n",
            if at == 0 { "" } else { "\r\n" },
            CHUNK.min(self.length - at)
        )
        .into()
    }

    pub(super) fn frame(&mut self, mut piece: Bytes) -> Vec<Bytes> {
        self.crc = crc32c::crc32c_append(self.crc, &piece);
        let mut frames = Vec::new();
        while !piece.is_empty() {
            frames.extend(
                self.sent
                    .is_multiple_of(CHUNK)
                    .then(|| self.head(self.sent)),
            );
            let length = piece.len().min((CHUNK - self.sent % CHUNK) as usize);
            self.sent += length as u64;
            frames.push(piece.split_to(length));
        }
        frames
    }

    pub(super) fn end(&self) -> Bytes {
        format!(
            "\r\n0\r\n{CRC32C}:{}\r\n\r\n",
            STANDARD.encode(self.crc.to_be_bytes())
        )
        .into()
    }
}

/// The bytes of a change that need a checksum.
pub(super) fn checked_bytes(change: &Change<'_>) -> u64 {
    match change {
        Change::Put { content, .. }
        | Change::UploadPart {
            content,
            has_checksum: true,
            ..
        } => content.len() as u64,
        Change::PutLarge { content, .. } | Change::UploadLargePart { content, .. } => {
            content.length()
        }
        _ => 0,
    }
}

impl Bucket {
    pub(super) async fn checksum_for(&self, bytes: u64) -> Checksum {
        if bytes <= SMALL || !self.route().writes().may_verify_crc() {
            return Checksum::Md5;
        }
        if let Some(known) = self.checksums.lock().choose(bytes, Instant::now()) {
            return known;
        }
        self.find_checksum().await
    }

    /// Probes now, however little was uploaded.
    pub(super) async fn find_checksum(&self) -> Checksum {
        let found = Box::pin(self.probe_checksums()).await;
        let found = found.unwrap_or(Checksum::Md5);
        self.checksums.lock().set(found, Instant::now());
        found
    }

    /// The error of a step of an upload in parts. If CRC32C may be its cause, it asks for a new upload, which gets MD5.
    pub(super) fn blame_checksum(&self, checksum: Checksum, error: Error) -> Error {
        let is_refusal = matches!(error.code, Code::InvalidArgument | Code::Unsupported);
        if checksum == Checksum::Md5 || !is_refusal {
            return error;
        }
        tracing::warn!(%error, "the store refuses an upload in parts with CRC32C: using MD5");
        self.checksums.lock().has_refused = true;
        Error {
            code: Code::NotFound,
            ..error
        }
    }

    /// Uses an upload that is never completed, so that no object appears.
    async fn probe_checksums(&self) -> Option<Checksum> {
        let mark = &new_mark();
        let properties = &HeaderMap::new();
        let content = &Bytes::from_static(b"probe");
        let key = &self.absolute(format!("{PROBE_PREFIX}{mark}").as_bytes());
        let create = Change::CreateUpload {
            mark,
            properties: &announced(HeaderMap::new(), Checksum::Header),
        };
        let started = self.send_change(key, &create, Checksum::Md5).await.ok()??;
        let upload = &Upload {
            key: key.clone(),
            id: change_document(&started.document).ok()?.upload?,
            mark: Some(mark.clone()),
            original: None,
            access: AccessChange::default(),
            checksum: Checksum::Header,
        };
        let part = Change::UploadPart {
            upload,
            number: 1,
            content,
            has_checksum: true,
        };
        let put = Change::Put {
            content,
            mark,
            replaces: &Expected::Checked(None),
            properties,
        };
        let mut found = Checksum::Md5;
        let mut cleanup = vec![Change::AbortUpload { upload }];
        for way in [Checksum::Header, Checksum::Trailer] {
            if self.status(key, &part, way, true).await != Some(StatusCode::BAD_REQUEST)
                || self.status(key, &part, way, false).await != Some(StatusCode::OK)
            {
                break;
            }
            if self.status(key, &put, way, true).await != Some(StatusCode::BAD_REQUEST) {
                cleanup.push(Change::Delete { version: None });
                break;
            }
            found = way;
        }
        for change in cleanup {
            if let Err(failure) = self.send_change(key, &change, Checksum::Md5).await {
                tracing::warn!(error = %failure.error, "cannot remove the probe for checksums");
            }
        }
        Some(found)
    }

    async fn status(
        &self,
        key: &[u8],
        change: &Change<'_>,
        way: Checksum,
        is_wrong: bool,
    ) -> Option<StatusCode> {
        let route = self.route();
        let request = route
            .writes()
            .request(route.client.endpoint(), key, change)
            .ok()??;
        let mut chunks = Chunks::new(request.body.len() as u64);
        let mut frames = chunks.frame(request.body.clone());
        chunks.crc ^= u32::from(is_wrong);
        frames.push(chunks.end());
        let request = match way {
            Checksum::Trailer => chunks.announce(request.with_body(frames.concat().into())),
            _ => with_crc(request, chunks.crc),
        };
        self.counter.write();
        Some(
            self.send_by(&*route.protocol, &route.client, request.ok()?)
                .await
                .ok()?
                .head
                .status,
        )
    }
}

impl ObjectStore {
    /// What the uploads of a mount get once it has uploaded enough.
    pub(crate) async fn cheapest_checksum(&self) -> Checksum {
        if !self.bucket.route().writes().may_verify_crc() {
            return Checksum::Md5;
        }
        self.bucket.find_checksum().await
    }

    /// Fails unless the store refuses a body with a wrong MD5. If it does not, the object `damaged` stays.
    pub(crate) async fn require_md5_check(&self) -> Result<()> {
        let route = self.bucket.route();
        let key = self.bucket.absolute(b"damaged");
        let put = Change::Put {
            content: &Bytes::from_static(b"damaged"),
            mark: &new_mark(),
            replaces: &Expected::Checked(None),
            properties: &HeaderMap::new(),
        };
        let request = route
            .writes()
            .request(route.client.endpoint(), &key, &put)?;
        let mut request = request.expect("an upload takes a request");
        request
            .headers
            .extend(self.properties(&key, Origin::New(&key)).await?);
        let request = request.with_header(CONTENT_MD5, &STANDARD.encode([0; 16]))?;
        let response = self.bucket.send(&route, request).await;
        match response.map_err(|failure| failure.error)?.head.status {
            StatusCode::BAD_REQUEST => Ok(()),
            status => Err(Error::new(
                Code::Corrupt,
                format!(
                    "the store returned {} for a body with a wrong MD5",
                    status.as_u16()
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_have_the_announced_length_however_the_pieces_are_cut() {
        let framed = |body: &[u8], cut| {
            let mut chunks = Chunks::new(body.len() as u64);
            let length = chunks.framed_length();
            let mut all: Vec<u8> = body
                .chunks(cut)
                .flat_map(|piece| chunks.frame(piece.to_vec().into()))
                .flatten()
                .collect();
            all.extend(chunks.end());
            assert_eq!(all.len() as u64, length);
            all
        };
        assert_eq!(
            framed(b"123456789", 2),
            b"9\r\n123456789\r\n0\r\nx-amz-checksum-crc32c:4waSgw==\r\n\r\n"
        );
        for body in [2 * CHUNK, 2 * CHUNK + 1].map(|size| vec![7; size as usize]) {
            assert!(framed(&body, 100_000) == framed(&body, 1 << 20));
        }
    }

    #[test]
    fn one_upload_probes_and_the_result_expires() {
        let mut known = Checksums::default();
        let now = Instant::now();
        assert_eq!(
            [0, PROBE_AFTER / 2, PROBE_AFTER].map(|uploaded| {
                known.uploaded = uploaded;
                known.choose(PROBE_AFTER / 2, now)
            }),
            [Some(Checksum::Md5), None, Some(Checksum::Md5)]
        );
        known.set(Checksum::Trailer, now);
        assert_eq!(
            [now, now + TRUSTED].map(|at| known.choose(PROBE_AFTER, at)),
            [Some(Checksum::Trailer), None]
        );
    }
}
