//! Decides which sources a fetch asks, and in which order. Pure.

use forebay_client::{
    WorkerInfo,
    placement::{depth, relays},
};
use forebay_types::{Address, WorkerId};
use std::{collections::VecDeque, time::Duration};

/// Home workers tried before the under store.
const MAX_HOMES: usize = 2;
/// For this many seconds after it has joined, a worker asks the former homes of its files.
const NEW_FOR_S: u64 = 24 * 3600;
/// Former homes that are asked although they are new themselves.
const MAX_NEW_HOMES: usize = 2;
/// Depths of the broadcast tree with permits of their own: enough for 8,191 workers.
pub(super) const RELAY_LANES: u32 = 12;
/// A request that has taken more hops goes in a circle, because workers disagree about capacities.
const MAX_HOPS: u32 = 32;
/// A worker that sends nothing for this long has failed for this request.
const SILENCE: Duration = Duration::from_secs(5);

/// Which sources a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Home workers, then the under store.
    Peers,
    /// The ancestors in the broadcast tree, after the request has taken `hops`.
    Tree { hops: u32 },
    /// Former homes and the under store, because another worker asks this one as the file's home.
    Origin,
    /// Only the under store.
    Store,
    /// Only what this worker has cached.
    Holder(WorkerId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Peer(WorkerId, Address, Ask),
    Origin,
}

/// What another worker is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ask {
    /// To get the bytes from the under store if it must.
    Home,
    /// To get them from its own ancestors if it must. The depths are those of this worker and that one.
    Relay { own: u32, depth: u32, hops: u32 },
    /// Only what it has.
    Cached,
    /// The content of a scratch file, which has no other source.
    Scratch,
}

/// Requests that share permits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Origin,
    Cached,
    Home,
    /// By the depth of this worker, from 1 on.
    Relay(u32),
}

impl Lane {
    pub(super) fn index(self) -> usize {
        match self {
            Lane::Origin => 0,
            Lane::Cached => 1,
            Lane::Home => 2,
            Lane::Relay(depth) => 2 + depth as usize,
        }
    }
}

impl Step {
    pub(super) fn peer(worker: &WorkerInfo, ask: Ask) -> Step {
        Step::Peer(worker.id, worker.address.clone(), ask)
    }

    pub(super) fn lane(&self) -> Lane {
        match self {
            Step::Origin => Lane::Origin,
            Step::Peer(.., Ask::Cached) => Lane::Cached,
            Step::Peer(.., Ask::Home | Ask::Scratch) => Lane::Home,
            Step::Peer(.., Ask::Relay { own, .. }) => Lane::Relay((*own).clamp(1, RELAY_LANES)),
        }
    }
}

impl Ask {
    /// How long the worker may send nothing. Deeper ones wait longer, so that only the children of a worker that hangs
    /// look for another parent, and not all its descendants.
    pub(super) fn patience(self) -> Duration {
        match self {
            Ask::Relay { depth, .. } => SILENCE * (depth + 1),
            _ => SILENCE,
        }
    }
}

/// Whether others may still have cached the files of which a worker is the home.
pub(super) fn is_new(worker: &WorkerInfo, now_s: u64) -> bool {
    worker.joined_s > 0 && now_s.saturating_sub(worker.joined_s) < NEW_FOR_S
}

/// The steps of worker `own`, for an extent with these homes.
pub(super) fn route(
    ranked: &[&WorkerInfo],
    own: WorkerId,
    reach: Reach,
    now_s: u64,
) -> VecDeque<Step> {
    let rank = ranked.iter().position(|worker| worker.id == own);
    let rank = rank.unwrap_or(ranked.len());
    let mut steps: VecDeque<Step> = match reach {
        Reach::Peers => {
            let homes = ranked.iter().take(rank.min(MAX_HOMES));
            homes.map(|home| Step::peer(home, Ask::Home)).collect()
        }
        Reach::Tree { hops } if hops < MAX_HOPS => {
            let (own, hops) = (depth(rank), hops + 1);
            let step = |relay| {
                let depth = depth(relay);
                Step::peer(ranked[relay], Ask::Relay { own, depth, hops })
            };
            relays(rank).into_iter().map(step).collect()
        }
        _ => VecDeque::new(),
    };
    let former = former_homes(&ranked[rank..], now_s);
    steps.extend(former.map(|home| Step::peer(home, Ask::Cached)));
    steps.push_back(Step::Origin);
    steps
}

/// Those that were the home before the first of `ranked` joined: each is older than all that rank before it.
fn former_homes<'a>(ranked: &[&'a WorkerInfo], now_s: u64) -> impl Iterator<Item = &'a WorkerInfo> {
    let mut homes: Vec<&WorkerInfo> = Vec::new();
    for worker in ranked {
        match homes.last() {
            Some(last) if !is_new(last, now_s) => break,
            Some(last) if worker.joined_s >= last.joined_s => {}
            _ => homes.push(worker),
        }
    }
    // The oldest ones have had the most time to fill their caches.
    let skipped = homes.len().saturating_sub(MAX_NEW_HOMES + 1).max(1);
    homes.into_iter().skip(skipped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000_000;

    /// The ranks that `own` asks, with a `?` for those asked only for what they have. The workers joined so long ago.
    fn asked(ages: &[u64], own: u64, reach: Reach) -> String {
        let worker = |(rank, age): (u64, &u64)| WorkerInfo {
            id: WorkerId(rank),
            address: "127.0.0.1:1".parse().unwrap(),
            capacity: 1,
            joined_s: NOW - age,
            zone: forebay_proto::v1::Zone::default(),
        };
        let workers: Vec<_> = (0..).zip(ages).map(worker).collect();
        let steps = route(
            &workers.iter().collect::<Vec<_>>(),
            WorkerId(own),
            reach,
            NOW,
        );
        let word = |step| match step {
            Step::Peer(id, _, Ask::Cached) => format!("{}?", id.0),
            Step::Peer(id, ..) => id.0.to_string(),
            Step::Origin => "store".to_owned(),
        };
        steps.into_iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn readers_ask_better_homes_and_relays_their_ancestors() {
        let founders = [NOW; 6];
        assert_eq!(asked(&founders, 0, Reach::Peers), "store");
        assert_eq!(asked(&founders, 1, Reach::Peers), "0 store");
        assert_eq!(asked(&founders, 99, Reach::Peers), "0 1 store");
        assert_eq!(asked(&founders, 3, Reach::Origin), "store");
        assert_eq!(
            asked(&founders, 5, Reach::Tree { hops: 0 }),
            "2 0 1 3 4 store"
        );
        assert_eq!(asked(&founders, 5, Reach::Tree { hops: MAX_HOPS }), "store");
    }

    #[test]
    fn a_new_home_asks_those_that_were_the_home_before() {
        assert_eq!(asked(&[60, NOW, NOW], 0, Reach::Origin), "1? store");
        assert_eq!(
            asked(&[60, 5, 60, 900, NOW, NOW], 0, Reach::Peers),
            "3? 4? store"
        );
        assert_eq!(
            asked(&[1, 2, 3, 4, 5, NOW], 0, Reach::Origin),
            "3? 4? 5? store"
        );
        assert_eq!(asked(&[NEW_FOR_S, NOW], 0, Reach::Origin), "store");
    }
}
