//! Directories, and the search.

use super::{Result, now_ns};
use crate::{
    prices::Rates,
    query::{Query, encode},
    scope::{Refusal, Scope},
    text::shown,
    views::{FileRow, Files},
};
use bytes::Bytes;
use forebay_proto::v1::{Attr, BrowseRequest, SearchRequest, Traffic, search_request::Kind};
use forebay_types::{ByteSize, duration};
use http::StatusCode;

/// Results of one answer, unless the query says otherwise; and Datasets in the list of the root.
const ROWS: u32 = 100;

fn row(name: &[u8], path: &[u8], attr: Option<Attr>, cached_bytes: Option<u64>) -> FileRow {
    let Attr {
        directory,
        size,
        mtime_ns,
        ..
    } = attr.unwrap_or_default();
    FileRow {
        name: shown(name),
        id: encode(path),
        is_directory: directory,
        size,
        mtime_ns,
        cached_bytes,
    }
}

fn empty(scope: &Scope, path: &[u8]) -> Files {
    let mut above = Vec::new();
    if let Ok((_, dataset)) = scope.around(path) {
        above.push((dataset.title(), encode(dataset.path.as_bytes())));
        let mut end = dataset.path.trim_end_matches('/').len();
        for name in path[end..]
            .split(|byte| *byte == b'/')
            .filter(|name| !name.is_empty())
        {
            end += 1 + name.len();
            above.push((shown(name), encode(&path[..end])));
        }
    }
    Files {
        path: shown(path),
        id: encode(path),
        above,
        ..Files::default()
    }
}

pub(crate) async fn browse(scope: &Scope, query: &Query) -> Result<Files> {
    let (path, after) = (
        scope.path(query)?,
        Bytes::copy_from_slice(query.bytes("cursor")),
    );
    let mut files = empty(scope, &path);
    let Ok((cluster, _)) = scope.around(&path) else {
        // Above the Datasets, the tree has names of other tenants.
        let mut datasets: Vec<_> = scope
            .clusters
            .iter()
            .flat_map(|it| &it.datasets)
            .filter(|it| after < it.path)
            .collect();
        datasets.sort_by_key(|dataset| &dataset.path);
        let attr = Some(Attr {
            directory: true,
            ..Attr::default()
        });
        let rows = datasets
            .iter()
            .map(|it| row(it.title().as_bytes(), it.path.as_bytes(), attr, None));
        files.entries = rows.take(ROWS as usize).collect();
        if let Some(last) = files
            .entries
            .last()
            .filter(|_| datasets.len() > ROWS as usize)
        {
            files.cursor.clone_from(&last.id);
        }
        return Ok(files);
    };
    let listed = cluster
        .insight()?
        .browse(BrowseRequest {
            path: path.clone(),
            after,
        })
        .await?
        .into_inner();
    if let Some(last) = listed.entries.last().filter(|_| listed.has_more) {
        files.cursor = encode(&last.name);
    }
    let above = path.strip_suffix(b"/").unwrap_or(&path);
    let rows = listed.entries.iter().map(|it| {
        row(
            &it.name,
            &[above, b"/", &it.name].concat(),
            it.attr,
            Some(it.cached_bytes),
        )
    });
    files.entries = rows.collect();
    Ok(files)
}

fn filters(query: &Query) -> Result<SearchRequest> {
    let size = |key| {
        query.value(key, "a size such as 10MiB", |text| {
            Some(text.parse::<ByteSize>().ok()?.0)
        })
    };
    let kind = query.value("type", "f or d", |text| match text {
        "f" => Some(Kind::File),
        "d" => Some(Kind::Directory),
        _ => None,
    })?;
    let age = query.value("newer_than", "a time such as 6h or 7d", duration::parse)?;
    let limit = query.value("limit", "1 to 1000", |text| {
        text.parse().ok().filter(|it| (1..=1000).contains(it))
    })?;
    // `q` is what people type into the page: a glob, or else a part of the name.
    let name = match query.text("q").trim() {
        "" => query.text("name"),
        glob if glob.contains(['*', '?']) => glob.to_owned(),
        part => format!("*{}*", globset::escape(part).replace('\\', r"\\")),
    };
    Ok(SearchRequest {
        name,
        kind: kind.unwrap_or(Kind::Any).into(),
        min_size: size("min_size")?,
        max_size: size("max_size")?,
        modified_since_ns: age
            .map(|age| now_ns().saturating_sub(age.as_nanos().try_into().unwrap_or(i64::MAX))),
        limit: limit.unwrap_or(ROWS),
        ..SearchRequest::default()
    })
}

/// The cursor is the position of a cluster, followed by the cursor of its masters.
pub(crate) async fn search(scope: &Scope, query: &Query) -> Result<Files> {
    let (path, mut request, cursor) = (scope.path(query)?, filters(query)?, query.bytes("cursor"));
    let (first, rest) = cursor.split_at(
        cursor
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count(),
    );
    let first = format!("0{}", shown(first))
        .parse()
        .map_err(|_| Refusal::invalid("invalid cursor: start the search again"))?;
    request.cursor = Bytes::copy_from_slice(rest);
    let mut files = empty(scope, &path);
    for (at, cluster) in scope.clusters.iter().enumerate().skip(first) {
        // Each Dataset contains the path, or is below it.
        let starts = cluster.datasets.iter().map(|it| {
            if it.path.len() < path.len() {
                path.clone()
            } else {
                it.path.clone().into()
            }
        });
        request.paths = starts.collect();
        let answer = cluster
            .insight()?
            .search(request.clone())
            .await?
            .into_inner();
        if answer.missing > 0 && request.paths == [path.clone()] {
            let text = format!(
                "{} is not among the known names: check it, or sync its directory",
                shown(&path)
            );
            return Err(Refusal::new(StatusCode::NOT_FOUND, text));
        }
        files.entries.extend(
            answer
                .found
                .iter()
                .map(|it| row(&it.path, &it.path, it.attr, None)),
        );
        (files.scanned, files.unlisted) = (
            files.scanned + answer.scanned,
            files.unlisted + answer.unlisted,
        );
        files.listing_dollars += Rates::of("s3://", &cluster.prices).spent(&Traffic {
            lists: answer.unlisted,
            ..Traffic::default()
        });
        if !answer.cursor.is_empty() {
            files.cursor = format!("{at}{}", encode(&answer.cursor));
            break;
        }
        (request.cursor, request.limit) = (
            Bytes::new(),
            request.limit.saturating_sub(answer.found.len() as u32),
        );
    }
    Ok(files)
}
