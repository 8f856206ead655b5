//! Asks the other masters whether they run, and how full their disks are.

use crate::raft::{node_id, proposer::Proposer, transport::Peers};
use futures::future::join_all;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);
/// A master is missing after so many questions in a row without an answer.
const MISSES: u32 = 2;

/// The unanswered questions since the last answer, by node.
#[derive(Default)]
pub(crate) struct OtherMasters(Mutex<BTreeMap<u64, u32>>);

impl OtherMasters {
    /// Never ends.
    pub(crate) async fn watch(self: Arc<Self>, proposer: Arc<Proposer>, peers: Arc<Peers>) {
        loop {
            let leader = proposer.raft().status().leader;
            let members = proposer.raft().members();
            let others = members.iter().filter(|member| member.id != leader);
            let answers = join_all(others.map(async |it| (it.id, peers.hello(it.id).await))).await;
            let disks = answers.iter().filter_map(|(node, answer)| {
                Some((node_id::master_of(*node), answer.as_ref()?.disk_percent))
            });
            proposer.disk().set_others(disks.collect());
            self.count(answers.iter().filter(|it| it.1.is_none()).map(|it| it.0));
            sleep(INTERVAL).await;
        }
    }

    fn count(&self, silent: impl Iterator<Item = u64>) {
        let mut misses = self.0.lock();
        *misses = silent
            .map(|node| (node, misses.get(&node).map_or(1, |it| it.saturating_add(1))))
            .collect();
    }

    pub(super) fn is_missing(&self, node: u64) -> bool {
        self.0
            .lock()
            .get(&node)
            .is_some_and(|misses| *misses >= MISSES)
    }
}
