//! Gives masters and workers the claims that are under stores (`docs/reference/security.md`).

use crate::plan::cluster::{
    layout,
    pod::{chown, mount},
};
use forebay_crds::SourceClaim;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Volume, VolumeMount,
};
use std::collections::BTreeSet;

/// `image`: that of the operator.
pub(super) fn add(
    mut template: PodTemplateSpec,
    claims: &[SourceClaim],
    image: &str,
) -> PodTemplateSpec {
    let pod = template.spec.get_or_insert_default();
    if claims.iter().any(|claim| claim.writable) {
        replace_fs_group(pod, image);
    }
    let groups: BTreeSet<_> = claims
        .iter()
        .filter_map(|claim| claim.group.map(i64::from))
        .collect();
    pod.security_context
        .get_or_insert_default()
        .supplemental_groups = (!groups.is_empty()).then(|| groups.into_iter().collect());
    for (number, claim) in claims.iter().enumerate() {
        let name = format!("claim-{number}");
        let read_only = (!claim.writable).then_some(true);
        pod.containers[0]
            .volume_mounts
            .get_or_insert_default()
            .push(VolumeMount {
                read_only,
                ..mount(&name, &layout::claim(&claim.name))
            });
        pod.volumes.get_or_insert_default().push(Volume {
            name,
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim.name.clone(),
                read_only,
            }),
            ..Volume::default()
        });
    }
    template
}

/// With `fsGroup`, the kubelet would change the group and the permissions of every file in a writable claim.
fn replace_fs_group(pod: &mut PodSpec, image: &str) {
    let context = pod.security_context.get_or_insert_default();
    (context.fs_group, context.fs_group_change_policy) = (None, None);
    pod.init_containers = chown(&pod.containers[0], |_| true, image).map(|init| vec![init]);
    for volume in pod.volumes.iter_mut().flatten() {
        let projected = volume
            .projected
            .iter_mut()
            .flat_map(|it| it.sources.iter_mut().flatten())
            .filter_map(|source| source.secret.as_mut()?.items.as_mut());
        // They belong to root now, and the container has no other user.
        for item in projected
            .chain(volume.secret.as_mut().and_then(|it| it.items.as_mut()))
            .flatten()
        {
            item.mode = Some(0o444);
        }
    }
}
