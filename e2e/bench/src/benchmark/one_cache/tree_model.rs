//! A broadcast to more workers than a machine can run, with the real ranking and the real choice of parents.
//!
//! In one tick, the store and each worker send one page, and each worker receives one. A worker fetches the pages in order
//! and asks for a window of them at a time, so the root fetches no more than that beyond what a child has. The children of
//! a killed worker notice it at once, as they do when its connections are reset.

use forebay_client::placement::{Candidate, homes, relays};
use forebay_types::{ContentVersion, FileId, Ino, PAGE_SIZE, WorkerId, page::EXTENT_SIZE};
use rand::{RngExt, SeedableRng, rngs::StdRng};

pub(super) const EXTENTS: usize = 5;
const EXTENT_PAGES: usize = (EXTENT_SIZE / PAGE_SIZE) as usize;
const PAGES: usize = EXTENTS * EXTENT_PAGES;
const WINDOW: usize = 64;

#[derive(Debug)]
pub(super) struct Outcome {
    /// The time until the last survivor has the file, in transfers of it.
    pub(super) transfers: f64,
    /// How often the store has sent it.
    pub(super) sent: f64,
}

#[derive(Clone, Copy)]
struct Worker {
    pages: usize,
    dies_at: usize,
    /// The tick of its last page: a sender serves those first that have waited longest.
    served_at: usize,
}

/// For each worker, the workers that it asks for an extent.
fn parents(extent: usize, candidates: &[Candidate]) -> Vec<Vec<usize>> {
    let file = FileId {
        ino: Ino(2),
        version: ContentVersion(1),
    };
    let ranked = homes(file, extent as u64 * EXTENT_SIZE, candidates);
    let mut parents = vec![Vec::new(); ranked.len()];
    for (rank, &worker) in ranked.iter().enumerate() {
        parents[worker] = relays(rank).into_iter().map(|it| ranked[it]).collect();
    }
    parents
}

/// The first of the `killed` workers is a root at work, and the others die at random.
pub(super) fn simulate(count: usize, killed: usize) -> Outcome {
    let mut random = StdRng::seed_from_u64(1);
    let candidate = |_| Candidate {
        id: WorkerId(random.random()),
        capacity: 1,
    };
    let candidates: Vec<_> = (0..count).map(candidate).collect();
    let trees: Vec<_> = (0..EXTENTS).map(|it| parents(it, &candidates)).collect();
    let worker = Worker {
        pages: 0,
        dies_at: usize::MAX,
        served_at: 0,
    };
    let mut workers = vec![worker; count];
    let (roots, others): (Vec<_>, Vec<_>) = (0..count).partition(|it| trees[0][*it].is_empty());
    for (n, victim) in roots.into_iter().chain(others).take(killed).enumerate() {
        workers[victim].dies_at =
            random.random_range(1..if n == 0 { EXTENT_PAGES } else { 2 * PAGES });
    }
    let mut tick = 0;
    let mut sent = 0;
    while workers
        .iter()
        .any(|it| it.pages < PAGES && it.dies_at > tick)
    {
        tick += 1;
        let receivers = receivers(&workers, &trees, tick);
        sent += usize::from(receivers[count].is_some());
        for receiver in receivers.into_iter().flatten() {
            workers[receiver].pages += 1;
            workers[receiver].served_at = tick;
        }
    }
    Outcome {
        transfers: tick as f64 / PAGES as f64,
        sent: sent as f64 / PAGES as f64,
    }
}

/// Who gets a page from each worker in this tick, and last from the store.
fn receivers(workers: &[Worker], trees: &[Vec<Vec<usize>>], tick: usize) -> Vec<Option<usize>> {
    let store = workers.len();
    let is_alive = |it: &usize| workers[*it].dies_at > tick;
    let source =
        |worker: usize, extent: usize| trees[extent][worker].iter().copied().find(is_alive);
    let mut receivers = vec![None; store + 1];
    for (index, worker) in workers.iter().enumerate() {
        if worker.pages == PAGES || !is_alive(&index) {
            continue;
        }
        let extent = worker.pages / EXTENT_PAGES;
        let sender = source(index, extent);
        let is_ready = sender.map_or_else(
            || {
                let children =
                    (0..store).filter(|it| is_alive(it) && source(*it, extent) == Some(index));
                let ahead = children.map(|child| workers[child].pages).max();
                ahead.is_none_or(|pages| worker.pages < pages + WINDOW)
            },
            |parent| workers[parent].pages > worker.pages,
        );
        let chosen = &mut receivers[sender.unwrap_or(store)];
        if is_ready && chosen.is_none_or(|other: usize| workers[other].served_at > worker.served_at)
        {
            *chosen = Some(index);
        }
    }
    receivers
}

#[cfg(test)]
mod tests {
    use super::simulate;

    #[test]
    fn a_lone_worker_takes_one_transfer_and_a_tree_two() {
        let lone = simulate(1, 0);
        let tree = simulate(31, 0);
        assert_eq!((lone.transfers, lone.sent, tree.sent), (1.0, 1.0, 1.0));
        assert!((1.5..2.1).contains(&tree.transfers), "{tree:?}");
    }

    #[test]
    fn deaths_cost_the_store_little() {
        let outcome = simulate(100, 5);
        assert!(
            outcome.transfers < 3.0 && outcome.sent < 1.05,
            "{outcome:?}"
        );
    }
}
