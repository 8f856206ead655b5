//! Belady's rule: evict what is needed last. With files of different sizes, it may keep a part of one, which makes the
//! result a bound for every real policy. It fills the whole tier, while those stop at the watermarks.

use super::workload::Workload;
use std::collections::{BTreeMap, HashMap};

pub(super) fn ratio(workload: &Workload, capacity: u64) -> f64 {
    let requests = &workload.requests;
    let mut later = HashMap::new();
    let backwards = requests.iter().enumerate().rev();
    let next_uses: Vec<_> = backwards.map(|(at, it)| later.insert(it.id, at)).collect();
    // Cached bytes by the position of their next use.
    let mut cached: BTreeMap<usize, u64> = BTreeMap::new();
    let (mut used, mut hit, mut all) = (0, 0, 0);
    for (at, (request, next)) in requests.iter().zip(next_uses.into_iter().rev()).enumerate() {
        let (had, size) = (cached.remove(&at).unwrap_or(0), request.entry.weight);
        used -= had;
        if at >= workload.skipped {
            (hit, all) = (hit + had, all + size);
        }
        if let Some(next) = next {
            cached.insert(next, size);
            used += size;
        }
        while used > capacity
            && let Some((next, bytes)) = cached.pop_last()
        {
            let dropped = bytes.min(used - capacity);
            used -= dropped;
            if dropped < bytes {
                cached.insert(next, bytes - dropped);
            }
        }
    }
    hit as f64 / all.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policies::workload::request;

    #[test]
    fn a_loop_hits_the_share_that_fits() {
        let workload = Workload {
            name: String::new(),
            requests: (0..12).map(|n| request(1, n % 4, 10)).collect(),
            skipped: 4,
            shares: &[],
        };
        let ratios = [0, 20, 40].map(|capacity| ratio(&workload, capacity).to_string());
        assert_eq!(ratios, ["0", "0.5", "1"]);
    }
}
