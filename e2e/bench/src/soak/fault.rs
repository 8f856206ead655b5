//! What goes wrong, where, when and for how long. Pure.

use super::{
    history::Time,
    place::{CLUSTERS, DATASETS, Dataset, MASTERS, NODES, Volume},
};
use clap::ValueEnum;
use rand::{RngExt, rngs::SmallRng, seq::SliceRandom};
use serde::Serialize;
use std::{fmt, time::Duration};

/// What goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// SIGKILL of a master, which is started again.
    KillMaster,
    /// SIGSTOP of a master.
    StopMaster,
    /// SIGKILL of all masters of a cluster at once.
    KillMasters,
    /// SIGKILL of a master, which goes on with a clock that is an hour ahead.
    ClockAhead,
    /// SIGKILL of a master, which goes on with a clock that is an hour behind.
    ClockBehind,
    /// SIGTERM of a worker, which is started again.
    RestartWorker,
    /// SIGKILL of a worker.
    KillWorker,
    /// SIGSTOP of a worker.
    StopWorker,
    /// The disk of a worker is full.
    FillDisk,
    /// SIGTERM of the FUSE host of a node, which is started again.
    RestartHost,
    /// SIGKILL of the FUSE host of a node.
    KillHost,
    /// A store answers 404.
    StoreNotFound,
    /// A store answers 403.
    StoreDenied,
    /// A store answers 503.
    StoreBusy,
    /// A store answers 200 and something that is no answer.
    StoreGarbage,
    /// A store does not answer.
    StoreHangs,
    /// A store breaks connections off in the middle of a body.
    StoreCuts,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 17] = [
        Kind::KillMaster,
        Kind::StopMaster,
        Kind::KillMasters,
        Kind::ClockAhead,
        Kind::ClockBehind,
        Kind::RestartWorker,
        Kind::KillWorker,
        Kind::StopWorker,
        Kind::FillDisk,
        Kind::RestartHost,
        Kind::KillHost,
        Kind::StoreNotFound,
        Kind::StoreDenied,
        Kind::StoreBusy,
        Kind::StoreGarbage,
        Kind::StoreHangs,
        Kind::StoreCuts,
    ];

    /// For people.
    pub fn name(self) -> &'static str {
        match self {
            Kind::KillMaster => "kill master",
            Kind::StopMaster => "stop master",
            Kind::KillMasters => "kill all masters",
            Kind::ClockAhead => "clock ahead: master",
            Kind::ClockBehind => "clock behind: master",
            Kind::RestartWorker => "restart worker",
            Kind::KillWorker => "kill worker",
            Kind::StopWorker => "stop worker",
            Kind::FillDisk => "fill disk",
            Kind::RestartHost => "restart FUSE host",
            Kind::KillHost => "kill FUSE host",
            Kind::StoreNotFound => "store answers 404",
            Kind::StoreDenied => "store answers 403",
            Kind::StoreBusy => "store answers 503",
            Kind::StoreGarbage => "store answers garbage",
            Kind::StoreHangs => "store hangs",
            Kind::StoreCuts => "store breaks off",
        }
    }

    /// Seconds that it lasts: at least and at most.
    fn length(self) -> (f64, f64) {
        match self {
            // Whoever replaces a FUSE host does so at once.
            Kind::RestartHost | Kind::KillHost => (0.0, 1.0),
            Kind::RestartWorker | Kind::KillWorker => (0.0, 5.0),
            // Beyond the time that a request may take.
            Kind::StoreHangs | Kind::StopWorker => (8.0, 25.0),
            // Until such a master has led for a while.
            Kind::ClockAhead | Kind::ClockBehind => (8.0, 20.0),
            _ => (2.0, 10.0),
        }
    }

    fn place(self, rng: &mut SmallRng) -> Place {
        let cluster = rng.random_range(0..CLUSTERS);
        let node = rng.random_range(0..NODES);
        match self {
            Kind::KillMaster | Kind::StopMaster | Kind::ClockAhead | Kind::ClockBehind => {
                let number = rng.random_range(0..MASTERS[cluster]);
                Place::Master { cluster, number }
            }
            Kind::KillMasters => Place::Masters { cluster },
            Kind::RestartWorker | Kind::KillWorker | Kind::StopWorker | Kind::FillDisk => {
                Place::Worker { cluster, node }
            }
            Kind::RestartHost | Kind::KillHost => Place::Host { node },
            _ => Place::Store(Dataset {
                cluster,
                number: rng.random_range(0..DATASETS),
            }),
        }
    }
}

/// Where something goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Master { cluster: usize, number: usize },
    Masters { cluster: usize },
    Worker { cluster: usize, node: usize },
    Host { node: usize },
    Store(Dataset),
}

impl Place {
    /// Whether two faults would be about the same processes.
    pub(super) fn overlaps(self, other: Place) -> bool {
        let masters = |place| match place {
            Place::Master { cluster, .. } | Place::Masters { cluster } => Some(cluster),
            _ => None,
        };
        self == other || masters(self).is_some() && masters(self) == masters(other)
    }
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    pub(super) place: Place,
}

impl Fault {
    /// Whether a volume may be slower while it lasts.
    pub(super) fn touches(self, volume: Volume) -> bool {
        match self.place {
            Place::Master { cluster, .. }
            | Place::Masters { cluster }
            // Each worker is the home of some pages for all nodes.
            | Place::Worker { cluster, .. } => cluster == volume.dataset.cluster,
            Place::Host { node } => node == volume.node,
            Place::Store(dataset) => dataset == volume.dataset,
        }
    }

    /// Whether what a dataset shows may be older than its sync interval while it lasts.
    pub(super) fn hides_changes(self, dataset: Dataset) -> bool {
        match self.place {
            Place::Master { cluster, .. } | Place::Masters { cluster } => {
                cluster == dataset.cluster
            }
            Place::Store(other) => other == dataset,
            Place::Worker { .. } | Place::Host { .. } => false,
        }
    }

    /// Whether readers of a dataset may see errors while it lasts: what the cache lacks, only the store has.
    pub(super) fn allows_errors(self, dataset: Dataset) -> bool {
        self.place == Place::Store(dataset)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.kind.name();
        let letter = |cluster: usize| ["a", "b"][cluster];
        match self.place {
            Place::Master { cluster, number } => {
                write!(f, "{name} {number} of cluster {}", letter(cluster))
            }
            Place::Masters { cluster } => write!(f, "{name} of cluster {}", letter(cluster)),
            Place::Worker { cluster, node } => {
                write!(f, "{name} of cluster {} on node {node}", letter(cluster))
            }
            Place::Host { node } => write!(f, "{name} of node {node}"),
            Place::Store(dataset) => write!(f, "{name}: {}", dataset.name()),
        }
    }
}

/// A fault of a schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Planned {
    pub(super) fault: Fault,
    pub(super) from: Time,
    pub(super) until: Time,
}

/// Between the starts of two faults, in seconds: at least and at most.
const DISTANCE: (f64, f64) = (1.5, 7.5);
/// Until something else may happen to the same processes.
const RECOVERY: Duration = Duration::from_secs(3);

/// Faults within `window`: every kind once, then any. They may overlap, but not at the same processes.
pub(super) fn schedule(window: (Time, Time), kinds: &[Kind], rng: &mut SmallRng) -> Vec<Planned> {
    let mut all: Vec<Planned> = Vec::new();
    let mut round = Vec::new();
    let mut from = window.0;
    loop {
        if round.is_empty() {
            round.extend_from_slice(kinds);
            round.shuffle(rng);
        }
        let Some(kind) = round.pop() else { break };
        let (least, most) = kind.length();
        let until = from + Duration::from_secs_f64(rng.random_range(least..=most));
        if until > window.1 {
            break;
        }
        let place = kind.place(rng);
        let free =
            |other: &Planned| other.until + RECOVERY < from || !other.fault.place.overlaps(place);
        if all.iter().all(free) {
            let fault = Fault { kind, place };
            all.push(Planned { fault, from, until });
        } else {
            round.insert(0, kind);
        }
        from += Duration::from_secs_f64(rng.random_range(DISTANCE.0..=DISTANCE.1));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use std::collections::BTreeSet;

    fn drawn(seed: u64, seconds: u64) -> Vec<Planned> {
        let window = (Time::from_secs(10), Time::from_secs(seconds));
        schedule(window, &Kind::ALL, &mut SmallRng::seed_from_u64(seed))
    }

    #[test]
    fn a_seed_draws_the_same_again_and_every_kind() {
        assert_eq!(drawn(1, 600), drawn(1, 600));
        assert_ne!(drawn(1, 600), drawn(2, 600));
        let kinds: BTreeSet<Kind> = drawn(3, 600).iter().map(|p| p.fault.kind).collect();
        assert_eq!(kinds.len(), Kind::ALL.len());
        assert!(drawn(4, 600).iter().all(|p| p.until <= Time::from_mins(10)));
    }

    #[test]
    fn no_process_has_two_faults_at_a_time() {
        let all = drawn(5, 3_600);
        assert!(all.len() > 500);
        for (n, one) in all.iter().enumerate() {
            for other in &all[n + 1..] {
                let apart = one.until < other.from;
                assert!(apart || !one.fault.place.overlaps(other.fault.place));
            }
        }
    }
}
