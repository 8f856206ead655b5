//! The benchmark: a native directory against the mount of `forebay local` on the same disk.
//!
//! Every figure is taken on both sides in turn, native first, and repeated; what counts is the
//! median of the ratios. The S3 server is a process of its own with its objects in memory, so it
//! shares the processors with what is measured, and nothing else.

mod bare;
mod cached;
mod cold;
mod first_touch;
mod masters;
mod memory;
mod one_cache;
mod op;
mod rclone;
mod rename;
mod scale;
mod stage;
mod table;
mod tls;
mod writing;

pub use cached::Peers;
pub use scale::{Group, Scale};
pub use table::{Outcome, Row};

use std::path::Path;

/// Runs the groups and returns their rows; `say` reports progress.
pub fn run(
    groups: &[Group],
    scale: &Scale,
    peers: &Peers,
    say: &dyn Fn(&str),
) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    let chosen = |group: Group| groups.is_empty() || groups.contains(&group);
    let cached: Vec<Group> = Group::CACHED.into_iter().filter(|g| chosen(*g)).collect();
    if !cached.is_empty() {
        rows.extend(cached::run(&cached, scale, peers, say)?);
    }
    if chosen(Group::FirstRead) || chosen(Group::Amplification) {
        rows.extend(cold::reads(
            chosen(Group::FirstRead),
            chosen(Group::Amplification),
            scale,
            say,
        )?);
    }
    if chosen(Group::FirstTouch) {
        rows.extend(first_touch::run(scale, say)?);
    }
    if chosen(Group::Load) {
        rows.extend(cold::load(scale, say)?);
    }
    if chosen(Group::Memory) {
        rows.extend(memory::run(scale, say)?);
    }
    if chosen(Group::Writing) {
        rows.extend(writing::run(scale, say)?);
    }
    if chosen(Group::Rename) {
        rows.extend(rename::run(scale, say)?);
    }
    if chosen(Group::Masters) {
        rows.extend(masters::run(scale, say)?);
    }
    if chosen(Group::Tls) {
        rows.extend(tls::run(scale, say)?);
    }
    if chosen(Group::Epochs) {
        rows.extend(one_cache::epochs::run(scale, say)?);
    }
    if chosen(Group::Elasticity) {
        rows.extend(one_cache::elasticity::run(scale, say)?);
    }
    if chosen(Group::Broadcast) {
        rows.extend(one_cache::broadcast::run(scale, say)?);
    }
    if chosen(Group::Rules) {
        rows.push(one_cache::rules::run(scale, say)?);
    }
    Ok(rows)
}

/// Prints the rows as a table and writes them to `json`.
pub fn publish(rows: &[Row], scale: &Scale, json: &Path) -> anyhow::Result<()> {
    table::print(rows);
    table::write_json(rows, scale, json)
}
