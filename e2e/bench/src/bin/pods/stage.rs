//! The cluster, the Datasets, and the pod in which workloads run.

use crate::workload::{NATIVE, PER_DIRECTORY};
use anyhow::{Context as _, ensure};
use forebay_testkit::{
    http::metric,
    kubernetes::{MANIFESTS, PATIENCE, ThrowAway, Trial},
};
use std::{env, path::Path, time::Instant};

/// Where the pod has the Dataset with `write: {mode: back}`.
pub(crate) const WRITABLE: &str = "/writable";
/// Where it has a read-only Dataset of the same bucket.
pub(crate) const READ_ONLY: &str = "/read-only";

/// The name of the CacheCluster, the bucket and the pod.
const NAME: &str = "bench";
const IMAGE: &str = "local/bench:1";
const WORKERS: &str = "app.kubernetes.io/instance=bench,app.kubernetes.io/component=worker";

const CLUSTER: &str = r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: bench, namespace: default}
spec:
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 8Gi, hostPath: /var/lib/forebay, minFreePercent: 0}]
";

/// A tree of files that both Datasets and the `emptyDir` have from the start.
#[derive(Clone, Copy)]
pub(crate) struct Input {
    pub(crate) dir: &'static str,
    pub(crate) files: u64,
    pub(crate) size: u64,
}

/// What a further pod mounts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Volume {
    EmptyDir,
    /// One that is applied together with the pod.
    NewDataset,
    /// One that no pod of the node has mounted yet.
    ReadyDataset,
}

pub(crate) struct Stage {
    trial: Trial,
    /// The path of this program in the pod.
    program: String,
    started: Instant,
}

impl Stage {
    pub(crate) fn start(dir: &Path, inputs: &[Input]) -> anyhow::Result<Stage> {
        let (started, program) = (Instant::now(), env::current_exe()?);
        let cluster = ThrowAway::start(dir, 2, &[])?;
        cluster.program(IMAGE, &program)?;
        let name = program.file_name().context("this program has no name")?;
        let stage = Stage {
            trial: Trial::start(cluster.kubectl(), Some(cluster), MANIFESTS)?,
            program: format!("/bin/{}", name.display()),
            started,
        };
        let prepared = stage.prepare(inputs);
        prepared.inspect_err(|_| eprintln!("{}", stage.describe()))?;
        Ok(stage)
    }

    fn prepare(&self, inputs: &[Input]) -> anyhow::Result<()> {
        let Stage { trial, program, .. } = self;
        self.log("Forebay is installed");
        trial.kubectl.apply(CLUSTER)?;
        trial.data(NAME, 1 << 10, 0)?;
        for Input { dir, files, size } in inputs {
            self.log(&format!("uploading {files} files"));
            let path = format!("/{NAME}/set/{dir}");
            trial
                .bucket
                .fill_many(&path, *files, PER_DIRECTORY, *size)?;
        }
        trial.dataset_with_write("writable", NAME, NAME, "{mode: back}")?;
        trial.dataset("default", "read-only", NAME, NAME, "minio-credentials")?;
        trial.ready("default", "writable")?;
        trial.ready("default", "read-only")?;
        // With one worker, `close` would wait for the store instead of a second copy.
        let workers = "jsonpath={.status.summary.workers}=2/2";
        trial
            .kubectl
            .wait(&["cachecluster/bench"], workers, PATIENCE)?;
        let node = &trial.nodes[0];
        trial.kubectl.apply(&format!(
            r"
apiVersion: v1
kind: Pod
metadata: {{name: {NAME}, namespace: default}}
spec:
  nodeName: {node}
  terminationGracePeriodSeconds: 1
  containers:
  - name: workload
    image: {IMAGE}
    command: [{program}, workload, idle]
    volumeMounts:
    - {{name: native, mountPath: {NATIVE}}}
    - {{name: writable, mountPath: {WRITABLE}}}
    - {{name: read-only, mountPath: {READ_ONLY}}}
  volumes:
  - {{name: native, emptyDir: {{}}}}
  - {{name: writable, persistentVolumeClaim: {{claimName: writable}}}}
  - {{name: read-only, persistentVolumeClaim: {{claimName: read-only}}}}
"
        ))?;
        trial
            .kubectl
            .wait(&["pod", NAME], "condition=Ready", PATIENCE)?;
        for Input { dir, files, size } in inputs {
            self.run(&format!("fill {NATIVE}/{dir} {files} {size}"))?;
        }
        Ok(())
    }

    /// Returns the seconds until a further pod runs. Its Dataset has the same name.
    pub(crate) fn start_pod(&self, name: &str, volume: Volume) -> anyhow::Result<f64> {
        let Stage { trial, program, .. } = self;
        let mut started = Instant::now();
        let source = if matches!(volume, Volume::EmptyDir) {
            "emptyDir: {}".to_owned()
        } else {
            trial.dataset("default", name, NAME, NAME, "minio-credentials")?;
            format!("persistentVolumeClaim: {{claimName: {name}}}")
        };
        if matches!(volume, Volume::ReadyDataset) {
            trial.ready("default", name)?;
            started = Instant::now();
        }
        trial.kubectl.apply(&format!(
            r"
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: default}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: workload
    image: {IMAGE}
    command: [{program}, workload, idle]
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, {source}}}]
"
        ))?;
        trial
            .kubectl
            .wait(&["pod", name], "condition=Ready", PATIENCE)?;
        let seconds = started.elapsed().as_secs_f64();
        trial.kubectl.run(&["delete", "pod", name])?;
        Ok(seconds)
    }

    /// Reports progress.
    pub(crate) fn log(&self, what: &str) {
        eprintln!("{:>5} s  {what}", self.started.elapsed().as_secs());
    }

    pub(crate) fn describe(&self) -> String {
        self.trial.describe()
    }

    /// Runs a workload in the pod, and returns the seconds of its phases.
    pub(crate) fn phases(&self, workload: &str) -> anyhow::Result<Vec<f64>> {
        // `Kubectl::run` has a time limit that a large workload exceeds.
        let exec = ["exec", NAME, "--", &self.program, "workload"];
        let mut command = self.trial.kubectl.command(&exec);
        let output = command.args(workload.split(' ')).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{workload}: {}", errors.trim());
        let phases = String::from_utf8(output.stdout)?;
        let phases = phases.split_whitespace().map(str::parse);
        Ok(phases.collect::<Result<_, _>>()?)
    }

    /// Runs a workload in the pod, and returns its seconds.
    pub(crate) fn run(&self, workload: &str) -> anyhow::Result<f64> {
        Ok(self.phases(workload)?.iter().sum())
    }

    /// Waits until the bucket has `file`, a path in the Dataset, and no worker has a dirty file.
    pub(crate) fn persisted(&self, file: &str) -> anyhow::Result<()> {
        self.settle(&format!("the bucket has {file}"), file, true)
    }

    /// Waits until the bucket has nothing below `dir`, a path in the Dataset.
    pub(crate) fn removed(&self, dir: &str) -> anyhow::Result<()> {
        self.settle(
            &format!("{dir} has left the bucket"),
            &format!("{dir}/"),
            false,
        )
    }

    fn settle(&self, what: &str, prefix: &str, present: bool) -> anyhow::Result<()> {
        let Trial {
            kubectl, bucket, ..
        } = &self.trial;
        let is_clean = |pod| {
            let path = format!("/api/v1/namespaces/default/pods/{pod}:7101/proxy/metrics");
            let metrics = kubectl.run(&["get", "--raw", &path]);
            metrics.is_ok_and(|metrics| metric(&metrics, "forebay_worker_dirty_files") < 1.0)
        };
        let names = "-o=jsonpath={.items[*].metadata.name}";
        let workers = ["get", "pod", "-l", WORKERS, names];
        let settled = kubectl.until(what, 2 * PATIENCE, &workers, |pods| {
            let keys = bucket.keys(NAME, &format!("set/{prefix}"));
            keys.is_ok_and(|keys| keys.is_empty() != present)
                && pods.split_whitespace().map(str::to_owned).all(is_clean)
        });
        settled.map(drop)
    }
}
