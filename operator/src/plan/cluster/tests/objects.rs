//! What the applied objects contain.

use super::*;

/// Paths of fields that are null, or empty lists or objects.
fn empty(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, value) in fields {
                empty(value, &format!("{path}.{name}"), found);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                empty(item, path, found);
            }
        }
        Value::Null | Value::Object(_) | Value::Array(_) => {
            found.insert(path.to_owned());
        }
        _ => {}
    }
}

#[test]
fn objects_claim_only_fields_that_they_set() {
    let objects = Case::default().applied();
    assert_eq!(objects.len(), 9);
    let mut found = BTreeSet::new();
    for object in &objects {
        empty(object, object["kind"].as_str().unwrap(), &mut found);
    }
    // This one means something.
    let expected = ["DaemonSet.spec.template.spec.volumes.emptyDir"];
    assert_eq!(found, expected.map(str::to_owned).into());
}

#[test]
fn workers_get_their_tiers() {
    let objects = Case::default().applied();
    let find = |kind: &str, name: &str| {
        let mut objects = objects.iter();
        objects
            .find(|o| o["kind"] == kind && o["metadata"]["name"] == name)
            .unwrap()
    };
    let set = find("DaemonSet", "demo-worker-gpu");
    let volumes = &set["spec"]["template"]["spec"]["volumes"];
    assert_eq!(volumes[2]["emptyDir"]["medium"], "Memory");
    assert_eq!(volumes[3]["hostPath"]["path"], "/mnt/nvme0/U");
    assert_eq!(volumes[6]["hostPath"]["path"], "/run/forebay/U");
    let limits = &set["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"];
    assert_eq!(
        limits["memory"], "2112Mi",
        "1 GiB, a tier of 1 GiB, and what that takes beside"
    );
    let toml = |name: &str| -> toml::Table {
        let text = find("ConfigMap", name)["data"]["worker.toml"]
            .as_str()
            .unwrap();
        text.parse().unwrap()
    };
    let file = toml("demo-worker-gpu");
    assert_eq!(
        file["data_dir"].as_str(),
        Some("/var/lib/forebay/tiers/1/worker")
    );
    assert_eq!(file["memory"].as_integer(), Some(512 << 20));
    assert_eq!(file["high_watermark"].as_float(), Some(0.95));
    assert_eq!(file["tiers"].as_array().unwrap().len(), 4);
    let file = toml("demo-worker-memory");
    assert_eq!(
        file["data_dir"].as_str(),
        Some("/var/lib/forebay/data/worker")
    );
    assert_eq!(file["eviction"].as_str(), Some("lru"));
}

#[test]
fn masters_and_workers_get_the_kerberos_identity() {
    let mut case = Case::default();
    let kerberos = json!({"secretRef": {"name": "reader"}});
    case.cluster.spec.kerberos = serde_json::from_value(kerberos).unwrap();
    for kind in ["StatefulSet", "DaemonSet"] {
        let objects = case.applied();
        let object = objects.iter().find(|o| o["kind"] == kind).unwrap();
        let pod = &object["spec"]["template"]["spec"];
        let named = |list: &Value, name: &str| -> Value {
            let mut items = list.as_array().unwrap().iter();
            items.find(|item| item["name"] == name).unwrap().clone()
        };
        let volume = named(&pod["volumes"], "kerberos");
        assert_eq!(volume["secret"]["secretName"], "reader");
        let container = &pod["containers"][0];
        let mount = named(&container["volumeMounts"], "kerberos");
        let keytab = named(&container["env"], "KRB5_CLIENT_KTNAME");
        let path = format!("{}/keytab", mount["mountPath"].as_str().unwrap());
        assert_eq!(keytab["value"], path);
    }
}

#[test]
fn an_edit_replaces_pods_and_another_number_of_masters_does_not() {
    let hash = |change: &dyn Fn(&mut Case), kind: &str| {
        let mut case = Case::default();
        change(&mut case);
        let objects = case.applied();
        let object = objects.iter().find(|o| o["kind"] == kind).unwrap().clone();
        object
            .pointer("/spec/template/metadata/annotations")
            .unwrap()
            .clone()
    };
    let same = hash(&|_| {}, "StatefulSet");
    let five = |c: &mut Case| c.cluster.spec.masters.replicas = 5;
    assert_eq!(hash(&five, "StatefulSet"), same);
    let memory = |c: &mut Case| {
        let resources = json!({"limits": {"memory": "8Gi"}});
        c.cluster.spec.masters.pods.resources = serde_json::from_value(resources).unwrap();
    };
    assert_ne!(hash(&memory, "StatefulSet"), same);
    let lru = |c: &mut Case| c.cluster.spec.workers[0].eviction = forebay_crds::Eviction::Lru;
    assert_ne!(hash(&lru, "DaemonSet"), hash(&|_| {}, "DaemonSet"));
}

#[test]
fn pods_run_on_the_architecture_of_the_image_unless_they_name_one() {
    const ARCH: &str = "kubernetes.io/arch";
    let mut case = Case::default();
    let masters = &mut case.cluster.spec.masters.pods.node_selector;
    masters.insert(ARCH.to_owned(), "arm64".to_owned());
    let placed = crate::plan::cluster::scheduling::on_architecture(
        case.cluster.clone().into(),
        Some("amd64"),
    );
    case.cluster = (*placed).clone();
    let selected = ["StatefulSet", "DaemonSet"].map(|kind| {
        let set = case.applied().into_iter().find(|it| it["kind"] == kind);
        set.unwrap()["spec"]["template"]["spec"]["nodeSelector"][ARCH].clone()
    });
    assert_eq!(selected, ["arm64", "amd64"]);
}

#[test]
fn pods_get_a_priority_an_account_and_their_place() {
    let pod = |case: &Case, kind: &str| {
        let set = case
            .applied()
            .into_iter()
            .find(|it| it["kind"] == kind)
            .unwrap();
        set["spec"]["template"]["spec"].clone()
    };
    let mut case = Case::default();
    assert_eq!(pod(&case, "StatefulSet")["priorityClassName"], "high");
    assert_eq!(pod(&case, "DaemonSet")["priorityClassName"], "forebay");
    let spread = |case: &Case| pod(case, "StatefulSet")["topologySpreadConstraints"][0].clone();
    assert_eq!(spread(&case)["topologyKey"], "topology.kubernetes.io/zone");
    assert!(pod(&case, "DaemonSet")["topologySpreadConstraints"].is_null());

    let away = json!({"weight": 1, "podAffinityTerm": {"topologyKey": "rack"}});
    let template = json!({"spec": {
        "serviceAccountName": "cache",
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [away]}},
        "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}],
    }});
    case.cluster.spec.masters.pods.template = serde_json::from_value(template).unwrap();
    let master = pod(&case, "StatefulSet");
    assert_eq!(master["serviceAccountName"], "cache");
    let apart =
        &master["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!([&apart[0], &apart[1]["weight"]], [&away, &json!(100)]);
    assert_eq!(spread(&case)["topologyKey"], "rack");
    assert_eq!(
        spread(&case)["labelSelector"]["matchLabels"]["forebay.io/cluster"],
        "U"
    );
    assert_eq!(
        pod(&case.deleted(), "DaemonSet")["imagePullSecrets"],
        json!([{"name": "registry"}])
    );
}

#[test]
fn workers_know_whether_their_scratch_files_end_with_the_pod() {
    let host_path = json!({"medium": "SSD", "quota": "1Gi", "hostPath": "/mnt/nvme0"});
    let memory = json!({"medium": "MEM", "quota": "1Gi"});
    let empty_dir = json!({"medium": "SSD", "quota": "1Gi", "emptyDir": {}});
    for (tiers, is_ephemeral) in [
        (json!([memory, host_path]), false),
        (json!([memory]), true),
        (json!([host_path, empty_dir]), true),
    ] {
        let mut case = Case::default();
        case.cluster.spec.workers[0].tiers = serde_json::from_value(tiers.clone()).unwrap();
        let objects = case.applied();
        let is_set =
            |it: &&Value| it["kind"] == "DaemonSet" && it["metadata"]["name"] == "demo-worker-gpu";
        let pod = objects.iter().find(is_set).unwrap().to_string();
        assert_eq!(
            pod.contains("POD_HAS_EPHEMERAL_TIERS"),
            is_ephemeral,
            "{tiers}"
        );
    }
}
