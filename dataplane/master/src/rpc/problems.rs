//! What the masters know for `forebay fs problems`.

use crate::leader::term::LeaderTerm;
use forebay_meta::ProblemReason;
use forebay_namespace::error::{Result, blocking};
use forebay_proto::v1::{self, problems_response::Problem};
use forebay_types::MountId;

/// Problems in an answer, unless the request has a limit.
const PROBLEMS: usize = 1_000;

/// Most problems in an answer.
const PROBLEMS_MAX: usize = 10_000;

pub(super) async fn list(term: &LeaderTerm, limit: u64) -> Result<v1::ProblemsResponse> {
    let limit = match limit as usize {
        0 => PROBLEMS,
        limit => limit.min(PROBLEMS_MAX),
    };

    let meta = term.namespace.meta().clone();
    let (rows, total) = blocking(move || meta.problems(limit)).await??;
    let problems = rows
        .into_iter()
        .map(|(mount, problem)| Problem {
            mount: term.mounts.path(mount).unwrap_or_default(),
            key: problem.key,
            reason: explain(problem.reason).to_owned() + cause(term, mount, problem.reason),
        })
        .collect();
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
