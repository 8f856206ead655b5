//! Pods that run through a loss of the masters: readers that check every byte, and a writer.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket::sha256};
use std::fmt::Write as _;

/// Files of one size, as shards are.
const SHARDS: u64 = 12;

/// A call may fail, but no file may have other bytes. A round counts only without a failure.
const READ: &str = r#"while :; do result=round; for pair in $SUMS; do name=${pair%=*};
  if sum=$(sha256sum < /data/$name); then [ "$sum" = "${pair#*=}  -" ] || echo WRONG $name;
  else result=error; fi; done; echo $result; sleep 0.3; done"#;

/// Writes numbered files, and a log that stays open. `dd` reports a failure of `close`.
const WRITE: &str = r"mkdir -p /data/out; exec 3>> /data/out/log; n=0; while [ ! -e /tmp/stop ]; do n=$((n+1));
  if echo $n | dd of=/data/out/$n 2> /dev/null; then echo round $n; else echo error; fi;
  echo $n >&3; sleep 1; done; exec 3>&-; echo end $n; sleep 1000";

pub(super) struct Load<'a> {
    trial: &'a Trial,
    /// Of cluster, Dataset and bucket.
    name: &'a str,
    /// The writer first.
    pods: Vec<String>,
}

impl<'a> Load<'a> {
    /// Creates the bucket, and a Dataset with `back`. The writer runs on `node`.
    pub(super) fn start(trial: &'a Trial, name: &'a str, node: &str) -> anyhow::Result<Load<'a>> {
        trial.bucket.make(name)?;
        let mut sums = String::new();
        for n in 0..SHARDS {
            let file = format!("{}/{n}", n % 3);
            let content = trial
                .bucket
                .fill(&format!("/{name}/set/{file}"), n, 200_000)?;
            write!(sums, "{file}={} ", sha256(&content)?)?;
        }
        trial.dataset_with_write(name, name, name, "{mode: back}")?;
        trial.ready("default", name)?;
        let readers = trial.nodes.iter().map(|node| (&node[..], READ));
        let mut pods = Vec::new();
        for (node, script) in std::iter::once((node, WRITE)).chain(readers) {
            let (pod, script) = (
                format!("{name}-load-{}", pods.len()),
                script.replace('\n', " "),
            );
            trial.kubectl.apply(&format!(
                r"
apiVersion: v1
kind: Pod
metadata: {{name: {pod}, namespace: default, labels: {{load: {name}}}}}
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  nodeName: {node}
  containers:
  - name: load
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    env: [{{name: SUMS, value: '{sums}'}}]
    command: [sh, -c, '{script}']
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: {name}}}}}]
"
            ))?;
            pods.push(pod);
        }
        let load = Load { trial, name, pods };
        load.goes_on()?;
        Ok(load)
    }

    /// Runs a line of shell beside the writer.
    pub(super) fn shell(&self, line: &str) -> anyhow::Result<String> {
        let printed = self
            .trial
            .kubectl
            .run(&["exec", &self.pods[0], "--", "sh", "-c", line])?;
        Ok(printed.trim().to_owned())
    }

    /// Waits for two more rounds of each pod. Returns how many have ever had a failed call.
    pub(super) fn goes_on(&self) -> anyhow::Result<usize> {
        let (kubectl, mut errors) = (&self.trial.kubectl, 0);
        for pod in &self.pods {
            let (logs, rounds) = (["logs", pod], |log: &str| log.matches("round").count());
            let before = rounds(&kubectl.run(&logs).unwrap_or_default());
            let log = kubectl.until(&format!("{pod} goes on"), PATIENCE, &logs, |log| {
                rounds(log) > before + 1
            })?;
            ensure!(!log.contains("WRONG"), "{pod} has read wrong bytes: {log}");
            errors += log.lines().filter(|line| *line == "error").count();
        }
        Ok(errors)
    }

    /// Ends the pods. The bucket has every file that was closed, and the whole log.
    pub(super) fn finish(self) -> anyhow::Result<String> {
        let (Load { trial, name, .. }, errors) = (&self, self.goes_on()?);
        self.shell("touch /tmp/stop")?;
        let log = trial.kubectl.until(
            "the writer ends",
            PATIENCE,
            &["logs", &self.pods[0]],
            |log| log.contains("end "),
        )?;
        trial.delete("default", &["pod", &format!("-l=load={name}")])?;
        trial.delete(
            "default",
            &[&format!("dataset/{name}"), &format!("cachecluster/{name}")],
        )?;
        let stored = |file: &str| trial.bucket.get(&format!("/{name}/set/out/{file}"));
        let closed: Vec<_> = log
            .lines()
            .filter_map(|line| line.strip_prefix("round "))
            .collect();
        for number in &closed {
            ensure!(
                stored(number)?.trim() == *number,
                "file {number} has other bytes"
            );
        }
        let lines = log
            .lines()
            .find_map(|line| line.strip_prefix("end "))
            .unwrap_or_default()
            .parse::<u32>()?;
        let found = stored("log")?;
        ensure!(
            found.lines().eq((1..=lines).map(|n| n.to_string())),
            "of {lines} lines, the log has {found:?}"
        );
        Ok(format!(
            "{} files stored, no wrong byte, {errors} rounds with a failed call",
            closed.len()
        ))
    }
}
