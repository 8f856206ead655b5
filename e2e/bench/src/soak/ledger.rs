//! Programs that write through volumes, and the comparison of their ledgers with the stores.
//!
//! They are processes of their own: this one could not start a FUSE host while it has files open for writing.

use super::{
    place::Volume,
    scene::{Promise, Scene},
    stage::Stage,
    tally::errno_name,
};
use anyhow::{Context as _, ensure};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

/// The directory of each bucket that is written through volumes.
pub(super) const WRITTEN: &str = "written";

/// What the programs did.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Written {
    /// Files that the store has as they were acknowledged, and their bytes.
    pub(super) files: u64,
    pub(super) bytes: u64,
    /// Files that are not compared, by the errno of the call that failed.
    pub(super) failed: BTreeMap<String, u64>,
    /// Files that are in the store although they were removed, which a lost worker can cause.
    pub(super) reappeared: u64,
    /// Contents that were stored beside their file, which has the same cause.
    pub(super) conflicts: u64,
}

pub(super) struct Ledger {
    volume: Volume,
    program: Child,
    file: PathBuf,
}

impl Ledger {
    pub(super) fn start(
        dir: &Path,
        stage: &Stage,
        volume: Volume,
        seed: u64,
    ) -> anyhow::Result<Ledger> {
        let file = dir.join(format!("ledger-{}-{}", volume.dataset, volume.node));
        let program = Command::new("python3")
            .args(["-c", include_str!("ledger.py")])
            .arg(
                stage
                    .writable_mount_point(volume)
                    .join(volume.node.to_string()),
            )
            .arg(seed.to_string())
            .stdin(Stdio::piped())
            .stdout(File::create(&file)?)
            .spawn()
            .context("cannot start python3")?;
        Ok(Ledger {
            volume,
            program,
            file,
        })
    }

    /// Ends the program.
    pub(super) fn close(&mut self) -> anyhow::Result<()> {
        ensure!(
            self.program.wait()?.success(),
            "the program in {} failed",
            self.volume
        );
        Ok(())
    }

    pub(super) fn compare(
        &self,
        scene: &Scene,
        stage: &Stage,
        total: &mut Written,
    ) -> anyhow::Result<()> {
        let (volume, before) = (self.volume, total.files);
        let complain = |what: String| {
            scene.complain(
                Promise::Acknowledged,
                &(scene.now()..=scene.now()),
                &format!("{volume}: {what}"),
            );
        };
        if let Err(error) = stage.await_uploads(volume) {
            complain(format!("{error:#}"));
        }
        for line in fs::read_to_string(&self.file)?.lines() {
            let bad = || format!("bad line in a ledger: {line}");
            let (name, runs) = match line.split_once(' ').with_context(bad)? {
                ("failed", errno) => {
                    *total.failed.entry(errno_name(errno.parse()?)).or_default() += 1;
                    continue;
                }
                ("wrong", what) => {
                    complain(what.to_owned());
                    continue;
                }
                file => file,
            };
            let stored = stage
                .store(volume.dataset)
                .get(&format!("{WRITTEN}/{}/{name}", volume.node));
            if runs == "-" {
                total.reappeared += u64::from(stored.is_some());
                continue;
            }
            let content = expand(runs).with_context(bad)?;
            if stored.as_ref() == Some(&content) {
                total.files += 1;
                total.bytes += content.len() as u64;
            } else {
                let stored = stored.map_or("nothing".to_owned(), |bytes| {
                    format!("{} other bytes", bytes.len())
                });
                complain(format!(
                    "{name} had {} bytes, and the store has {stored}",
                    content.len()
                ));
            }
        }
        let store = stage.store(volume.dataset);
        total.conflicts += store.conflicts(format!("{WRITTEN}/{}/", volume.node))?;
        ensure!(total.files > before, "nothing was written to {volume}");
        Ok(())
    }
}

fn expand(runs: &str) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    for run in runs.split(' ') {
        let (number, count) = run.split_once(':')?;
        content.extend(
            number
                .parse::<u64>()
                .ok()?
                .to_be_bytes()
                .repeat(count.parse().ok()?),
        );
    }
    Some(content)
}
