//! The rename of a directory with very many files in a bucket.

use super::{
    Row, Scale,
    stage::{BUCKET, Stage},
    table::Unit,
};
use anyhow::ensure;
use std::{
    fs::{self, File},
    time::Instant,
};
use walkdir::WalkDir;

/// Files in each subdirectory.
const FAN: u64 = 1_000;

pub(super) fn run(scale: &Scale, say: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let (files, mut stage) = (scale.directory, Stage::new(0)?);
    for prefix in ["listed/", "unlisted/"] {
        stage.server.fill(BUCKET, prefix, files, FAN, 10)?;
    }
    stage.mount_with(0, None, &["write=through"])?;
    let at = |name: &str| stage.mount_point().join(name);
    let count = |name| {
        WalkDir::new(at(name))
            .into_iter()
            .flatten()
            .filter(|entry| entry.file_type().is_file())
            .count() as u64
    };
    let rename = |from, to| {
        let begun = Instant::now();
        fs::rename(at(from), at(to)).map(|()| begun.elapsed().as_secs_f64() * 1e3)
    };
    say("rename: listing the directory");
    ensure!(
        count("listed") == files,
        "files are missing before the rename"
    );
    // The journal is not busy with the listing any more.
    fs::create_dir(at("other"))?;
    let (begun, listed) = (Instant::now(), rename("listed", "renamed")?);
    say(&format!(
        "rename: returned after {listed:.1} ms; the bucket follows"
    ));
    File::open(at("renamed"))?.sync_all()?;
    let rate = files as f64 / begun.elapsed().as_secs_f64();
    ensure!(
        count("renamed") == files,
        "files are missing after the rename"
    );
    let unlisted = rename("unlisted", "moved")?;
    // An ordinary end would wait for the bucket again.
    drop(stage);
    let what = format!("rename of a directory with {files} files in a bucket: the call");
    Ok(vec![
        Row::bound("rename-call", &what, Unit::Milliseconds, listed, 10.0),
        Row::figure(
            "rename-unlisted",
            "the same if it was never listed",
            Unit::Milliseconds,
            unlisted,
        ),
        Row::figure("rename-rate", "the bucket follows", Unit::ObjectsPerS, rate),
    ])
}
