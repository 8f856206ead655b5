//! The examples of writable volumes, as they are written, and what else pods expect of such a volume.

use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};
use std::time::Instant;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    if let Some(cluster) = &trial.throw_away {
        cluster.python("python:3.15")?;
        cluster.python("spark:4.0.1-python3")?;
    }
    trial.cluster("default")?;
    create_class(trial)?;
    let notebook = notebook(trial)?;
    let clones = clones(trial)?;
    ownership(trial)?;
    let table = table(trial)?;
    trial.delete("default", &["pvc/part", "dataset/source"])?;
    for example in ["notebook", "clone", "table", "class"] {
        trial.delete("default", &["-f", &file(example)])?;
    }
    let left = trial.bucket.keys("bucket", "volumes/default/")?;
    ensure!(
        left.iter().all(|key| key == "volumes/default/"),
        "deleted claims have left {left:?}"
    );
    trial.delete("default", &["cachecluster/default"])?;
    Ok(format!("{notebook}; {clones}; {table}"))
}

pub(super) fn file(example: &str) -> String {
    format!("examples/volumes/{example}.yaml")
}

/// Applies the StorageClass, and waits for all workers of the CacheCluster `default`.
pub(super) fn create_class(trial: &Trial) -> anyhow::Result<()> {
    // Another scenario may have created it.
    if trial.bucket.keys("bucket", "volumes/").is_err() {
        trial.bucket.make("bucket")?;
    }
    trial.kubectl.run(&["apply", "-f", &file("class")])?;
    trial.ready("default", "volumes")?;
    trial
        .kubectl
        .run(&[
            "rollout",
            "status",
            "daemonset/default-worker-default",
            "--timeout=120s",
        ])
        .map(drop)
}

/// Waits for the first pod of a Job, and returns its log.
pub(super) fn finish(trial: &Trial, job: &str) -> anyhow::Result<String> {
    let counts = [
        "get",
        "job",
        job,
        "-o",
        "jsonpath={.status.succeeded},{.status.failed}",
    ];
    let counts = trial
        .kubectl
        .until("the Job ends", PATIENCE * 2, &counts, |counts| {
            counts != ","
        });
    let log = trial
        .kubectl
        .run(&["logs", "-l", &format!("app={job}"), "--tail=60"])?;
    ensure!(
        counts.is_ok_and(|counts| counts == "1,"),
        "Job {job} has failed: {log}"
    );
    Ok(log)
}

fn notebook(trial: &Trial) -> anyhow::Result<String> {
    let started = Instant::now();
    trial.kubectl.run(&["apply", "-f", &file("notebook")])?;
    let log = finish(trial, "notebook")?;
    ensure!(
        log.contains("from /data/env/") && log.contains("database: ok"),
        "{log}"
    );
    Ok(format!("notebook in {} s", started.elapsed().as_secs()))
}

fn clones(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let started = Instant::now();
    kubectl.run(&["apply", "-f", &file("clone")])?;
    kubectl.wait(
        &["pvc/notebook-copy"],
        "jsonpath={.status.phase}=Bound",
        PATIENCE,
    )?;
    let took = started.elapsed().as_secs();
    let node = &kubectl.run(&[
        "get",
        "pod",
        "-l",
        "app=notebook",
        "-o",
        "jsonpath={.items[0].spec.nodeName}",
    ])?;
    let survey = r#"cd /data; find . -type f | sort | xargs md5sum; find . -type f | sort | xargs stat -c "%n %a %u %g %Y"; readlink env/bin/python"#;
    let fetched = trial.fetched("default")?;
    let copy = trial.script("notebook-copy", node, survey)?;
    let fetched = trial.fetched("default")? - fetched;
    // The last files of the pod may have been stored after its end, without being cached.
    ensure!(
        fetched < 1 << 20,
        "reading the clone has fetched {fetched} bytes"
    );
    trial.script(
        "notebook-copy",
        node,
        "rm /data/results.db; echo more >>/data/env/pyvenv.cfg",
    )?;
    ensure!(
        trial.script("notebook", node, survey)? == copy,
        "the clone differs, or has changed its source"
    );

    // A part of a read-only Dataset in another bucket.
    trial.data("source", 1, 3)?;
    trial.dataset(
        "default",
        "source",
        "default",
        "source",
        "minio-credentials",
    )?;
    trial.ready("default", "source")?;
    kubectl.apply(
        r"
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: part, annotations: {forebay.io/sub-path: dir}}
spec:
  storageClassName: forebay
  dataSourceRef: {apiGroup: forebay.io, kind: Dataset, name: source}
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
",
    )?;
    let size = as_user(
        trial,
        "first",
        "securityContext: {runAsUser: 1}",
        "echo >>f000; cat * | wc -c; umask 077; mkdir own; echo a >own/file",
    )?;
    ensure!(
        size == "150001\n",
        "the copy of the Dataset has {size} bytes"
    );
    Ok(format!(
        "{} files cloned in {took} s and read with {fetched} bytes from the store",
        copy.lines().count() / 2
    ))
}

/// Other users and groups use the private files of the first pod.
fn ownership(trial: &Trial) -> anyhow::Result<()> {
    let show = r#"stat -c "%a %u %g""#;
    for (pod, spec, script, expected) in [
        (
            "stranger",
            "securityContext: {runAsUser: 2}",
            "cat own/file 2>&1 | grep -c denied".to_owned(),
            "1\n",
        ),
        (
            "member",
            "securityContext: {runAsUser: 2, fsGroup: 50}",
            format!("echo b >>own/file; touch new key; chmod 600 key; {show} own own/file new key"),
            "2770 1 50\n660 1 50\n664 2 50\n600 2 50\n",
        ),
        (
            "mapped",
            "hostUsers: false, securityContext: {runAsUser: 3, fsGroup: 60}",
            format!(
                "grep -c 65536 /proc/self/uid_map; echo c >>own/file; cat own/file >mine; cat mine; {show} key mine"
            ),
            "1\na\nb\nc\n660 2 60\n664 3 60\n",
        ),
    ] {
        let log = as_user(trial, pod, spec, &script)?;
        ensure!(log == expected, "pod {pod} printed {log:?}");
    }
    Ok(())
}

/// Runs a script in the claim `part`, in a Job with these fields in the spec of its pod.
fn as_user(trial: &Trial, name: &str, fields: &str, script: &str) -> anyhow::Result<String> {
    trial.kubectl.apply(&format!(
        r"
apiVersion: batch/v1
kind: Job
metadata: {{name: {name}}}
spec:
  template:
    metadata: {{labels: {{app: {name}}}}}
    spec: {{
      {fields}, restartPolicy: Never,
      containers: [{{
        name: script, image: 'local/busybox:1', command: [sh, -ec, 'cd /data; {script}'],
        volumeMounts: [{{name: data, mountPath: /data}}]}}],
      volumes: [{{name: data, persistentVolumeClaim: {{claimName: part}}}}]}}
"
    ))?;
    let log = finish(trial, name)?;
    trial.delete("default", &["job", name])?;
    Ok(log)
}

/// A reader polls the bucket while Spark writes.
fn table(trial: &Trial) -> anyhow::Result<String> {
    trial.kubectl.run(&["apply", "-f", &file("table")])?;
    let started = Instant::now();
    let table = "volumes/default/table/events/";
    let parts = || -> anyhow::Result<Vec<String>> {
        let keys = trial.bucket.keys("bucket", table)?.into_iter();
        Ok(keys.filter(|key| key.contains("/part-")).collect())
    };
    let (log, first) = std::thread::scope(|scope| {
        let job = scope.spawn(|| finish(trial, "table"));
        while trial
            .bucket
            .keys("bucket", &format!("{table}_SUCCESS"))
            .is_ok_and(|keys| keys.is_empty())
            && started.elapsed() < PATIENCE
        {
            std::thread::park_timeout(std::time::Duration::from_millis(100));
        }
        let first = parts();
        (job.join(), first)
    });
    let log = log.ok().context("a thread panicked")??;
    let first = first?;
    ensure!(log.contains("rows: 100000"), "{log}");
    trial.bucket.size(&format!("/bucket/{table}_SUCCESS"))?;
    ensure!(
        first.len() == 8 && first == parts()?,
        "with _SUCCESS, the bucket had {first:?}"
    );
    Ok(format!(
        "Spark's table complete with _SUCCESS, in {} s",
        started.elapsed().as_secs()
    ))
}
