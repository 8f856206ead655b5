//! Conditional requests. Pure.

use super::timestamp;
use forebay_proto::v1::KeyCondition;
use http::{
    HeaderMap,
    header::{ETAG, IF_MATCH, IF_NONE_MATCH},
};
use s3s::{
    S3Result,
    dto::{ETag, ETagCondition, Timestamp},
    s3_error,
};

/// The conditions of a read.
#[expect(clippy::struct_field_names, reason = "those of the headers")]
#[derive(Default)]
pub(super) struct Conditions {
    pub(super) if_match: Option<ETagCondition>,
    pub(super) if_none_match: Option<ETagCondition>,
    pub(super) if_modified_since: Option<Timestamp>,
    pub(super) if_unmodified_since: Option<Timestamp>,
}

impl Conditions {
    pub(super) fn are_set(&self) -> bool {
        self.if_match.is_some()
            || self.if_none_match.is_some()
            || self.if_modified_since.is_some()
            || self.if_unmodified_since.is_some()
    }

    /// In the order of RFC 9110, section 13.2.2.
    pub(super) fn check(
        &self,
        present: &str,
        ino: forebay_types::Ino,
        uploaded_ns: i64,
    ) -> S3Result<()> {
        let matches = |condition: &ETagCondition| match condition {
            ETagCondition::Any => true,
            ETagCondition::ETag(etag) => {
                etag.value() == present
                    || etag.value() == forebay_client::object::etag_of_inode(ino)
            }
        };
        let is_newer = |time: &Timestamp| timestamp(uploaded_ns) > *time;
        let holds = self.if_match.as_ref().map(matches);
        if !holds.unwrap_or_else(|| !self.if_unmodified_since.as_ref().is_some_and(is_newer)) {
            return Err(s3_error!(
                PreconditionFailed,
                "the condition of the request does not hold"
            ));
        }
        let is_known = self.if_none_match.as_ref().map(matches);
        if is_known.unwrap_or_else(|| !self.if_modified_since.as_ref().is_none_or(is_newer)) {
            let mut error = s3_error!(NotModified);
            let etag = ETag::Strong(present.to_owned()).to_http_header();
            error.set_headers(etag.into_iter().map(|etag| (ETAG, etag)).collect());
            return Err(error);
        }
        Ok(())
    }
}

/// The condition of a write.
pub(super) fn of_write(headers: &HeaderMap) -> S3Result<KeyCondition> {
    let text = |name| {
        headers
            .get(name)
            .map(|value| value.to_str().unwrap_or("?").trim().trim_matches('"'))
    };
    match (text(IF_MATCH), text(IF_NONE_MATCH)) {
        (Some(""), _) => Err(s3_error!(InvalidArgument, "If-Match is empty")),
        (etag, None) | (etag @ None, Some("*")) => Ok(KeyCondition {
            is_absent: headers.contains_key(IF_NONE_MATCH),
            etag: etag.unwrap_or_default().to_owned(),
        }),
        _ => Err(s3_error!(
            NotImplemented,
            "a write takes either If-Match or 'If-None-Match: *'"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etag_decides_before_a_time() {
        let etag =
            |text: Option<&str>| text.map(|it| ETagCondition::ETag(ETag::Strong(it.to_owned())));
        let time = |seconds: Option<i64>| seconds.map(|it| timestamp(it * 1_000_000_000));
        for (is, is_not, modified, unmodified, expected) in [
            (Some("e"), None, None, Some(4), 200),
            (Some("f"), None, None, Some(9), 412),
            (None, None, None, Some(4), 412),
            (None, None, Some(4), Some(5), 200),
            (None, None, Some(5), None, 304),
            (None, Some("e"), Some(4), None, 304),
            (None, Some("f"), Some(9), None, 200),
        ] {
            let conditions = Conditions {
                if_match: etag(is),
                if_none_match: etag(is_not),
                if_modified_since: time(modified),
                if_unmodified_since: time(unmodified),
            };
            let refusal = conditions
                .check("e", forebay_types::Ino(1), 5_500_000_000)
                .err();
            let status = refusal.map_or(200, |error| error.status_code().unwrap().as_u16());
            assert_eq!(
                status, expected,
                "{is:?} {is_not:?} {modified:?} {unmodified:?}"
            );
        }
    }
}
