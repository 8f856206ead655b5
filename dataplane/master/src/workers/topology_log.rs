//! The published topology and its latest changes: a client with an earlier version gets only what has changed
//! since. Pure.
//!
//! Version numbers of different leaders cannot be compared, although their content is mostly the same. A client
//! with a version of another leader, or a version that is too old, is asked for digests of the parts of its
//! table, and gets the parts that differ.

use forebay_client::topology::{Digests, WorkerInfo, part_of};
use forebay_proto::{convert::mount_to_wire, v1};
use forebay_types::{MountId, MountSpec, WorkerId};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

/// Changes that are kept. A client that has missed more is asked for its digests.
const MAX_CHANGES: usize = 16_384;

pub(crate) type MountRow = (MountId, Arc<MountSpec>);

#[derive(Debug)]
pub(crate) struct TopologyLog {
    version: v1::TopologyVersion,
    mounts: Vec<MountRow>,
    policy: Option<v1::WorkerPolicy>,
    workers: BTreeMap<WorkerId, WorkerInfo>,
    digests: Digests,
    /// The versions that changed a worker, the oldest first …
    changes: VecDeque<(u64, WorkerId)>,
    /// … complete for versions after this one.
    complete_after: u64,
}

impl TopologyLog {
    /// For a new leader.
    pub(crate) fn new(term: u64) -> TopologyLog {
        TopologyLog {
            version: v1::TopologyVersion { term, number: 0 },
            mounts: Vec::new(),
            policy: None,
            workers: BTreeMap::new(),
            digests: Digests::default(),
            changes: VecDeque::new(),
            complete_after: 0,
        }
    }

    /// The version that everyone should have.
    pub(crate) fn version(&self) -> v1::TopologyVersion {
        self.version
    }

    /// The number of workers.
    pub(crate) fn workers(&self) -> usize {
        self.workers.len()
    }

    /// Replaces the topology. Without a change there is no new version.
    pub(crate) fn publish(&mut self, mounts: Vec<MountRow>, live: Vec<WorkerInfo>) {
        let number = self.version.number + 1;
        let mut changed = Vec::new();
        let live: BTreeMap<WorkerId, WorkerInfo> =
            live.into_iter().map(|info| (info.id, info)).collect();
        for (id, old) in &self.workers {
            if live.get(id) != Some(old) {
                self.digests.toggle(old);
                changed.push(*id);
            }
        }
        for (id, new) in &live {
            let old = self.workers.get(id);
            if old != Some(new) {
                self.digests.toggle(new);
                if old.is_none() {
                    changed.push(*id);
                }
            }
        }
        if changed.is_empty() && mounts == self.mounts {
            return;
        }
        self.version.number = number;
        self.mounts = mounts;
        self.workers = live;
        self.changes
            .extend(changed.into_iter().map(|id| (number, id)));
        while self.changes.len() > MAX_CHANGES {
            if let Some((version, _)) = self.changes.pop_front() {
                self.complete_after = version;
            }
        }
    }

    pub(crate) fn set_policy(&mut self, policy: Option<v1::WorkerPolicy>) {
        if self.policy != policy {
            self.policy = policy;
            self.touch();
        }
    }

    /// Starts a new version, so that clients ask again.
    pub(crate) fn touch(&mut self) {
        self.version.number += 1;
    }

    /// Answers a client. While the leader is `settling`, no worker is reported as removed.
    pub(crate) fn answer(
        &self,
        asked: &v1::TopologyRequest,
        settling: bool,
    ) -> v1::TopologyResponse {
        let version = (!settling).then_some(self.version);
        let answer = v1::TopologyResponse {
            version,
            policy: self.policy.clone(),
            mounts: self
                .mounts
                .iter()
                .map(|(id, m)| mount_to_wire(*id, m))
                .collect(),
            ..v1::TopologyResponse::default()
        };
        let Some(known) = asked.known else {
            return v1::TopologyResponse {
                whole: true,
                workers: self.workers.values().map(to_wire).collect(),
                ..answer
            };
        };
        if settling {
            return answer;
        }
        if known == self.version {
            return v1::TopologyResponse {
                version,
                ..v1::TopologyResponse::default()
            };
        }
        if known.term == self.version.term && known.number >= self.complete_after {
            return self.changes(known.number, answer);
        }
        let theirs = Digests::from_wire(&asked.digests);
        theirs.map_or(
            v1::TopologyResponse {
                digests_wanted: true,
                ..v1::TopologyResponse::default()
            },
            |theirs| self.parts(&theirs, answer),
        )
    }

    fn changes(&self, since: u64, answer: v1::TopologyResponse) -> v1::TopologyResponse {
        let at = self.changes.partition_point(|(number, _)| *number <= since);
        let changed: BTreeSet<WorkerId> = self.changes.range(at..).map(|(_, id)| *id).collect();
        let (mut workers, mut removed) = (Vec::new(), Vec::new());
        for id in changed {
            match self.workers.get(&id) {
                Some(info) => workers.push(to_wire(info)),
                None => removed.push(id.0),
            }
        }
        v1::TopologyResponse {
            workers,
            removed,
            ..answer
        }
    }

    fn parts(&self, theirs: &Digests, answer: v1::TopologyResponse) -> v1::TopologyResponse {
        let parts = self.digests.differing(theirs);
        let differs = |info: &&WorkerInfo| parts.binary_search(&part_of(info.id)).is_ok();
        v1::TopologyResponse {
            workers: self.workers.values().filter(differs).map(to_wire).collect(),
            parts,
            ..answer
        }
    }
}

pub(crate) fn to_wire(info: &WorkerInfo) -> v1::Worker {
    v1::Worker {
        id: info.id.0,
        address: info.address.to_string(),
        capacity: info.capacity,
        joined_s: info.joined_s,
        zone: Some(info.zone.clone()).filter(|zone| *zone != v1::Zone::default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker(id: u64, port: u16) -> WorkerInfo {
        WorkerInfo {
            id: WorkerId(id),
            address: format!("127.0.0.1:{port}").parse().unwrap(),
            capacity: 1,
            joined_s: 0,
            zone: v1::Zone::default(),
        }
    }

    fn log(term: u64, workers: &[(u64, u16)]) -> TopologyLog {
        let mut log = TopologyLog::new(term);
        tell(&mut log, workers);
        log
    }

    fn tell(log: &mut TopologyLog, workers: &[(u64, u16)]) {
        let workers = workers.iter().map(|(id, port)| worker(*id, *port));
        log.publish(Vec::new(), workers.collect());
    }

    fn ask(log: &TopologyLog, known: Option<v1::TopologyVersion>) -> v1::TopologyResponse {
        let asked = v1::TopologyRequest {
            known,
            digests: Vec::new(),
        };
        log.answer(&asked, false)
    }

    fn ids(answer: &v1::TopologyResponse) -> Vec<u64> {
        answer.workers.iter().map(|w| w.id).collect()
    }

    #[test]
    fn a_client_gets_what_changed_since_its_version() {
        let mut log = log(3, &[(1, 11), (2, 12), (3, 13)]);
        let first = log.version();
        let whole = ask(&log, None);
        assert!(whole.whole && ids(&whole) == [1, 2, 3] && whole.version == Some(first));
        tell(&mut log, &[(1, 11), (2, 22), (3, 13)]);
        tell(&mut log, &[(1, 11), (2, 22), (4, 14)]);
        tell(&mut log, &[(1, 11), (2, 22), (4, 14)]);
        assert_eq!(log.version().number, first.number + 2, "the same again");
        let changes = ask(&log, Some(first));
        assert!(!changes.whole && changes.version == Some(log.version()));
        assert_eq!(
            (ids(&changes), &changes.removed[..]),
            (vec![2, 4], &[3][..])
        );
        let none = ask(&log, Some(log.version()));
        assert!(none.workers.is_empty() && none.removed.is_empty() && !none.whole);
    }

    #[test]
    fn a_changed_mount_table_is_a_version() {
        let mut log = log(1, &[(1, 11)]);
        let before = log.version();
        let spec = MountSpec {
            path: "/a".to_owned(),
            uri: "file:///a".to_owned(),
            options: BTreeMap::new(),
            sync: forebay_types::SyncPolicy::Never,
            credentials: None,
        };
        log.publish(vec![(MountId(1), Arc::new(spec))], vec![worker(1, 11)]);
        let news = ask(&log, Some(before));
        assert_eq!((news.mounts.len(), news.workers.len()), (1, 0));
        assert_ne!(log.version(), before);
    }

    #[test]
    fn with_a_version_of_another_leader_only_differing_parts_are_sent() {
        let all: Vec<(u64, u16)> = (0..5_000)
            .map(|id| (id, 1_000 + (id % 999) as u16))
            .collect();
        let (old, mut new) = (log(3, &all), log(4, &all));
        let asked = v1::TopologyRequest {
            known: Some(old.version()),
            digests: Vec::new(),
        };
        assert!(new.answer(&asked, false).digests_wanted);
        let asked = v1::TopologyRequest {
            digests: old.digests.to_wire(),
            ..asked
        };
        let same = new.answer(&asked, false);
        assert!(same.workers.is_empty() && same.parts.is_empty() && !same.whole);
        assert_eq!(same.version, Some(new.version()));
        let left: Vec<_> = all.iter().copied().filter(|(id, _)| *id != 77).collect();
        tell(&mut new, &left);
        let one = new.answer(&asked, false);
        assert_eq!(one.parts, [part_of(WorkerId(77))]);
        assert!(one.workers.len() < 5_000 / 200 && !ids(&one).contains(&77));
    }

    #[test]
    fn the_log_is_bounded_and_clients_too_far_behind_are_asked_for_digests() {
        let mut log = log(1, &[(1, 11)]);
        let first = log.version();
        for round in 0..=MAX_CHANGES as u16 {
            tell(&mut log, &[(1, 20_000 + round)]);
        }
        assert_eq!(log.changes.len(), MAX_CHANGES);
        assert!(ask(&log, Some(first)).digests_wanted);
        let close = v1::TopologyVersion {
            number: log.version().number - 5,
            ..log.version()
        };
        assert_eq!(ids(&ask(&log, Some(close))), [1]);
    }

    #[test]
    fn a_settling_leader_removes_no_worker() {
        let log = log(2, &[(1, 11)]);
        let mut asked = v1::TopologyRequest::default();
        let fresh = log.answer(&asked, true);
        assert!(fresh.whole && ids(&fresh) == [1] && fresh.version.is_none());
        asked.known = Some(v1::TopologyVersion { term: 1, number: 9 });
        let kept = log.answer(&asked, true);
        assert!(!kept.whole && kept.workers.is_empty() && kept.version.is_none());
    }
}
