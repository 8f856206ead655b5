//! The topology of the cluster: mounts and live workers, as last reported by the master.

use crate::{Error, HomeSet, Result, master::Master, placement::Candidate};
use forebay_proto::{convert::mount_from_wire, v1};
use forebay_types::{Address, Code, FileId, FileRef, MountId, ShownMount, WorkerId};
use parking_lot::Mutex;
use prost::Message as _;
use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A topology younger than this is used without asking the master.
const FRESH: Duration = Duration::from_secs(5);
/// A caller for whom the topology seems wrong gets a new one at most this often.
const SETTLE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerInfo {
    pub id: WorkerId,
    /// The gRPC address.
    pub address: Address,
    /// The size of all tiers, in bytes.
    pub capacity: u64,
    /// When it joined, in seconds since the Unix epoch. 0: other workers had cached nothing then.
    pub joined_s: u64,
    pub zone: v1::Zone,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Topology {
    /// The cluster's ID.
    pub cluster: String,
    pub mounts: Vec<(MountId, ShownMount)>,
    /// Live workers, in the master's order. Shared with the previous topology, because most stay
    /// the same.
    pub workers: Vec<Arc<WorkerInfo>>,
    /// What workers enforce. `None` in a cluster without an access policy.
    pub policy: Option<v1::WorkerPolicy>,
    /// For a FUSE host with a certificate: the worker of its node.
    local_worker: Option<WorkerInfo>,
    /// That of this process.
    zone: v1::Zone,
    /// Where this process finds homes.
    near: HomeSet,
    version: Option<v1::TopologyVersion>,
}

impl Topology {
    pub fn new(
        cluster: String,
        mounts: Vec<(MountId, ShownMount)>,
        workers: Vec<WorkerInfo>,
    ) -> Topology {
        let workers = workers.into_iter().map(Arc::new).collect();
        Topology::of(cluster, mounts, workers, v1::Zone::default())
    }

    fn of(
        cluster: String,
        mounts: Vec<(MountId, ShownMount)>,
        workers: Vec<Arc<WorkerInfo>>,
        zone: v1::Zone,
    ) -> Topology {
        Topology {
            near: HomeSet::for_reader(&workers, &zone),
            zone,
            cluster,
            mounts,
            workers,
            policy: None,
            local_worker: None,
            version: None,
        }
    }

    /// The version assigned by the master, if any.
    pub fn version(&self) -> Option<v1::TopologyVersion> {
        self.version
    }

    /// This topology as a process in `zone` sees it.
    #[must_use]
    pub fn seen_from(&self, zone: &v1::Zone) -> Topology {
        Topology {
            near: HomeSet::for_reader(&self.workers, zone),
            zone: zone.clone(),
            ..self.clone()
        }
    }

    /// That of this process.
    pub fn zone(&self) -> &v1::Zone {
        &self.zone
    }

    /// The workers that can be homes for this process.
    pub fn near(&self) -> &HomeSet {
        &self.near
    }

    /// The sets of workers of which each has its own homes.
    pub fn home_sets(&self) -> Vec<HomeSet> {
        HomeSet::all(&self.workers)
    }

    /// Those of [`Topology::near`].
    pub fn candidates(&self) -> &[Candidate] {
        self.near.candidates()
    }

    /// The home workers for the extent of `file` at `offset`, best first.
    pub fn homes(&self, file: FileId, offset: u64) -> Vec<&WorkerInfo> {
        let homes = self.near.first_homes(file, offset, usize::MAX);
        homes.into_iter().map(|at| &*self.workers[at]).collect()
    }

    /// The workers from which a FUSE host may read the extent of `file` at `offset`, best first.
    pub(crate) fn sources(&self, file: &FileRef, offset: u64) -> Vec<&WorkerInfo> {
        if file.is_isolated {
            self.local_worker.iter().collect()
        } else {
            self.homes(file.id, offset)
        }
    }

    /// Applies a response of the master. `None`: nothing has changed.
    fn updated(&self, answer: v1::TopologyResponse) -> Result<Option<Topology>> {
        let bad = |what: String| Error::new(Code::Internal, format!("topology: {what}"));
        if answer.version.is_some() && answer.version == self.version {
            return Ok(None);
        }
        let mounts = answer.mounts.into_iter().map(mount_from_wire);
        let mounts: std::result::Result<Vec<_>, _> = mounts.collect();
        let mounts = mounts.map_err(|status| bad(status.message().to_owned()))?;
        let info = |worker: v1::Worker| {
            Ok(WorkerInfo {
                id: WorkerId(worker.id),
                address: worker.address.parse().map_err(bad)?,
                capacity: worker.capacity,
                joined_s: worker.joined_s,
                zone: worker.zone.unwrap_or_default(),
            })
        };
        let updated_workers = answer
            .workers
            .into_iter()
            .map(|worker| info(worker).map(Arc::new));
        let updated_workers = updated_workers.collect::<Result<Vec<_>>>()?;
        let gone: HashSet<u64> = answer.removed.into_iter().collect();
        let replaced: HashSet<WorkerId> = updated_workers.iter().map(|worker| worker.id).collect();
        let kept = |w: &&Arc<WorkerInfo>| {
            !(answer.whole
                || gone.contains(&w.id.0)
                || answer.parts.contains(&part_of(w.id))
                || replaced.contains(&w.id))
        };
        let kept = self.workers.iter().filter(kept);
        let mut workers: Vec<_> = kept.cloned().chain(updated_workers).collect();
        workers.sort_by_key(|worker| worker.id);
        // If the response has no version, the next request repeats this one.
        let version = answer.version.or(self.version.filter(|_| !answer.whole));
        let zone = answer.zone.unwrap_or_else(|| self.zone.clone());
        let topology = Topology::of(answer.cluster, mounts, workers, zone);
        let topology = Topology {
            policy: answer.policy,
            local_worker: answer.local_worker.map(info).transpose()?,
            version,
            ..topology
        };
        Ok((topology != *self).then_some(topology))
    }
}

/// A table of workers is compared in this many parts.
const PARTS: usize = 256;

/// The part that a worker belongs to. IDs are random, so all parts have about the same size.
pub fn part_of(worker: WorkerId) -> u32 {
    worker.0 as u32 % PARTS as u32
}

/// One digest per part of a table of workers, to find the differences between two tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digests([u64; PARTS]);

impl Default for Digests {
    fn default() -> Digests {
        Digests([0; PARTS])
    }
}

impl Digests {
    pub fn of<'a>(workers: impl IntoIterator<Item = &'a WorkerInfo>) -> Digests {
        let mut digests = Digests::default();
        for worker in workers {
            digests.toggle(worker);
        }
        digests
    }

    /// Adds or removes a worker.
    pub fn toggle(&mut self, worker: &WorkerInfo) {
        let address = xxh3_64_with_seed(worker.address.to_string().as_bytes(), worker.id.0);
        let mut digest = xxh3_64_with_seed(&worker.capacity.to_le_bytes(), address);
        // Clients of the previous release compute the same digest.
        if worker.zone != v1::Zone::default() {
            digest = xxh3_64_with_seed(&worker.zone.encode_to_vec(), digest);
        }
        self.0[part_of(worker.id) as usize] ^= digest;
    }

    pub fn to_wire(&self) -> Vec<u64> {
        self.0.to_vec()
    }

    /// `None` if the number of digests is wrong.
    pub fn from_wire(digests: &[u64]) -> Option<Digests> {
        Some(Digests(digests.try_into().ok()?))
    }

    /// The parts that differ, in ascending order.
    pub fn differing(&self, others: &Digests) -> Vec<u32> {
        let pairs = (0..).zip(self.0.iter().zip(&others.0));
        let differing = pairs.filter(|(_, (own, other))| own != other);
        differing.map(|(part, _)| part).collect()
    }
}

/// A cached topology, refreshed when it is too old. While there is no leader, the last one is used;
/// while a new leader does not know all workers yet, the previous workers stay.
#[derive(Debug)]
pub struct TopologyCache {
    master: Master,
    known: Mutex<Option<(Instant, Arc<Topology>)>>,
    /// Held during a request, so that there is one at a time.
    refreshing: tokio::sync::Mutex<()>,
}

impl TopologyCache {
    pub fn new(master: Master) -> TopologyCache {
        TopologyCache {
            master,
            known: Mutex::new(None),
            refreshing: tokio::sync::Mutex::new(()),
        }
    }

    /// The topology, at most some seconds old. Ready at the first poll if it is cached.
    pub async fn get(&self) -> Result<Arc<Topology>> {
        self.younger_than(FRESH).await
    }

    /// A newer topology, for callers for whom the cached one was wrong.
    pub async fn refresh(&self) -> Result<Arc<Topology>> {
        self.younger_than(SETTLE).await
    }

    /// The version of the cached topology.
    pub fn version(&self) -> Option<v1::TopologyVersion> {
        self.known(Duration::MAX)?.version
    }

    async fn younger_than(&self, limit: Duration) -> Result<Arc<Topology>> {
        if let Some(known) = self.known(limit) {
            return Ok(known);
        }
        let _guard = self.refreshing.lock().await;
        if let Some(known) = self.known(limit) {
            return Ok(known);
        }
        match self.ask().await {
            Ok(topology) => {
                *self.known.lock() = Some((Instant::now(), topology.clone()));
                Ok(topology)
            }
            Err(error) => match self.known(Duration::MAX) {
                Some(old) => {
                    tracing::debug!(%error, "cannot refresh the topology; using the last one");
                    Ok(old)
                }
                None => Err(error),
            },
        }
    }

    fn known(&self, limit: Duration) -> Option<Arc<Topology>> {
        let known = self.known.lock();
        known
            .as_ref()
            .filter(|(at, _)| at.elapsed() < limit)
            .map(|(_, t)| t.clone())
    }

    async fn ask(&self) -> Result<Arc<Topology>> {
        let old = self.known(Duration::MAX).unwrap_or_default();
        let mut asked = v1::TopologyRequest {
            known: old.version,
            digests: Vec::new(),
        };
        let mut answer = self.ask_for(&asked).await?;
        if answer.digests_wanted {
            asked.digests = Digests::of(old.workers.iter().map(|worker| &**worker)).to_wire();
            answer = self.ask_for(&asked).await?;
        }
        if answer.cluster != old.cluster && asked.known.is_some() {
            // The known workers are not among the current ones.
            answer = self.ask_for(&v1::TopologyRequest::default()).await?;
        }
        Ok(old.updated(answer)?.map_or(old, Arc::new))
    }

    async fn ask_for(&self, asked: &v1::TopologyRequest) -> Result<v1::TopologyResponse> {
        let ask = || {
            let mut registry = self.master.registry();
            let asked = asked.clone();
            async move { registry.topology(asked).await }
        };
        Ok(self.master.retrying("topology", ask).await?.into_inner())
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

    fn version(term: u64, number: u64) -> v1::TopologyVersion {
        v1::TopologyVersion { term, number }
    }

    fn topology(workers: &[(u64, u16)], version: Option<v1::TopologyVersion>) -> Topology {
        let workers = workers.iter().map(|(id, port)| worker(*id, *port));
        let topology = Topology::new("c".to_owned(), Vec::new(), workers.collect());
        Topology {
            version,
            ..topology
        }
    }

    fn response(
        workers: &[(u64, u16)],
        version: Option<v1::TopologyVersion>,
    ) -> v1::TopologyResponse {
        let worker = |(id, port): &(u64, u16)| v1::Worker {
            id: *id,
            address: format!("127.0.0.1:{port}"),
            capacity: 1,
            joined_s: 0,
            zone: None,
        };
        v1::TopologyResponse {
            cluster: "c".to_owned(),
            workers: workers.iter().map(worker).collect(),
            version,
            ..v1::TopologyResponse::default()
        }
    }

    #[test]
    fn changes_are_taken_over_and_the_rest_stays() {
        let old = topology(&[(1, 11), (2, 12), (3, 13)], Some(version(7, 1)));
        let answer = v1::TopologyResponse {
            removed: vec![3],
            ..response(&[(2, 22), (4, 14)], Some(version(7, 5)))
        };
        let new = old.updated(answer).unwrap().unwrap();
        let wanted = topology(&[(1, 11), (2, 22), (4, 14)], Some(version(7, 5)));
        assert_eq!(
            (&new.workers, new.version),
            (&wanted.workers, wanted.version)
        );
        assert_eq!(new.candidates().len(), 3);
        assert!(
            new.updated(response(&[], Some(version(7, 5))))
                .unwrap()
                .is_none()
        );
    }

    #[test]
    fn parts_replace_what_was_in_them() {
        let old = topology(&[(1, 11), (2, 12), (257, 13)], Some(version(7, 1)));
        let answer = v1::TopologyResponse {
            parts: vec![1],
            ..response(&[(1, 21)], Some(version(8, 3)))
        };
        let new = old.updated(answer).unwrap().unwrap();
        assert_eq!(new.workers, topology(&[(1, 21), (2, 12)], None).workers);
        let whole = v1::TopologyResponse {
            whole: true,
            ..response(&[(9, 19)], Some(version(8, 4)))
        };
        let new = new.updated(whole).unwrap().unwrap();
        assert_eq!(new.workers, topology(&[(9, 19)], None).workers);
    }

    #[test]
    fn workers_that_a_new_leader_does_not_know_yet_stay() {
        let old = topology(&[(1, 11), (2, 12)], Some(version(7, 1)));
        assert!(old.updated(response(&[], None)).unwrap().is_none());
        // Nothing is cached yet: a few workers are better than none, and all are requested again.
        let whole = v1::TopologyResponse {
            whole: true,
            ..response(&[(2, 12)], None)
        };
        let new = Topology::default().updated(whole).unwrap().unwrap();
        assert_eq!((new.workers.len(), new.version), (1, None));
    }

    #[test]
    fn digests_tell_which_parts_differ() {
        let a = worker(1, 11);
        let b = worker(300, 12);
        let both = Digests::of([&a, &b]);
        assert_eq!(both, Digests::of([&b, &a]));
        assert_eq!(both.differing(&Digests::of([&a])), [part_of(b.id)]);
        let moved = worker(300, 13);
        let grown = WorkerInfo { capacity: 2, ..b };
        assert_eq!(
            Digests::of([&moved]).differing(&Digests::of([&grown])),
            [300 % 256]
        );
        assert_eq!(Digests::from_wire(&both.to_wire()), Some(both));
        assert_eq!(Digests::from_wire(&[1, 2]), None);
    }
}
