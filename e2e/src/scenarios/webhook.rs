//! A store posts its events to the operator.

use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};
use serde_json::json;
use std::{
    fs,
    net::SocketAddr,
    process::Command,
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const DATASET: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: webhook, namespace: default}
spec:
  clusterRef: {name: webhook}
  mounts:
  - uri: s3://webhook/set
    sync: 12h
    strict: nowhere
    options: {endpoint: "http://minio.default:9000"}
    auth: {secretRef: {name: minio-credentials}}
    events: {webhook: {secretRef: {name: webhook}}}
"#;
const TOKENS: [&str; 2] = [
    "the-first-token-of-the-test",
    "the-second-token-of-the-test",
];

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    if trial.throw_away.is_none() {
        return Ok(
            "skipped: only the Services of the throw-away cluster can be reached".to_owned(),
        );
    }
    let kubectl = &trial.kubectl;
    trial.data("webhook", 1, 1)?;
    trial.cluster("webhook")?;
    kubectl.apply(DATASET)?;
    trial.degraded("webhook", "SecretNotFound")?;
    set_token(trial, TOKENS[0])?;
    trial.degraded("webhook", "Healthy")?;
    let store = Sender::new(trial)?;
    let list = || trial.script("webhook", &trial.nodes[0], "ls /data/dir");
    store.until(TOKENS[0], &event("set/big"), 200)?;
    ensure!(list()? == "f000\n", "the pod does not see the bucket");

    trial.bucket.fill("/webhook/set/dir/new", 1, 100)?;
    let event = event("set/dir/new");
    let padded = |size: usize| event.clone() + &" ".repeat(size - event.len());
    for (path, token, body, expected) in [
        ("", "", &*event, 401),
        ("", TOKENS[1], &event, 401),
        ("/dir", TOKENS[0], &event, 401),
        ("", TOKENS[0], "{", 400),
        ("", TOKENS[0], &padded((1 << 20) + 1), 413),
    ] {
        let status = store.post(path, token, body)?;
        ensure!(status == expected, "status {status} instead of {expected}");
    }
    ensure!(list()? == "f000\n", "a change shows without an event");
    let status = store.post("", TOKENS[0], &padded(1 << 20))?;
    ensure!(status == 200, "status {status} for a body of 1 MiB");
    ensure!(list()? == "f000\nnew\n", "the event has no effect");
    kubectl.wait(
        &["dataset/webhook"],
        "jsonpath={.status.events[0].state}=Healthy",
        PATIENCE,
    )?;
    let described = kubectl.run(&["describe", "dataset/webhook"])?;
    ensure!(
        described.contains(&store.url) && !described.contains(TOKENS[0]),
        "{described}"
    );

    set_token(trial, TOKENS[1])?;
    store.until(TOKENS[0], &event, 401)?;
    kubectl.run(&["delete", "pod/webhook-master-1", "--wait=false"])?;
    store.until(TOKENS[1], &event, 503)?;
    // The next operator has another address and certificate.
    trial.delete(
        "forebay-system",
        &["pod", "-lapp.kubernetes.io/component=operator"],
    )?;
    store.until(TOKENS[1], &event, 200)?;
    trial.delete(
        "default",
        &["dataset/webhook", "cachecluster/webhook", "secret/webhook"],
    )?;
    Ok(format!(
        "{} outlives its token, its master and the operator",
        store.url
    ))
}

/// As MinIO and Ceph send it.
fn event(key: &str) -> String {
    let s3 = json!({"bucket": {"name": "webhook"}, "object": {"key": key}});
    json!({"Records": [{"eventName": "s3:ObjectCreated:Put", "s3": s3}]}).to_string()
}

fn set_token(trial: &Trial, token: &str) -> anyhow::Result<()> {
    let head = "apiVersion: v1\nkind: Secret\nmetadata: {name: webhook, namespace: default}";
    trial
        .kubectl
        .apply(&format!("{head}\nstringData: {{token: {token}}}"))
}

/// Posts through the Service, with the URL and the certificate from the status of the Dataset.
struct Sender {
    url: String,
    service: SocketAddr,
    files: TempDir,
}

impl Sender {
    fn new(trial: &Trial) -> anyhow::Result<Sender> {
        let get = |namespace, object, field: &str| {
            trial.kubectl.run(&[
                "get",
                "-n",
                namespace,
                object,
                &format!("-o=jsonpath={{{field}}}"),
            ])
        };
        let files = TempDir::new()?;
        fs::write(
            files.path().join("ca"),
            get("default", "dataset/webhook", ".status.webhookCA")?,
        )?;
        let ip = get(
            "forebay-system",
            "service/forebay-events",
            ".spec.clusterIP",
        )?;
        Ok(Sender {
            url: get("default", "dataset/webhook", ".status.events[0].url")?,
            service: SocketAddr::new(ip.parse()?, 443),
            files,
        })
    }

    /// Returns the status of the answer.
    fn post(&self, path: &str, token: &str, body: &str) -> anyhow::Result<u16> {
        fs::write(self.files.path().join("body"), body)?;
        let output = Command::new("curl")
            .current_dir(&self.files)
            .args("-sS --noproxy * --connect-timeout 10 -m 30 --expect100-timeout 30".split(' '))
            .args("--cacert ca --data-binary @body -o answer -w %{http_code}".split(' '))
            .args(["--connect-to", &format!("::{}", self.service)])
            .args(["-H", &format!("Authorization: Bearer {token}")])
            .arg(format!("{}{path}", self.url))
            .output()
            .context("cannot start curl")?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?.parse()?)
    }

    fn until(&self, token: &str, body: &str, expected: u16) -> anyhow::Result<()> {
        let end = Instant::now() + PATIENCE;
        loop {
            match self.post("", token, body) {
                Ok(status) if status == expected => return Ok(()),
                other => ensure!(
                    Instant::now() < end,
                    "{other:?} instead of status {expected}"
                ),
            }
            thread::sleep(Duration::from_millis(100));
        }
    }
}
