//! The directories that the workers of a CacheCluster have had on each node. Its specification names
//! only the present ones. The record is a ConfigMap in the operator's namespace, where tenants cannot
//! change it, and where it outlives the namespace of the cluster.

use crate::plan::{
    cluster::{layout::NODE_RUN, observed::Observed, worker::WORKER},
    name::{Key, Names},
};
use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this number, deleted nodes are forgotten. Until then they may return with their disks.
pub const MAX_NODES: usize = 1000;

/// Directories of a node, in each of which the cluster has the one that is named after its uid.
pub type Directories<'a> = BTreeSet<&'a str>;

/// Directories by the name of their node.
#[derive(Debug, Default)]
pub struct Footprint<'a>(pub BTreeMap<&'a str, Directories<'a>>);

/// The ConfigMap of a cluster.
pub fn key(names: &Names, system: &str) -> Key {
    Key::new(system, format!("forebay-footprint-{}", names.uid))
}

impl<'a> Footprint<'a> {
    /// What is recorded, and what the present workers add.
    pub fn of(observed: &Observed<'a>) -> Footprint<'a> {
        let recorded = observed.footprint.and_then(|map| map.data.as_ref());
        let mut nodes: BTreeMap<&str, Directories<'_>> = (recorded.into_iter().flatten())
            .map(|(node, paths)| (node.as_str(), paths.lines().collect()))
            .collect();
        let own = format!("/{}", Names::of(observed.cluster).uid);
        for pod in observed.pods.iter().filter(|pod| pod.component() == WORKER) {
            if let Some(node) = &pod.spec.node_name {
                let paths = pod.host_paths().filter_map(|path| path.strip_suffix(&own));
                let paths = paths.filter(|path| *path != NODE_RUN);
                nodes.entry(node).or_default().extend(paths);
            }
        }
        if nodes.len() > MAX_NODES {
            nodes.retain(|node, _| !(observed.is_deleted_node)(node));
        }
        Footprint(nodes)
    }

    /// The nodes that have had each set of directories.
    pub fn by_directories(&self) -> BTreeMap<&Directories<'a>, Vec<&'a str>> {
        let mut nodes = BTreeMap::<_, Vec<_>>::new();
        for (node, directories) in &self.0 {
            nodes.entry(directories).or_default().push(*node);
        }
        nodes
    }

    /// The record; none until a worker has a node.
    pub fn config_map(&self, names: &Names, system: &str) -> Option<ConfigMap> {
        let Key { namespace, name } = key(names, system);
        let data = self.0.iter().map(|(node, paths)| {
            let paths: Vec<&str> = paths.iter().copied().collect();
            ((*node).to_owned(), paths.join("\n"))
        });
        (!self.0.is_empty()).then(|| ConfigMap {
            metadata: ObjectMeta {
                name: Some(name),
                namespace: Some(namespace),
                labels: Some(names.labels("footprint")),
                ..ObjectMeta::default()
            },
            data: Some(data.collect()),
            ..ConfigMap::default()
        })
    }
}
