//! Only one FUSE host serves the volumes of a node. The next one waits for its end, and declines if it could not serve them.

use super::handover::{DEVICE_PREFIX, Handover};
use crate::keeper::KeeperClient;
use anyhow::{Context as _, bail};
use forebay_client::{Master, Session};
use forebay_config::NodeConfig;
use forebay_rpc::Dialer;
use forebay_types::{Addresses, Code};
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io,
    time::Duration,
};
use tokio::time::sleep;

/// How often the next process checks whether the present one has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a locked file once no other process serves the volumes. One that should end continues until it can do so
/// without harm.
pub(super) async fn take(config: &NodeConfig, dialer: &Dialer) -> anyhow::Result<File> {
    const UNKNOWN: &str = "cannot tell whether another process serves the volumes";
    let path = config.socket.with_extension("lock");
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    let lock = created
        .and_then(|()| File::create(&path))
        .context(UNKNOWN)?;
    if try_lock(&lock).context(UNKNOWN)? {
        return Ok(lock);
    }
    tracing::info!("another FUSE host still serves the volumes of this node; waiting for its end");
    let locked = async {
        while !try_lock(&lock)? {
            sleep(POLL_INTERVAL).await;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        locked = locked => locked.context(UNKNOWN)?,
        Some(why) = obstacle(config, dialer) => bail!("{why}; the running FUSE host serves on"),
    }
    Ok(lock)
}

/// The message about a volume that this version cannot serve.
pub(super) fn decline(volume: &str, why: &str) -> String {
    format!("cannot take over volume {volume}: {why}")
}

fn try_lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Why this process could not serve the volumes that the keeper holds. Changes nothing on the node.
async fn obstacle(config: &NodeConfig, dialer: &Dialer) -> Option<String> {
    let keeper = KeeperClient::new(config.keeper.as_deref()?);
    let names = keeper.inherit().await.ok()?;
    let mut clusters = BTreeMap::new();
    for id in names.iter().filter_map(|it| it.strip_prefix(DEVICE_PREFIX)) {
        let Ok(handover) = Handover::open(&keeper, id) else {
            continue;
        };
        if let Some(why) = &handover.obstacle {
            return Some(decline(id, why));
        }
        clusters.insert(handover.volume.masters, id);
    }
    // Copies of the descriptors would keep mounts alive that the running process ends.
    drop(keeper);
    let ask = async |(masters, id): (String, &str)| {
        let master = Master::new(dialer, &masters.parse::<Addresses>().ok()?);
        let refusal = Session::open(&master, "next FUSE host").await.err()?;
        (refusal.code == Code::UpgradePending).then(|| decline(id, &refusal.message))
    };
    let mut answers: FuturesUnordered<_> = clusters.into_iter().map(ask).collect();
    loop {
        if let Some(why) = answers.next().await? {
            return Some(why);
        }
    }
}
