//! Hit ratios of the eviction policies, in a tier without disks.

mod optimum;
mod plot;
mod trace;
mod workload;

use comfy_table::CellAlignment;
use forebay_cache::{
    PolicyKind,
    policy::{self, SimulatedTier, replay},
};
use forebay_testkit::report::markdown_table;
use indicatif::ProgressIterator;
use std::path::{Path, PathBuf};
use workload::Workload;

/// A new policy needs a line here.
const POLICIES: [(&str, PolicyKind); 4] = [
    ("STEADY", PolicyKind::Steady),
    ("S3FIFO", PolicyKind::S3Fifo),
    ("LRU", PolicyKind::Lru),
    ("LFU", PolicyKind::Lfu),
];

fn names() -> impl Iterator<Item = &'static str> {
    POLICIES.iter().map(|(name, _)| *name).chain(["optimum"])
}

/// The hit ratios with a cache of so many bytes, in the order of [`names`].
fn ratios(workload: &Workload, capacity: u64) -> Vec<f64> {
    let (warm_up, counted) = workload.requests.split_at(workload.skipped);
    let ratios = POLICIES.iter().map(|(_, kind)| {
        let mut tier = SimulatedTier::new(policy::new(*kind), capacity);
        replay(&mut tier, warm_up);
        replay(&mut tier, counted)
    });
    ratios.chain([optimum::ratio(workload, capacity)]).collect()
}

/// Prints the table, and writes the plot as SVG.
pub fn run(traces: &[PathBuf], plot: &Path) -> anyhow::Result<()> {
    let mut workloads = workload::generated();
    for path in traces {
        workloads.push(trace::read(path)?);
    }
    let mut table = markdown_table(["WORKLOAD", "CACHE"].into_iter().chain(names()));
    let mut panels = Vec::new();
    for workload in workloads.iter().progress() {
        let of = |share: f64| ratios(workload, (workload.bytes() as f64 * share) as u64);
        for share in workload.shares {
            let head = [workload.name.clone(), format!("{:.0} %", 100.0 * share)];
            table.add_row(
                head.into_iter()
                    .chain(of(*share).iter().map(|it| format!("{it:.3}"))),
            );
        }
        let curve = plot::SHARES.map(of);
        panels.push((workload.name.as_str(), curve));
    }
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    println!("{table}");
    plot::draw(plot, &panels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_keeps_its_hit_ratios() {
        let workloads = workload::generated();
        for (name, share, least) in [
            ("shuffled epochs 2 to 5", 0.5, 0.45),
            ("the same with mixed sizes", 0.5, 0.44),
            ("a loop in order", 0.5, 0.45),
            ("two jobs on one dataset", 0.5, 0.55),
            ("two jobs of different speed", 0.5, 0.53),
            ("two jobs on two datasets of one mount", 0.5, 0.46),
            ("Zipf", 0.1, 0.57),
            ("Zipf with changing favourites", 0.35, 0.68),
            ("epochs 2 to 4 of the next Dataset", 0.8, 0.95),
            ("the same within one mount", 0.8, 0.66),
            ("epochs after a scan", 0.2, 0.95),
        ] {
            let workload = workloads.iter().find(|it| it.name == name).unwrap();
            let ratio = ratios(workload, (workload.bytes() as f64 * share) as u64)[0];
            assert!(ratio >= least, "{name}: {ratio}");
        }
    }

    #[test]
    fn steady_is_never_far_below_s3fifo_and_nothing_beats_the_optimum() {
        for workload in workload::generated() {
            for share in workload.shares {
                let ratios = ratios(&workload, (workload.bytes() as f64 * share) as u64);
                let context = format!("{}, {share}: {ratios:?}", workload.name);
                assert!(ratios[0] >= ratios[1] - 0.07, "{context}");
                assert!(
                    ratios.iter().all(|it| it <= &ratios[POLICIES.len()]),
                    "{context}"
                );
            }
        }
    }
}
