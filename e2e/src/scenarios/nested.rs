//! A pod has a second volume inside its claim, and the master is replaced.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const POD: &str = r"
apiVersion: v1
kind: Pod
metadata: {name: nested, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: idle
    image: local/busybox:1
    command: [sleep, 1h]
    volumeMounts: [{name: data, mountPath: /data}, {name: inner, mountPath: /data/inner}]
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: nested}}
  - {name: inner, emptyDir: {medium: Memory}}
";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let in_pod = |script| kubectl.run(&["exec", "nested", "--", "sh", "-ec", script]);
    trial.bucket.make("nested")?;
    trial.bucket.fill("/nested/set/inner/covered", 1, 10)?;
    trial.cluster("nested")?;
    trial.writable_dataset("nested")?;
    kubectl.apply(POD)?;
    kubectl.wait(&["pod/nested"], "condition=Ready", PATIENCE)?;
    in_pod("echo one > /data/inner/before")?;

    trial.delete("default", &["pod", &trial.leader("nested")?])?;
    // The FUSE host shows this object only after it has heard from the new leader.
    trial.bucket.fill("/nested/set/news", 2, 10)?;
    let list = ["exec", "nested", "--", "ls", "/data"];
    kubectl.until("the pod sees news", 2 * PATIENCE, &list, |names| {
        names.contains("news")
    })?;

    let names = in_pod("echo two > /data/inner/after; ls /data/inner")?;
    ensure!(names == "after\nbefore\n", "the inner volume has {names}");
    let keys = trial.bucket.keys("nested", "set/inner/")?;
    ensure!(keys == ["set/inner/covered"], "the bucket has {keys:?}");
    trial.delete(
        "default",
        &["pod/nested", "dataset/nested", "cachecluster/nested"],
    )?;
    Ok("the inner volume has its files, and the bucket none of them".to_owned())
}
