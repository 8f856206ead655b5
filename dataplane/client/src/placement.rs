//! Chooses the home workers of a file: rendezvous hashing, weighted by capacity. The same ranking, read as a binary
//! tree, is the path of a broadcast (`docs/internals/reading.md`). Pure.
//!
//! Thaler and Ravishankar, "Using name-based mappings to increase hit rates", IEEE/ACM
//! Transactions on Networking 6(1), 1998; weights after Schindelhauer and Schomaker, "Weighted
//! distributed hash tables", SPAA 2005 (score = -weight / ln(hash)).

pub use forebay_types::page::EXTENT_SIZE;
use forebay_types::{FileId, WorkerId};
use xxhash_rust::xxh3::xxh3_64;

/// Larger files reach many workers through the tree. Smaller ones spread over all homes anyway.
pub const BROADCAST_SIZE: u64 = 8 << 20;
/// Ranks at the top that stand in for a root that has failed.
const DEPUTIES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub id: WorkerId,
    /// The weight, in bytes of cache. 0 is chosen only after all others.
    pub capacity: u64,
}

/// Indexes of the candidates for the extent of `file` at `offset`, best first.
pub fn homes(file: FileId, offset: u64, candidates: &[Candidate]) -> Vec<usize> {
    first_homes(file, offset, candidates, usize::MAX)
}

/// The first `count` of them, which costs less.
pub fn first_homes(
    file: FileId,
    offset: u64,
    candidates: &[Candidate],
    count: usize,
) -> Vec<usize> {
    let mut scored: Vec<(f64, WorkerId, usize)> = candidates
        .iter()
        .enumerate()
        .map(|(i, c)| (score(file, offset / EXTENT_SIZE, c), c.id, i))
        .collect();
    let order = |a: &(f64, WorkerId, usize), b: &(f64, WorkerId, usize)| {
        b.0.total_cmp(&a.0).then(a.1.cmp(&b.1))
    };
    if (1..scored.len()).contains(&count) {
        scored.select_nth_unstable_by(count - 1, order);
    }
    scored.truncate(count);
    scored.sort_by(order);
    scored.into_iter().map(|(_, _, i)| i).collect()
}

/// Whether `own` ranks before all `rivals` for the extent of `file` at `offset`. For most files of
/// other workers, a few comparisons are enough.
pub fn is_first(file: FileId, offset: u64, own: &Candidate, rivals: &[Candidate]) -> bool {
    let extent = offset / EXTENT_SIZE;
    let ours = score(file, extent, own);
    rivals.iter().all(|rival| {
        let order = ours.total_cmp(&score(file, extent, rival));
        order.then(rival.id.cmp(&own.id)).is_ge()
    })
}

/// The number of candidates that rank before `own` for the extent of `file` at `offset`.
pub fn rank(file: FileId, offset: u64, own: &Candidate, candidates: &[Candidate]) -> usize {
    let rivals = candidates.chunks(1);
    rivals
        .filter(|rival| !is_first(file, offset, own, rival))
        .count()
}

/// The number of hops from the root of the broadcast tree to a rank.
pub fn depth(rank: usize) -> u32 {
    (rank + 1).ilog2()
}

/// The ranks that a rank asks in a broadcast, each after the one before has failed: its ancestors, and then the first
/// ranks, so that only the best one that is left asks the under store. All are better than itself, so no request goes in
/// a circle.
pub fn relays(rank: usize) -> Vec<usize> {
    let parent = |rank: &usize| Some(rank.checked_sub(1)? / 2);
    let mut relays: Vec<usize> = std::iter::successors(parent(&rank), parent).collect();
    let deputies: Vec<usize> = (0..rank.min(DEPUTIES))
        .filter(|it| !relays.contains(it))
        .collect();
    relays.extend(deputies);
    relays
}

fn score(file: FileId, extent: u64, candidate: &Candidate) -> f64 {
    let mut key = [0u8; 32];
    key[..8].copy_from_slice(&file.ino.0.to_le_bytes());
    key[8..16].copy_from_slice(&file.version.0.to_le_bytes());
    key[16..24].copy_from_slice(&extent.to_le_bytes());
    key[24..].copy_from_slice(&candidate.id.0.to_le_bytes());
    // 53 bits, strictly between 0 and 1.
    let uniform = ((xxh3_64(&key) >> 11) as f64 + 0.5) / (1u64 << 53) as f64;
    -(candidate.capacity as f64) / uniform.ln()
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::{ContentVersion, Ino};

    fn file(ino: u64) -> FileId {
        FileId {
            ino: Ino(ino),
            version: ContentVersion(1),
        }
    }

    #[test]
    fn relays_are_the_ancestors_and_then_the_first_ranks() {
        assert!(relays(0).is_empty());
        assert_eq!(relays(2), [0, 1]);
        assert_eq!(relays(9), [4, 1, 0, 2, 3, 5, 6, 7]);
        assert_eq!([0, 1, 2, 3, 499].map(depth), [0, 1, 1, 2, 8]);
    }

    #[test]
    fn the_rank_is_the_place_among_the_homes() {
        let all = candidates(&[1, 5, 2, 2, 0]);
        for (place, at) in homes(file(7), 0, &all).into_iter().enumerate() {
            assert_eq!(rank(file(7), 0, &all[at], &all), place);
        }
    }

    fn candidates(capacities: &[u64]) -> Vec<Candidate> {
        let id = |i: usize| WorkerId(0x9e37_79b9 * (i as u64 + 1));
        capacities
            .iter()
            .enumerate()
            .map(|(i, c)| Candidate {
                id: id(i),
                capacity: *c,
            })
            .collect()
    }

    #[test]
    fn load_follows_capacity() {
        let workers = candidates(&[100, 100, 200]);
        let mut hits = [0u32; 3];
        for ino in 0..40_000 {
            hits[homes(file(ino), 0, &workers)[0]] += 1;
        }
        for (hit, want) in hits.iter().zip([10_000f64, 10_000., 20_000.]) {
            assert!((f64::from(*hit) - want).abs() < want * 0.05, "{hits:?}");
        }
    }

    #[test]
    fn a_worker_that_leaves_moves_only_its_own_files() {
        let all = candidates(&[1, 1, 1, 1]);
        let fewer = all[..3].to_vec();
        for ino in 0..5_000 {
            let before = homes(file(ino), 0, &all);
            let expected = if before[0] == 3 { before[1] } else { before[0] };
            assert_eq!(expected, homes(file(ino), 0, &fewer)[0]);
        }
    }

    #[test]
    fn extents_of_a_large_file_spread() {
        let workers = candidates(&[1, 1, 1]);
        let firsts: std::collections::BTreeSet<usize> = (0..64)
            .map(|e| homes(file(7), e * EXTENT_SIZE, &workers)[0])
            .collect();
        assert_eq!(firsts.len(), 3);
        assert_eq!(
            homes(file(7), 0, &workers),
            homes(file(7), EXTENT_SIZE - 1, &workers)
        );
    }
}
