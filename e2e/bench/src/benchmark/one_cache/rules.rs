//! What rules cost a cached open.

use crate::benchmark::{
    Row, Scale, op,
    stage::{BUCKET, Stage, room},
    table::Unit,
};
use forebay_types::caching::MAX_RULES;
use std::path::Path;

pub(in crate::benchmark) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Row> {
    let what = format!("cached small files with {MAX_RULES} rules, against none");
    say(&what);
    // Only the last one matches.
    let misses = (1..MAX_RULES).map(|n| format!("**/part-{n}/*.tmp:admit=false;"));
    let rules = format!(
        "cache_rules={}**:ttl=7d",
        misses.collect::<Vec<_>>().concat()
    );
    let mut sides = Vec::new();
    for options in [&[][..], &[rules.as_str()]] {
        let mut stage = Stage::new(room(scale, 0, 1))?;
        stage
            .server
            .fill(BUCKET, "small/", scale.files, 0, scale.file_size)?;
        stage.mount_with(room(scale, 0, 1), None, options)?;
        stage.load(Path::new("small"))?;
        let paths = op::paths(&stage.mount_point().join("small"), scale.files);
        op::read_files(&paths, scale.file_size, scale.warm)?;
        sides.push((paths, stage));
    }
    let mut row = Row::ratio("rules", &what, Unit::FilesPerS, 0.97);
    for _ in 0..3 * scale.rounds {
        let rate = |side: usize| op::read_files(&sides[side].0, scale.file_size, scale.warm);
        row.round(rate(0)?, rate(1)?);
    }
    sides
        .into_iter()
        .try_for_each(|(_, stage)| stage.finish())?;
    Ok(row)
}
