//! Notes on the volumes of a Dataset why it is not ready. The CSI driver tells that to the pods that it cannot start.

use super::{Observed, claim::VolumeAction, volume};
use crate::plan::{
    condition::{Finding, READY},
    name::Key,
};
use forebay_types::policy::NOT_READY;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt as _;

pub(super) fn plan(observed: &Observed<'_>, findings: &[Finding]) -> Vec<VolumeAction> {
    let key = Key::of(observed.dataset);
    let failure = findings
        .iter()
        .find(|it| it.kind == READY && !it.holds && !it.reason.is_transient());
    let note = |volume: &PersistentVolume| {
        let why = failure.map(
            |Finding {
                 reason, message, ..
             }| {
                // The message may name stores and Secrets, which are no business of another namespace.
                if volume::holder(volume).is_some_and(|claim| claim.namespace == key.namespace) {
                    format!("Dataset {key} is not ready ({reason}): {message}")
                } else {
                    format!("Dataset {key} is not ready ({reason}): tell its owner")
                }
            },
        );
        let is_noted = why.as_ref() == volume.annotations().get(NOT_READY);
        (!is_noted).then(|| VolumeAction::Annotate(volume.name_any(), NOT_READY, why))
    };
    let of_users = observed.user_volumes.iter().map(|it| &*it.volume);
    let volumes = observed.volume.into_iter().chain(of_users);
    let is_leaving = observed.dataset.metadata.deletion_timestamp.is_some();
    volumes.filter(|_| !is_leaving).filter_map(note).collect()
}
