//! Reads the earlier version of an object that was replaced or deleted after its mount was frozen.

use super::{
    bucket::{Bucket, MAX_LISTING},
    generation::{self, version_like},
    protocol::Route,
    refusal::Operation,
    request::Draft,
    xml::{BadAnswer, decode, etag, walk},
};
use crate::{
    error::Result,
    http::{client::Body, encode::push_query},
    retry::{Attempts, Failure, Retry},
    under_store::Object,
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use http::{HeaderMap, StatusCode};
use quick_cache::sync::Cache;
use std::{mem::take, ops::Range};

/// Files whose versions are remembered, for the other ranges of the same file.
const REMEMBERED: usize = 1_024;
/// Pages with versions of one key that are searched.
const MAX_PAGES: usize = 100;

/// What the service calls a version.
pub(super) type Version = String;

type File = (Bytes, Fingerprint);

pub(super) struct Versions(Cache<File, Version>);

impl Default for Versions {
    fn default() -> Versions {
        Versions(Cache::new(REMEMBERED))
    }
}

impl Versions {
    pub(super) async fn read(
        &self,
        bucket: &Bucket,
        key: &Bytes,
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> Result<Body, Failure> {
        let file = (key.clone(), expected.clone());
        let known = self.0.get(&file);
        match bucket.try_read(key, known.as_ref(), range, expected).await {
            Err(failure) if failure.error.code == Code::Stale && !expected.etag.is_empty() => {}
            read => return read,
        }
        if known.is_some() {
            self.0.remove(&file);
        }
        let read = async {
            bucket
                .try_read(key, Some(&self.find(bucket, &file).await?), range, expected)
                .await
        };
        read.await
            .map_err(|failure| self.give_up(bucket, &file, failure))
    }

    async fn find(&self, bucket: &Bucket, file: &File) -> Result<Version, Failure> {
        self.0
            .get_or_insert_async(file, find(bucket, &file.0, &file.1))
            .await
    }

    /// A version that cannot be read is as good as gone.
    fn give_up(&self, bucket: &Bucket, file: &File, failure: Failure) -> Failure {
        let Failure {
            error,
            retry: Retry::Never,
        } = failure
        else {
            return failure;
        };
        self.0.remove(file);
        if error.code != Code::Stale {
            tracing::warn!(%error, "cannot read the earlier version of a frozen file: allow listing and reading versions");
        }
        bucket.stale(&file.0)
    }
}

impl Route {
    pub(super) fn of_version(&self, request: Draft, version: Option<&Version>) -> Draft {
        match version {
            Some(version) => {
                request.with_query(self.protocol.version_parameter(), version.as_bytes())
            }
            None => request,
        }
    }
}

/// The head of an object. In a frozen mount it is that of the expected version, which is named if it is an earlier one.
pub(super) async fn head(
    bucket: &Bucket,
    key: &Bytes,
    expected: Option<&Fingerprint>,
) -> Result<(Fingerprint, HeaderMap, Option<Version>)> {
    let current = bucket
        .head(key)
        .await
        .map(|(Object { fingerprint, .. }, head)| {
            let like = expected.unwrap_or(&fingerprint);
            (version_like(like, &head, fingerprint.size), head, None)
        });
    let is_gone = |expected: &&Fingerprint| match &current {
        Ok((found, ..)) => found.etag != expected.etag,
        Err(error) => error.code == Code::NotFound,
    };
    let Some((versions, expected)) = bucket.versions.as_ref().zip(expected.filter(is_gone)) else {
        return current;
    };
    let file = (key.clone(), expected.clone());
    let mut attempts = Attempts::default();
    loop {
        let earlier = async {
            let version = versions.find(bucket, &file).await?;
            Ok((
                expected.clone(),
                bucket.try_head(key, Some(&version)).await?.1,
                Some(version),
            ))
        };
        match Box::pin(earlier).await {
            Ok(found) => return Ok(found),
            Err(failure) => {
                attempts
                    .next(&bucket.policy, versions.give_up(bucket, &file, failure))
                    .await?;
            }
        }
    }
}

async fn find(bucket: &Bucket, key: &Bytes, expected: &Fingerprint) -> Result<Version, Failure> {
    if let Some(generation) = generation::of(expected) {
        return Ok(generation.to_owned());
    }
    let route = bucket.route();
    let mut token = None::<String>;
    for _ in 0..MAX_PAGES {
        let mut query = String::new();
        for (name, value) in route
            .protocol
            .versions(key, token.as_ref().map(String::as_bytes))
        {
            if let Some(value) = value {
                push_query(&mut query, name, value);
            }
        }
        bucket.counter.list();
        let response = bucket
            .send(&route, Draft::bucket(route.client.endpoint(), query))
            .await?;
        if response.head.status != StatusCode::OK {
            return Err(bucket.refused(&route, Operation::List, key, response).await);
        }
        match search(&response.body.collect(MAX_LISTING).await?, key, expected) {
            Ok(Search::Found(version)) => return Ok(version),
            Ok(Search::Continues(next)) => token = Some(next),
            Ok(Search::Missing) => break,
            Err(why) => {
                return Err(bucket.unexpected("list the versions of", key, &why.to_string()));
            }
        }
    }
    Err(bucket.stale(key))
}

#[derive(Debug, PartialEq)]
enum Search {
    Found(Version),
    Continues(String),
    Missing,
}

/// The elements that matter, in the listings of all three services.
#[derive(Clone, Copy)]
enum Tag {
    Entry,
    Key,
    Etag,
    Version,
    Encoding,
    Token,
    Marker,
    Other,
}

impl Tag {
    fn of(name: &[u8]) -> Tag {
        match name {
            b"Version" | b"DeleteMarker" | b"Contents" | b"Blob" => Tag::Entry,
            b"Key" | b"Name" => Tag::Key,
            b"ETag" | b"Etag" => Tag::Etag,
            b"VersionId" | b"Generation" => Tag::Version,
            b"EncodingType" | b"Encoding-Type" => Tag::Encoding,
            b"NextVersionIdMarker" | b"NextGenerationMarker" => Tag::Token,
            b"NextMarker" => Tag::Marker,
            _ => Tag::Other,
        }
    }
}

#[derive(Default)]
struct Entry {
    key: Bytes,
    etag: String,
    version: Version,
}

fn search(document: &[u8], key: &[u8], expected: &Fingerprint) -> Result<Search, BadAnswer> {
    let mut entries = Vec::new();
    let mut entry = Entry::default();
    let mut is_encoded = false;
    let mut token = None;
    let mut marker = None;
    walk(document, Tag::of, |path, text| {
        match path {
            [.., Tag::Entry] => entries.push(take(&mut entry)),
            [.., Tag::Entry, Tag::Key] => entry.key = take(text).into(),
            [.., Tag::Entry, Tag::Version] => entry.version = take(text),
            [.., Tag::Etag] => entry.etag = etag(text),
            [_, Tag::Encoding] => is_encoded = text.trim() == "url",
            [_, Tag::Token] => token = Some(take(text)),
            [_, Tag::Marker] => marker = Some(take(text)),
            _ => {}
        }
        Ok(())
    })?;
    let mut next = token.or(marker).filter(|it| !it.is_empty());
    for mut entry in entries {
        // Some stores encode keys without saying so. The ETag still has to match.
        if is_encoded || !entry.key.starts_with(key) {
            decode(&mut entry.key);
        }
        if entry.key != key {
            // The key itself comes before all longer ones.
            next = None;
        } else if entry.etag == expected.etag && !entry.version.is_empty() {
            return Ok(Search::Found(entry.version));
        }
    }
    Ok(next.map_or(Search::Missing, Search::Continues))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_with_the_frozen_etag_is_found_in_each_service() {
        let expected = Fingerprint {
            etag: etag("old"),
            ..Fingerprint::default()
        };
        let s3 = |key, etag| {
            format!(
                "<EncodingType>url</EncodingType><NextVersionIdMarker>n</NextVersionIdMarker><DeleteMarker><Key>a+b</Key><VersionId>8</VersionId></DeleteMarker><Version><Key>{key}</Key><VersionId>7</VersionId><ETag>&quot;{etag}&quot;</ETag></Version>"
            )
        };
        let found = || Search::Found("7".into());
        for (body, result) in [
            (s3("a+b", "old"), found()),
            (s3("a+b", "new"), Search::Continues("n".into())),
            (s3("a+bc", "old"), Search::Missing),
            (
                "<Version><Key>a b</Key><Generation>7</Generation><ETag>\"old\"</ETag></Version>".into(),
                found(),
            ),
            (
                "<NextGenerationMarker>5</NextGenerationMarker><NextMarker>a b</NextMarker>".into(),
                Search::Continues("5".into()),
            ),
            (
                "<Blobs><Blob><Name>a b</Name><VersionId>7</VersionId><Properties><Etag>old</Etag></Properties></Blob></Blobs>".into(),
                found(),
            ),
            ("<Blobs/><NextMarker/>".into(), Search::Missing),
        ] {
            assert_eq!(
                search(format!("<R>{body}</R>").as_bytes(), b"a b", &expected).unwrap(),
                result,
                "{body}"
            );
        }
    }
}
