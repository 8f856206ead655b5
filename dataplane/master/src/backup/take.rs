//! Takes a backup of a running cluster.

use super::manifest::{Item, Manifest};
use anyhow::{Context, bail, ensure};
use forebay_client::{Master, call::error_of};
use forebay_proto::v1::{BackupRequest, BackupResponse, backup_response::What};
use futures::{FutureExt as _, future::BoxFuture};
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

#[derive(Clone, Debug)]
pub struct Taken {
    pub manifest: Manifest,
    /// Bytes that were not in an earlier backup in the same directory.
    pub sent: u64,
}

/// Takes a backup into `dir`. Files of an earlier backup there are not sent again, and that backup stays intact
/// until the new one is complete.
pub fn take<'a>(master: &'a Master, dir: &'a Path) -> BoxFuture<'a, anyhow::Result<Taken>> {
    // Compiled here, not again in every program.
    async move {
        ensure!(
            !dir.to_string_lossy().contains("://"),
            "{} is a URI: give a directory of this machine, or set spec.masters.backup of the CacheCluster",
            dir.display()
        );
        let before = Manifest::read(dir)?;
        let (wanted, manifest, mut parts) = begin(master).await?;
        if let Some(before) = before {
            ensure!(
                before.cluster == manifest.cluster,
                "{} holds a backup of cluster {}, this is {}: give another directory",
                dir.display(),
                before.cluster,
                manifest.cluster
            );
            let loss = master.report().await?.loss;
            if !loss.is_empty() {
                keep_aside(&before, dir, &loss)
                    .with_context(|| format!("cannot keep the backup in {} from before the loss", dir.display()))?;
            }
        }
        Manifest::make_dir(dir)?;
        let mut sent = 0;
        for item in &manifest.files {
            if item.is_whole(dir)? {
                continue;
            }
            let file = item.name.clone();
            let requested = wanted.send(BackupRequest { file }).await;
            requested
                .ok()
                .context("the master ended the backup: try again")?;
            receive(item, dir, &mut parts, master).await?;
            sent += item.size;
        }
        manifest.write(dir)?;
        Ok(Taken { manifest, sent })
    }
    .boxed()
}

/// Copies the backup in `dir` to a subdirectory, once for each loss: it may have what the masters now lack.
fn keep_aside(backup: &Manifest, dir: &Path, loss: &str) -> anyhow::Result<()> {
    let aside = dir.join(format!(
        "before-loss-{:08x}",
        crc32c::crc32c(loss.as_bytes())
    ));
    if Manifest::read(&aside)?.is_some() {
        return Ok(());
    }
    Manifest::make_dir(&aside)?;
    for item in backup.files.iter().filter(|item| item.path(dir).exists()) {
        fs::copy(item.path(dir), item.path(&aside))?;
        File::open(item.path(&aside))?.sync_all()?;
    }
    backup.write(&aside)
}

/// The channel for requested files, the manifest, and the data.
type Begun = (
    mpsc::Sender<BackupRequest>,
    Manifest,
    Streaming<BackupResponse>,
);

async fn begin(master: &Master) -> anyhow::Result<Begun> {
    let ask = || {
        let mut admin = master.admin();
        async move {
            let (wanted, asked) = mpsc::channel(1);
            let parts = admin.backup(ReceiverStream::new(asked)).await?;
            let mut parts = parts.into_inner();
            match parts.message().await?.and_then(|message| message.what) {
                Some(What::Manifest(text)) => Ok((wanted, text, parts)),
                _ => Err(Status::unavailable("the backup did not begin")),
            }
        }
    };
    let (wanted, text, parts) = master.retrying("backup", ask).await?;
    let manifest = serde_json::from_slice(&text).context("the master's manifest is unreadable")?;
    Ok((wanted, manifest, parts))
}

async fn receive(
    item: &Item,
    dir: &Path,
    parts: &mut Streaming<BackupResponse>,
    master: &Master,
) -> anyhow::Result<()> {
    let path = item.path(dir);
    let mut draft = path.clone().into_os_string();
    draft.push("~");
    let draft = PathBuf::from(draft);
    let mut file = File::create(&draft)?;
    let mut size = 0;
    while size < item.size {
        let message = parts.message().await;
        let message = message.map_err(|status| error_of(&master.address(), "backup", &status))?;
        let Some(What::Data(piece)) = message.and_then(|message| message.what) else {
            bail!("the master ended the backup: try again");
        };
        file.write_all(&piece)?;
        size += piece.len() as u64;
    }
    file.sync_all()?;
    let arrived = Item::of(&draft, item.name.clone())?;
    ensure!(arrived == *item, "{} arrived damaged: try again", item.name);
    Ok(fs::rename(draft, path)?)
}
