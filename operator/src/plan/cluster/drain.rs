//! The drains of nodes in the status of a CacheCluster.

use crate::plan::view::sum;
use forebay_crds::DrainStatus;
use forebay_proto::v1::{Job, job::State};

/// The state of a node according to its job, or the reason why it has none.
pub fn status(node: String, job: Result<Job, String>) -> DrainStatus {
    let job = job.unwrap_or_else(|error| Job {
        error,
        ..Job::default()
    });
    let (state, progress) = (job.state(), job.progress.unwrap_or_default());
    let failed = progress.failures.first().map(|first| {
        format!(
            "{} files were not copied: {}",
            progress.files_failed, first.reason
        )
    });
    let message = match state {
        State::Cancelled => {
            Some("the drain was cancelled, and starts again after ten minutes".to_owned())
        }
        _ => Some(job.error).filter(|error| !error.is_empty()).or(failed),
    };
    DrainStatus {
        node,
        complete: state == State::Watching && message.is_none(),
        files: sum([progress.files_total]),
        copied_files: sum([progress.files_done]),
        bytes: sum([progress.bytes_total]),
        copied_bytes: sum([progress.bytes_done]),
        message,
    }
}

/// What the condition `Progressing` says while files are being copied.
pub fn progress(drains: &[DrainStatus]) -> Option<String> {
    let mut copying = drains
        .iter()
        .filter(|it| !it.complete && it.message.is_none());
    let node = &copying.next()?.node;
    let more = match copying.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!(
        "the cached files of node {node}{more} are being copied to other workers: see status.drains"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::v1::{Failure, JobProgress};

    #[test]
    fn a_drain_is_complete_only_without_failures() {
        let of = |state: State, failures: Vec<Failure>| {
            let progress = JobProgress {
                files_failed: failures.len() as u64,
                failures,
                ..JobProgress::default()
            };
            let job = Job {
                state: state.into(),
                progress: Some(progress),
                ..Job::default()
            };
            status("n1".to_owned(), Ok(job))
        };
        let running = of(State::Running, Vec::new());
        let done = of(State::Watching, Vec::new());
        let failed = of(State::Watching, vec![Failure::default()]);
        let refused = status("n2".to_owned(), Err("too old".to_owned()));
        assert!(done.complete && !running.complete && !failed.complete && !refused.complete);
        assert!(
            progress(&[running.clone(), running])
                .unwrap()
                .contains("node n1 and 1 more")
        );
        assert_eq!(progress(&[done, failed, refused]), None);
    }
}
