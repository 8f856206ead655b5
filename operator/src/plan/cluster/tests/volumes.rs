//! Who deletes the volumes of masters, and who starts stopped masters.

use super::*;

/// A cluster that wants three masters, with these volumes, and the StatefulSet as the operator applies it.
fn with_volumes(masters: u32) -> Case {
    let claim = |id| {
        let metadata =
            json!({"name": format!("data-demo-master-{id}"), "namespace": "ns", "uid": "P"});
        serde_json::from_value(json!({"metadata": metadata})).unwrap()
    };
    Case {
        masters: Some(applied(&Case::default())),
        claims: (1..=masters).map(claim).collect(),
        ..Case::default()
    }
}

fn applied(case: &Case) -> StatefulSet {
    let set = case
        .applied()
        .into_iter()
        .find(|it| it["kind"] == "StatefulSet");
    serde_json::from_value(set.unwrap()).unwrap()
}

/// The number of pods, and of volumes that are deleted.
fn outcome(case: &Case) -> (i32, usize) {
    (
        applied(case).spec.unwrap().replicas.unwrap(),
        case.plan().volumes.len(),
    )
}

#[test]
fn kubernetes_deletes_no_volume() {
    let policy = applied(&Case::default())
        .spec
        .unwrap()
        .persistent_volume_claim_retention_policy;
    assert_eq!(
        json!(policy),
        json!({"whenScaled": "Retain", "whenDeleted": "Retain"})
    );
}

#[test]
fn all_stopped_masters_are_started_before_their_number_changes() {
    let mut case = with_volumes(3);
    (case.view.quorum, case.cluster.spec.masters.replicas) = (None, 1);
    for scaled in [1, 0] {
        case.masters
            .as_mut()
            .unwrap()
            .spec
            .as_mut()
            .unwrap()
            .replicas = Some(scaled);
        assert_eq!(outcome(&case), (3, 0));
    }
    case.masters.as_mut().unwrap().metadata.annotations = None;
    assert_eq!(outcome(&case), (3, 0));
    case.masters = None;
    assert_eq!(outcome(&case), (3, 0));
}

#[test]
fn a_volume_is_deleted_only_when_the_leader_has_removed_its_master() {
    let mut case = with_volumes(5);
    assert_eq!(outcome(&case), (3, 2));
    let learner = Member {
        id: 4,
        voter: false,
    };
    case.view.quorum.as_mut().unwrap().members.push(learner);
    assert_eq!(outcome(&case), (3, 1));
    case.view.quorum = None;
    assert_eq!(outcome(&case), (3, 0));

    let mut joining = with_volumes(3);
    joining.view.quorum.as_mut().unwrap().members.pop();
    assert_eq!(outcome(&joining), (3, 0));
}

#[test]
fn a_removed_master_does_not_return_with_its_volume() {
    for (volumes, expected) in [(5, (3, 2)), (3, (5, 0))] {
        let mut case = with_volumes(volumes);
        case.cluster.spec.masters.replicas = 5;
        assert_eq!(outcome(&case), expected);
    }
}
