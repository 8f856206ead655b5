//! Signs requests for blobs with the key of an account. Pure.
//!
//! `reqsign` sorts headers by their bytes. The service ignores `-` and puts `_` before digits, which matters for metadata.

use crate::{
    error::{Error, Result},
    object::request::Draft,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use forebay_types::Code;
use http::{HeaderValue, header::AUTHORIZATION};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use ring::hmac;

/// Their values are signed in this order.
const STANDARD_HEADERS: [&str; 11] = [
    "content-encoding",
    "content-language",
    "content-length",
    "content-md5",
    "content-type",
    "date",
    "if-modified-since",
    "if-match",
    "if-none-match",
    "if-unmodified-since",
    "range",
];

pub(super) struct SharedKey {
    pub(super) account: String,
    /// In Base64.
    pub(super) key: String,
}

impl SharedKey {
    pub(super) fn sign(&self, request: &mut Draft, now: Timestamp) -> Result<()> {
        let invalid = || {
            Error::new(
                Code::PermissionDenied,
                "the name or key of the storage account is malformed: copy them again",
            )
        };
        let key = hmac::Key::new(
            hmac::HMAC_SHA256,
            &STANDARD.decode(self.key.trim()).map_err(|_| invalid())?,
        );
        let date = now.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
        request.headers.insert(
            "x-ms-date",
            HeaderValue::try_from(date).map_err(|_| invalid())?,
        );
        let signature = STANDARD.encode(hmac::sign(&key, &self.lines(request).join(&b'\n')));
        let mut value = HeaderValue::try_from(format!("SharedKey {}:{signature}", self.account))
            .map_err(|_| invalid())?;
        value.set_sensitive(true);
        request.headers.insert(AUTHORIZATION, value);
        Ok(())
    }

    fn lines(&self, request: &Draft) -> Vec<Vec<u8>> {
        let mut lines = vec![request.method.as_str().into()];
        for name in STANDARD_HEADERS {
            let value = request
                .headers
                .get(name)
                .filter(|value| name != "content-length" || *value != "0");
            lines.push(value.map_or_else(Vec::new, |value| value.as_bytes().to_vec()));
        }
        let mut own: Vec<_> = request
            .headers
            .iter()
            .filter(|(name, _)| name.as_str().starts_with("x-ms-"))
            .collect();
        own.sort_by_cached_key(|(name, _)| rank(name.as_str()));
        lines.extend(own.into_iter().map(|(name, value)| {
            [
                name.as_str().as_bytes(),
                b":",
                value.as_bytes().trim_ascii(),
            ]
            .concat()
        }));
        lines.push(format!("/{}{}", self.account, request.path).into());
        let mut query: Vec<_> = request
            .query
            .split('&')
            .filter_map(|pair| pair.split_once('='))
            .collect();
        query.sort_unstable();
        lines.extend(query.into_iter().map(|(name, value)| {
            name.bytes()
                .chain(*b":")
                .chain(percent_decode_str(value))
                .collect()
        }));
        lines
    }
}

fn rank(name: &str) -> String {
    name.replace('-', "").replace('_', " ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn underscores_come_before_digits_and_hyphens_do_not_count() {
        let names = [
            "x-ms-meta-run",
            "x-ms-meta-run_id",
            "x-ms-meta-run1",
            "x-ms-meta-runa",
            "x-ms-meta-run-b",
        ];
        assert!(names.map(super::rank).is_sorted());
    }
}
