//! Shuffled epochs, counted at the store.

use super::{Cluster, MIB, fill};
use crate::world::World;
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};

const SIZE: u64 = MIB / 4;

/// The share of the dataset that each of three epochs fetches.
fn fetched(nodes: usize, disk: u64, dataset: u64) -> [f64; 3] {
    let world = World::new();
    let mut objects = fill(&world, "train", dataset / SIZE, SIZE);
    let cluster = Cluster::start(world, nodes, disk, &[]);
    [1, 2, 3].map(|seed| {
        objects.shuffle(&mut StdRng::seed_from_u64(seed));
        cluster.read(&objects) as f64 / dataset as f64
    })
}

#[test]
fn a_dataset_of_twice_the_cache_hits_what_the_cache_holds() {
    let epochs = fetched(1, 64 * MIB, 128 * MIB);
    assert!(epochs[0] <= 1.02, "wrong guesses: {epochs:?}");
    assert!(epochs[1].max(epochs[2]) <= 0.62, "{epochs:?}");
}

#[test]
fn a_dataset_that_fits_into_all_nodes_is_fetched_once() {
    let epochs = fetched(4, 48 * MIB, 128 * MIB);
    assert!(epochs[1].max(epochs[2]) <= 0.05, "{epochs:?}");
}
