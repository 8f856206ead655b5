use super::*;
use forebay_crds::{Write, WriteMode};
use serde_json::{Value, json};

fn claim(change: &Value) -> PersistentVolumeClaim {
    let mut claim = json!({
        "metadata": {"name": "mine", "namespace": "team", "uid": "P"},
        "spec": {
            "accessModes": ["ReadOnlyMany"],
            "dataSourceRef": {"apiGroup": "forebay.io", "kind": "Dataset", "name": "d"},
            "resources": {"requests": {"storage": "5Gi"}},
            "storageClassName": "fast",
        },
    });
    merge(&mut claim, change);
    serde_json::from_value(claim).unwrap()
}

fn merge(into: &mut Value, change: &Value) {
    match (into, change) {
        (Value::Object(into), Value::Object(change)) => {
            for (name, value) in change {
                merge(into.entry(name).or_insert(Value::Null), value);
            }
        }
        (into, change) => *into = change.clone(),
    }
}

fn dataset(namespace: &str, access: &[&str]) -> Dataset {
    serde_json::from_value(json!({
            "metadata": {"name": "d", "namespace": namespace, "uid": "D", "finalizers": [FINALIZER]},
            "spec": {"clusterRef": {"name": "c"}, "mounts": [{"uri": "s3://b"}], "access": {"namespaces": access}},
        }))
        .unwrap()
}

fn cluster() -> CacheCluster {
    serde_json::from_value(json!({
        "metadata": {"name": "c", "namespace": "team", "uid": "C"}, "spec": {"workers": []},
    }))
    .unwrap()
}

fn decide(
    claim: &PersistentVolumeClaim,
    dataset: Option<&Dataset>,
    volume: Option<&PersistentVolume>,
) -> Plan {
    let observed = Observed {
        user_volumes: &[],
        source: None,
        claim,
        class: None,
        dataset,
        cluster: Some(&cluster()),
        volume,
    };
    plan(&observed, &dataset_of(claim, None).unwrap())
}

fn reason(plan: &Plan) -> Option<Reason> {
    assert_eq!((&plan.apply, &plan.act), (&None, &None));
    plan.note.as_ref().map(|note| note.reason)
}

#[test]
fn a_claim_gets_a_volume_of_its_own() {
    let claim = claim(&json!({"metadata": {"annotations": {SUB_PATH: "a/b/"}}}));
    let plan = decide(&claim, Some(&dataset("team", &[])), None);
    let volume = plan.apply.unwrap();
    let json = serde_json::to_value(&volume).unwrap();
    assert_eq!(json["metadata"]["name"], "forebay-P");
    let spec = &json["spec"];
    assert_eq!(spec["capacity"]["storage"], "5Gi");
    assert_eq!(spec["storageClassName"], "fast");
    assert_eq!(spec["claimRef"]["uid"], "P");
    let attributes = &spec["csi"]["volumeAttributes"];
    assert_eq!(attributes["path"], "/team/d");
    assert_eq!(attributes["subPath"], "a/b");
    // An existing volume is kept; a changed annotation is reported.
    let again = decide(&claim, Some(&dataset("team", &[])), Some(&volume));
    assert!(again.apply.is_some() && again.note.is_none());
    let other = self::claim(&json!({"spec": {"volumeName": "forebay-P"}}));
    let plan = decide(&other, Some(&dataset("team", &[])), Some(&volume));
    assert_eq!(reason(&plan), Some(Reason::VolumeOutdated));
    let unbound = decide(
        &self::claim(&json!({})),
        Some(&dataset("team", &[])),
        Some(&volume),
    );
    assert!(matches!(unbound.act, Some(VolumeAction::DeleteVolume(..))));
}

#[test]
fn claims_of_a_writable_dataset_choose_whether_they_write() {
    let mut dataset = dataset("team", &[]);
    dataset.spec.write = Some(Write {
        live: Vec::new(),
        readers: None,
        mode: WriteMode::Through,
        copies: None,
        locks: None,
        quota: None,
    });
    for (mode, writable) in [
        ("ReadWriteMany", true),
        ("ReadWriteOnce", true),
        (READ_ONLY, false),
    ] {
        let claim = claim(&json!({"spec": {"accessModes": [mode]}}));
        let volume = decide(&claim, Some(&dataset), None).apply.unwrap();
        let spec = serde_json::to_value(&volume.spec).unwrap();
        assert_eq!(spec["accessModes"], json!([mode]));
        assert_eq!(spec["csi"]["readOnly"], !writable);
        let attribute = &spec["csi"]["volumeAttributes"]["writable"];
        assert_eq!(*attribute == "true", writable);
    }
    dataset.metadata.namespace = Some("data".to_owned());
    dataset.spec.access = serde_json::from_value(json!({"namespaces": ["team"]})).unwrap();
    let claim = claim(&json!({
        "metadata": {"annotations": {DATASET_NAMESPACE: "data"}},
        "spec": {"accessModes": ["ReadWriteMany"]},
    }));
    let plan = decide(&claim, Some(&dataset), None);
    assert_eq!(reason(&plan), Some(Reason::ModeNotSupported));
}

#[test]
fn a_volume_has_the_options_and_topologies_of_its_class_and_writes_if_any_mode_does() {
    let mut dataset = dataset("team", &[]);
    dataset.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    let claim = claim(&json!({"spec": {"accessModes": [READ_ONLY, "ReadWriteMany"]}}));
    let zones = json!({"key": "zone", "values": ["a", "b"]});
    let class = serde_json::from_value(json!({
            "provisioner": "", "mountOptions": ["noexec"], "allowedTopologies": [{"matchLabelExpressions": [zones]}],
        }))
        .unwrap();
    let spec = claim.spec.as_ref().unwrap();
    let mut claimant = claimant(&claim, spec, &dataset, &cluster(), Some(&class)).unwrap();
    let workers = serde_json::from_value(json!({"nodeSelector": {"gpu": "yes"}})).unwrap();
    claimant.writers = crate::plan::cluster::scheduling::Nodes::of(&workers);
    let names = crate::plan::name::Names::of(&cluster());
    let volume = volume::volume(&Key::of(&dataset), "D", &names, &claimant);
    let spec = serde_json::to_value(volume.spec).unwrap();
    assert_eq!(spec["accessModes"], json!(["ReadWriteMany", READ_ONLY]));
    assert_eq!(spec["mountOptions"], json!(["noexec"]));
    let both = json!([
        {"key": "gpu", "operator": "In", "values": ["yes"]},
        {"key": "zone", "operator": "In", "values": ["a", "b"]},
    ]);
    assert_eq!(
        spec["nodeAffinity"]["required"]["nodeSelectorTerms"],
        json!([{"matchExpressions": both}])
    );
}

#[test]
fn problems_are_reported_as_events() {
    let ours = dataset("team", &[]);
    let mut unserved = ours.clone();
    unserved.metadata.finalizers = None;
    let sub_path = |text| json!({"metadata": {"annotations": {SUB_PATH: text}}});
    for (change, dataset, expected) in [
        (json!({}), None, Some(Reason::DatasetNotFound)),
        (json!({}), Some(&unserved), Some(Reason::DatasetNotServed)),
        (
            json!({"spec": {"accessModes": ["ReadWriteMany"]}}),
            Some(&ours),
            Some(Reason::ModeNotSupported),
        ),
        (
            json!({"spec": {"volumeMode": "Block"}}),
            Some(&ours),
            Some(Reason::ModeNotSupported),
        ),
        (sub_path("../x"), Some(&ours), Some(Reason::SubPathInvalid)),
        (sub_path("/x"), Some(&ours), Some(Reason::SubPathInvalid)),
        (sub_path("/"), Some(&ours), Some(Reason::SubPathInvalid)),
        (
            json!({"spec": {"volumeName": "of-somebody"}}),
            Some(&ours),
            None,
        ),
    ] {
        let plan = decide(&claim(&change), dataset, None);
        assert_eq!(reason(&plan), expected, "{change}");
    }
}

#[test]
fn a_storage_class_gives_each_claim_a_directory_that_it_can_change() {
    let claim = |mode| {
        claim(&json!({
            "metadata": {"annotations": {SUB_PATH: "of/others"}},
            "spec": {"accessModes": [mode], "dataSourceRef": null, "storageClassName": "own"},
        }))
    };
    let class: StorageClass = serde_json::from_value(json!({
        "metadata": {"name": "own"}, "provisioner": name::DRIVER, "reclaimPolicy": "Retain",
        "parameters": {"dataset": "data/d"},
    }))
    .unwrap();
    let mut dataset = dataset("data", &["team"]);
    let decide = |mode, dataset: &Dataset| {
        let claim = claim(mode);
        let observed = Observed {
            user_volumes: &[],
            source: None,
            claim: &claim,
            class: Some(&class),
            dataset: Some(dataset),
            cluster: Some(&cluster()),
            volume: None,
        };
        plan(&observed, &dataset_of(&claim, Some(&class)).unwrap())
    };
    // To read everything is another permission.
    let refused = decide("ReadWriteMany", &dataset);
    assert_eq!(reason(&refused), Some(Reason::NotGranted));
    dataset.spec.provision = serde_json::from_value(json!({"namespaces": ["team"]})).unwrap();
    let refused = decide("ReadWriteMany", &dataset);
    assert_eq!(reason(&refused), Some(Reason::ModeNotSupported));
    dataset.spec.write = Some(Write {
        live: Vec::new(),
        readers: None,
        mode: WriteMode::Through,
        copies: None,
        locks: None,
        quota: None,
    });
    let refused = decide(READ_ONLY, &dataset);
    assert_eq!(reason(&refused), Some(Reason::ModeNotSupported));
    for mode in ["ReadWriteMany", "ReadWriteOnce"] {
        let volume = decide(mode, &dataset).apply.unwrap();
        let spec = serde_json::to_value(&volume.spec).unwrap();
        assert_eq!(spec["storageClassName"], "own");
        let attributes = &spec["csi"]["volumeAttributes"];
        assert_eq!(attributes["path"], "/data/d");
        assert_eq!(attributes["subPath"], "team/mine");
    }
}

#[test]
fn a_volume_deletes_only_a_directory_that_was_empty() {
    let claim = claim(&json!({
        "spec": {"accessModes": ["ReadWriteMany"], "dataSourceRef": null, "storageClassName": "own"},
    }));
    let class: StorageClass = serde_json::from_value(json!({
        "metadata": {"name": "own"}, "provisioner": name::DRIVER, "reclaimPolicy": "Delete",
        "parameters": {"dataset": "team/d"},
    }))
    .unwrap();
    let mut dataset = dataset("team", &[]);
    dataset.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    let decide = |volume| {
        let observed = Observed {
            user_volumes: &[],
            source: None,
            claim: &claim,
            class: Some(&class),
            dataset: Some(&dataset),
            cluster: Some(&cluster()),
            volume,
        };
        plan(&observed, &Key::new("team", "d"))
    };
    let policy = |plan: &Plan| plan.apply.clone()?.spec?.persistent_volume_reclaim_policy;
    let first = decide(None);
    assert_eq!(first.job.as_ref().unwrap().kind(), Kind::RequireEmpty);
    assert_eq!(policy(&first).unwrap(), "Delete");
    let unknown = decide(None).after_failure(CallError::new(Code::Unavailable, "no leader"));
    assert_eq!(reason(&unknown), Some(Reason::DatasetNotServed));
    let used = first.after_failure(CallError::new(Code::NotEmpty, "it has files"));
    assert_eq!(policy(&used).unwrap(), "Retain");
    assert_eq!(used.note.unwrap().reason, Reason::DirectoryNotEmpty);
    let again = decide(used.apply.as_ref());
    assert_eq!(
        (policy(&again).unwrap().as_str(), again.job),
        ("Retain", None)
    );
}

#[test]
fn events_do_not_say_which_datasets_another_namespace_has() {
    let claim = claim(&json!({"metadata": {"annotations": {DATASET_NAMESPACE: "data"}}}));
    let closed = dataset("data", &["other"]);
    assert_eq!(
        decide(&claim, None, None),
        decide(&claim, Some(&closed), None)
    );
    let copy = |source| clone::source_path(source, None, "team", &cluster());
    assert_eq!(copy(None), copy(Some(&Source::Dataset(closed.into()))));
}

#[test]
fn another_namespace_needs_a_grant() {
    let change = json!({"metadata": {"annotations": {DATASET_NAMESPACE: "data"}}});
    let claim = claim(&change);
    assert_eq!(dataset_of(&claim, None), Some(Key::new("data", "d")));
    let by_field = self::claim(&json!({"spec": {"dataSourceRef": {"namespace": "data"}}}));
    assert_eq!(dataset_of(&by_field, None), Some(Key::new("data", "d")));
    let plan = decide(&claim, Some(&dataset("data", &["other"])), None);
    assert_eq!(reason(&plan), Some(Reason::NotGranted));
    let plan = decide(&claim, Some(&dataset("data", &["team"])), None);
    let volume = plan.apply.unwrap();
    // What is in use stays in use.
    let plan = decide(&claim, Some(&dataset("data", &[])), Some(&volume));
    assert!(plan.apply.is_some());
}

#[test]
fn claims_of_other_sources_are_ignored() {
    let source = |change: Value| claim(&json!({"spec": {"dataSourceRef": change}}));
    assert_eq!(dataset_of(&source(json!({"apiGroup": "x.io"})), None), None);
    assert_eq!(dataset_of(&source(json!({"kind": "Other"})), None), None);
    let made = claim(&json!({"metadata": {"labels": {DATASET: "D"}}}));
    assert_eq!(dataset_of(&made, None), None);
}

#[test]
fn a_restored_claim_gets_its_volume_only_if_that_names_it_and_the_dataset_grants_it() {
    let class: StorageClass = serde_json::from_value(json!({
        "metadata": {"name": "own"}, "provisioner": name::DRIVER, "parameters": {"dataset": "data/d"},
    }))
    .unwrap();
    let mut granting = dataset("data", &[]);
    granting.spec.write = serde_json::from_value(json!({"mode": "through"})).unwrap();
    let revoked = granting.clone();
    granting.spec.provision = serde_json::from_value(json!({"namespaces": ["*"]})).unwrap();
    let decide =
        |claim: &PersistentVolumeClaim, dataset: &Dataset, volume: Option<&PersistentVolume>| {
            let observed = Observed {
                user_volumes: &[],
                source: None,
                claim,
                class: Some(&class),
                dataset: Some(dataset),
                cluster: Some(&cluster()),
                volume,
            };
            plan(&observed, &Key::of(dataset))
        };
    let spec = json!({"accessModes": ["ReadWriteMany"], "dataSourceRef": null});
    let mut volume = decide(&claim(&json!({"spec": spec})), &granting, None)
        .apply
        .unwrap();
    let mut restored =
        claim(&json!({"metadata": {"uid": "P2", "namespace": "renamed"}, "spec": spec}));
    restored.spec.as_mut().unwrap().volume_name = volume.metadata.name.clone();
    for there in [None, Some(&volume)] {
        assert_eq!(
            reason(&decide(&restored, &granting, there)),
            Some(Reason::VolumeNotAdopted)
        );
    }

    let holder = volume.spec.as_mut().unwrap().claim_ref.as_mut().unwrap();
    holder.uid = None;
    holder.namespace = Some("renamed".to_owned());
    assert!(
        !volume::is_of_user(&volume),
        "it gets no ticket, and is not deleted"
    );
    assert_eq!(
        reason(&decide(&restored, &revoked, Some(&volume))),
        Some(Reason::NotGranted)
    );
    let Some(VolumeAction::Rewrite(rewrite)) = decide(&restored, &granting, Some(&volume)).act
    else {
        panic!("not adopted");
    };
    assert!(!rewrite.replaces() && volume::is_of_user(&rewrite.next));
    assert_eq!(
        volume::provisioned_directory(&rewrite.next),
        Some("team/mine")
    );
    assert_eq!(
        decide(&restored, &revoked, Some(&rewrite.next)),
        Plan::default()
    );

    // A Dataset of the same name has not granted anything yet.
    let mut successor = revoked.clone();
    successor.metadata.uid = Some("D2".to_owned());
    assert_eq!(
        reason(&decide(&restored, &successor, Some(&rewrite.next))),
        Some(Reason::NotGranted)
    );
}
