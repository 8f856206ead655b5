//! The S3 gateway, as boto3 sees it in the pods of several namespaces.

use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::{Kubectl, PATIENCE, ThrowAway, Trial, bucket, secret};
use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

const STEPS: &str = include_str!("gateway.py");
const IMAGE: &str = "boto3:1";
const CLUSTER: &str = "cachecluster/gateway";
const GATEWAYS: &str = "app.kubernetes.io/instance=gateway,app.kubernetes.io/component=gateway";
const A: &str = "gateway-a";
const B: &str = "gateway-b";
const KEY: &str = "gateway-s3";
const READ_KEY: &str = "gateway-s3-read";
const BUCKETS_OF_A: [&str; 3] = ["data", "gateway", "part"];
/// How long the key of a deleted Secret may work.
const REVOCATION: Duration = Duration::from_secs(10);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(machine) = &trial.throw_away else {
        return Ok("skipped: it needs the image of boto3".to_owned());
    };
    machine.python(IMAGE)?;
    let kubectl = &trial.kubectl;
    prepare(trial)?;
    foreign_secret(trial)?;
    let writer = Client::start(kubectl, A, "writer", KEY)?;
    let reader = Client::start(kubectl, A, "reader", READ_KEY)?;
    let other = Client::start(kubectl, B, "other", KEY)?;
    writer.step("wait", &BUCKETS_OF_A)?;
    other.step("wait", &["data", "gateway"])?;
    let upload = writer.step("write", &[])?;
    reader.step("read_only", &[])?;
    reader.step("own_https", &[])?;
    other.step("other_namespace", &[upload.trim()])?;
    writer.step("complete", &[upload.trim()])?;
    let stored = trial.bucket.keys("gateway", "")?;
    let expected = ["a/dir/new", "a/parts", "a/seed", "b/seed", "isolated/seed"];
    ensure!(stored == expected, "the store has {stored:?}");

    let revoked = revoke(trial, &writer)?;
    Client::start(kubectl, A, "successor", KEY)?.step("wait", &BUCKETS_OF_A)?;
    new_leader(trial, machine, &reader)?;
    https(trial)?;
    clean_up(trial)?;
    Ok(format!(
        "boto3 reads and writes with envFrom alone; a deleted key ended after {:.1} s",
        revoked.as_secs_f64()
    ))
}

/// Namespace B has a Secret of its own with the name of the key.
fn prepare(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    trial.bucket.make("gateway")?;
    trial.cluster("gateway")?;
    patch(trial, r#"{"gateway":{}}"#)?;
    for namespace in [A, B] {
        kubectl.run(&["create", "namespace", namespace])?;
        let own = secret("minio-credentials", bucket::PASSWORD);
        kubectl.apply(&own.replace("namespace: default", &format!("namespace: {namespace}")))?;
    }
    let own = "--from-literal=own=text";
    kubectl.run(&["create", "secret", "generic", "-n", B, KEY, own])?;
    let write = "write: {mode: through}";
    let datasets = [
        (A, "data", "a", write),
        (B, "data", "b", write),
        (A, "isolated", "isolated", "isolated: true"),
    ];
    for (namespace, name, directory, field) in datasets {
        (trial.bucket).fill(&format!("/gateway/{directory}/seed"), 1, 3 << 20)?;
        kubectl.apply(&format!(
            r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  clusterRef: {{name: gateway, namespace: default}}
  {field}
  mounts:
  - uri: s3://gateway/{directory}
    options: {{endpoint: "http://minio.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: minio-credentials}}}}
"#
        ))?;
    }
    kubectl.apply(&format!(
        r"
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: part, namespace: {A}, annotations: {{forebay.io/sub-path: dir}}}}
spec:
  accessModes: [ReadOnlyMany]
  dataSourceRef: {{apiGroup: forebay.io, kind: Dataset, name: data}}
  resources: {{requests: {{storage: 1Mi}}}}
"
    ))?;
    for (namespace, name, ..) in datasets {
        trial.ready(namespace, name)?;
    }
    kubectl.wait(&[CLUSTER], "condition=GatewayReady", PATIENCE)?;
    rolled_out(trial)
}

fn patch(trial: &Trial, spec: &str) -> anyhow::Result<()> {
    let patch = format!(r#"{{"spec":{spec}}}"#);
    let args = ["patch", CLUSTER, "--type=merge", "-p", &patch];
    trial.kubectl.run(&args).map(drop)
}

/// Waits until each node has one gateway, which is ready and of the current specification.
fn rolled_out(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let generation = kubectl.run(&["get", CLUSTER, "-o=jsonpath={.metadata.generation}"])?;
    let observed = format!("jsonpath={{.status.observedGeneration}}={generation}");
    kubectl.wait(&[CLUSTER], &observed, PATIENCE)?;
    let set = "daemonset/gateway-gateway-default";
    kubectl.run(&["rollout", "status", set, "--timeout=120s"])?;
    let ready = "-o=jsonpath={.items[*].status.containerStatuses[0].ready}";
    let expected = vec!["true"; trial.nodes.len()].join(" ");
    let pods = ["get", "pods", "-l", GATEWAYS, ready];
    let done = kubectl.until("all gateways are ready", PATIENCE, &pods, |said| {
        said == expected
    });
    done.map(drop)
}

fn foreign_secret(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let message = r#"-o=jsonpath={.status.conditions[?(@.type=="Degraded")].message}"#;
    let message = ["get", CLUSTER, message];
    let clash = format!("Secret {B}/{KEY} already");
    kubectl.until("the clash is reported", PATIENCE, &message, |said| {
        said.contains(&clash)
    })?;
    let data = kubectl.run(&["get", "secret", "-n", B, KEY, "-o=jsonpath={.data}"])?;
    ensure!(data == r#"{"own":"dGV4dA=="}"#, "the Secret was changed");
    trial.delete(B, &["secret", KEY, "--wait=false"])?;
    kubectl.wait(&[CLUSTER], "condition=Degraded=False", PATIENCE)
}

/// Deletes the Secret of a client. Returns the time until all gateways refuse its key.
fn revoke(trial: &Trial, client: &Client<'_>) -> anyhow::Result<Duration> {
    let addresses = "-o=jsonpath={.items[*].status.podIP}";
    let addresses = (trial.kubectl).run(&["get", "pods", "-l", GATEWAYS, addresses])?;
    let addresses: Vec<&str> = addresses.split(' ').collect();
    let mut command = (trial.kubectl).command(&client.arguments("expire", &addresses));
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut output = BufReader::new(child.stdout.take().context("no output")?);
    let accepted = output.read_line(&mut String::new());
    let begun = Instant::now();
    let deleted = trial.delete(A, &["secret", KEY, "--wait=false"]);
    let status = child.wait()?;
    let took = begun.elapsed();
    deleted?;
    ensure!(accepted? > 0, "the key did not work before");
    ensure!(
        status.success() && took < REVOCATION,
        "{status} after {took:?}"
    );
    Ok(took)
}

/// Gateways keep their keys without a leader, and new gateways get them from the next one.
fn new_leader(trial: &Trial, machine: &ThrowAway, client: &Client<'_>) -> anyhow::Result<()> {
    let term = ["get", CLUSTER, "-o=jsonpath={.status.masters.term}"];
    let before = trial.kubectl.run(&term)?;
    machine.kill_in_pod("default", "gateway-master-1", "/usr/bin/forebay master")?;
    client.step("wait", &BUCKETS_OF_A)?;
    (trial.kubectl).until("a new leader", PATIENCE, &term, |now| {
        !now.is_empty() && now != before
    })?;
    trial.delete("default", &["pods", "-l", GATEWAYS])?;
    rolled_out(trial)?;
    client.step("wait", &BUCKETS_OF_A)?;
    client.step("read_only", &[]).map(drop)
}

/// With a certificate, the Secrets get another endpoint.
fn https(trial: &Trial) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gateway \
        -addext subjectAltName=DNS:gateway-s3.default.svc -keyout tls.key -out tls.crt";
    let mut openssl = Command::new("openssl");
    openssl.args(request.split(' ')).current_dir(&dir);
    let made = openssl.output().context("cannot start openssl")?;
    ensure!(made.status.success(), "{made:?}");
    let files = format!("--from-file={}", dir.path().display());
    (trial.kubectl).run(&["create", "secret", "generic", "gateway-tls", &files])?;
    patch(trial, r#"{"gateway":{"tls":{"secretName":"gateway-tls"}}}"#)?;
    rolled_out(trial)?;
    let authority = fs::read_to_string(dir.path().join("tls.crt"))?;
    let client = Client::start(&trial.kubectl, A, "secure", READ_KEY)?;
    client.step("https", &[&authority]).map(drop)
}

/// Secrets are deleted with the last claim of their namespace, and with the gateway.
fn clean_up(trial: &Trial) -> anyhow::Result<()> {
    let are_gone = |namespace: &str, kinds: &str, labels: &str| {
        let args = ["get", kinds, "-n", namespace, "-l", labels, "-o=name"];
        let what = format!("{kinds} of {namespace} are deleted");
        (trial.kubectl).until(&what, PATIENCE, &args, str::is_empty)
    };
    let keys = "app.kubernetes.io/component=s3-key";
    trial.delete(B, &["dataset/data"])?;
    are_gone(B, "secrets", keys)?;
    trial.kubectl.run(&["get", "secret", "-n", A, KEY])?;
    patch(trial, r#"{"gateway":null}"#)?;
    are_gone(A, "secrets", keys)?;
    are_gone("default", "daemonsets,services,configmaps", GATEWAYS)?;
    trial.delete("default", &["namespace", A, B])?;
    trial.delete("default", &[CLUSTER, "secret/gateway-tls"])
}

/// A pod with boto3 and the variables of a Secret.
struct Client<'a> {
    kubectl: &'a Kubectl,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Client<'a> {
    fn start(
        kubectl: &'a Kubectl,
        namespace: &'a str,
        name: &'a str,
        secret: &str,
    ) -> anyhow::Result<Client<'a>> {
        let exists = ["get", "secret", "-n", namespace, secret];
        kubectl.until("the Secret is written", PATIENCE, &exists, |_| true)?;
        kubectl.apply(&format!(
            r#"
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: client
    image: {IMAGE}
    command: [sleep, "3600"]
    envFrom: [{{secretRef: {{name: {secret}}}}}]
    env: [{{name: AWS_EC2_METADATA_DISABLED, value: "true"}}]
    volumeMounts: [{{name: s3, mountPath: /etc/s3}}]
  volumes: [{{name: s3, secret: {{secretName: {secret}, items: [{{key: ca.crt, path: ca.crt}}]}}}}]
"#
        ))?;
        kubectl.wait(&["-n", namespace, "pod", name], "condition=Ready", PATIENCE)?;
        Ok(Client {
            kubectl,
            namespace,
            name,
        })
    }

    fn arguments<'b>(&'b self, step: &'b str, arguments: &[&'b str]) -> Vec<&'b str> {
        let exec = ["exec", "-n", self.namespace, self.name, "--"];
        [&exec[..], &["python3", "-c", STEPS, step], arguments].concat()
    }

    /// Runs a function of `gateway.py`, and returns its output.
    fn step(&self, step: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = self.kubectl.command(&self.arguments(step, arguments));
        let output = command.output().context("cannot start kubectl")?;
        let why = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{step} in {}: {why}", self.name);
        Ok(String::from_utf8(output.stdout)?)
    }
}
