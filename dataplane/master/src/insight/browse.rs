//! A page of a directory, with the cached bytes of its files.

use super::activity::WORKER_TIMEOUT;
use crate::leader::term::LeaderTerm;
use forebay_namespace::error::Result;
use forebay_proto::v1::{
    BrowseRequest, BrowseResponse, FilesRequest, browse_response::Entry, stat_response::File,
};
use forebay_types::{FileId, Name, WorkerId};
use futures::future::join_all;
use std::{collections::BTreeMap, time::Instant};
use tokio::time::timeout;

const PAGE: usize = 100;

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
    let files = entries
        .iter()
        .map(|(_, attr)| FileId {
            ino: attr.ino,
            version: attr.version,
        })
        .collect();
    let mut sums = BTreeMap::<u64, u64>::new();
    for file in cached(term, files).await.into_values().flatten() {
        let sum = sums.entry(file.file.unwrap_or_default().ino).or_default();
        *sum = sum.saturating_add(file.cached_bytes);
    }
    let entries = entries.into_iter().map(|(name, attr)| Entry {
        name: name.as_bytes().to_vec().into(),
        cached_bytes: sums.get(&attr.ino.0).map_or(0, |sum| attr.size.min(*sum)),
        attr: Some(attr.into()),
    });
    Ok(BrowseResponse {
        entries: entries.collect(),
        has_more,
    })
}
