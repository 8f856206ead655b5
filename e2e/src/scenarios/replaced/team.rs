//! A namespace with a CacheCluster, Datasets and pods of its own.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket};
use serde_json::{Value, json};

#[derive(Clone, Copy)]
pub(super) struct Team<'a> {
    pub(super) trial: &'a Trial,
    /// Of the namespace.
    pub(super) name: &'a str,
}

/// The spec of a CacheCluster with a worker on every node.
pub(super) fn cluster_spec() -> Value {
    let small = json!({"requests": {"cpu": "10m", "memory": "64Mi"}});
    let tier = json!({"medium": "SSD", "quota": "1Gi", "hostPath": "/var/lib/forebay", "minFreePercent": 0});
    json!({
        "masters": {"resources": small},
        "workers": [{"name": "default", "resources": small, "tiers": [tier]}],
    })
}

/// The spec of a Dataset of the CacheCluster `default`. `path` starts with the bucket.
pub(super) fn dataset_spec(path: &str, write: Option<&str>) -> Value {
    let options = json!({"endpoint": "http://minio.default:9000", "pathStyle": true});
    let mount = json!({"uri": format!("s3://{path}"), "options": options, "auth": {"secretRef": {"name": "keys"}}});
    json!({"mounts": [mount], "write": write.map(|mode| json!({"mode": mode}))})
}

/// The spec of a pod that runs a script, with a claim at `/data`.
pub(super) fn pod_spec(claim: &str, script: &str) -> Value {
    json!({
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": "main", "image": "local/busybox:1", "command": ["sh", "-c", script],
            "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        }],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
    })
}

impl<'a> Team<'a> {
    /// Creates the namespace, with the Secret `keys`.
    pub(super) fn create(trial: &'a Trial, name: &'a str) -> anyhow::Result<Team<'a>> {
        trial.kubectl.run(&["create", "namespace", name])?;
        let team = Team { trial, name };
        let user = format!("--from-literal=AWS_ACCESS_KEY_ID={}", bucket::USER);
        let password = format!("--from-literal=AWS_SECRET_ACCESS_KEY={}", bucket::PASSWORD);
        team.run(&["create", "secret", "generic", "keys", &user, &password])?;
        Ok(team)
    }

    /// Runs `kubectl` in the namespace.
    pub(super) fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        self.trial.kubectl.run(&[&["-n", self.name], args].concat())
    }

    /// Repeats that until `done` accepts what it prints.
    pub(super) fn until(
        &self,
        what: &str,
        args: &[&str],
        done: impl Fn(&str) -> bool,
    ) -> anyhow::Result<String> {
        self.trial.kubectl.until(
            what,
            2 * PATIENCE,
            &[&["-n", self.name], args].concat(),
            done,
        )
    }

    pub(super) fn apply(&self, kind: &str, name: &str, spec: &Value) -> anyhow::Result<()> {
        let version = match kind {
            "CacheCluster" | "Dataset" | "WarmupPolicy" => "forebay.io/v1alpha1",
            "StatefulSet" => "apps/v1",
            _ => "v1",
        };
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": self.name}, "spec": spec});
        self.trial.kubectl.apply(&object.to_string())
    }

    /// Starts an idle pod that has a claim at `/data`.
    pub(super) fn pod(&self, name: &str, claim: &str) -> anyhow::Result<()> {
        self.apply("Pod", name, &pod_spec(claim, "sleep 1h"))?;
        self.ready(&format!("pod/{name}"))
    }

    /// Runs a line of shell in a pod.
    pub(super) fn shell(&self, pod: &str, line: &str) -> anyhow::Result<String> {
        Ok(self
            .run(&["exec", pod, "--", "sh", "-c", line])?
            .trim()
            .to_owned())
    }

    /// Fails unless that prints `expected`.
    pub(super) fn expect(&self, pod: &str, line: &str, expected: &str) -> anyhow::Result<()> {
        let printed = self.shell(pod, line)?;
        ensure!(
            printed == expected,
            "in {}/{pod}, '{line}' prints {printed:?} instead of {expected:?}",
            self.name
        );
        Ok(())
    }

    /// A part of an object, by its JSONPath.
    pub(super) fn field(&self, object: &str, path: &str) -> anyhow::Result<String> {
        self.run(&["get", object, &format!("-o=jsonpath={{{path}}}")])
    }

    /// Waits until it contains a text.
    pub(super) fn shows(&self, object: &str, path: &str, text: &str) -> anyhow::Result<String> {
        let get = ["get", object, &format!("-o=jsonpath={{{path}}}")];
        self.until(&format!("{object} shows {text}"), &get, |found| {
            found.contains(text)
        })
    }

    /// Waits until a condition contains a text.
    pub(super) fn says(&self, object: &str, condition: &str, text: &str) -> anyhow::Result<String> {
        self.shows(
            object,
            &format!(r#".status.conditions[?(@.type=="{condition}")]"#),
            text,
        )
    }

    pub(super) fn ready(&self, object: &str) -> anyhow::Result<()> {
        self.says(object, "Ready", r#""status":"True""#).map(drop)
    }

    /// Waits until the CacheCluster has a worker on every node.
    pub(super) fn has_workers(&self) -> anyhow::Result<()> {
        self.shows(
            "cachecluster/default",
            ".status.workers[0].ready",
            &self.trial.nodes.len().to_string(),
        )
        .map(drop)
    }

    pub(super) fn await_event(&self, object: &str, reason: &str) -> anyhow::Result<()> {
        self.until(reason, &["events", "--for", object], |events| {
            events.contains(reason)
        })
        .map(drop)
    }

    /// Deletes the namespace; returns when it is gone.
    pub(super) fn remove(&self) -> anyhow::Result<()> {
        self.run(&["delete", "namespace", self.name, "--wait=false"])?;
        self.await_removal()
    }

    pub(super) fn await_removal(&self) -> anyhow::Result<()> {
        let get = [
            "get",
            "namespace",
            self.name,
            "--ignore-not-found",
            "-o=name",
        ];
        self.until("the namespace is gone", &get, str::is_empty)
            .map(drop)
    }
}
