//! The bucket is gone when a program closes its file, and then the Dataset is abandoned and the CacheCluster deleted.

use forebay_testkit::kubernetes::{PATIENCE, Trial};

const POD: &str = r"
apiVersion: v1
kind: Pod
metadata: {name: unsent, namespace: default}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: writer
    image: local/busybox:1
    command:
    - sh
    - -c
    - (echo result; echo written >&2; until [ -e /tmp/close ]; do sleep 1; done) > /data/file; echo closed; sleep 1h
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: unsent}}]
";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let logs = |word| kubectl.until(word, PATIENCE, &["logs", "unsent"], |it| it.contains(word));
    trial.bucket.make("unsent")?;
    trial.cluster("unsent")?;
    trial.writable_dataset("unsent")?;
    kubectl.apply(POD)?;
    logs("written")?;
    trial.bucket.delete("/unsent")?;
    kubectl.run(&["exec", "unsent", "--", "touch", "/tmp/close"])?;
    logs("closed")?;
    trial.delete("default", &["pod/unsent"])?;

    let delete_in_vain = |object, expected| {
        kubectl.run(&["delete", "--wait=false", object])?;
        let reason = r#"-o=jsonpath={.status.conditions[?(@.type=="DeletionBlocked")].reason}"#;
        let get = ["get", object, reason];
        kubectl.until("the deletion waits", PATIENCE, &get, |it| it == expected)
    };
    delete_in_vain("dataset/unsent", "DirtyFiles")?;
    let patch = r#"-p={"metadata":{"finalizers":null}}"#;
    kubectl.run(&["patch", "dataset/unsent", "--type=merge", patch])?;
    let cluster = "cachecluster/unsent";
    delete_in_vain(cluster, "UnsentFiles")?;

    let master = trial.leader("unsent")?;
    let fs = |args: &[&'static str]| {
        let exec = ["exec", master.as_str(), "--", "forebay", "fs"];
        [&exec, args, &["--master=localhost:7000"]].concat()
    };
    // The cluster stays while the mount is removed and the worker sets the file aside.
    let problems = fs(&["problems", "/", "--json"]);
    kubectl.until("the file is unsent", PATIENCE, &problems, |it| {
        it.contains("/default/unsent/file") && it.contains(r#""state":"unsent""#)
    })?;
    kubectl.run(&fs(&["discard", "/default/unsent/file"]))?;
    trial.delete("default", &["--ignore-not-found", cluster])?;
    Ok("the deletion waited until the file was discarded".to_owned())
}
