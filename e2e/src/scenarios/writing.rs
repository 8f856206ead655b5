//! A pod writes to a Dataset.

use super::privileges::{host_metrics, passthrough_opens};
use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};

/// Writes a file under another name and renames it, as programs do with checkpoints; appends its hash to a file that stays
/// open; compares what it reads. Ends when there is a file `stop`.
const WRITE: &str = r"cd /data; n=0; exec 3>>sums
  while [ ! -e /tmp/stop ]; do
  dd if=/dev/urandom of=/tmp/new bs=64k count=24 2> /dev/null
  mkdir -p epoch-$((n/10)); name=epoch-$((n/10))/checkpoint-$n
  cp /tmp/new unfinished || echo FAILED cp; mv unfinished $name || echo FAILED mv
  cmp /tmp/new $name || echo FAILED cmp
  sha256sum $name >&3 || echo FAILED sums
  n=$((n+1)); echo round $n
  done; exec 3>&-; echo end $n; sleep 1000";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.data("writing", 1 << 20, 3)?;
    trial.cluster("writing")?;
    trial.dataset(
        "default",
        "writing",
        "writing",
        "writing",
        "minio-credentials",
    )?;
    trial.ready("default", "writing")?;
    // The read-only claim is replaced.
    let write = r#"{"spec":{"write":{"mode":"through"}}}"#;
    kubectl.run(&["patch", "dataset/writing", "--type=merge", "-p", write])?;
    let modes = ["get", "pvc/writing", "-o", "jsonpath={.status.accessModes}"];
    kubectl.until("the claim can be written", PATIENCE, &modes, |modes| {
        modes.contains("ReadWriteMany")
    })?;
    trial.ready("default", "writing")?;
    let (first, last) = (&trial.nodes[0], &trial.nodes[trial.nodes.len() - 1]);
    let script = WRITE.replace('\n', "\n      ");
    kubectl.apply(&format!(
        r"
apiVersion: v1
kind: Pod
metadata: {{name: writer, namespace: default}}
spec:
  terminationGracePeriodSeconds: 1
  nodeName: {first}
  securityContext: {{runAsUser: 1234}}
  containers:
  - name: writer
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    command:
    - sh
    - -c
    - |
      {script}
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: writing}}}}]
"
    ))?;
    let logs = ["logs", "writer"];
    let writes_on = || -> anyhow::Result<()> {
        let before = rounds(&kubectl.run(&logs).unwrap_or_default());
        let log = kubectl.until("the pod writes on", PATIENCE, &logs, |log| {
            log.contains("FAILED") || rounds(log) > before + 2
        })?;
        let failed: Vec<&str> = log
            .lines()
            .filter(|line| !line.starts_with("round"))
            .collect();
        ensure!(failed.is_empty(), "{}", failed.join("; "));
        Ok(())
    };
    writes_on()?;
    let mut killed = 0;
    if let Some(cluster) = &trial.throw_away {
        for what in ["node", "worker", "master"] {
            let what = format!("/usr/bin/forebay {what}");
            for node in &trial.nodes {
                killed += cluster.kill(node, &what)?;
            }
            writes_on()?;
        }
    }
    let system = ["-n", "forebay-system", "daemonset/forebay-node"];
    kubectl.run(&[&["rollout", "restart"], &system[..]].concat())?;
    kubectl.run(&[&["rollout", "status", "--timeout=120s"], &system[..]].concat())?;
    writes_on()?;
    let pods = "app.kubernetes.io/instance=writing";
    kubectl.run(&["delete", "pod", "-l", pods, "--timeout=60s"])?;
    writes_on()?;
    kubectl.run(&["exec", "writer", "--", "touch", "/tmp/stop"])?;
    let log = kubectl.until("the pod ends", PATIENCE, &logs, |log| log.contains("end "))?;
    let written = rounds(&log);
    // Another node sees every file as it was written, and so does the bucket.
    let check = "cd /data; sha256sum -c sums | grep -c OK; ls | wc -l";
    let seen = trial.script("writing", last, check)?;
    let mut seen = seen.lines();
    let count = seen.next().context("no number")?.parse::<u64>()?;
    ensure!(count == written, "{count} of {written} files are right");
    let sums = trial.bucket.get("/writing/set/sums")?;
    ensure!(sums.lines().count() as u64 == written, "{sums}");
    if trial.throw_away.is_some() {
        edit_in_passthrough(trial, first)?;
    }
    kubectl.run(&["delete", "pod/writer", "--timeout=40s"])?;
    trial.delete("default", &["dataset/writing", "cachecluster/writing"])?;
    Ok(format!(
        "{written} files written, {killed} processes killed, all pods replaced: no error, no file lost"
    ))
}

/// The capabilities of the FUSE host suffice for files that belong to the worker.
fn edit_in_passthrough(trial: &Trial, node: &str) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let metrics = ["get", "--raw", &host_metrics(trial, node)?];
    let exec = |script| ["exec", "writer", "--", "sh", "-c", script];
    kubectl.run(&exec("dd if=/dev/zero of=/data/large bs=1M count=16"))?;
    let before = passthrough_opens(&kubectl.run(&metrics)?);
    let edit = exec("echo edited | dd of=/data/large conv=notrunc");
    kubectl.until("a file is written in passthrough", PATIENCE, &edit, |_| {
        kubectl
            .run(&metrics)
            .is_ok_and(|now| before.is_none() || passthrough_opens(&now) > before)
    })?;
    let stored = trial.bucket.get("/writing/set/large")?;
    ensure!(
        stored.starts_with("edited") && stored.len() == 16 << 20,
        "the bucket lacks the change"
    );
    Ok(())
}

fn rounds(log: &str) -> u64 {
    let mut lines = log.lines().rev();
    let last = lines.find_map(|line| line.strip_prefix("round "));
    last.and_then(|number| number.parse().ok()).unwrap_or(0)
}
