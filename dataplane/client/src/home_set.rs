//! The workers among which a reader finds the homes of files: all of them, or those of a zone. Pure.

use crate::{
    WorkerInfo,
    placement::{Candidate, first_homes},
};
use forebay_proto::v1::Zone;
use forebay_types::FileId;
use std::{collections::BTreeMap, sync::Arc};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HomeSet {
    /// The zone to which it is limited.
    zone: Option<String>,
    /// Of each candidate among the workers of the topology.
    positions: Vec<usize>,
    candidates: Vec<Candidate>,
}

fn separate(zone: &Zone) -> Option<&str> {
    zone.is_separate.then_some(&zone.name)
}

impl HomeSet {
    /// For a reader in a zone. If that has no worker, it reads from all.
    pub(crate) fn for_reader(workers: &[Arc<WorkerInfo>], zone: &Zone) -> HomeSet {
        let is_near = |worker: &WorkerInfo| separate(&worker.zone) == separate(zone);
        let is_limited = zone.is_separate && workers.iter().any(|worker| is_near(worker));
        let mut set = HomeSet {
            zone: is_limited.then(|| zone.name.clone()),
            ..HomeSet::default()
        };
        for (position, worker) in workers.iter().enumerate() {
            if !is_limited || is_near(worker) {
                set.add(position, worker);
            }
        }
        set
    }

    /// Those in which a file needs a copy of its own. There is at least one, which may be empty.
    pub(crate) fn all(workers: &[Arc<WorkerInfo>]) -> Vec<HomeSet> {
        let mut sets = BTreeMap::new();
        for (position, worker) in workers.iter().enumerate() {
            let zone = separate(&worker.zone);
            let set = sets.entry(zone).or_insert_with(|| HomeSet {
                zone: zone.map(str::to_owned),
                ..HomeSet::default()
            });
            set.add(position, worker);
        }
        if sets.is_empty() {
            return vec![HomeSet::default()];
        }
        sets.into_values().collect()
    }

    fn add(&mut self, position: usize, worker: &WorkerInfo) {
        self.positions.push(position);
        self.candidates.push(Candidate {
            id: worker.id,
            capacity: worker.capacity,
        });
    }

    /// `None`: it is not limited to a zone.
    pub fn zone(&self) -> Option<&str> {
        self.zone.as_deref()
    }

    pub fn candidates(&self) -> &[Candidate] {
        &self.candidates
    }

    /// The first `count` homes for the extent of `file` at `offset`, as positions among the workers of the topology.
    pub fn first_homes(&self, file: FileId, offset: u64, count: usize) -> Vec<usize> {
        let homes = first_homes(file, offset, &self.candidates, count);
        homes.into_iter().map(|at| self.positions[at]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::WorkerId;

    fn zone(name: &str, is_separate: bool) -> Zone {
        let name = name.to_owned();
        Zone { name, is_separate }
    }

    fn workers(is_separate: bool) -> Vec<Arc<WorkerInfo>> {
        let worker = |(id, name)| WorkerInfo {
            id: WorkerId(id),
            address: "127.0.0.1:1".parse().unwrap(),
            capacity: 1,
            joined_s: 0,
            zone: zone(name, is_separate),
        };
        (0..)
            .zip(["a", "b", "a", ""])
            .map(worker)
            .map(Arc::new)
            .collect()
    }

    #[test]
    fn a_reader_keeps_to_its_zone_if_that_is_separate_and_has_workers() {
        let of = |name, is_separate| {
            HomeSet::for_reader(&workers(is_separate), &zone(name, is_separate)).positions
        };
        assert_eq!(of("a", true), [0, 2]);
        assert_eq!(of("", true), [3]);
        assert_eq!(of("c", true), [0, 1, 2, 3]);
        assert_eq!(of("a", false), [0, 1, 2, 3]);
    }

    #[test]
    fn each_separate_zone_needs_a_copy() {
        let of = |is_separate| {
            let sets = HomeSet::all(&workers(is_separate)).into_iter();
            sets.map(|set| set.positions).collect::<Vec<_>>()
        };
        assert_eq!(of(true), [vec![3], vec![0, 2], vec![1]]);
        assert_eq!(of(false), [[0, 1, 2, 3]]);
    }
}
