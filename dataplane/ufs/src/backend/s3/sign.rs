//! AWS Signature Version 4.
//!
//! Algorithm: <https://docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html>.
//! The key of the day and all that depends on it are derived once; a request costs a hash, an HMAC and
//! no formatting of dates within the same second, and a body another hash. Only Host, Content-MD5, Content-Type and the
//! `x-amz-` headers are signed. A body with Content-MD5 is not hashed again, because the signature covers that checksum.

use crate::object::{checksum::TRAILER, request::CONTENT_MD5};
use http::{HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION};
use jiff::{Timestamp, tz::TimeZone};
use parking_lot::Mutex;
use reqsign_aws_v4::Credential;
use ring::{digest, hmac};
use std::sync::Arc;

const EMPTY_HASH: HeaderValue =
    HeaderValue::from_static("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
const UNSIGNED: HeaderValue = HeaderValue::from_static("UNSIGNED-PAYLOAD");
const CONTENT_HASH: HeaderName = HeaderName::from_static("x-amz-content-sha256");
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");
const PAYER: HeaderName = HeaderName::from_static("x-amz-request-payer");

/// Signs requests to one host and region.
pub(crate) struct Signer {
    service: &'static str,
    region: String,
    /// The Host header.
    host: String,
    requester_pays: bool,
    derived: Mutex<Option<Arc<Derived>>>,
}

/// What stays the same for a second, and for the most part for a day.
struct Derived {
    credential: Arc<Credential>,
    second: i64,
    day: String,
    key: hmac::Key,
    /// `YYYYMMDDTHHMMSSZ`.
    date: HeaderValue,
    token: Option<HeaderValue>,
    /// The signature after the first three lines of the string to sign.
    to_sign: hmac::Context,
    /// The Authorization header up to the names of the signed headers.
    authorization: String,
}

/// A credential that cannot be written into a header.
#[derive(Debug, thiserror::Error)]
#[error("the credential holds characters that no header can carry")]
pub(crate) struct BadCredential;

impl Signer {
    pub(crate) fn new(
        region: impl Into<String>,
        host: impl Into<String>,
        requester_pays: bool,
    ) -> Signer {
        Signer {
            service: "s3",
            region: region.into(),
            host: host.into(),
            requester_pays,
            derived: Mutex::default(),
        }
    }

    /// This signer for another service than S3.
    pub(crate) fn for_service(self, service: &'static str) -> Signer {
        Signer { service, ..self }
    }

    /// Adds the headers that sign `method path?query` with this body at `now`. Content-MD5 and headers that begin with
    /// `x-amz-` must have been set before: they are signed, too. `None`: the signature holds for any body.
    #[expect(clippy::too_many_arguments, reason = "the parts of a request")]
    pub(crate) fn sign(
        &self,
        headers: &mut HeaderMap,
        credential: &Arc<Credential>,
        method: &str,
        path: &str,
        query: &str,
        body: Option<&[u8]>,
        now: Timestamp,
    ) -> Result<(), BadCredential> {
        let derived = self.derived(credential, now)?;
        let hash = match body.filter(|_| !headers.contains_key(CONTENT_MD5)) {
            _ if headers.contains_key(TRAILER) => {
                HeaderValue::from_static("STREAMING-UNSIGNED-PAYLOAD-TRAILER")
            }
            None => UNSIGNED,
            Some([]) => EMPTY_HASH,
            Some(body) => {
                let hash = hex(digest::digest(&digest::SHA256, body).as_ref());
                HeaderValue::from_bytes(&hash).map_err(|_| BadCredential)?
            }
        };
        headers.insert(CONTENT_HASH, hash.clone());
        headers.insert(DATE, derived.date.clone());
        if let Some(token) = &derived.token {
            headers.insert(TOKEN, token.clone());
        }
        if self.requester_pays {
            headers.insert(PAYER, HeaderValue::from_static("requester"));
        }
        let mut canonical = String::with_capacity(path.len() + query.len() + 512);
        for part in [method, "\n", path, "\n", query, "\n"] {
            canonical.push_str(part);
        }
        let names = push_signed_headers(&mut canonical, &self.host, headers)?;
        canonical.extend([
            "\n",
            &names,
            "\n",
            hash.to_str().map_err(|_| BadCredential)?,
        ]);
        let mut signature = derived.to_sign.clone();
        signature.update(&hex(
            digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref()
        ));
        let authorization = [
            derived.authorization.as_bytes(),
            names.as_bytes(),
            b", Signature=",
            &hex(signature.sign().as_ref()),
        ]
        .concat();
        let mut authorization = HeaderValue::try_from(authorization).map_err(|_| BadCredential)?;
        authorization.set_sensitive(true);
        headers.insert(AUTHORIZATION, authorization);
        Ok(())
    }

    fn derived(
        &self,
        credential: &Arc<Credential>,
        now: Timestamp,
    ) -> Result<Arc<Derived>, BadCredential> {
        let second = now.as_second();
        let cached = self.derived.lock().clone();
        let cached = cached.filter(|d| Arc::ptr_eq(&d.credential, credential));
        if let Some(derived) = &cached
            && derived.second == second
        {
            return Ok(derived.clone());
        }
        let derived = Arc::new(self.derive(credential, now, cached.as_deref())?);
        *self.derived.lock() = Some(derived.clone());
        Ok(derived)
    }

    fn derive(
        &self,
        credential: &Arc<Credential>,
        now: Timestamp,
        before: Option<&Derived>,
    ) -> Result<Derived, BadCredential> {
        let utc = now.to_zoned_datetime(TimeZone::UTC);
        let day = format!("{:04}{:02}{:02}", utc.year(), utc.month(), utc.day());
        let date = format!(
            "{day}T{:02}{:02}{:02}Z",
            utc.hour(),
            utc.minute(),
            utc.second()
        );
        let scope = format!("{day}/{}/{}/aws4_request", self.region, self.service);
        let key = match before {
            Some(before) if before.day == day => before.key.clone(),
            _ => day_key(
                &credential.secret_access_key,
                &day,
                &self.region,
                self.service,
            ),
        };
        let mut token = None;
        if let Some(text) = &credential.session_token {
            let mut value = HeaderValue::try_from(text).map_err(|_| BadCredential)?;
            value.set_sensitive(true);
            token = Some(value);
        }
        let mut to_sign = hmac::Context::with_key(&key);
        to_sign.update(format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n").as_bytes());
        Ok(Derived {
            credential: credential.clone(),
            second: now.as_second(),
            key,
            to_sign,
            authorization: format!(
                "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders=",
                credential.access_key_id
            ),
            date: HeaderValue::try_from(date).map_err(|_| BadCredential)?,
            day,
            token,
        })
    }
}

/// Appends the signed headers in the order of their names. Returns the names.
fn push_signed_headers(
    canonical: &mut String,
    host: &str,
    headers: &HeaderMap,
) -> Result<String, BadCredential> {
    let mut signed = Vec::with_capacity(headers.len() + 1);
    signed.push(("host", host));
    for (name, value) in headers {
        if name == CONTENT_MD5
            || name == http::header::CONTENT_TYPE
            || name.as_str().starts_with("x-amz-")
        {
            // Metadata of other programs may be any text.
            let text = std::str::from_utf8(value.as_bytes()).map_err(|_| BadCredential)?;
            signed.push((name.as_str(), text));
        }
    }
    signed.sort_unstable();
    let mut names = String::with_capacity(128);
    for (name, value) in signed {
        canonical.extend([name, ":"]);
        for (number, word) in value.split_ascii_whitespace().enumerate() {
            canonical.extend([if number == 0 { "" } else { " " }, word]);
        }
        canonical.push('\n');
        names.extend([name, ";"]);
    }
    names.pop();
    Ok(names)
}

fn day_key(secret: &str, day: &str, region: &str, service: &str) -> hmac::Key {
    let step = |key: &[u8], data: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data.as_bytes())
    };
    let key = step(format!("AWS4{secret}").as_bytes(), day);
    let key = step(key.as_ref(), region);
    let key = step(key.as_ref(), service);
    let key = step(key.as_ref(), "aws4_request");
    hmac::Key::new(hmac::HMAC_SHA256, key.as_ref())
}

/// The digits of a SHA-256 hash.
fn hex(hash: &[u8]) -> [u8; 64] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut digits = [0; 64];
    for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(hash) {
        *pair = [byte >> 4, byte & 15].map(|digit| DIGITS[usize::from(digit)]);
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::encode::push_query;

    fn signature(path: &str, query: &str) -> String {
        let credential = Arc::new(Credential {
            access_key_id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
            secret_access_key: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".to_owned(),
            ..Credential::default()
        });
        let signer = Signer::new("us-east-1", "examplebucket.s3.amazonaws.com", false);
        let mut headers = HeaderMap::new();
        let now = "2013-05-24T00:00:00Z".parse().unwrap();
        signer
            .sign(
                &mut headers,
                &credential,
                "GET",
                path,
                query,
                Some(b""),
                now,
            )
            .unwrap();
        let authorization = headers[AUTHORIZATION].to_str().unwrap();
        authorization
            .rsplit_once("Signature=")
            .unwrap()
            .1
            .to_owned()
    }

    /// The worked examples of AWS's documentation, "Signature Calculations for the Authorization
    /// Header" of the S3 API reference.
    #[test]
    fn signs_as_the_documented_examples() {
        let mut query = String::new();
        push_query(&mut query, "max-keys", b"2");
        push_query(&mut query, "prefix", b"J");
        assert_eq!(
            signature("/", &query),
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
        );
        assert_eq!(
            signature("/", "lifecycle="),
            "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"
        );
    }

    #[test]
    fn the_signature_covers_the_checksum_of_a_body_or_else_the_body() {
        let signer = Signer::new("r", "h", false);
        let credential = Arc::default();
        let sign = |checksum: Option<&str>, body: &[u8]| {
            let checksum = checksum.map(|checksum| (CONTENT_MD5, checksum.parse().unwrap()));
            let mut headers = checksum.into_iter().collect();
            let now = Timestamp::UNIX_EPOCH;
            signer
                .sign(&mut headers, &credential, "PUT", "/", "", Some(body), now)
                .unwrap();
            headers[AUTHORIZATION].clone()
        };
        assert_ne!(sign(None, b"one"), sign(None, b"two"));
        assert_ne!(sign(Some("1"), b"one"), sign(Some("2"), b"one"));
        assert_eq!(sign(Some("1"), b"one"), sign(Some("1"), b"two"));
    }

    #[test]
    fn a_new_second_a_new_day_and_a_new_credential_change_the_signature() {
        let credential = |id: &str| {
            Arc::new(Credential {
                access_key_id: id.to_owned(),
                secret_access_key: "s".to_owned(),
                session_token: Some("t".to_owned()),
                expires_in: None,
            })
        };
        let signer = Signer::new("r", "h", true);
        let one = credential("one");
        let two = credential("two");
        let sign = |credential, now: &str| {
            let mut headers = HeaderMap::new();
            signer
                .sign(
                    &mut headers,
                    credential,
                    "GET",
                    "/",
                    "",
                    Some(b""),
                    now.parse().unwrap(),
                )
                .unwrap();
            assert_eq!(
                (&headers[TOKEN], &headers[PAYER]),
                (&"t".parse().unwrap(), &"requester".parse().unwrap())
            );
            assert!(headers[TOKEN].is_sensitive() && headers[AUTHORIZATION].is_sensitive());
            headers[AUTHORIZATION].to_str().unwrap().to_owned()
        };
        let first = sign(&one, "2020-01-01T00:00:00Z");
        assert_eq!(first, sign(&one, "2020-01-01T00:00:00.5Z"));
        assert_ne!(first, sign(&one, "2020-01-01T00:00:01Z"));
        assert_ne!(first, sign(&one, "2020-01-02T00:00:00Z"));
        assert_ne!(first, sign(&two, "2020-01-01T00:00:00Z"));
        assert_eq!(first, sign(&one, "2020-01-01T00:00:00Z"));
    }
}
