//! The three listings of objects.

use super::{Answer, Api, timestamp};
use crate::{access::Key, error, front::Exchange};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use forebay_proto::v1::{KeyEntry, ListKeysRequest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{
    S3Request, S3Response, S3Result,
    dto::{self, ETag},
    s3_error,
};

const MAX_PAGE: i32 = 1_000;
/// Bytes that an entry takes in memory, with a key of the usual length.
const ENTRY_BYTES: u32 = 512;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'*');

/// The parameters that all listings have.
pub(super) struct Query {
    pub(super) prefix: String,
    pub(super) delimiter: Option<String>,
    pub(super) limit: i32,
    pub(super) encoding: Option<dto::EncodingType>,
}

#[derive(Default)]
struct Page {
    objects: Vec<dto::Object>,
    prefixes: Vec<dto::CommonPrefix>,
    /// The last key, if more follow.
    next: Option<String>,
    /// See [`Start::since_ns`].
    since_ns: i64,
}

/// Where a page starts.
struct Start {
    after: String,
    /// When the leader was asked for the first page; 0: this is that page, or it is unknown.
    since_ns: i64,
}

impl Start {
    fn after(key: String) -> Start {
        Start {
            after: key,
            since_ns: 0,
        }
    }

    /// The key, a NUL and the time.
    fn token(&self) -> String {
        URL_SAFE_NO_PAD.encode(format!("{}\0{}", self.after, self.since_ns))
    }

    fn of_token(token: &str) -> Option<Start> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        let Some((after, since_ns)) = text.rsplit_once('\0') else {
            return Some(Start::after(text));
        };
        Some(Start {
            after: after.to_owned(),
            since_ns: since_ns.parse().ok()?,
        })
    }
}

pub(super) fn page_size(asked: Option<i32>) -> S3Result<i32> {
    let size = Some(asked.unwrap_or(MAX_PAGE).min(MAX_PAGE)).filter(|size| *size >= 0);
    size.ok_or_else(|| s3_error!(InvalidArgument, "the size of a page must not be negative"))
}

pub(super) fn owner(caller: &Key) -> dto::Owner {
    dto::Owner {
        display_name: Some(caller.tenant.name.clone()),
        id: Some(caller.tenant.name.clone()),
    }
}

impl Query {
    pub(super) fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        limit: Option<i32>,
        encoding: Option<dto::EncodingType>,
    ) -> S3Result<Query> {
        if encoding
            .as_ref()
            .is_some_and(|it| it.as_str() != dto::EncodingType::URL)
        {
            return Err(s3_error!(
                InvalidArgument,
                "the only encoding type is 'url'"
            ));
        }
        Ok(Query {
            prefix: prefix.unwrap_or_default(),
            delimiter: delimiter.filter(|it| !it.is_empty()),
            limit: page_size(limit)?,
            encoding,
        })
    }

    /// A key as the response has it.
    pub(super) fn encode(&self, key: &str) -> String {
        match self.encoding {
            Some(_) => utf8_percent_encode(key, ESCAPED).to_string(),
            None => key.to_owned(),
        }
    }

    pub(super) fn shown_delimiter(&self) -> Option<String> {
        self.delimiter.as_deref().map(|it| self.encode(it))
    }

    async fn page(
        &self,
        api: &Api,
        exchange: &Exchange,
        bucket: &str,
        start: &Start,
    ) -> S3Result<Page> {
        let mut since_ns = start.since_ns;
        let bucket = api.bucket(exchange.key()?, bucket).await?;
        exchange.reserve(self.limit as u32 * ENTRY_BYTES).await?;
        let mut entries = Vec::<KeyEntry>::new();
        let mut is_truncated = false;
        let windows: Vec<_> = bucket
            .windows(&self.prefix)
            .filter(|_| self.limit > 0)
            .collect();
        for window in windows {
            let request = ListKeysRequest {
                path: window.path.clone().into(),
                base: window.prefix.clone().into(),
                prefix: self.prefix.clone().into(),
                delimiter: self.delimiter.clone().unwrap_or_default().into(),
                after: entries
                    .last()
                    .map_or_else(|| start.after.clone().into(), |last| last.key.clone()),
                limit: self.limit as u32 - entries.len() as u32,
                is_for_writer: bucket.has_writer(exchange.key()?),
                since_ns,
            };
            let page = api.objects.list(request).await.map_err(error::from)?;
            entries.extend(page.entries);
            is_truncated = page.is_truncated;
            since_ns = page.since_ns;
            if is_truncated {
                break;
            }
        }
        let last = entries.last().filter(|_| is_truncated);
        let mut page = Page {
            next: last.map(|last| String::from_utf8_lossy(&last.key).into_owned()),
            since_ns,
            ..Page::default()
        };
        for entry in entries {
            let key = Some(self.encode(&String::from_utf8_lossy(&entry.key)));
            if entry.is_prefix {
                page.prefixes.push(dto::CommonPrefix { prefix: key });
                continue;
            }
            page.objects.push(dto::Object {
                key,
                e_tag: Some(ETag::Strong(entry.etag)),
                last_modified: Some(timestamp(entry.mtime_ns)),
                size: Some(entry.size as i64),
                storage_class: Some(dto::ObjectStorageClass::from_static(
                    dto::ObjectStorageClass::STANDARD,
                )),
                ..dto::Object::default()
            });
        }
        Ok(page)
    }
}

impl Page {
    fn show_owner(&mut self, caller: &Key) {
        for object in &mut self.objects {
            object.owner = Some(owner(caller));
        }
    }
}

pub(super) async fn second_version(
    api: &Api,
    request: S3Request<dto::ListObjectsV2Input>,
) -> Answer<dto::ListObjectsV2Output> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type,
    )?;
    let start = match input.continuation_token.as_deref() {
        None | Some("") => Start::after(input.start_after.clone().unwrap_or_default()),
        Some(token) => Start::of_token(token).ok_or_else(|| {
            s3_error!(
                InvalidArgument,
                "the continuation token is not one of this gateway"
            )
        })?,
    };
    let mut page = query.page(api, exchange, &input.bucket, &start).await?;
    let since_ns = page.since_ns;
    if input.fetch_owner == Some(true) {
        page.show_owner(exchange.key()?);
    }
    Ok(S3Response::new(dto::ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: Some(query.encode(&query.prefix)),
        delimiter: query.shown_delimiter(),
        max_keys: Some(query.limit),
        key_count: Some((page.objects.len() + page.prefixes.len()) as i32),
        continuation_token: input.continuation_token,
        start_after: input.start_after.map(|key| query.encode(&key)),
        is_truncated: Some(page.next.is_some()),
        next_continuation_token: page.next.map(|after| Start { after, since_ns }.token()),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: query.encoding,
        ..dto::ListObjectsV2Output::default()
    }))
}

pub(super) async fn first_version(
    api: &Api,
    request: S3Request<dto::ListObjectsInput>,
) -> Answer<dto::ListObjectsOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type,
    )?;
    let start = Start::after(input.marker.unwrap_or_default());
    let mut page = query.page(api, exchange, &input.bucket, &start).await?;
    page.show_owner(exchange.key()?);
    Ok(S3Response::new(dto::ListObjectsOutput {
        name: Some(input.bucket),
        prefix: Some(query.encode(&query.prefix)),
        delimiter: query.shown_delimiter(),
        marker: Some(query.encode(&start.after)),
        max_keys: Some(query.limit),
        is_truncated: Some(page.next.is_some()),
        next_marker: page.next.map(|key| query.encode(&key)),
        contents: Some(page.objects),
        common_prefixes: Some(page.prefixes),
        encoding_type: query.encoding,
        ..dto::ListObjectsOutput::default()
    }))
}

pub(super) async fn versions(
    api: &Api,
    request: S3Request<dto::ListObjectVersionsInput>,
) -> Answer<dto::ListObjectVersionsOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type,
    )?;
    let start = Start::after(input.key_marker.unwrap_or_default());
    let mut page = query.page(api, exchange, &input.bucket, &start).await?;
    page.show_owner(exchange.key()?);
    let versions = page.objects.into_iter().map(|object| dto::ObjectVersion {
        key: object.key,
        e_tag: object.e_tag,
        last_modified: object.last_modified,
        size: object.size,
        owner: object.owner,
        is_latest: Some(true),
        version_id: Some("null".to_owned()),
        storage_class: Some(dto::ObjectVersionStorageClass::from_static(
            dto::ObjectVersionStorageClass::STANDARD,
        )),
        ..dto::ObjectVersion::default()
    });
    Ok(S3Response::new(dto::ListObjectVersionsOutput {
        name: Some(input.bucket),
        prefix: Some(query.encode(&query.prefix)),
        delimiter: query.shown_delimiter(),
        key_marker: Some(query.encode(&start.after)),
        version_id_marker: Some(input.version_id_marker.unwrap_or_default()),
        max_keys: Some(query.limit),
        is_truncated: Some(page.next.is_some()),
        next_version_id_marker: page.next.as_ref().map(|_| "null".to_owned()),
        next_key_marker: page.next.map(|key| query.encode(&key)),
        versions: Some(versions.collect()),
        common_prefixes: Some(page.prefixes),
        encoding_type: query.encoding,
        ..dto::ListObjectVersionsOutput::default()
    }))
}
