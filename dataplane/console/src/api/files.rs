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

/// Most bytes of a glob that the masters take.
const MAX_GLOB: usize = 256;

fn row(name: &[u8], path: &[u8], attr: Option<Attr>) -> FileRow {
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
        ..FileRow::default()
    }
}

pub(crate) fn empty(scope: &Scope, path: &[u8]) -> Files {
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
    let path = scope.path(query)?;
    let after = Bytes::copy_from_slice(query.bytes("cursor"));
    let mut files = empty(scope, &path);
    let Ok((cluster, dataset)) = scope.around(&path) else {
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
            .map(|it| row(it.title().as_bytes(), it.path.as_bytes(), attr));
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
        .await
        .map_err(|failed| cluster.shown_of(dataset, failed))?
        .into_inner();
    if let Some(last) = listed.entries.last().filter(|_| listed.has_more) {
        files.cursor = encode(&last.name);
    }
    let above = path.strip_suffix(b"/").unwrap_or(&path);
    let rows = listed.entries.iter().map(|it| FileRow {
        size: it.bytes_below.max(
            it.attr
                .filter(|attr| !attr.directory)
                .map_or(0, |attr| attr.size),
        ),
        cached_bytes: Some(it.cached_bytes),
        is_partial: it.is_partial,
        ..row(&it.name, &[above, b"/", &it.name].concat(), it.attr)
    });
    files.entries = rows.collect();
    Ok(files)
}

/// The glob for what people type into the page: a glob if it has a `*`, or else a part of a name. Of a path, its last name counts.
fn glob_of(typed: &str) -> Option<String> {
    let name = typed.trim().rsplit('/').find(|name| !name.is_empty())?;
    if name.contains('*') {
        return Some(name.to_owned());
    }
    let plain = format!("*{}*", globset::escape(name).replace('\\', r"\\"));
    // The masters ignore the case of ASCII letters only.
    let either_case = plain.chars().map(|letter| {
        let lower = letter.to_lowercase().to_string();
        let upper = letter.to_uppercase().to_string();
        if letter.is_ascii() || lower == upper {
            letter.to_string()
        } else {
            format!("{{{lower},{upper}}}")
        }
    });
    Some(
        Some(either_case.collect())
            .filter(|glob: &String| glob.len() <= MAX_GLOB)
            .unwrap_or(plain),
    )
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
    let typed = glob_of(&query.text("q"));
    Ok(SearchRequest {
        ignores_case: typed.is_some(),
        name: typed.unwrap_or_else(|| query.text("name")),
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
    let path = scope.path(query)?;
    let mut request = filters(query)?;
    let cursor = query.bytes("cursor");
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
                .map(|it| row(&it.path, &it.path, it.attr)),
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

#[cfg(test)]
mod tests {
    #[test]
    fn what_people_type_is_found() {
        for (typed, glob) in [
            (" s3://lake/train/part-1.parquet ", "*part-1.parquet*"),
            ("/data/train/", "*train*"),
            ("why?", "*why[?]*"),
            ("part-?.*", "part-?.*"),
            ("Über", "*{ü,Ü}ber*"),
        ] {
            assert_eq!(super::glob_of(typed).unwrap(), glob);
        }
    }
}
