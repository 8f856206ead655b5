//! The running pods of each volume, which the masters name as the locations of its files.

use crate::plan::{cluster::observed_pod::ObservedPod, dataset::volume};
use forebay_proto::v1::{Host, VolumePods, volume_pods::Volume};
use k8s_openapi::api::core::v1::PersistentVolume;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The result is ordered, so it changes only if the pods do.
pub fn volume_pods(volumes: &[Arc<PersistentVolume>], users: &[Arc<ObservedPod>]) -> VolumePods {
    let tickets: BTreeMap<_, _> = volumes.iter().filter_map(|v| volume::ticket(v)).collect();
    let mut found = BTreeMap::<&str, BTreeMap<&str, BTreeSet<&str>>>::new();
    for pod in users.iter().filter(|pod| pod.status.phase == "Running") {
        let (Some(node), Some(address)) = (&pod.spec.node_name, &pod.status.pod_ip) else {
            continue;
        };
        for ticket in pod.claims().filter_map(|claim| tickets.get(&claim)) {
            let nodes = found.entry(&ticket.volume).or_default();
            nodes.entry(node).or_default().insert(address);
        }
    }
    let volumes = found.into_iter().map(|(handle, nodes)| {
        let hosts = nodes.into_iter().map(|(node, addresses)| Host {
            node: node.to_owned(),
            addresses: addresses.into_iter().map(str::to_owned).collect(),
        });
        let hosts = hosts.collect();
        (handle.to_owned(), Volume { hosts })
    });
    VolumePods {
        volumes: volumes.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_volume_has_the_addresses_of_its_running_pods_by_node() {
        let volume = json!({
            "spec": {
                "claimRef": {"namespace": "ml", "name": "events"},
                "csi": {"driver": "d", "volumeHandle": "V", "volumeAttributes": {"path": "/ml/events"}},
            },
        });
        let pods = [
            ("ml", "n2", "Running", Some("10.0.2.1")),
            ("ml", "n1", "Running", Some("10.0.1.2")),
            ("ml", "n1", "Running", Some("10.0.1.1")),
            ("ml", "n1", "Succeeded", Some("10.0.1.3")),
            ("ml", "n3", "Pending", None),
            ("other", "n4", "Running", Some("10.0.4.1")),
        ];
        let pods = pods.map(|(namespace, node, phase, address)| {
            let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "events"}});
            let pod = json!({
                "metadata": {"namespace": namespace, "name": "executor"},
                "spec": {"nodeName": node, "volumes": [claim]},
                "status": {"phase": phase, "podIP": address},
            });
            let mut pod: ObservedPod = serde_json::from_value(pod).unwrap();
            pod.shrink_to_claims();
            Arc::new(pod)
        });
        let found = volume_pods(&[serde_json::from_value(volume).unwrap()], &pods).volumes;
        assert_eq!(found.len(), 1);
        let hosts = found["V"].hosts.iter();
        let hosts = hosts.map(|host| format!("{} {}", host.node, host.addresses.join(" ")));
        let expected = ["n1 10.0.1.1 10.0.1.2", "n2 10.0.2.1"];
        assert_eq!(hosts.collect::<Vec<_>>(), expected);
    }
}
