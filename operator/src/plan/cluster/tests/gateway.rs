use super::*;
use crate::plan::{dataset::mount::Fault, gateway::keys::Slot, secret::SecretState};
use forebay_config::GatewayConfig;

/// A cluster with these settings of the gateway, whose pods are ready. `team` has a claim.
fn case(settings: &Value) -> Case {
    let mut case = Case::default();
    case.cluster.spec.gateway = serde_json::from_value(settings.clone()).unwrap();
    case.gateways = case.daemons.clone();
    case.gateway.tenants = ["team".to_owned()].into();
    let slots = Slot::both(&Names::of(&case.cluster), "team");
    case.gateway.secrets = slots.map(|slot| (slot.secret, SecretState::Absent)).into();
    case
}

fn object(case: &Case, kind: &str, name: &str) -> Value {
    let mut objects = case.applied().into_iter();
    let found = objects.find(|o| o["kind"] == kind && o["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn config(case: &Case) -> GatewayConfig {
    let map = object(case, "ConfigMap", "demo-gateway-gpu");
    toml::from_str(map["data"]["gateway.toml"].as_str().unwrap()).unwrap()
}

#[test]
fn a_gateway_adds_objects_and_restarts_nothing() {
    let without = Case::default().applied();
    assert!(!json!(without).to_string().contains("gateway"));
    assert_eq!(Case::default().plan().status.gateway, None);
    let with = case(&json!({})).applied();
    let changed = with.iter().filter(|object| !without.contains(object));
    let name = |o: &Value| format!("{} {}", o["kind"], o["metadata"]["name"]).replace('"', "");
    let expected = [
        "NetworkPolicy demo-network",
        "NetworkPolicy demo-s3",
        "Service demo-s3",
        "ConfigMap demo-gateway-gpu",
        "DaemonSet demo-gateway-gpu",
        "ConfigMap demo-gateway-memory",
        "DaemonSet demo-gateway-memory",
    ];
    assert_eq!(changed.map(name).collect::<Vec<_>>(), expected);
}

#[test]
fn a_gateway_runs_beside_each_worker_without_root_or_credentials() {
    let case = case(&json!({"resources": {"limits": {"memory": "4Gi"}}}));
    let pod = |name| object(&case, "DaemonSet", name)["spec"]["template"]["spec"].clone();
    let gateway = pod("demo-gateway-gpu");
    let worker = pod("demo-worker-gpu");
    for field in ["nodeSelector", "tolerations", "securityContext"] {
        assert_eq!(gateway[field], worker[field], "{field}");
    }
    assert_eq!(gateway["initContainers"], Value::Null);
    assert!(!gateway.to_string().contains("seal"));
    let container = &gateway["containers"][0];
    assert_eq!(container["resources"]["limits"]["memory"], "4Gi");
    let socket = json!({"name": "run", "mountPath": "/run/forebay", "readOnly": true});
    assert!(
        container["volumeMounts"]
            .as_array()
            .unwrap()
            .contains(&socket)
    );
    let config = config(&case);
    assert_eq!(
        config.worker_socket,
        Some("/run/forebay/worker.sock".into())
    );
    assert_eq!((config.memory.0, config.https), (2 << 30, None));
}

#[test]
fn the_service_follows_tls_and_the_api_server() {
    let mut secure = case(&json!({"tls": {"secretName": "certificate"}}));
    secure.gateway.lacks_same_node = true;
    for (case, endpoint, ports, distribution) in [
        (
            &case(&json!({})),
            "http",
            vec![80, 443],
            json!("PreferSameNode"),
        ),
        (&secure, "https", vec![443], Value::Null),
    ] {
        let service = &object(case, "Service", "demo-s3")["spec"];
        let served = service["ports"].as_array().unwrap().iter();
        assert_eq!(
            served.map(|it| it["port"].clone()).collect::<Vec<_>>(),
            ports
        );
        assert_eq!(service["trafficDistribution"], distribution);
        let status = case.plan().status.gateway.unwrap();
        assert_eq!(status.endpoint, format!("{endpoint}://demo-s3.ns.svc"));
    }
    assert_eq!(config(&secure).https, Some("/etc/forebay-https".into()));
}

#[test]
fn only_labelled_namespaces_may_fetch_metrics() {
    let case = case(&json!({}));
    let labelled =
        json!([{"namespaceSelector": {"matchLabels": {"forebay.io/metrics": "allowed"}}}]);
    for (policy, port) in [
        ("demo-network", "7001"),
        ("demo-network", "7101"),
        ("demo-s3", "7401"),
    ] {
        let policy = object(&case, "NetworkPolicy", policy);
        let rules = policy["spec"]["ingress"].as_array().unwrap().iter();
        let rules = rules.filter(|rule| rule["ports"].to_string().contains(port));
        let sources: Vec<_> = rules.map(|rule| &rule["from"]).collect();
        assert_eq!(sources, [&labelled], "{port}");
    }
}

#[test]
fn only_namespaces_with_a_claim_may_connect() {
    let mut case = case(&json!({}));
    let rules = |case: &Case| object(case, "NetworkPolicy", "demo-s3")["spec"]["ingress"].clone();
    let team = json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["team"]});
    let expected = json!({
        "from": [{"namespaceSelector": {"matchExpressions": [team]}}],
        "ports": [{"port": 7400, "protocol": "TCP"}],
    });
    assert_eq!(rules(&case)[1], expected);
    case.gateway.tenants.clear();
    assert!(!rules(&case).to_string().contains("7400"));
    let others = &object(&case, "NetworkPolicy", "demo-network")["spec"];
    assert!(
        others["ingress"][0]["from"][0]
            .to_string()
            .contains("gateway")
    );
    assert!(!others["podSelector"].to_string().contains("gateway"));
}

#[test]
fn conditions_say_what_is_the_matter_with_the_gateway() {
    fn ready(case: &mut Case, count: i32) {
        let set = case.gateways.get_mut("gpu").unwrap();
        set.status.as_mut().unwrap().number_ready = count;
    }
    fn fault(reason: Reason) -> Fault {
        let message = String::new();
        Fault { reason, message }
    }
    type Change = fn(&mut Case);
    let cases: [(Change, &str); 8] = [
        (|_| {}, "!Settled !Healthy Serving"),
        (
            |c| c.gateways.clear(),
            "RollingOut !Healthy !GatewaysStarting",
        ),
        (|c| ready(c, 0), "!Settled !Healthy !GatewaysStarting"),
        (
            |c| {
                let conditions = condition::merge(&[], &c.plan().findings, None, Timestamp::MIN);
                c.cluster.status.get_or_insert_default().conditions = conditions;
                ready(c, 1);
            },
            "!Settled GatewaysDown Serving",
        ),
        (
            |c| {
                ready(c, 0);
                c.refused.insert("demo-gateway-gpu".into(), "quota".into());
            },
            "!Settled PodsRefused !PodsRefused",
        ),
        (
            |c| {
                ready(c, 0);
                c.gateway.not_delivered = Some(fault(Reason::UpgradePending));
            },
            "!Settled UpgradePending !UpgradePending",
        ),
        (
            |c| c.gateway.not_written = vec![fault(Reason::Forbidden)],
            "!Settled Forbidden Serving",
        ),
        (|c| c.cluster.spec.gateway = None, "!Settled !Healthy"),
    ];
    for (change, expected) in cases {
        let mut case = case(&json!({}));
        change(&mut case);
        assert_eq!(said(&case.plan()), format!("Serving {expected}"));
    }
}
