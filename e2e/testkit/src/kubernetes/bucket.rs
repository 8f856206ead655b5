//! The bucket: MinIO in a pod, or beside the cluster.

use crate::{
    http,
    kubernetes::{Kubectl, ThrowAway},
    s3::{Content, synthetic},
};
use anyhow::{Context, bail, ensure};
use std::{
    fs,
    io::{self, BufRead, BufReader},
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

/// The administrator of MinIO.
pub const USER: &str = "minio";
/// Its password.
pub const PASSWORD: &str = "minio-secret";

const OBJECTS: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: minio, namespace: default, labels: {app: minio}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: minio
    image: local/minio:1
    imagePullPolicy: IfNotPresent
    args: [server, --address, ":9000", /data]
    # A store elsewhere would have processors of its own.
    resources: {requests: {cpu: "1"}}
    env:
    - {name: MINIO_ROOT_USER, value: USER}
    - {name: MINIO_ROOT_PASSWORD, value: PASSWORD}
    - {name: MINIO_UPDATE, value: "off"}
    - {name: MINIO_PROMETHEUS_AUTH_TYPE, value: public}
    readinessProbe: {httpGet: {path: /minio/health/ready, port: 9000}, periodSeconds: 1}
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: minio, namespace: default}
spec: {selector: {app: minio}, ports: [{port: 9000}]}
"#;

/// MinIO, and the way to it.
pub struct Bucket {
    /// The way to the pod, or MinIO itself.
    process: Child,
    endpoint: String,
}

impl Bucket {
    /// Starts it.
    pub fn start(kubectl: &Kubectl) -> anyhow::Result<Bucket> {
        let objects = OBJECTS
            .replace("PASSWORD}", &format!("{PASSWORD}}}"))
            .replace("USER}", &format!("{USER}}}"));
        kubectl.apply(&objects)?;
        kubectl.wait(&["pod/minio"], "condition=Ready", Duration::from_mins(2))?;
        let mut forward = kubectl
            .command(&["port-forward", "pod/minio", ":9000"])
            .stdout(Stdio::piped())
            .spawn()?;
        let said = forward.stdout.take().context("no output")?;
        let mut said = BufReader::new(said);
        let mut line = String::new();
        said.read_line(&mut line)?;
        // It says something of every connection, and ends when nobody listens.
        thread::spawn(move || io::copy(&mut said, &mut io::sink()));
        // Forwarding from 127.0.0.1:36791 -> 9000
        let address = line
            .split_whitespace()
            .nth(2)
            .context("port-forward says where")?;
        Ok(Bucket {
            endpoint: format!("http://{address}"),
            process: forward,
        })
    }

    /// Starts one outside of the nodes, with its data in `dir`.
    pub fn start_outside(cluster: &ThrowAway, dir: &Path) -> anyhow::Result<Bucket> {
        let address = TcpListener::bind((cluster.setting("HOST_IP")?, 0))?.local_addr()?;
        let line = format!(
            "env MINIO_ROOT_USER={USER} MINIO_ROOT_PASSWORD={PASSWORD} MINIO_UPDATE=off MINIO_BROWSER=off minio server --address {address} {}",
            dir.display()
        );
        let bucket = Bucket {
            process: cluster.start_beside(&line, "minio.log")?,
            endpoint: format!("http://{address}"),
        };
        bucket.put(&["--retry-all-errors", "--retry", "6"], "/")?;
        Ok(bucket)
    }

    /// Its URL on this machine.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Makes a bucket.
    pub fn make(&self, name: &str) -> anyhow::Result<()> {
        self.put(&["-X", "PUT"], &format!("/{name}"))
    }

    /// Lets a bucket keep the earlier versions of its objects.
    pub fn keep_versions(&self, name: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(
            file.path(),
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
        )?;
        self.upload(file.path(), &format!("/{name}?versioning="))
    }

    /// Deletes the object under `path`.
    pub fn delete(&self, path: &str) -> anyhow::Result<()> {
        self.put(&["-X", "DELETE"], path)
    }

    /// Puts noise of `size` bytes under `path` (`/bucket/key`).
    pub fn fill(&self, path: &str, seed: u64, size: u64) -> anyhow::Result<Content> {
        let content = synthetic(seed, size);
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), content.bytes(0..size)?)?;
        self.upload(file.path(), path)?;
        Ok(content)
    }

    /// Puts many objects of `size` bytes under `path`, so many in a directory.
    pub fn fill_many(&self, path: &str, count: u64, each: u64, size: u64) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let (content, list) = (dir.path().join("content"), dir.path().join("list"));
        fs::write(&content, synthetic(count, size).bytes(0..size)?)?;
        let one = |n: u64| {
            format!(
                "url = \"{}{path}/d{:04}/f{n:06}\"\nupload-file = \"{}\"\noutput = /dev/null\n",
                self.endpoint,
                n / each,
                content.display()
            )
        };
        fs::write(&list, (0..count).map(one).collect::<String>())?;
        let list = list.to_str().context("a path in UTF-8")?;
        curl(&["--parallel", "--parallel-max", "16", "-K", list], path).map(drop)
    }

    /// The text of the object under `path` (`/bucket/key`).
    pub fn get(&self, path: &str) -> anyhow::Result<String> {
        curl(&[&format!("{}{path}", self.endpoint)], path)
    }

    /// The first 1,000 keys of a bucket that start with `prefix`.
    pub fn keys(&self, bucket: &str, prefix: &str) -> anyhow::Result<Vec<String>> {
        let listing = self.get(&format!(
            "/{bucket}?list-type=2&prefix={}",
            prefix.replace('/', "%2F")
        ))?;
        Ok(listing
            .split("<Key>")
            .filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned()))
            .collect())
    }

    /// Bytes of the object under `path`.
    pub fn size(&self, path: &str) -> anyhow::Result<u64> {
        let url = format!("{}{path}", self.endpoint);
        let size = curl(&["-o", "/dev/null", "-w", "%{size_download}", &url], path)?;
        size.parse().with_context(|| format!("curl says {size}"))
    }

    /// Requests that it has had since it started, health checks and questions like this one left out.
    pub fn requests(&self) -> anyhow::Result<f64> {
        let address = self.endpoint.trim_start_matches("http://");
        let answer = http::get(address, "/minio/v2/metrics/cluster");
        let (_, metrics) = answer.context("MinIO does not tell its metrics")?;
        Ok(http::metric(&metrics, "minio_s3_requests_total"))
    }

    fn upload(&self, file: &Path, path: &str) -> anyhow::Result<()> {
        let file = file.to_str().context("a path in UTF-8")?;
        self.put(&["-T", file], path)
    }

    fn put(&self, args: &[&str], path: &str) -> anyhow::Result<()> {
        let url = format!("{}{path}", self.endpoint);
        curl(&[args, &[&url]].concat(), path).map(drop)
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// curl signs requests; so no client beside has to be had.
fn curl(args: &[&str], path: &str) -> anyhow::Result<String> {
    let output = Command::new("curl")
        .args([
            "-sS",
            "--fail-with-body",
            "--retry",
            "3",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
        ])
        .args(["--user", &format!("{USER}:{PASSWORD}")])
        .args(args)
        .output()
        .context("cannot start curl")?;
    ensure!(
        output.status.success(),
        "{path}: {}{}",
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout)
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// The hash of the whole content, as `sha256sum` prints it.
pub fn sha256(content: &Content) -> anyhow::Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), content.bytes(0..content.size())?)?;
    let output = Command::new("sha256sum").arg(file.path()).output()?;
    let text = String::from_utf8(output.stdout)?;
    match text.split_whitespace().next() {
        Some(hash) if hash.len() == 64 => Ok(hash.to_owned()),
        _ => bail!("sha256sum printed '{text}'"),
    }
}
