use super::*;

#[test]
fn a_rollout_names_what_it_waits_for() {
    let worker = |name: &str, is_ready: bool, state: &Value| {
        let container = json!({"name": "worker", "ready": is_ready, "restartCount": 0, "image": "", "imageID": "", "state": state});
        pod(name, "worker", &json!({"containerStatuses": [container]}))
    };
    let waits_for = |case: &Case| case.plan().findings[1].message.clone();
    let running = json!({"running": {}});
    let mut case = Case {
        pods: vec![worker("w1", true, &running), worker("w2", false, &running)],
        ..Case::default()
    };
    assert_eq!(waits_for(&case), "");
    let status = case.daemons.get_mut("gpu").unwrap().status.as_mut();
    status.unwrap().updated_number_scheduled = Some(1);
    let start = "demo-worker-gpu: waiting for pod w2 on node n1 to";
    assert_eq!(waits_for(&case), format!("{start} become ready"));

    let pulling = json!({"waiting": {"reason": "ErrImagePull", "message": "no such image"}});
    case.pods[1] = worker("w2", false, &pulling);
    assert_eq!(waits_for(&case), format!("{start} start: no such image"));

    case.pods[1].metadata.deletion_timestamp =
        serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    assert!(waits_for(&case).starts_with(&format!("{start} stop")));

    case.pods.pop();
    case.cluster.spec.workers[0].update_strategy =
        serde_json::from_value(json!({"type": "OnDelete"})).unwrap();
    assert!(waits_for(&case).contains("delete its old pods"));

    case.refused = [("demo-worker-gpu".to_owned(), "quota".to_owned())].into();
    assert!(waits_for(&case).ends_with("its pods are refused: quota"));
}
