//! Restores the data directory of a master from a backup in a directory.

use super::manifest::Manifest;
use crate::recovery::rebuild::Rebuild;
use anyhow::{Context, bail, ensure};
use forebay_config::MasterConfig;
use forebay_service::data_dir::DataDir;
use std::{fs, path::Path};

/// Restores the backup in `dir` into the empty data directory of `config`. The result is the only master of a
/// new quorum, which others can join.
pub fn restore(dir: &Path, config: &MasterConfig) -> anyhow::Result<Manifest> {
    let shown = dir.display();
    let Some(manifest) = Manifest::read(dir)? else {
        bail!("{shown} holds no backup: give the directory of 'forebay backup'");
    };
    for item in &manifest.files {
        let whole = item.is_whole(dir);
        ensure!(
            whole.with_context(|| format!("cannot read {}", item.path(dir).display()))?,
            "{} is missing or damaged: restore another backup",
            item.path(dir).display()
        );
    }
    let data_dir = DataDir::open(&config.data_dir, "master")?;
    let rebuild = Rebuild::start(config, &data_dir)?;
    let restore = || {
        for item in &manifest.files {
            fs::copy(item.path(dir), rebuild.files().join(&item.name))?;
        }
        rebuild.take_backup(&manifest, &manifest.cluster, format!("the backup {shown}"))?;
        rebuild.finish(&data_dir, &manifest.cluster)
    };
    restore()
        .with_context(|| format!("cannot restore {shown} into {}", config.data_dir.display()))?;
    Ok(manifest)
}
