//! Which mounts, volumes and claims are created, replaced and deleted.

use super::*;

#[test]
fn a_healthy_dataset_needs_no_change() {
    let plan = Case::default().plan();
    assert!(plan.finalizer && plan.calls.is_empty() && plan.volume.is_empty());
    let kinds: Vec<_> = plan.apply.iter().map(Object::kind).collect();
    assert_eq!(kinds, [Kind::PersistentVolume, Kind::PersistentVolumeClaim]);
    let volume = plan.apply[0].to_json();
    let csi = &volume["spec"]["csi"];
    assert_eq!(
        (&csi["volumeHandle"], &csi["volumeAttributes"]["path"]),
        (&json!("D"), &json!("/ns/d"))
    );
}

#[test]
fn outer_mounts_come_first_and_leftovers_are_unmounted() {
    let mounts = json!([
        {"uri": "s3://b", "path": "/", "options": {"anonymous": true}},
        {"uri": "s3://c", "path": "/in", "options": {"anonymous": true}},
    ]);
    let anonymous = |uri: &str| Row {
        options: row(uri, "")
            .options
            .into_iter()
            .chain([("anonymous".to_owned(), "true".to_owned())])
            .collect(),
        credentials: None,
        ..row(uri, "")
    };
    let mut case = Case {
        dataset: dataset(&mounts),
        table: Some([("/ns/d/old".to_owned(), anonymous("s3://x"))].into()),
        ..Case::default()
    };
    let calls = |case: &Case| -> Vec<String> {
        let path = |call: Call| match call {
            Call::Mount(wanted) => format!("+{}", wanted.path),
            Call::Unmount(path) => format!("-{path}"),
        };
        case.plan().calls.into_iter().map(path).collect()
    };
    assert_eq!(calls(&case), ["-/ns/d/old", "+/ns/d"]);
    case.table = Some([("/ns/d".to_owned(), anonymous("s3://b"))].into());
    assert_eq!(calls(&case), ["+/ns/d/in"]);
}

#[test]
fn a_recreated_claim_gets_the_volume() {
    let case = Case {
        volume: Some(volume("former")),
        ..Case::default()
    };
    let plan = case.plan();
    assert_eq!(
        plan.volume,
        [claim::VolumeAction::Release("forebay-D".into())]
    );
    assert!(!plan.findings[0].holds);
}

#[test]
fn the_claim_is_created_once_the_volume_is_available() {
    let kinds = |volume: Option<PersistentVolume>, claim: Option<PersistentVolumeClaim>| {
        let case = Case {
            volume,
            claim,
            ..Case::default()
        };
        let apply = case.plan().apply;
        apply.iter().map(Object::kind).collect::<Vec<_>>()
    };
    let volume_only = [Kind::PersistentVolume];
    let both = [Kind::PersistentVolume, Kind::PersistentVolumeClaim];
    let with = |phase: &str, holder: Option<&str>| {
        let mut volume = serde_json::to_value(volume(holder.unwrap_or_default())).unwrap();
        volume["status"] = json!({"phase": phase});
        if holder.is_none() {
            volume["spec"]["claimRef"]["uid"] = Value::Null;
        }
        serde_json::from_value::<PersistentVolume>(volume).ok()
    };
    assert_eq!(kinds(None, None), volume_only);
    assert_eq!(kinds(with("Pending", None), None), volume_only);
    assert_eq!(kinds(with("Released", Some("gone")), None), volume_only);
    assert_eq!(kinds(with("Released", None), None), volume_only);
    assert_eq!(kinds(with("Available", None), None), both);
    assert_eq!(kinds(with("Bound", Some("P")), Some(claim("Bound"))), both);
}

#[test]
fn a_claim_bound_to_another_volume_is_recreated() {
    let mut astray = claim("Bound");
    let spec = json!({"volumeName": "somebody-elses"});
    astray.spec = serde_json::from_value(spec).unwrap();
    let plan = Case {
        claim: Some(astray),
        ..Case::default()
    }
    .plan();
    let delete = claim::VolumeAction::DeleteClaim(Key::new("ns", "d"), "P".into());
    assert!(plan.volume == [delete] && plan.apply.is_empty());
}

#[test]
fn the_claim_has_the_minimum_size_of_its_namespace() {
    let mut case = Case::default().without_volume();
    case.least_sizes = ["500Mi", "1Gi", "1k"].map(str::to_owned).into();
    let mut volume = case.plan().apply[0].to_json();
    assert_eq!(volume["spec"]["capacity"]["storage"], "1Gi");
    volume["status"] = json!({"phase": "Available"});
    case.volume = serde_json::from_value(volume).unwrap();
    let claim = case.plan().apply[1].to_json();
    assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "1Gi");
    case.claim = serde_json::from_value(claim.clone()).unwrap();
    case.least_sizes.clear();
    assert_eq!(case.plan().apply[1].to_json(), claim);
}

#[test]
fn a_deleted_dataset_keeps_its_claim_and_its_credentials_while_pods_use_it() {
    let mut case = Case {
        is_used: true,
        ..Case::default().deleted()
    };
    let plan = case.plan();
    assert!(plan.finalizer && plan.volume.is_empty() && plan.requeue_after.is_some());
    assert_eq!(plan.findings[3].reason, Reason::InUse);
    case.secrets
        .insert("s".to_owned(), Secret::Present(credentials("renewed")));
    assert!(matches!(case.plan().calls[..], [Call::Mount(_)]));
}

#[test]
fn deletion_removes_claim_then_volume_then_mounts() {
    let plan = Case::default().deleted().plan();
    assert_eq!(
        plan.volume,
        [claim::VolumeAction::DeleteClaim(
            Key::new("ns", "d"),
            "P".into()
        )]
    );
    assert!(plan.finalizer && plan.calls.is_empty());
    assert_eq!(said(&plan), "!Deleting Deleting !NotReady");
    let plan = Case {
        claim: None,
        ..Case::default()
    }
    .deleted()
    .plan();
    assert!(matches!(plan.volume[..], [claim::VolumeAction::DeleteVolume(..)]) && plan.finalizer);
    let plan = Case::default().without_volume().deleted().plan();
    assert_eq!(plan.calls, [Call::Unmount("/ns/d".into())]);
    assert!(plan.finalizer);
    let unmounted = Case {
        table: Some(Table::new()),
        ..Case::default()
    };
    assert!(!unmounted.without_volume().deleted().plan().finalizer);
}

#[test]
fn deletion_does_not_wait_forever_for_unmounting() {
    // Deleted at 600; masters silent since 590.
    let silent = |now| {
        let case = Case {
            table: None,
            leaderless_since: 590,
            now,
            ..Case::default()
        };
        case.without_volume().deleted().plan()
    };
    let waits = silent(630);
    assert!(waits.finalizer && waits.requeue_after == Some(Duration::from_secs(30)));
    let gone = silent(660);
    assert!(!gone.finalizer && gone.note.unwrap().0 == Reason::CleanupDeferred);
    let refused = |failures| {
        let case = Case::default().failed(None, Code::InvalidArgument, failures);
        case.without_volume().deleted().plan()
    };
    assert!(refused(4).finalizer && !refused(5).finalizer);
    let orphan = Case {
        cluster: None,
        table: None,
        ..Case::default()
    };
    assert!(!orphan.without_volume().deleted().plan().finalizer);
    // A call under way may still mount it.
    let mut running = Case {
        table: Some(Table::new()),
        ..Case::default()
    };
    let outcome = Outcome::Running {
        since: at(999),
        previous: None,
    };
    let wanted = Wanted::new("/ns/d", &one().spec.mounts[0], None);
    let attempt = Attempt {
        wanted: Some(wanted),
        outcome,
    };
    running.attempts.insert("/ns/d".into(), attempt);
    assert!(running.without_volume().deleted().plan().finalizer);
}

#[test]
fn it_does_not_wait_for_masters_that_are_deleted_with_it() {
    let mut cluster = cluster("ns", &[]);
    cluster.metadata.deletion_timestamp = Some(Time(at(600)));
    let case = Case {
        cluster: Some(cluster),
        table: None,
        leaderless_since: 999,
        ..Case::default()
    };
    let plan = case.without_volume().deleted().plan();
    assert!(!plan.finalizer && plan.note.is_none());
}

#[test]
fn a_volume_is_the_same_by_cluster_and_path() {
    let with = |change: &dyn Fn(&mut BTreeMap<String, String>)| {
        let mut volume = volume("P");
        let csi = volume.spec.as_mut().unwrap().csi.as_mut().unwrap();
        change(csi.volume_attributes.as_mut().unwrap());
        let case = Case {
            volume: Some(volume),
            ..Case::default()
        };
        let plan = case.plan();
        (plan.volume.is_empty(), plan.apply)
    };
    let set = |name: &'static str, value: &'static str| {
        move |attributes: &mut BTreeMap<String, String>| {
            attributes.insert(name.to_owned(), value.to_owned());
        }
    };
    // Another version of the operator wrote it: it cannot be changed, and need not be.
    for (name, value) in [("masters", "m:7000"), ("mode", "new")] {
        let (same, apply) = with(&set(name, value));
        assert!(same, "{name}");
        let attributes = &apply[0].to_json()["spec"]["csi"]["volumeAttributes"];
        assert_eq!(attributes[name], value, "applied as it is there");
    }
    for (name, value) in [("cluster", "C2"), ("path", "/ns/x"), ("subPath", "x")] {
        let (same, apply) = with(&set(name, value));
        assert!(!same && apply.is_empty(), "{name}");
    }
}

#[test]
fn nothing_changes_while_an_object_cannot_be_read() {
    let unreadable = Unreadable {
        kind: "CacheCluster".to_owned(),
        key: Key::new("ns", "c"),
        why: "missing field".to_owned(),
    };
    for change in [std::convert::identity, Case::deleted] {
        let case = change(Case::default());
        let plan = wait_for(&case.dataset, &unreadable);
        assert!(plan.finalizer && plan.volume.is_empty() && plan.calls.is_empty());
        assert_eq!(said(&plan), "!Unreadable !Waiting !NotReady");
    }
}

fn other(uid: &str, claim: Option<&str>) -> UserVolume {
    let names = Names::of(&cluster("ns", &[]));
    let claimant = Claimant {
        handle: uid.to_owned(),
        ..Claimant::own(
            &Key::new("team", "mine"),
            uid,
            volume::READ_ONLY,
            &cluster("ns", &[]),
        )
    };
    let mut volume = volume::volume(&Key::new("ns", "d"), "D", &names, &claimant);
    volume.metadata.uid = Some(format!("V{uid}"));
    UserVolume {
        volume: Arc::new(volume),
        claim: claim.map(|name| Key::new("team", name)),
    }
}

#[test]
fn volumes_are_deleted_with_the_claims_of_users() {
    let mut case = Case {
        user_volumes: vec![other("A", Some("mine")), other("B", None)],
        ..Case::default()
    };
    case.dataset.spec.access = serde_json::from_value(json!({"namespaces": ["team"]})).unwrap();
    let gone = claim::VolumeAction::DeleteVolume("forebay-B".to_owned(), "VB".to_owned());
    assert_eq!(case.plan().volume, std::slice::from_ref(&gone));
    let mut going = dataset(&json!([{"uri": "s3://b"}]));
    going.metadata.deletion_timestamp = Some(Time(at(900)));
    let case = Case {
        dataset: going,
        volume: None,
        claim: None,
        ..case
    };
    let plan = case.plan();
    assert!(plan.finalizer && plan.calls.is_empty(), "in use");
    assert_eq!(plan.volume, [gone]);
    assert_eq!(
        plan.findings[0].message,
        "delete the PersistentVolumeClaims that use this Dataset first, whose files stay: team/mine"
    );
    let case = Case {
        user_volumes: Vec::new(),
        ..case
    };
    assert_eq!(case.plan().calls, [Call::Unmount("/ns/d".to_owned())]);
}

#[test]
fn the_placement_needs_reports_of_workers() {
    let nodes = |cached_bytes: u64, workers: usize| {
        let holders = vec![Holder {
            worker: 1,
            cached_bytes,
        }];
        let usage = MountUsage {
            cached_bytes,
            holders,
            ..MountUsage::default()
        };
        let case = Case {
            usage: [("/ns/d".to_owned(), usage)].into(),
            user_volumes: vec![other("A", Some("mine"))],
            workers,
            ..Case::default()
        };
        let Placement { targets, nodes } = case.plan().placement?;
        // The ConfigMap of a claim of a user is deleted with it.
        let [_, of_user] = &targets[..] else {
            panic!("both: {targets:?}");
        };
        assert_eq!(of_user.claim, Key::new("team", "mine"));
        assert_eq!(of_user.owner.uid, "A");
        Some(nodes)
    };
    assert_eq!(nodes(5, 1), Some(vec![("n1".to_owned(), 100)]));
    assert_eq!(nodes(0, 1), Some(Vec::new()));
    assert_eq!(nodes(5, 0), None, "it stays as it is");
    assert_eq!(Case::default().plan().placement, None, "not known yet");
}

#[test]
fn a_dataset_that_pods_may_change_gets_another_volume() {
    let mut case = Case::default();
    case.dataset.spec.write = Some(Write {
        live: Vec::new(),
        readers: None,
        mode: WriteMode::Through,
        copies: None,
        locks: Some(LockScope::Cluster),
        quota: None,
    });
    case.is_used = true;
    case.table = None;
    let waiting = case.plan();
    assert_eq!(waiting.volume, [], "new pods can use the claim");
    let claim = waiting.apply[1].to_json();
    assert_eq!(claim["spec"]["accessModes"], json!(["ReadOnlyMany"]));
    assert_eq!(waiting.requeue_after, Some(USERS_INTERVAL));

    case.is_used = false;
    case.table = Case::default().table;
    let plan = case.plan();
    let delete = |act: &claim::VolumeAction| matches!(act, claim::VolumeAction::DeleteClaim(..));
    assert!(plan.apply.is_empty() && plan.volume.iter().all(delete));
    let [Call::Mount(wanted)] = &plan.calls[..] else {
        panic!("{:?}", plan.calls);
    };
    assert_eq!(wanted.options["write"], "through");
    assert_eq!(wanted.options["locks"], "cluster");
    (case.volume, case.claim) = (None, None);
    let volume = case.plan().apply[0].to_json();
    assert_eq!(volume["spec"]["accessModes"], json!(["ReadWriteMany"]));
    assert!(volume["spec"]["nodeAffinity"].is_null());

    // Files are written through the worker of the node.
    let workers = json!([{"name": "gpu", "nodeSelector": {"gpu": "yes"}, "tiers": []}]);
    case.cluster.as_mut().unwrap().spec.workers = serde_json::from_value(workers).unwrap();
    let volume = case.plan().apply[0].to_json();
    let terms = &volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"];
    let gpu = json!({"key": "gpu", "operator": "In", "values": ["yes"]});
    assert_eq!(*terms, json!([{"matchExpressions": [gpu]}]));
}

#[test]
fn files_are_deleted_only_with_a_released_volume_that_says_so() {
    let provisioned = |uid: &str, claim, policy: &str, phase: &str| {
        let mut user = other(uid, claim);
        let mut volume = serde_json::to_value(&*user.volume).unwrap();
        volume["metadata"]["annotations"] =
            json!({"pv.kubernetes.io/provisioned-by": "csi.forebay.io"});
        volume["spec"]["csi"]["volumeAttributes"]["subPath"] = json!("team/mine");
        volume["spec"]["persistentVolumeReclaimPolicy"] = json!(policy);
        volume["status"] =
            json!({"phase": phase, "lastPhaseTransitionTime": "1970-01-01T00:20:00Z"});
        let mut volume = serde_json::from_value(volume).unwrap();
        reclaim::note_stores(&mut volume, &Case::default().dataset);
        user.volume = Arc::new(volume);
        user
    };
    let released = provisioned("A", None, "Delete", "Released");
    // Version 0.5 did not look whether the directory was empty.
    let mut unchecked = released.clone();
    let annotations = &mut Arc::make_mut(&mut unchecked.volume).metadata.annotations;
    annotations.as_mut().unwrap().remove("forebay.io/stores");
    for (user_volumes, paths, volumes) in [
        (vec![released.clone()], &["/ns/d/team/mine"][..], 0),
        (vec![unchecked], &[], 1),
        (vec![provisioned("A", None, "Retain", "Released")], &[], 1),
        (vec![provisioned("A", None, "Delete", "Bound")], &[], 0),
        (
            vec![
                released.clone(),
                provisioned("B", Some("mine"), "Delete", "Bound"),
            ],
            &[],
            1,
        ),
    ] {
        let mut case = Case {
            user_volumes,
            ..Case::default()
        };
        case.dataset.spec.provision = serde_json::from_value(json!({"namespaces": ["*"]})).unwrap();
        let plan = case.plan();
        assert!(plan.reclaim.iter().map(|(job, _)| &job.path).eq(paths));
        assert_eq!(plan.volume.len(), volumes);
    }
    // After an edit, the directory may have files that the claim has not written.
    let mut case = Case {
        user_volumes: vec![released.clone()],
        ..Case::default()
    };
    assert_eq!(case.plan().reclaim.len(), 1);
    case.dataset.spec.mounts[0].uri.push_str("/elsewhere");
    assert_eq!(case.plan().reclaim.len(), 0);
    // The deletion of either says to delete the claims.
    for (minute, deletes_files) in [(19, false), (20, false), (21, true)] {
        let deleted = serde_json::from_value(json!(format!("1970-01-01T00:{minute}:00Z")));
        let deleted: Option<_> = deleted.unwrap();
        let case = || Case {
            user_volumes: vec![released.clone()],
            ..Case::default()
        };
        let mut dataset_first = case();
        let mut cluster_first = case();
        let cluster = cluster_first.cluster.as_mut().unwrap();
        cluster.metadata.deletion_timestamp.clone_from(&deleted);
        dataset_first.dataset.metadata.deletion_timestamp = deleted;
        for case in [&dataset_first, &cluster_first] {
            assert_eq!(case.plan().reclaim.len(), usize::from(deletes_files));
        }
    }
}

#[test]
fn no_timeout_deletes_a_dataset_that_writes_back() {
    let mut case = Case::default()
        .without_volume()
        .deleted()
        .failed(None, Code::NotEmpty, 100);
    assert!(!case.plan().finalizer);
    case.dataset.spec.write = serde_json::from_value(json!({"mode": "back"})).unwrap();
    assert!(case.plan().finalizer);
    case.dataset.status =
        serde_json::from_value(json!({"underStore": {"files": 1, "bytes": 1, "complete": true}}))
            .unwrap();
    (case.table, case.now) = (None, 1_000_000);
    assert!(case.plan().finalizer);
}

#[test]
fn only_what_a_namespace_may_read_is_cloned() {
    let path = |source, namespace| {
        clone::source_path(Some(&source), None, namespace, &cluster("ns", &[])).ok()
    };
    let bound = Arc::new(claim("Bound"));
    let of = |volume| clone::Source::Claim(bound.clone(), Arc::new(volume));
    assert_eq!(
        path(of(volume(&uid(&*bound))), "ns").as_deref(),
        Some("/ns/d")
    );
    assert_eq!(path(of(volume("another claim")), "ns"), None);
    assert_eq!(
        path(of(volume_of("another cluster", &uid(&*bound))), "ns"),
        None
    );
    let mut dataset = one();
    let ready = json!({"type": "Ready", "status": "True", "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    dataset.status = serde_json::from_value(json!({"conditions": [ready]})).unwrap();
    let source = || clone::Source::Dataset(Arc::new(dataset.clone()));
    assert_eq!(path(source(), "ns").as_deref(), Some("/ns/d"));
    assert_eq!(path(source(), "stranger"), None);
}

#[test]
fn an_incomplete_clone_gets_no_ticket_and_keeps_its_source() {
    let source = clone::Source::Dataset(Arc::new(one()));
    let step = |path: &str, started: Option<&PersistentVolume>| {
        clone::next_step(volume("P"), (Some(&source), path.to_owned()), started)
    };
    let (_, started) = step("/ns/d/a", None).unwrap();
    assert_eq!(volume::ticket(&started), None);
    step("/ns/d/b", Some(&started)).unwrap_err();
    let (job, done) = step("/ns/d/a", Some(&started)).unwrap();
    assert!(job.source == "/ns/d/a" && volume::ticket(&done).is_some());
}
