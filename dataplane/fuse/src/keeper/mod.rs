//! The keeper: a process that holds descriptors for the FUSE host of the node, so that mounts outlive it.
//!
//! It does not know what the descriptors are. It also makes the calls that would keep a killed FUSE host from exiting.

mod client;
mod protocol;

pub(crate) use client::{CONTENT_PREFIX, KeeperClient, REQUESTS, memory_file};

use crate::kernel::protocol::notification::send_all;
use forebay_client::seqpacket::{Listener, MAX_PACKET, Socket};
use forebay_service::Shutdown;
use protocol::{DONE, DROP, END, GREET, HOLD, KEEP, LIST, NOTIFY, TIMEOUT, greeting, list};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs, io,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{sync::watch, time::timeout};

/// The most descriptors that are holdings: a volume needs two to five, and a node has some hundred pods. As many again
/// are for files that are written.
const MOST: usize = 4_096;

/// Settings of a keeper.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeeperConfig {
    /// Unix socket on which it accepts connections from the FUSE host.
    pub socket: PathBuf,
}

/// What a keeper holds, and who else does.
#[derive(Debug, Default)]
struct Holdings {
    descriptors: BTreeMap<Vec<u8>, Arc<OwnedFd>>,
    /// Connections whose other side holds the same descriptors.
    holders: usize,
    /// This keeper is ending: it makes no more promises.
    ending: bool,
}

type SharedHoldings = Arc<watch::Sender<Holdings>>;

/// A running keeper.
#[derive(Debug)]
pub struct Keeper {
    holdings: SharedHoldings,
}

impl Keeper {
    /// Resolves when this process may end without harm: it holds nothing, or another process holds the same.
    pub async fn may_end(&self) {
        let mut changes = self.holdings.subscribe();
        loop {
            let ends = self.holdings.send_if_modified(|state| {
                state.ending = state.descriptors.is_empty() || state.holders > 0;
                state.ending
            });
            if ends {
                return;
            }
            // The sender is ours: it does not end.
            let _ = changes.changed().await;
        }
    }
}

/// Takes over from a keeper that still runs, and serves until shutdown; returns when it serves.
pub async fn start(config: &KeeperConfig, shutdown: &Shutdown) -> io::Result<Keeper> {
    let holdings = SharedHoldings::default();
    match timeout(TIMEOUT, take_over(&config.socket, &holdings)).await {
        Ok(Ok(predecessor)) => shutdown.spawn(async move {
            // The other keeper counts us as a holder as long as this is open.
            while let Ok(Some(_)) = predecessor.recv(&mut [0; 1]).await {}
        }),
        Ok(Err(error)) => tracing::debug!(%error, "no other keeper is running"),
        Err(_) => tracing::warn!("another keeper does not answer"),
    }
    if let Some(dir) = config.socket.parent() {
        fs::create_dir_all(dir)?;
    }
    let listener = Listener::bind(&config.socket)?;
    let keeper = Keeper {
        holdings: holdings.clone(),
    };
    let tasks = shutdown.clone();
    shutdown.spawn(async move {
        loop {
            let (socket, holdings) = (listener.accept().await, holdings.clone());
            tasks.spawn(async move {
                if let Err(error) = serve(&socket, &holdings).await {
                    tracing::debug!(%error, "a connection broke");
                }
            });
        }
    });
    Ok(keeper)
}

/// Takes over what the keeper at `path` holds, and promises to hold it.
async fn take_over(path: &Path, holdings: &SharedHoldings) -> io::Result<Socket> {
    let predecessor = Socket::connect(path)?;
    let descriptors = list(&predecessor).await?;
    tracing::info!(
        descriptors = descriptors.len(),
        "taken over from another keeper"
    );
    holdings.send_modify(|state| {
        let descriptors = descriptors.into_iter();
        state.descriptors = descriptors.map(|(name, fd)| (name, Arc::new(fd))).collect();
    });
    predecessor.send(&[HOLD], None).await?;
    Ok(predecessor)
}

/// A process that holds the same descriptors, until its connection ends.
struct Holder<'a>(&'a SharedHoldings);

impl Holder<'_> {
    fn new(holdings: &SharedHoldings) -> Holder<'_> {
        holdings.send_modify(|state| state.holders += 1);
        Holder(holdings)
    }
}

impl Drop for Holder<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|state| state.holders -= 1);
    }
}

async fn serve(socket: &Socket, holdings: &SharedHoldings) -> io::Result<()> {
    let mut buffer = vec![0; MAX_PACKET];
    let mut holder = None;
    while let Some(packet) = socket.recv(&mut buffer).await? {
        let Some((what, name)) = buffer[..packet.len].split_first() else {
            continue;
        };
        match (*what, packet.fd) {
            (GREET, None) => {
                socket.send(&greeting(), None).await?;
                continue;
            }
            (KEEP, Some(fd)) => {
                let mut kept = false;
                holdings.send_modify(|state| {
                    let descriptors = &mut state.descriptors;
                    kept = descriptors.len() < MOST || descriptors.contains_key(name);
                    if kept {
                        descriptors.insert(name.to_vec(), Arc::new(fd));
                    }
                });
                if !kept {
                    return Err(io::Error::other("too many descriptors are held"));
                }
            }
            (NOTIFY, Some(device)) => {
                let notifications = name.to_vec();
                tokio::task::spawn_blocking(move || send_all(&device.into(), &notifications))
                    .await?;
            }
            (DROP, None) => holdings.send_modify(|state| drop(state.descriptors.remove(name))),
            (LIST, None) => {
                let all = holdings.borrow().descriptors.clone();
                for (name, fd) in all {
                    socket.send(&name, Some(fd.as_fd())).await?;
                }
            }
            (HOLD, None) => drop(holder.get_or_insert_with(|| Holder::new(holdings))),
            (END, None) => {
                // First: a keeper that is stopped from here on must stay.
                holder = None;
                if holdings.borrow().ending {
                    return Err(io::Error::other("this keeper is ending, too"));
                }
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
        socket.send(&[DONE], None).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::fs::File;

    async fn say(socket: &Socket, what: u8, fd: Option<&File>) -> bool {
        let sent = socket.send(&[what, b'x'], fd.map(AsFd::as_fd)).await;
        let answer = socket.recv(&mut [0; 1]).await;
        sent.is_ok() && matches!(answer, Ok(Some(_)))
    }

    #[tokio::test]
    async fn it_stays_until_another_process_holds_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let config = KeeperConfig {
            socket: dir.path().join("keeper.sock"),
        };
        let (shutdown, file) = (Shutdown::new(), File::open("/dev/null").unwrap());
        let keeper = start(&config, &shutdown).await.unwrap();
        let host = Socket::connect(&config.socket).unwrap();
        assert!(say(&host, KEEP, Some(&file)).await);
        assert!(say(&host, HOLD, None).await);
        // The host ends first: the keeper has promised to stay, though the connection is still there.
        assert!(say(&host, END, None).await);
        assert!(keeper.may_end().now_or_never().is_none());

        // A successor takes everything over, and the keeper promises nothing any more.
        let next = start(&config, &shutdown).await.unwrap();
        timeout(TIMEOUT, keeper.may_end()).await.unwrap();
        assert!(!say(&host, END, None).await);
        assert_eq!(next.holdings.borrow().descriptors.len(), 1);
        shutdown.finish().await;
    }
}
