//! The parameters of a request. They are bytes, because names of files are.

use crate::{scope::Refusal, text::shown};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::collections::BTreeMap;

/// Bytes of the longest query: two paths of 4 KiB, fully escaped, and some filters.
const MAX_BYTES: usize = 32 << 10;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_');

/// Bytes as the value of a parameter.
pub fn encode(bytes: &[u8]) -> String {
    percent_encode(bytes, ESCAPED).to_string()
}

#[derive(Clone, Default)]
pub(crate) struct Query(BTreeMap<String, Vec<u8>>);

impl Query {
    pub(crate) fn parse(text: &str) -> Result<Query, Refusal> {
        if text.len() > MAX_BYTES {
            return Err(Refusal::invalid(
                "the query has more than 32 KiB: shorten it",
            ));
        }
        let pairs = text.split('&').filter_map(|pair| pair.split_once('='));
        let decode = |value: &str| percent_decode_str(&value.replace('+', " ")).collect();
        Ok(Query(
            pairs
                .map(|(key, value)| (key.to_owned(), decode(value)))
                .collect(),
        ))
    }

    /// Empty if it is not set.
    pub(crate) fn bytes(&self, key: &str) -> &[u8] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn text(&self, key: &str) -> String {
        String::from_utf8_lossy(self.bytes(key)).into_owned()
    }

    /// `form` says what `parse` takes.
    pub(crate) fn value<T>(
        &self,
        key: &str,
        form: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, Refusal> {
        let invalid = || {
            Refusal::invalid(format!(
                "invalid {key} '{}': use {form}",
                shown(self.bytes(key))
            ))
        };
        let text = self.text(key);
        (!text.trim().is_empty())
            .then(|| parse(text.trim()).ok_or_else(invalid))
            .transpose()
    }

    /// A copy in which a parameter has these bytes.
    pub(crate) fn and(&self, key: &str, value: &[u8]) -> Query {
        let mut query = self.clone();
        query.0.insert(key.to_owned(), value.to_vec());
        query
    }

    /// The URL of this query with another value, which is encoded already.
    pub(crate) fn with(&self, key: &str, value: &str) -> String {
        let others = self
            .0
            .iter()
            .filter(|(other, value)| *other != key && !value.is_empty());
        let others =
            others.map(|(key, value)| format!("{}={}", encode(key.as_bytes()), encode(value)));
        format!(
            "?{}",
            others
                .chain([format!("{key}={value}")])
                .collect::<Vec<_>>()
                .join("&")
        )
    }
}
