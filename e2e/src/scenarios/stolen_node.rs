//! An attacker has root on a node, and with it the certificate of its FUSE host.

use anyhow::{Context as _, ensure};
use forebay_ca::{Authority, Holder};
use forebay_testkit::{
    http::metric,
    kubernetes::{PATIENCE, Reader, ThrowAway, Trial},
};
use forebay_types::Principal;
use std::time::Duration;

const MASTER: &str = "stolen-master-1.stolen-masters.default.svc:7000";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let [stolen, honest, ..] = &trial.nodes[..] else {
        return Ok("not tried: needs two nodes".to_owned());
    };
    let (big, _) = trial.data("stolen", 1 << 20, 1)?;
    trial.cluster("stolen")?;
    trial.dataset(
        "default",
        "present",
        "stolen",
        "stolen",
        "minio-credentials",
    )?;
    kubectl.apply(ISOLATED)?;
    trial.ready("default", "present")?;
    trial.ready("default", "foreign")?;
    let present = Reader::start(kubectl, "default", "present", "present", Some(stolen), &big)?;
    let victim = Reader::start(kubectl, "default", "foreign", "foreign", Some(honest), &big)?;

    let volume = kubectl.run(&["get", "pvc/foreign", "-o", "jsonpath={.spec.volumeName}"])?;
    let csi = kubectl.run(&["get", "pv", &volume, "-o", "jsonpath={.spec.csi}"])?;
    let image = kubectl.run(&[
        "get",
        "pod/stolen-master-1",
        "-o",
        "jsonpath={.spec.containers[0].image}",
    ])?;
    kubectl.apply(&attackers(stolen, &image, &csi))?;
    kubectl.wait(&["pod/thief"], "condition=Ready", PATIENCE)?;
    let list =
        |path: &str| kubectl.run(&["exec", "thief", "--", "/usr/bin/forebay", "fs", "ls", path]);
    let is_refused = |path| list(path).is_err_and(|error| error.to_string().contains("no ticket"));
    list("/default/present")?;
    ensure!(
        is_refused("/default/foreign") && is_refused("/default"),
        "a foreign Dataset is readable"
    );
    let events = [
        "get",
        "events",
        "--field-selector",
        "involvedObject.name=replay",
    ];
    kubectl.until(
        "the copy of a foreign volume is refused",
        PATIENCE,
        &events,
        |events| events.contains("no ticket"),
    )?;

    present.reads_on(PATIENCE)?;
    present.delete()?;
    if let Some(cluster) = &trial.throw_away {
        attack_from_the_node(trial, cluster, stolen)?;
    }
    let revoked = |log: &str| {
        log.lines()
            .any(|line| line.contains("revoke") && line.contains("/default/present"))
    };
    kubectl.until(
        "the ticket is revoked",
        PATIENCE,
        &["logs", "stolen-master-1"],
        revoked,
    )?;
    ensure!(is_refused("/default/present"), "a ticket outlives its pod");

    let metrics = kubectl.run(&[
        "get",
        "--raw",
        "/api/v1/namespaces/default/pods/stolen-master-1:7001/proxy/metrics",
    ])?;
    let refused = metric(&metrics, "forebay_refused_calls_total");
    ensure!(refused >= 4.0, "{refused} refusals were counted");
    ensure!(
        trial.throw_away.is_none() || metric(&metrics, "forebay_refused_connections_total") > 0.0
    );
    victim.reads_on(PATIENCE)?;
    victim.delete()?;
    trial.delete(
        "default",
        &[
            "pod/thief",
            "pod/replay",
            "pvc/replay",
            "pv/replay",
            "dataset/present",
            "dataset/foreign",
            "cachecluster/stolen",
        ],
    )?;
    Ok(format!("{refused} calls were refused"))
}

/// Sends raft messages with the certificate of the node, and with an expired one of a master.
fn attack_from_the_node(trial: &Trial, cluster: &ThrowAway, node: &str) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let secret = |key| {
        let template = format!("go-template={{{{index .data {key:?} | base64decode}}}}");
        kubectl.run(&[
            "get",
            "secret/forebay-authority",
            "-n",
            "forebay-system",
            "-o",
            &template,
        ])
    };
    let principal = Principal::Master {
        cluster: kubectl.run(&[
            "get",
            "cachecluster/stolen",
            "-o",
            "jsonpath={.metadata.uid}",
        ])?,
        id: 2,
    };
    let authority = Authority::from_pem(&secret("tls.crt")?, &secret("tls.key")?)?;
    let expired = authority
        .equip(
            &Holder {
                principal,
                hosts: Vec::new(),
            },
            Duration::ZERO,
        )?
        .concat();
    let address = kubectl.run(&[
        "get",
        "pod/stolen-master-1",
        "-o",
        "jsonpath={.status.podIP}",
    ])?;
    let send = format!(
        "curl --silent --show-error --include --insecure --noproxy {address} --http2-prior-knowledge --max-time 9 --request POST \
         --header content-type:application/grpc https://{address}:7000/forebay.v1.Raft/Messages"
    );
    let answer = cluster.on_node(
        node,
        &format!("cd /run/forebay/tls; {send} --cert tls.crt --key tls.key 2>&1 || true"),
    )?;
    ensure!(answer.contains("grpc-status: 7"), "{answer}");
    // It is valid until the end of the current second.
    let line = format!(
        "echo \"{expired}\" >/run/expired.pem; {send} --cert /run/expired.pem 2>&1; rm /run/expired.pem"
    );
    let mut answers = (0..200).map(|_| cluster.on_node(node, &line));
    let refusal = answers.find(|answer| {
        answer
            .as_ref()
            .is_ok_and(|text| text.contains("certificate expired"))
    });
    refusal
        .context("an expired certificate is accepted")?
        .map(drop)
}

const ISOLATED: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: foreign, namespace: default}
spec:
  clusterRef: {name: stolen}
  isolated: true
  auth: {secretRef: {name: minio-credentials}}
  mounts: [{uri: s3://stolen/set, options: {endpoint: "http://minio.default:9000"}}]
"#;

/// A pod with the certificate of the node, and one with an exact copy of the volume of another node.
fn attackers(node: &str, image: &str, csi: &str) -> String {
    format!(
        r#"
apiVersion: v1
kind: Pod
metadata: {{name: thief, namespace: default}}
spec:
  nodeName: {node}
  securityContext: {{runAsUser: 0}}
  containers:
  - name: thief
    image: {image}
    imagePullPolicy: IfNotPresent
    # The image has no other command that only waits.
    command: [/usr/bin/forebay, erase, --wait, /nothing]
    env: [{{name: FOREBAY_MASTER, value: "{MASTER}"}}, {{name: FOREBAY_CERTIFICATES, value: /tls}}]
    volumeMounts: [{{name: tls, mountPath: /tls, readOnly: true}}]
  volumes: [{{name: tls, hostPath: {{path: /run/forebay/tls}}}}]
---
apiVersion: v1
kind: PersistentVolume
metadata: {{name: replay}}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {{storage: 1Mi}}
  claimRef: {{namespace: default, name: replay}}
  csi: {csi}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: replay, namespace: default}}
spec: {{accessModes: [ReadOnlyMany], storageClassName: "", resources: {{requests: {{storage: 1Mi}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: replay, namespace: default}}
spec:
  nodeName: {node}
  containers: [{{name: replay, image: "local/busybox:1", volumeMounts: [{{name: data, mountPath: /data}}]}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: replay}}}}]
"#
    )
}
