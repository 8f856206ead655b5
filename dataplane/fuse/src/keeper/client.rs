//! The FUSE host's side: leaves descriptors with the keeper, so that a successor of this process finds the mounts.

use super::protocol::{DROP, END, HOLD, KEEP, NOTIFY, VERSION, exchange, greet, list, request};
use backon::BackoffBuilder;
use forebay_client::{call::backoff, seqpacket::Socket};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use rustix::fs::{MemfdFlags, memfd_create};
use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::RwLock, time::sleep};
use tokio_util::sync::CancellationToken;

/// How long this process waits before it asks whether it may end. If the keeper is stopped at the same moment, the keeper
/// should end first: this process still serves, the keeper could only hold descriptors.
const PRECEDENCE: Duration = Duration::from_secs(2);

/// Prefix of the names of files that are being written. They sort after the names of mounts, so a keeper that is full
/// lacks files rather than mounts.
pub(crate) const CONTENT_PREFIX: &str = "written/";
/// The purpose of the memory file with the requests of a volume.
pub(crate) const REQUESTS: &str = "requests";
/// Most contents that the keeper gets: half of its places.
const MOST_CONTENTS: usize = 2_048;

/// The connection to the keeper, and the descriptors that it must have.
pub(crate) struct KeeperClient {
    socket: PathBuf,
    descriptors: Mutex<BTreeMap<String, Arc<OwnedFd>>>,
    /// Shared while a change is on its way to the keeper, and exclusive while a descriptor is resent. Otherwise an old
    /// descriptor could overtake its replacement or removal.
    sending: RwLock<()>,
    /// This process should end …
    ending: CancellationToken,
    /// … and the keeper has promised to hold everything for a successor.
    promised: CancellationToken,
}

impl KeeperClient {
    /// A client of the keeper at `socket`. Followed by [`KeeperClient::inherit`] and [`KeeperClient::follow`].
    pub(crate) fn new(socket: &Path) -> Arc<KeeperClient> {
        Arc::new(KeeperClient {
            socket: socket.to_owned(),
            descriptors: Mutex::default(),
            sending: RwLock::default(),
            ending: CancellationToken::new(),
            promised: CancellationToken::new(),
        })
    }

    /// Takes over what a predecessor left; returns the names.
    pub(crate) async fn inherit(&self) -> io::Result<Vec<String>> {
        let mut waits = backoff().build();
        let keeper = loop {
            match (Socket::connect(&self.socket), waits.next()) {
                (Ok(keeper), _) => break keeper,
                (Err(error), None) => return Err(error),
                (Err(_), Some(wait)) => sleep(wait).await,
            }
        };
        let found = list(&keeper).await?.into_iter();
        let text = |name: Vec<u8>| String::from_utf8_lossy(&name).into_owned();
        let found: BTreeMap<_, _> = found.map(|(name, fd)| (text(name), Arc::new(fd))).collect();
        let names = found.keys().cloned().collect();
        self.descriptors.lock().extend(found);
        Ok(names)
    }

    /// A descriptor that the keeper has.
    pub(crate) fn get(&self, name: &str) -> io::Result<Option<OwnedFd>> {
        let found = self.descriptors.lock().get(name).cloned();
        found.map(|fd| fd.try_clone()).transpose()
    }

    fn contents(&self) -> usize {
        let descriptors = self.descriptors.lock();
        let after = descriptors.range(CONTENT_PREFIX.to_owned()..);
        after
            .take_while(|(name, _)| name.starts_with(CONTENT_PREFIX))
            .count()
    }

    /// The names that begin with `prefix`.
    pub(crate) fn names(&self, prefix: &str) -> Vec<String> {
        let descriptors = self.descriptors.lock();
        let names = descriptors.range(prefix.to_owned()..).map(|(name, _)| name);
        let names = names.take_while(|name| name.starts_with(prefix));
        names.cloned().collect()
    }

    /// Resolves when a keeper that is not ending has everything.
    pub(crate) async fn may_end(&self) {
        sleep(PRECEDENCE).await;
        self.ending.cancel();
        self.promised.cancelled().await;
    }

    /// Leaves a descriptor with the keeper: as soon as it is reachable, if it is not.
    pub(crate) async fn put(&self, name: &str, fd: OwnedFd) {
        let fd = Arc::new(fd);
        // New content of a file that the keeper has must always replace the old one.
        if name.starts_with(CONTENT_PREFIX)
            && !self.descriptors.lock().contains_key(name)
            && self.contents() >= MOST_CONTENTS
        {
            tracing::warn!(
                "more than {MOST_CONTENTS} files are open for writing: what is written to further ones is lost if this process is killed"
            );
            return;
        }
        let _sending = self.sending.read().await;
        self.descriptors.lock().insert(name.to_owned(), fd.clone());
        if let Err(error) = self.send(KEEP, name, Some(fd.as_fd())).await {
            tracing::warn!(%error, socket = %self.socket.display(), "the keeper is unreachable: a mount would not outlive this process");
        }
    }

    /// Makes the keeper drop all descriptors of a volume: the second part of their names.
    pub(crate) async fn forget(&self, volume: &str) {
        let is_of = |name: &&String| name.split('/').nth(1) == Some(volume);
        let names: Vec<String> = {
            let descriptors = self.descriptors.lock();
            descriptors.keys().filter(is_of).cloned().collect()
        };
        for name in names {
            self.remove(&name).await;
        }
    }

    /// Makes the keeper drop a descriptor.
    pub(crate) async fn remove(&self, name: &str) {
        let _sending = self.sending.read().await;
        self.descriptors.lock().remove(name);
        if let Err(error) = self.send(DROP, name, None).await {
            tracing::warn!(%error, "the keeper is unreachable");
        }
    }

    /// Makes the keeper write notifications to a FUSE device. That takes as long as the requests that they wait for.
    pub(crate) async fn notify(&self, device: impl AsFd, notifications: &[u8]) -> io::Result<()> {
        let socket = Socket::connect(&self.socket)?;
        exchange(&socket, NOTIFY, notifications, Some(device.as_fd())).await
    }

    async fn send(&self, what: u8, name: &str, fd: Option<BorrowedFd<'_>>) -> io::Result<()> {
        let socket = Socket::connect(&self.socket)?;
        request(&socket, what, name, fd).await
    }

    /// Stays connected to the keeper, and gives its successor everything. To be called once this process has what a
    /// predecessor left, because the keeper may end then.
    pub(crate) async fn follow(self: Arc<Self>, version: Gauge) {
        let mut waits = backoff().without_max_times().build();
        let mut known = VERSION;
        loop {
            if let Ok(keeper) = Socket::connect(&self.socket) {
                waits = backoff().without_max_times().build();
                if let Ok(found) = greet(&self.socket).await {
                    version.set(found.into());
                    if std::mem::replace(&mut known, found) != found && found < VERSION {
                        tracing::info!(
                            version = found,
                            "the keeper is older than this FUSE host: restart it to upgrade it (see docs/operate/upgrade.md)"
                        );
                    }
                }
                match self.stay_with(&keeper).await {
                    Ok(()) => return,
                    Err(error) => tracing::debug!(%error, "the keeper has ended"),
                }
            }
            sleep(waits.next().unwrap_or_default()).await;
        }
    }

    /// Gives a keeper everything, and holds it together with that keeper until one of them should end; an error if the
    /// keeper has ended. All on one connection: a keeper that is stopped next must not count this process as a holder
    /// when it is none any more.
    async fn stay_with(&self, keeper: &Socket) -> io::Result<()> {
        loop {
            for name in self.names("") {
                let _alone = self.sending.write().await;
                let current = self.descriptors.lock().get(&name).cloned();
                if let Some(fd) = current {
                    request(keeper, KEEP, &name, Some(fd.as_fd())).await?;
                }
            }
            if self.ending.is_cancelled() {
                request(keeper, END, "", None).await?;
                self.promised.cancel();
                return Ok(());
            }
            request(keeper, HOLD, "", None).await?;
            let mut buffer = [0; 1];
            tokio::select! {
                // The keeper sends nothing; this is the end of the connection.
                _ = keeper.recv(&mut buffer) => return Err(io::ErrorKind::UnexpectedEof.into()),
                () = self.ending.cancelled() => {}
            }
        }
    }
}

/// The memory file of a volume for a `purpose`: that of a predecessor, or else a new one, which the keeper gets.
pub(crate) async fn memory_file(
    keeper: Option<&KeeperClient>,
    purpose: &str,
    volume: &str,
) -> io::Result<File> {
    let name = format!("{purpose}/{volume}");
    if let Some(keeper) = keeper
        && let Some(left) = keeper.get(&name)?
    {
        return Ok(left.into());
    }
    let new = memfd_create(format!("forebay-{purpose}"), MemfdFlags::CLOEXEC)?;
    if let Some(keeper) = keeper {
        keeper.put(&name, new.try_clone()?).await;
    }
    Ok(new.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keeper::{KeeperConfig, start};
    use forebay_service::Shutdown;
    use std::os::unix::fs::MetadataExt;

    #[tokio::test]
    async fn many_written_files_leave_places_for_mounts_and_are_still_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let client = KeeperClient::new(&dir.path().join("no keeper"));
        let file = File::open("/dev/null").unwrap();
        let put = async |name: &str, file: &File| {
            client.put(name, file.try_clone().unwrap().into()).await;
            client.get(name).unwrap()
        };
        for n in 0..MOST_CONTENTS {
            assert!(
                put(&format!("{CONTENT_PREFIX}v/{n}"), &file)
                    .await
                    .is_some()
            );
        }
        assert!(put("written/v/further", &file).await.is_none());
        assert!(put("device/v", &file).await.is_some());
        let new = tempfile::tempfile().unwrap();
        let kept = File::from(put("written/v/0", &new).await.unwrap());
        assert_eq!(
            kept.metadata().unwrap().ino(),
            new.metadata().unwrap().ino()
        );
    }

    #[tokio::test]
    async fn a_keeper_greets_with_its_version_and_an_old_one_hangs_up() {
        let dir = tempfile::tempdir().unwrap();
        let (socket, shutdown) = (dir.path().join("keeper.sock"), Shutdown::new());
        let config = KeeperConfig { socket };
        start(&config, &shutdown).await.unwrap();
        assert_eq!(greet(&config.socket).await.unwrap(), VERSION);
        shutdown.finish().await;

        let socket = dir.path().join("old.sock");
        let old = forebay_client::seqpacket::Listener::bind(&socket).unwrap();
        let hang_up = async { old.accept().await.recv(&mut [0; 64]).await.map(drop) };
        assert_eq!(tokio::join!(greet(&socket), hang_up).0.unwrap(), 0);
    }

    #[tokio::test]
    async fn resending_all_descriptors_undoes_no_change() {
        let dir = tempfile::tempdir().unwrap();
        let (socket, shutdown) = (dir.path().join("keeper.sock"), Shutdown::new());
        let client = KeeperClient::new(&socket);
        start(&KeeperConfig { socket }, &shutdown).await.unwrap();
        let [old, new] = [(); 2].map(|()| tempfile::tempfile().unwrap());
        let put = async |n: u32, file: &File| {
            let fd = file.try_clone().unwrap().into();
            client.put(&format!("{n:03}"), fd).await;
        };
        for n in 0..100 {
            put(n, &old).await;
        }
        let change = async {
            put(99, &new).await;
            client.remove("098").await;
        };
        client.ending.cancel();
        let keeper = Socket::connect(&client.socket).unwrap();
        tokio::join!(biased; client.stay_with(&keeper), change)
            .0
            .unwrap();
        let mut held = list(&keeper).await.unwrap();
        let ino = |file: File| file.metadata().unwrap().ino();
        assert_eq!(ino(held.remove(&b"099"[..]).unwrap().into()), ino(new));
        assert_eq!(held.len(), 98);
        shutdown.finish().await;
    }
}
