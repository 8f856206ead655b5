//! What the masters know for `forebay fs problems`.

use crate::leader::term::LeaderTerm;
use forebay_meta::{ProblemReason, Wanted};
use forebay_namespace::error::{Result, blocking};
use forebay_proto::v1::{self, problems_response::Problem};
use forebay_types::MountId;
use std::time::Instant;

/// Problems in an answer, unless the request has a limit.
const PROBLEMS: usize = 1_000;

/// Most problems in an answer.
const PROBLEMS_MAX: usize = 10_000;

const CONFLICT: &str =
    "a conflict copy: two writers changed the file at the same time; merge it, then remove it";

pub(super) async fn list(term: &LeaderTerm, limit: u64) -> Result<v1::ProblemsResponse> {
    let limit = match limit as usize {
        0 => PROBLEMS,
        limit => limit.min(PROBLEMS_MAX),
    };

    let meta = term.namespace.meta().clone();
    let (rows, mut total) = blocking(move || meta.problems(limit)).await??;
    let mut problems: Vec<_> = rows
        .into_iter()
        .map(|(mount, problem)| Problem {
            mount: term.mounts.path(mount).unwrap_or_default(),
            key: problem.key,
            reason: explain(problem.reason).to_owned() + cause(term, mount, problem.reason),
        })
        .collect();
    let unsent = unsent_changes(term).await?;
    total += unsent.len() as u64;
    problems.splice(..0, unsent);
    problems.truncate(limit);
    let throttled = term
        .mounts
        .rows()
        .into_iter()
        .filter(|(id, _)| term.workers().is_throttled(*id));
    let throttled = throttled
        .map(|(_, mount)| mount.spec.path.clone())
        .collect();
    Ok(v1::ProblemsResponse {
        problems,
        total,
        throttled,
    })
}

/// The rows of the outbox that fail, other than those that a worker lists, and those that have met another writer.
async fn unsent_changes(term: &LeaderTerm) -> Result<Vec<Problem>> {
    let live = term.workers().live(Instant::now());
    let mut problems = Vec::new();
    for (id, mount) in term.mounts.rows() {
        let meta = term.namespace.meta();
        let reader = meta.clone();
        for (key, row) in blocking(move || reader.outbox(id, b"")).await?? {
            let Some(failure) = row.failure else {
                continue;
            };
            let change = match row.wanted {
                Wanted::Nothing => "remove it",
                Wanted::Marker(_) => "create it",
                Wanted::File { ino, .. } => {
                    match meta.file_ref(ino)?.and_then(|it| it.scratch_content()) {
                        Some(content) if live.iter().any(|it| it.id == content.worker) => continue,
                        Some(_) => "upload it",
                        None => "give a file this name",
                    }
                }
            };
            problems.push(Problem {
                mount: mount.spec.path.clone(),
                key,
                reason: format!("cannot {change}, retrying: {}", failure.reason),
            });
        }
    }
    for surprise in term.stores.through.outbox.surprises() {
        problems.extend(term.mounts.path(surprise.mount).map(|mount| Problem {
            mount,
            key: surprise.key,
            reason: surprise.reason.to_owned(),
        }));
    }
    for (mount, key) in term.stores.through.outbox.conflicts.unresolved()? {
        problems.extend(term.mounts.path(mount).map(|mount| Problem {
            mount,
            key,
            reason: CONFLICT.to_owned(),
        }));
    }
    Ok(problems)
}

/// What a user would not think of.
fn cause(term: &LeaderTerm, mount: MountId, reason: ProblemReason) -> &'static str {
    let is_directory = |uri: &str| uri.starts_with("file:") || uri.starts_with("pvc:");
    let row = term.namespace.meta().mount(mount);
    if reason == ProblemReason::Changed && row.is_some_and(|row| is_directory(&row.spec.uri)) {
        "; chown and chmod change the version, too, as for the fsGroup of a pod"
    } else {
        ""
    }
}

fn explain(reason: ProblemReason) -> &'static str {
    match reason {
        ProblemReason::EmptySegment => "the key has an empty name ('//' or a leading '/')",
        ProblemReason::DotSegment => "a name in the key is '.' or '..'",
        ProblemReason::NameTooLong => "a name in the key is longer than 255 bytes",
        ProblemReason::BadByte => "a name in the key holds a NUL byte",
        ProblemReason::HiddenByDirectory => "a directory of the same name is shown instead",
        ProblemReason::FolderMarkerWithContent => {
            "the key ends in '/' and has content: it is shown as a directory only"
        }
        ProblemReason::Changed => "the store no longer has the version that was frozen",
        ProblemReason::HiddenByMount => "a mount point of the same name is shown instead",
    }
}
