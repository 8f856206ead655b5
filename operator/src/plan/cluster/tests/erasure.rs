//! A deleted cluster is erased wherever its workers have been.

use super::*;

/// Replaces the workers with these, by node and directory, and stores what the plan records.
fn run_on(case: &mut Case, workers: &[(&str, &str)]) {
    let worker = |(node, path): &(&str, &str)| {
        let volume = |path| json!({"name": "v", "hostPath": {"path": format!("{path}/U")}});
        let spec = json!({"nodeName": node, "volumes": [volume(*path), volume("/run/forebay")]});
        let mut pod = pod("w", "worker", &json!({}));
        pod.spec = serde_json::from_value(spec).unwrap();
        pod.shrink();
        pod
    };
    case.pods = workers.iter().map(worker).collect();
    case.footprint = case.plan().footprint;
}

/// Nodes and directories of each eraser.
fn erasers(case: &Case) -> Vec<String> {
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let describe = |set: &Value| {
        let spec = &set["spec"]["template"]["spec"];
        let required =
            &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        let terms = items(&required["nodeSelectorTerms"]).into_iter();
        let nodes = terms.flat_map(|term| items(&term["matchFields"]));
        let nodes = nodes.map(|field| format!("{}:{}", field["operator"], field["values"][0]));
        let paths = items(&spec["volumes"]).into_iter();
        let words: Vec<_> = nodes
            .chain(paths.map(|it| it["hostPath"]["path"].to_string()))
            .collect();
        words.join(" ").replace('"', "")
    };
    case.applied().iter().map(describe).collect()
}

#[test]
fn former_nodes_and_directories_are_erased() {
    let mut case = Case {
        host_paths: ["/mnt/nvme0", "/mnt/old"].into_iter().collect(),
        ..Case::default()
    };
    run_on(&mut case, &[("a", "/mnt/old"), ("b", "/mnt/old")]);
    run_on(&mut case, &[("b", "/mnt/nvme0")]);
    run_on(&mut case, &[]);
    let case = case.deleted();
    let expected = [
        "NotIn:a NotIn:b /mnt/nvme0/U /run/forebay/U",
        "NotIn:a NotIn:b /run/forebay/U",
        "In:b /mnt/nvme0/U /mnt/old/U /run/forebay/U",
        "In:a /mnt/old/U /run/forebay/U",
    ];
    assert_eq!(erasers(&case), expected);
    let spec = &case.applied()[3]["spec"]["template"]["spec"];
    assert_eq!(spec["tolerations"], json!([{"operator": "Exists"}]));
    assert_eq!(spec.get("nodeSelector"), None);
    let plan = case.plan();
    assert!(plan.footprint.is_none() && plan.note.is_none());
    assert_eq!(plan.spent_footprint.unwrap().0.name, "forebay-footprint-U");
}

#[test]
fn a_former_directory_that_is_not_allowed_is_reported() {
    let mut case = Case::default();
    run_on(&mut case, &[("a", "/etc")]);
    let case = case.deleted();
    assert_eq!(erasers(&case)[2], "In:a /run/forebay/U");
    assert!(
        case.plan()
            .note
            .unwrap()
            .1
            .contains("U in /etc are not erased")
    );
}

#[test]
fn deleted_nodes_are_forgotten_only_when_there_are_many() {
    let count = |case: &Case| case.footprint.clone().unwrap().data.unwrap().len();
    let nodes: Vec<_> = (0..footprint::MAX_NODES)
        .map(|n| format!("deleted-{n}"))
        .collect();
    let workers: Vec<_> = nodes
        .iter()
        .map(|node| (node.as_str(), "/mnt/nvme0"))
        .collect();
    let mut case = Case::default();
    run_on(&mut case, &workers);
    assert_eq!(count(&case), footprint::MAX_NODES);
    run_on(&mut case, &[("a", "/mnt/nvme0")]);
    assert_eq!(count(&case), 1);
}
