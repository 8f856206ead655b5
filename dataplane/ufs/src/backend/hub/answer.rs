//! What the responses of a hub mean. Pure.

use crate::{
    retry::Retry,
    under_store::{Depth, ListPage, Object},
};
use forebay_types::{Code, Fingerprint};
use http::{HeaderMap, response::Parts};
use serde::Deserialize;
use std::time::Duration;

/// Twice the window of the hub's rate limits.
const MAX_PAUSE_SECONDS: u64 = 600;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Revision {
    pub(super) sha: String,
    pub(super) last_modified: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Entry {
    #[serde(rename = "type")]
    kind: String,
    path: String,
    size: Option<u64>,
    oid: Option<String>,
    lfs: Option<Large>,
}

#[derive(Deserialize)]
struct Large {
    oid: String,
}

/// Whether it is a SHA-1 or SHA-256 in hexadecimal digits.
pub(super) fn is_hash(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The entries below `prefix`, with keys relative to it. `None`: a file has no hash, as in a gated repository without access.
pub(super) fn page(
    entries: Vec<Entry>,
    prefix: &str,
    depth: Depth,
    mtime_ns: i64,
) -> Option<ListPage> {
    let mut page = ListPage::default();
    for entry in entries {
        let Some(key) = entry.path.strip_prefix(prefix) else {
            continue;
        };
        if entry.kind == "file" {
            let etag = entry
                .lfs
                .map(|large| large.oid)
                .or(entry.oid)
                .filter(|hash| is_hash(hash))?;
            page.objects.push(Object {
                key: key.to_owned().into(),
                fingerprint: Fingerprint {
                    size: entry.size?,
                    mtime_ns: 0,
                    etag,
                },
                mtime_ns,
                access: None,
            });
        } else if depth == Depth::Directory {
            page.prefixes.push(format!("{key}/").into());
        }
    }
    Some(page)
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The hash of the file that a response has, or redirects to.
pub(super) fn hash(headers: &HeaderMap) -> Option<&str> {
    Some(
        header(headers, "x-linked-etag")
            .or(header(headers, "etag"))?
            .trim_start_matches("W/")
            .trim_matches('"'),
    )
}

/// The URL of the next page (RFC 8288).
pub(super) fn next_page(headers: &HeaderMap) -> Option<&str> {
    let links = headers
        .get_all("link")
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|text| text.split('<'));
    let is_next = |parameter: &str| {
        parameter
            .replace(['"', ' '], "")
            .eq_ignore_ascii_case("rel=next")
    };
    links
        .filter_map(|link| link.split_once('>'))
        .find_map(|(url, parameters)| parameters.split([';', ',']).any(is_next).then_some(url))
}

/// How long a response with status 429 asks to wait.
pub(super) fn pause(headers: &HeaderMap) -> Option<Duration> {
    let limit = |name| {
        header(headers, "ratelimit")?
            .split([';', ','])
            .find_map(|part| part.trim().strip_prefix(name))
    };
    let seconds: u64 = limit("t=")
        .filter(|_| limit("r=") == Some("0"))
        .or(header(headers, "retry-after"))?
        .parse()
        .ok()?;
    Some(Duration::from_secs(seconds.min(MAX_PAUSE_SECONDS) + 1))
}

pub(super) fn error_code(head: &Parts) -> &str {
    header(&head.headers, "x-error-code").unwrap_or_default()
}

/// The meaning of a response that is no success. Only a path that the commit lacks is `Stale`.
pub(super) fn refusal(head: &Parts) -> (Code, Retry, String) {
    let status = head.status.as_u16();
    let never = |code, why: &str| (code, Retry::Never, why.to_owned());
    let words: String = header(&head.headers, "x-error-message")
        .unwrap_or_default()
        .chars()
        .take(200)
        .collect();
    let said = format!("the hub returned {status} {words}")
        .trim_end()
        .to_owned();
    match (status, error_code(head)) {
        (_, "EntryNotFound") => never(Code::Stale, "the commit has no such path"),
        (_, "RevisionNotFound") => never(
            Code::NotFound,
            "no such branch, tag or commit: check what follows the '@'",
        ),
        (_, "GatedRepo") => never(
            Code::PermissionDenied,
            "the repository is gated: ask for access on its page, and set HF_TOKEN to a token of that account",
        ),
        (_, "RepoNotFound") => never(
            Code::NotFound,
            "no such repository, or HF_TOKEN may not read it: check its name",
        ),
        (401, _) => never(
            Code::PermissionDenied,
            "the repository is private or does not exist: check its name, and set HF_TOKEN to a valid token",
        ),
        (403, _) => never(
            Code::PermissionDenied,
            &format!("{said}: check what HF_TOKEN may read"),
        ),
        (404, _) => never(
            Code::NotFound,
            &format!("{said}: check the name and the endpoint"),
        ),
        (416, _) => never(Code::Stale, "the file is shorter than it was"),
        (429, _) => (
            Code::Busy,
            Retry::SlowDown,
            format!("{said}: wait for the end of its rate limit, or use a token with a higher one"),
        ),
        (408 | 500..=599, _) => (Code::Unavailable, Retry::Backoff, said),
        _ => never(
            Code::Unsupported,
            &format!("{said}: check that the endpoint serves this file without Xet"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &'static str, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())])
    }

    #[test]
    fn pauses_and_pages_are_read_from_headers() {
        for (name, value, seconds) in [
            ("ratelimit", r#""api";r=0;t=55"#, Some(56)),
            ("ratelimit", r#""api";r=9;t=55"#, None),
            ("retry-after", "86400", Some(601)),
            ("retry-after", "soon", None),
        ] {
            assert_eq!(
                pause(&headers(name, value)),
                seconds.map(Duration::from_secs)
            );
        }
        assert_eq!(
            next_page(&headers(
                "link",
                r#"<http://h/1>; rel="prev", <http://h/3?a,b>; rel="next""#
            )),
            Some("http://h/3?a,b")
        );
    }

    #[test]
    fn a_masked_hash_is_no_version() {
        let entries = format!(
            r#"[{{"type":"file","path":"f","size":1,"oid":"{}","lfs":{{"oid":"{}"}}}}]"#,
            "a".repeat(40),
            "*".repeat(64)
        );
        assert_eq!(
            page(
                serde_json::from_str(&entries).unwrap(),
                "",
                Depth::Directory,
                0
            ),
            None
        );
    }
}
