//! The clusters whose volumes are mounted on the node.

use forebay_client::{Error, Master, ReadAhead, RemoteReader, Result};
use forebay_proto::v1::AwaitTicketRequest;
use forebay_rpc::Dialer;
use forebay_service::Shutdown;
use forebay_types::{Addresses, ByteSize, Code};
use forebay_vfs::Namespace;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

/// The least memory for the metadata of one cluster: it limits how many clusters are served at the same time.
const LEAST: ByteSize = ByteSize(8 << 20);

/// What the volumes of one cluster share; dropped with the last of them.
pub(super) struct Cluster {
    master: Master,
    pub(super) namespace: Namespace,
    pub(super) remote: Arc<RemoteReader>,
    part: Shutdown,
    shares: Arc<Shares>,
}

impl Cluster {
    /// Waits until this node may serve a volume, so that no pod starts before it can read.
    pub(super) async fn await_ticket(&self, volume: &str) -> Result<()> {
        let ask = || {
            let mut metadata = self.master.metadata();
            let volume = volume.to_owned();
            async move { metadata.await_ticket(AwaitTicketRequest { volume }).await }
        };
        self.master.retrying("ticket", ask).await.map(drop)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.part.begin();
        self.shares.divide(None);
    }
}

/// Memory for metadata, in even shares for the clusters that are in use.
struct Shares {
    memory: u64,
    among: Mutex<Vec<Weak<Cluster>>>,
}

impl Shares {
    /// The share of each cluster after one more is added.
    fn of_one_more(&self) -> Result<u64> {
        let there = self
            .among
            .lock()
            .iter()
            .filter(|c| c.strong_count() > 0)
            .count() as u64;
        let share = self.memory / (there + 1);
        if there > 0 && share < LEAST.0 {
            let text = format!(
                "volumes of {there} CacheClusters are on this node already, and each needs {LEAST} for metadata: give the FUSE host of the node more memory"
            );
            return Err(Error::new(Code::QuotaExceeded, text));
        }
        Ok(share)
    }

    /// Divides the memory again after a cluster was added or removed.
    fn divide(&self, new: Option<&Arc<Cluster>>) {
        let mut there = Vec::new();
        {
            let mut among = self.among.lock();
            among.extend(new.map(Arc::downgrade));
            among.retain(|cluster| cluster.strong_count() > 0);
            there.extend(among.iter().filter_map(Weak::upgrade));
            for cluster in &there {
                let share = self.memory / there.len() as u64;
                cluster.namespace.limit_cache(share);
            }
        }
        // Not under the lock: one of these may be the last of its cluster by now.
        drop(there);
    }
}

/// One cluster; locked while it is connected to.
type Place = Arc<tokio::sync::Mutex<Weak<Cluster>>>;

/// Clusters that are in use, by the addresses of their masters.
pub(super) struct Clusters {
    dialer: Dialer,
    places: Mutex<HashMap<String, Place>>,
    shares: Arc<Shares>,
    /// Shared by all clusters.
    ahead: ReadAhead,
    shutdown: Shutdown,
}

impl Clusters {
    /// An empty table. All clusters together use at most `memory` bytes, half of them for metadata.
    pub(super) fn new(dialer: &Dialer, memory: u64, shutdown: Shutdown) -> Clusters {
        Clusters {
            dialer: dialer.clone(),
            places: Mutex::default(),
            shares: Arc::new(Shares {
                memory: memory / 2,
                among: Mutex::default(),
            }),
            ahead: ReadAhead::new(memory / 2),
            shutdown,
        }
    }

    /// The cluster with these masters; connects on first use.
    pub(super) async fn of(&self, masters: &Addresses) -> Result<Arc<Cluster>> {
        let place = self.place(masters.to_string());
        let mut place = place.lock().await;
        if let Some(cluster) = place.upgrade() {
            return Ok(cluster);
        }
        let share = self.shares.of_one_more()?;
        let part = self.shutdown.part();
        let master = Master::spreading_reads(&self.dialer, masters);
        let namespace = Namespace::connect(master.clone(), share, part.token()).await?;
        let cluster = Arc::new(Cluster {
            master,
            namespace,
            remote: Arc::new(RemoteReader::new(&self.dialer, masters, &self.ahead)),
            part,
            shares: Arc::clone(&self.shares),
        });
        self.shares.divide(Some(&cluster));
        *place = Arc::downgrade(&cluster);
        Ok(cluster)
    }

    fn place(&self, name: String) -> Place {
        let mut places = self.places.lock();
        // Keep only clusters that are in use or being connected to.
        places.retain(|_, place| {
            let used = || place.try_lock().is_ok_and(|c| c.strong_count() > 0);
            Arc::strong_count(place) > 1 || used()
        });
        places.entry(name).or_default().clone()
    }
}
