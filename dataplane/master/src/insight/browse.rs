//! A page of a directory, with the sizes and the cached bytes of its files and directories.

use super::activity::WORKER_TIMEOUT;
use crate::{leader::term::LeaderTerm, workers::fleet::FILES};
use forebay_meta::{Meta, Usage};
use forebay_namespace::error::{Result, blocking};
use forebay_proto::v1::{
    BrowseRequest, BrowseResponse, FilesRequest, browse_response::Entry, stat_response::File,
};
use forebay_types::{Attr, FileId, FileKind, Name, WorkerId};
use futures::future::join_all;
use std::{collections::BTreeMap, ops::ControlFlow, time::Instant};
use tokio::time::timeout;

const PAGE: usize = 100;
/// The files below the directories of a page that are added up.
const FILES_BELOW: usize = 16 * FILES;

/// The files that an entry stands for, with their sizes.
struct Content {
    files: Vec<(FileId, u64)>,
    is_partial: bool,
}

impl Content {
    fn of(meta: &Meta, attr: &Attr, most: usize) -> Result<Content> {
        let mut files = Vec::new();
        let mut left = most;
        let mut visit = |attr: &Attr| {
            if attr.kind != FileKind::Directory {
                let Attr {
                    ino, version, size, ..
                } = *attr;
                files.push((FileId { ino, version }, size));
            }
            left = left.saturating_sub(1);
            if left == 0 {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let _ = visit(attr);
        let sum = match attr.kind {
            FileKind::Directory => meta.sum_below(attr.ino, visit)?,
            FileKind::File => Some(Usage::default()),
        };
        let is_partial = sum.is_none_or(|sum| sum.unlisted > 0);
        Ok(Content { files, is_partial })
    }
}

/// Each directory gets an equal share of what the earlier ones have left of [`FILES_BELOW`].
fn contents(meta: &Meta, entries: &[Attr]) -> Result<Vec<Content>> {
    let is_directory = |attr: &&Attr| attr.kind == FileKind::Directory;
    let mut left = FILES_BELOW + PAGE;
    let mut contents = Vec::new();
    for (at, attr) in entries.iter().enumerate() {
        let directories = entries[at..].iter().filter(is_directory).count();
        let content = Content::of(meta, attr, left / directories.max(1))?;
        left = left.saturating_sub(content.files.len());
        contents.push(content);
    }
    Ok(contents)
}

/// What each worker that answers has of some files.
pub(super) async fn cached(term: &LeaderTerm, files: Vec<FileId>) -> BTreeMap<WorkerId, Vec<File>> {
    let request = &FilesRequest {
        files: files.into_iter().map(Into::into).collect(),
    };
    let answers = term
        .workers()
        .live(Instant::now())
        .into_iter()
        .map(|worker| async move {
            let answer = timeout(
                WORKER_TIMEOUT,
                term.fleet.client(&worker).stat(request.clone()),
            )
            .await;
            Some((worker.id, answer.ok()?.ok()?.into_inner().files))
        });
    join_all(answers).await.into_iter().flatten().collect()
}

pub(crate) async fn browse(term: &LeaderTerm, request: BrowseRequest) -> Result<BrowseResponse> {
    let dir = term.namespace.resolve(&request.path).await?.attr.ino;
    let after = Some(request.after)
        .filter(|after| !after.is_empty())
        .map(Name::new)
        .transpose()?;
    term.namespace.sync().directory(dir).await?;
    let mut entries = term
        .namespace
        .meta()
        .read_dir(dir, after.as_ref(), PAGE + 1)?;
    let has_more = entries.len() > PAGE;
    entries.truncate(PAGE);
    let meta = term.namespace.meta().clone();
    let attrs: Vec<_> = entries.iter().map(|(_, attr)| *attr).collect();
    let contents = blocking(move || contents(&meta, &attrs)).await??;
    let files: Vec<_> = contents
        .iter()
        .flat_map(|it| &it.files)
        .map(|(id, _)| *id)
        .collect();
    let mut sums = BTreeMap::<u64, u64>::new();
    let answers: Vec<_> = files
        .chunks(FILES)
        .map(|files| cached(term, files.to_vec()))
        .collect();
    for file in join_all(answers)
        .await
        .into_iter()
        .flat_map(BTreeMap::into_values)
        .flatten()
    {
        let sum = sums.entry(file.file.unwrap_or_default().ino).or_default();
        *sum = sum.saturating_add(file.cached_bytes);
    }
    let entries = entries
        .into_iter()
        .zip(contents)
        .map(|((name, attr), content)| {
            let cached = content
                .files
                .iter()
                .map(|(id, size)| sums.get(&id.ino.0).map_or(0, |sum| *sum.min(size)));
            Entry {
                name: name.as_bytes().to_vec().into(),
                cached_bytes: cached.fold(0, u64::saturating_add),
                bytes_below: content
                    .files
                    .iter()
                    .map(|(_, size)| *size)
                    .fold(0, u64::saturating_add),
                is_partial: content.is_partial,
                attr: Some(attr.into()),
            }
        });
    Ok(BrowseResponse {
        entries: entries.collect(),
        has_more,
    })
}
