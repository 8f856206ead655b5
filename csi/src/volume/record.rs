//! What the kubelet has asked for a volume on this node, as it is kept on disk.

use crate::volume::{Volume, VolumeId, flag::Flags};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    path::{Path, PathBuf},
};

/// One volume: written before anything is done for it, removed after everything is undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The volume.
    pub volume: Volume,
    /// Where it is mounted on the node.
    pub staging: PathBuf,
    /// Where pods see it, and with which flags.
    pub targets: BTreeMap<PathBuf, Flags>,
    /// The pods that see it there, as far as the kubelet named them.
    #[serde(default)]
    pub pods: BTreeMap<PathBuf, Pod>,
    /// The `fsGroup` of the last pod that may write and had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
}

/// A pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pod {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
}

impl fmt::Display for Pod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "pod {}/{}", self.namespace, self.name)
    }
}

impl Pod {
    /// The pod that a request to publish names (`podInfoOnMount` of the CSIDriver).
    pub fn of(context: &mut HashMap<String, String>) -> Option<Pod> {
        let mut part = |part| context.remove(&format!("csi.storage.k8s.io/pod.{part}"));
        Some(Pod {
            namespace: part("namespace")?,
            name: part("name")?,
            uid: part("uid")?,
        })
    }
}

/// Where a volume that is staged at `staging` has its [mount for readers](Record::for_readers).
pub fn staging_for_readers(staging: &Path) -> PathBuf {
    staging.with_added_extension("readers")
}

impl Record {
    /// A volume that no pod uses yet.
    pub fn staged(volume: Volume, staging: PathBuf) -> Record {
        Record {
            volume,
            staging,
            targets: BTreeMap::new(),
            pods: BTreeMap::new(),
            group: None,
        }
    }

    /// A second mount of a writable volume, for the pods that only read. The kernel cannot leave passthrough when a program
    /// starts to write, so the first mount has none.
    pub fn for_readers(&self) -> Option<Record> {
        let volume = Volume {
            id: self.id().for_readers().filter(|_| self.volume.writable)?,
            ..self.volume.clone()
        };
        Some(Record::staged(volume, staging_for_readers(&self.staging)))
    }

    /// The name of the volume.
    pub fn id(&self) -> &VolumeId {
        &self.volume.id
    }
}
