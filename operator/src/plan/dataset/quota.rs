//! Quotas: that of a Dataset, and the sizes of the claims that have a directory in it.

use crate::plan::{
    dataset::{UserVolume, claim::VolumeAction, volume},
    name::Key,
};
use forebay_crds::{Dataset, Mount};
use forebay_types::Quotas;
use k8s_openapi::{
    api::core::v1::{PersistentVolume, PersistentVolumeClaim},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::ResourceExt;
use std::collections::BTreeMap;

const UNLIMITED: u64 = 1 << 60;

/// The quotas of a mount of a Dataset.
pub(super) fn of_mount(dataset: &Dataset, mount: &Mount, volumes: &[UserVolume]) -> Quotas {
    let mut quotas = Quotas::default();
    let Some(write) = &dataset.spec.write else {
        return quotas;
    };
    if let Some(quota) = &write.quota {
        quotas.set("", quota.bytes());
    }
    let inside = format!("{}/", mount.path.trim_end_matches('/'));
    // A deleted claim may have a successor with the same directory.
    for UserVolume { volume, .. } in volumes.iter().filter(|volume| volume.claim.is_some()) {
        if let Some(directory) = volume::provisioned_directory(volume)
            && let Some(directory) = format!("/{directory}").strip_prefix(&inside)
            && let Some(size) = capacity(volume)
        {
            // The quota makes the directory count against the namespace of the claim, also while it has no size yet.
            quotas.set(
                directory,
                if volume::is_copying(volume) {
                    UNLIMITED
                } else {
                    bytes(size)
                },
            );
        }
    }
    quotas
}

/// The next step for a claim that requests more than it has: first its volume grows, then its status.
/// The API server accepts such a request only if the StorageClass allows expansion.
pub(super) fn expand(
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
) -> Option<VolumeAction> {
    let requested = requested(claim)?;
    let shown = storage(claim.status.as_ref()?.capacity.as_ref()?)?;
    let size = capacity(volume)?;
    if bytes(size) < bytes(requested) {
        return Some(VolumeAction::ExpandVolume(
            volume.name_any(),
            requested.to_owned(),
        ));
    }
    (bytes(shown) < bytes(size)).then(|| VolumeAction::ExpandClaim(Key::of(claim), size.to_owned()))
}

pub(super) fn requested(claim: &PersistentVolumeClaim) -> Option<&str> {
    storage(claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?)
}

fn capacity(volume: &PersistentVolume) -> Option<&str> {
    storage(volume.spec.as_ref()?.capacity.as_ref()?)
}

fn storage(resources: &BTreeMap<String, Quantity>) -> Option<&str> {
    Some(&resources.get("storage")?.0)
}

/// A size as the API server returns it, which may be `5e9`, or `1181116006400m` for `1.1Gi`.
pub(super) fn bytes(size: &str) -> u64 {
    if let Ok(size) = size
        .trim_start_matches(['+', '0'])
        .parse::<forebay_crds::Quantity>()
    {
        return size.bytes();
    }
    let number = size.replace('m', "e-3").parse::<f64>();
    number.unwrap_or_default().ceil() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};
    use std::sync::Arc;

    fn volume(directory: &str, size: &str) -> PersistentVolume {
        from_value(json!({
            "metadata": {"name": "v", "annotations": {"pv.kubernetes.io/provisioned-by": "us"}},
            "spec": {
                "capacity": {"storage": size},
                "csi": {"driver": "us", "volumeHandle": "v", "volumeAttributes": {"subPath": directory}},
            },
        }))
        .unwrap()
    }

    #[test]
    fn the_size_of_a_provisioned_claim_is_the_quota_of_its_directory() {
        let dataset: Dataset = from_value(json!({
            "metadata": {"name": "d"},
            "spec": {"write": {"mode": "through", "quota": "1M"}, "mounts": [{"uri": "s3://b", "path": "/runs"}]},
        }))
        .unwrap();
        let mut view = volume("runs/view", "1Ki");
        view.metadata.annotations = None;
        let volumes = vec![
            (volume("runs/a/x", "2Ki"), true),
            (volume("runs/a/x", "1Ki"), false),
            (volume("runs/b/x", "1126400m"), true),
            (volume("runs/c/x", "5e3"), true),
            (volume("runs-2/a/x", "1Ki"), true),
            (view, true),
        ];
        let volumes = volumes.into_iter().map(|(volume, is_claimed)| UserVolume {
            volume: Arc::new(volume),
            claim: is_claimed.then(|| Key::new("a", "x")),
        });
        let quotas = of_mount(
            &dataset,
            &dataset.spec.mounts[0],
            &volumes.collect::<Vec<_>>(),
        );
        assert_eq!(quotas.to_string(), "1000000,a/x=2048,b/x=1127,c/x=5000");
    }

    #[test]
    fn the_volume_grows_before_the_status_of_its_claim() {
        let step = |requested, size, shown| {
            let claim = from_value(json!({
                "metadata": {"name": "x", "namespace": "a"},
                "spec": {"resources": {"requests": {"storage": requested}}},
                "status": {"capacity": {"storage": shown}},
            }));
            expand(&claim.unwrap(), &volume("a/x", size))
        };
        let first = VolumeAction::ExpandVolume("v".into(), "2Gi".into());
        assert_eq!(step("2Gi", "1Gi", "1Gi"), Some(first));
        let second = VolumeAction::ExpandClaim(Key::new("a", "x"), "2Gi".into());
        assert_eq!(step("2Gi", "2Gi", "1Gi"), Some(second));
        assert_eq!(step("2048Mi", "2Gi", "2Gi"), None);
    }
}
