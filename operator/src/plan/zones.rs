//! What the masters are told about the zones of nodes (`docs/internals/reading.md`).

use forebay_crds::FilePlacement;
use forebay_proto::v1::Zones;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use std::{collections::BTreeMap, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// The label of a node that names its zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// The revision is 0 if there is nothing to tell, as that of a leader which was told nothing.
pub fn zones(nodes: &[Arc<Node>], placement: Option<FilePlacement>) -> Zones {
    let of = |node: &Arc<Node>| Some((node.name_any(), node.labels().get(ZONE)?.clone()));
    let names: BTreeMap<_, _> = nodes.iter().filter_map(of).collect();
    if names.is_empty() {
        return Zones::default();
    }
    let are_separate = placement == Some(FilePlacement::Zone);
    Zones {
        revision: xxh3_64(format!("{are_separate} {names:?}").as_bytes()),
        names,
        are_separate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, zone: Option<&str>) -> Arc<Node> {
        let mut node = Node::default();
        node.metadata.name = Some(name.to_owned());
        let label = zone.map(|zone| (ZONE.to_owned(), zone.to_owned()));
        node.labels_mut().extend(label);
        Arc::new(node)
    }

    #[test]
    fn the_revision_follows_zones_and_placement() {
        let by_zone = Some(FilePlacement::Zone);
        let nodes = [node("1", None), node("2", Some("a")), node("3", Some("b"))];
        assert_eq!(zones(&nodes[..1], by_zone), Zones::default());
        let all = zones(&nodes, by_zone);
        assert_eq!(all.names.values().collect::<Vec<_>>(), ["a", "b"]);
        assert!(all.are_separate && !zones(&nodes, None).are_separate);
        assert_eq!(all, zones(&nodes[1..], by_zone));
        assert_ne!(all.revision, zones(&nodes, None).revision);
        assert_ne!(all.revision, zones(&nodes[..2], by_zone).revision);
    }
}
