//! Volumes whose Dataset, claim, cluster or workers were replaced.

use super::*;
use crate::plan::dataset::{claim::VolumeAction, rewrite::Rewrite};

fn rewrite(case: &Case) -> Rewrite {
    let plan = case.plan();
    assert!(plan.apply.is_empty());
    let [VolumeAction::Rewrite(rewrite)] = &plan.volume[..] else {
        panic!("{:?}", plan.volume);
    };
    assert_eq!(rewrite.next.metadata.name, rewrite.former.metadata.name);
    assert_eq!(
        volume::handle(&rewrite.next),
        volume::handle(&rewrite.former)
    );
    assert_eq!(
        Rewrite::recorded(&rewrite.record("system"), "system").as_ref(),
        Some(&**rewrite)
    );
    assert_eq!(Rewrite::recorded(&rewrite.record("tenant"), "system"), None);
    Rewrite::clone(rewrite)
}

/// Dataset and cluster have new uids. Claim and volume are those of the former ones.
fn restored() -> Case {
    let mut case = Case::default();
    case.dataset.metadata.uid = Some("D2".to_owned());
    case.cluster.as_mut().unwrap().metadata.uid = Some("C2".to_owned());
    case.claim.as_mut().unwrap().spec =
        serde_json::from_value(json!({"volumeName": "forebay-D"})).unwrap();
    case.named_volume = case.volume.take();
    case
}

#[test]
fn a_restored_volume_is_adopted_under_its_name() {
    let mut case = restored();
    let next = rewrite(&case).next;
    assert!(volume::is_own(&next));
    assert_eq!(
        (volume::owner(&next), volume::cluster(&next)),
        (Some("D2"), Some("C2"))
    );
    case.volume = Some(next);
    for phase in ["Lost", "Bound"] {
        case.claim.as_mut().unwrap().status = claim(phase).status;
        let plan = case.plan();
        assert!(plan.volume.is_empty() && plan.note.is_none(), "{phase}");
        assert_eq!(plan.apply[0].key().name, "forebay-D");
        assert_eq!(
            plan.apply[1].to_json()["metadata"]["labels"]["forebay.io/dataset"],
            "D2"
        );
    }
}

#[test]
fn the_volume_of_an_original_that_still_runs_is_left_alone() {
    for (namespace, uid) in [("original", "P"), ("ns", "another claim")] {
        let mut case = restored();
        let holder = case
            .named_volume
            .as_mut()
            .unwrap()
            .spec
            .as_mut()
            .unwrap()
            .claim_ref
            .as_mut()
            .unwrap();
        holder.namespace = Some(namespace.to_owned());
        holder.uid = Some(uid.to_owned());
        let plan = case.plan();
        assert_eq!(
            plan.volume,
            [VolumeAction::DeleteClaim(Key::new("ns", "d"), "P".into())]
        );
        assert_eq!(plan.note.unwrap().0, Reason::VolumeNotAdopted);
    }
}

#[test]
fn a_restored_volume_grants_no_cluster() {
    let mut case = restored();
    case.cluster = Some(cluster("elsewhere", &[]));
    let plan = case.plan();
    assert!(plan.volume.is_empty() && plan.apply.is_empty());
    assert_eq!(plan.findings[0].reason, Reason::NotGranted);
}

#[test]
fn a_volume_follows_its_cluster_and_the_nodes_of_the_workers() {
    let mut case = Case::default();
    case.cluster.as_mut().unwrap().metadata.uid = Some("C2".to_owned());
    assert_eq!(volume::cluster(&rewrite(&case).next), Some("C2"));

    let in_pool = |pool: &str| {
        serde_json::from_value(json!([{"name": "g", "nodeSelector": {"pool": pool}, "tiers": []}]))
            .unwrap()
    };
    let mut case = Case::default();
    case.cluster.as_mut().unwrap().spec.workers = in_pool("old");
    assert!(case.plan().volume.is_empty(), "readers need no worker");
    case.dataset.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    case = case.without_volume();
    case.volume = serde_json::from_value(case.plan().apply[0].to_json()).unwrap();
    assert!(case.plan().volume.is_empty());
    case.cluster.as_mut().unwrap().spec.workers = in_pool("new");
    let rewrite = rewrite(&case);
    assert!(rewrite.replaces());
    let terms = &json!(rewrite.next)["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"];
    assert_eq!(terms[0]["matchExpressions"][0]["values"], json!(["new"]));
}
