//! Verifies the checksums that a client sends with a body: in headers, or in a trailer. Pure.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::HeaderMap;
use s3s::{
    S3Result,
    crypto::{self, Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256},
    s3_error,
};

const MD5: &str = "content-md5";
const PREFIX: &str = "x-amz-checksum-";

trait Digest: Send {
    fn add(&mut self, bytes: &[u8]);
    fn finish(self: Box<Self>) -> Vec<u8>;
}

impl<T: crypto::Checksum + Send> Digest for T {
    fn add(&mut self, bytes: &[u8]) {
        self.update(bytes);
    }

    fn finish(self: Box<Self>) -> Vec<u8> {
        self.finalize().as_ref().to_vec()
    }
}

/// By the name of the header or trailer that has the expected value.
pub(super) struct Checksums(Vec<(String, Box<dyn Digest>)>);

fn digest(name: &str) -> S3Result<Option<Box<dyn Digest>>> {
    fn of<T: crypto::Checksum + Send + 'static>() -> Box<dyn Digest> {
        Box::new(T::new())
    }
    Ok(Some(match name.strip_prefix(PREFIX) {
        Some("crc32") => of::<Crc32>(),
        Some("crc32c") => of::<Crc32c>(),
        Some("crc64nvme") => of::<Crc64Nvme>(),
        Some("sha1") => of::<Sha1>(),
        Some("sha256") => of::<Sha256>(),
        Some("md5") => of::<Md5>(),
        None if name == MD5 => of::<Md5>(),
        None | Some("algorithm" | "type" | "mode") => return Ok(None),
        Some(_) => {
            return Err(s3_error!(
                NotImplemented,
                "the checksum is not supported: use CRC32, CRC32C, CRC64NVME, SHA1 or SHA256"
            ));
        }
    }))
}

impl Checksums {
    pub(super) fn announced(headers: &HeaderMap) -> S3Result<Checksums> {
        let is_digest =
            |value: &http::HeaderValue| STANDARD.decode(value).is_ok_and(|it| it.len() == 16);
        if !headers.get(MD5).is_none_or(is_digest) {
            return Err(s3_error!(
                InvalidDigest,
                "Content-MD5 must be 16 bytes in Base64"
            ));
        }
        let trailer = headers.get("x-amz-trailer").and_then(|it| it.to_str().ok());
        let trailer = trailer.map(|name| name.trim().to_ascii_lowercase());
        let mut checksums = Vec::new();
        for name in headers
            .keys()
            .map(http::HeaderName::as_str)
            .chain(trailer.as_deref())
        {
            checksums.extend(digest(name)?.map(|digest| (name.to_owned(), digest)));
        }
        Ok(Checksums(checksums))
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        for (_, digest) in &mut self.0 {
            digest.add(bytes);
        }
    }

    /// Returns the checksums that the response repeats.
    pub(super) fn verify(self, headers: &HeaderMap, trailers: &HeaderMap) -> S3Result<HeaderMap> {
        let mut verified = HeaderMap::new();
        for (name, digest) in self.0 {
            let given = trailers.get(&name).or(headers.get(&name));
            let given = given.ok_or_else(|| {
                s3_error!(IncompleteBody, "the trailer with the checksum is missing")
            })?;
            if STANDARD.decode(given).ok() != Some(digest.finish()) {
                return Err(s3_error!(
                    BadDigest,
                    "the body does not have the checksum in {name}"
                ));
            }
            if let (true, Ok(name)) = (name != MD5, http::HeaderName::try_from(name)) {
                verified.insert(name, given.clone());
            }
        }
        Ok(verified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pair = |&(name, value)| {
            (
                http::HeaderName::from_static(name),
                http::HeaderValue::from_static(value),
            )
        };
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn every_announced_checksum_must_be_right() {
        let verdict = |headers: &[_], trailers: &[_]| {
            let mut checksums = Checksums::announced(&map(headers))?;
            checksums.add(b"1234");
            checksums.add(b"56789");
            checksums
                .verify(&map(headers), &map(trailers))
                .map(|echo| echo.len())
        };
        let code = |headers: &[_], trailers: &[_]| {
            verdict(headers, trailers)
                .unwrap_err()
                .code()
                .as_str()
                .to_owned()
        };
        // The check values of the algorithms.
        let (crc32, md5) = (
            ("x-amz-checksum-crc32", "y/Q5Jg=="),
            (MD5, "JfnnlDI7RTiF9RgfG2JNCw=="),
        );
        let trailer = ("x-amz-trailer", "x-amz-checksum-CRC32");
        assert_eq!(
            verdict(&[md5, ("x-amz-checksum-crc32c", "4waSgw==")], &[]).unwrap(),
            1
        );
        assert_eq!(verdict(&[trailer], &[crc32]).unwrap(), 1);
        assert_eq!(code(&[trailer], &[]), "IncompleteBody");
        assert_eq!(code(&[md5, trailer], &[(crc32.0, "4waSgw==")]), "BadDigest");
        assert_eq!(code(&[(MD5, "y/Q5Jg==")], &[]), "InvalidDigest");
        assert_eq!(
            code(&[("x-amz-checksum-other", "AA==")], &[]),
            "NotImplemented"
        );
    }
}
