//! What comes from the store again when a worker leaves or joins.

use super::Site;
use crate::benchmark::{Row, Scale, table::Unit};
use anyhow::Context;
use forebay_testkit::cache_nodes::Hardware;

pub(in crate::benchmark) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for files in [scale.files / 5, 2 * scale.files] {
        for (name, change) in [("drain", drain as fn(&mut Site) -> _), ("join", join)] {
            let what = format!("fetched again after a {name}: {files} files, four workers");
            say(&what);
            let mut site = Site::start(&[(files, scale.file_size)], 0.25)?;
            site.cache.command("fs", &["load", "/"])?.output()?;
            let loaded = site.stage.server.stats()?.bytes;
            change(&mut site)?;
            site.read()?;
            let fetched = site.fetched_since(loaded)?;
            rows.push(Row::bound(name, &what, Unit::Percent, fetched, 1.0));
        }
    }
    Ok(rows)
}

fn drain(site: &mut Site) -> anyhow::Result<()> {
    let mut node = site.cache.nodes.pop().context("no node")?;
    site.cache.command("drain", &[&node.address])?.output()?;
    node.worker.terminate()?;
    site.cache.settle()
}

fn join(site: &mut Site) -> anyhow::Result<()> {
    site.cache.await_usage()?;
    site.cache.join(1, &Hardware::disk(site.bytes))
}
