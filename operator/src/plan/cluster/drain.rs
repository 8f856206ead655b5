//! The drains of nodes in the status of a CacheCluster.

use crate::plan::{
    name::Names,
    view::{View, sum},
};
use forebay_crds::DrainStatus;
use forebay_proto::v1::{Job, job::State};
use std::collections::{BTreeMap, BTreeSet};

/// What a cluster has on a node that is cordoned or about to be removed.
#[derive(Clone, Debug, Default)]
pub struct LeavingNode {
    /// The address of its worker, which is empty until its pod has one.
    pub worker: Option<String>,
    pub masters: BTreeSet<u64>,
}

/// Adds the masters to the drains of the workers in `view`: no node may be removed whose masters the quorum needs.
pub fn with_masters(
    view: &View,
    leaving: &BTreeMap<String, LeavingNode>,
    names: &Names,
) -> Vec<DrainStatus> {
    let members = view.quorum.iter().flat_map(|quorum| &quorum.members);
    let voters: Vec<u64> = members.filter(|it| it.voter).map(|it| it.id).collect();
    let stays = |id: &&u64| {
        view.following.contains(*id) && leaving.values().all(|node| !node.masters.contains(*id))
    };
    let has_majority = 2 * voters.iter().filter(stays).count() > voters.len();
    let of_node = |(name, node): (&String, &LeavingNode)| {
        let mut drain = match node.worker {
            Some(_) => view.drains.iter().find(|it| it.node == *name)?.clone(),
            None => DrainStatus {
                node: name.clone(),
                complete: true,
                ..DrainStatus::default()
            },
        };
        if let Some(master) = node.masters.first().filter(|_| !has_majority) {
            drain.complete = false;
            drain.message = Some(format!(
                "the masters have no majority without pod {}: run 3 masters, with 2 on nodes that stay; or delete the pod, but only if another node can use its volume",
                names.master_pod(*master)
            ));
        }
        Some(drain)
    };
    let mut nodes: Vec<_> = leaving.iter().collect();
    // The status has room only for the first.
    nodes.sort_by_key(|(_, node)| node.worker.is_none() && node.masters.is_empty());
    nodes.into_iter().filter_map(of_node).collect()
}

/// The state of a node according to its job, or the reason why it has none.
pub fn status(node: String, job: Result<Job, String>) -> DrainStatus {
    let job = job.unwrap_or_else(|error| Job {
        error,
        ..Job::default()
    });
    let state = job.state();
    let progress = job.progress.unwrap_or_default();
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
    use crate::plan::{
        cluster::membership::{Member, Quorum},
        name::Key,
    };
    use forebay_proto::v1::{Failure, JobProgress};

    #[test]
    fn a_node_stays_while_the_quorum_needs_its_masters() {
        let names = Names {
            key: Key::new("ns", "demo"),
            uid: String::new(),
        };
        let may_remove = |voters: u64, following: &[u64], leaving: &[&[u64]]| -> Vec<bool> {
            let members = (1..=voters).map(|id| Member { id, voter: true });
            let view = View {
                following: following.iter().copied().collect(),
                quorum: Some(Quorum {
                    leader: 1,
                    term: 1,
                    members: members.collect(),
                }),
                drains: vec![DrainStatus {
                    node: "0".to_owned(),
                    complete: true,
                    ..DrainStatus::default()
                }],
                ..View::default()
            };
            let nodes = leaving.iter().enumerate().map(|(n, masters)| {
                let node = LeavingNode {
                    worker: (n == 0).then(String::new),
                    masters: masters.iter().copied().collect(),
                };
                (n.to_string(), node)
            });
            let drains = with_masters(&view, &nodes.collect(), &names);
            drains.iter().map(|drain| drain.complete).collect()
        };
        assert_eq!(may_remove(1, &[1], &[&[1]]), [false]);
        assert_eq!(may_remove(1, &[1], &[&[], &[1]]), [true, false]);
        assert_eq!(may_remove(3, &[1, 2, 3], &[&[1], &[]]), [true, true]);
        assert_eq!(may_remove(3, &[1, 2, 3], &[&[1, 2]]), [false]);
        assert_eq!(may_remove(3, &[1, 2, 3], &[&[1], &[2]]), [false, false]);
        assert_eq!(may_remove(3, &[1, 2], &[&[1], &[3]]), [false, false]);
    }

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
