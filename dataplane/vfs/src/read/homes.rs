//! Says which workers cache files, so that a job can read each file on one of their nodes.

use crate::vfs::Vfs;
use forebay_client::{Result, Topology};
use forebay_types::{Attr, FileId, FileKind, Ino, WorkerId};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

/// The first two homes of a file, best first.
type FirstHomes = [Option<WorkerId>; 2];

/// Where files are cached for this node.
#[derive(Debug)]
pub struct FileHomes {
    /// The worker of this node, if there is one that answers.
    pub own: Option<WorkerId>,
    /// The zone to which the homes are limited.
    pub zone: Option<String>,
    /// For each file.
    pub homes: Vec<FirstHomes>,
}

/// Names that are looked up at once.
pub(crate) const LOOKUPS: usize = 32;

fn homes_in(topology: &Topology, found: Option<Attr>) -> FirstHomes {
    let Some(Attr { ino, version, .. }) = found.filter(|it| it.kind == FileKind::File) else {
        return [None; 2];
    };
    let homes = topology.near().first_homes(FileId { ino, version }, 0, 2);
    [0, 1].map(|rank| homes.get(rank).map(|at| topology.workers[*at].id))
}

impl Vfs {
    /// Whether the masters say that the cluster has no worker.
    pub async fn lacks_workers(&self) -> bool {
        let topology = self.sources.remote.topology().await;
        topology.is_ok_and(|it| it.workers.is_empty())
    }

    /// The homes of the first extent of each file below `dir`. A path that leads to no file has none. Files in cached
    /// listings cost no request.
    pub async fn homes(&self, dir: Ino, paths: Vec<Vec<u8>>) -> Result<FileHomes> {
        let topology = self.sources.remote.topology().await?;
        let find = async |path: Vec<u8>| self.find(dir, &path).await;
        let found = stream::iter(paths)
            .map(|path| find(path).boxed())
            .buffered(LOOKUPS)
            .boxed();
        let homes = found.map_ok(|found| homes_in(&topology, found));
        Ok(FileHomes {
            homes: homes.try_collect().await?,
            zone: topology.near().zone().map(str::to_owned),
            own: self.own_worker().await,
        })
    }

    async fn own_worker(&self) -> Option<WorkerId> {
        self.local_worker()?.id().await.ok()
    }
}
