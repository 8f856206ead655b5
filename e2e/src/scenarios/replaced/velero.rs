//! Backs up and restores a namespace as Velero does with its defaults. Velero itself cannot take snapshots of local volumes.

use super::team::Team;
use anyhow::Context as _;
use forebay_testkit::kubernetes::ThrowAway;
use serde_json::{Value, json};

/// In the order in which they are restored, after the volumes.
const KINDS: &str = "pvc,secrets,configmaps,pods,services,cacheclusters,daemonsets,datasets,networkpolicies,pdb,statefulsets";

pub(super) struct Backup {
    namespace: String,
    objects: Vec<Value>,
}

impl Backup {
    /// The objects of a namespace and the volumes of its claims. The disks of masters are copied, one after the other.
    pub(super) fn take(team: Team<'_>, nodes: &ThrowAway) -> anyhow::Result<Backup> {
        let list = |kinds| -> anyhow::Result<Vec<Value>> {
            let mut list: Value = serde_json::from_str(&team.run(&["get", kinds, "-o=json"])?)?;
            Ok(serde_json::from_value(list["items"].take())?)
        };
        let mut volumes = list("pv")?;
        let mut objects = list(KINDS)?;
        objects.retain(|object| object["metadata"]["name"] != "kube-root-ca.crt");
        volumes.retain(|volume| {
            objects
                .iter()
                .any(|claim| claim["spec"]["volumeName"] == volume["metadata"]["name"])
        });
        for volume in &mut volumes {
            if let Some(path) = volume["spec"]["local"]["path"].as_str() {
                let claim = volume["spec"]["claimRef"]["name"]
                    .as_str()
                    .context("a bound volume")?;
                let copy =
                    format!("kill -STOP $p; cp -a {path} {path}-snapshot; kill -CONT $p; echo $p");
                nodes.with_processes(
                    team.name,
                    claim.trim_start_matches("data-"),
                    "/usr/bin/forebay master",
                    &copy,
                )?;
                let snapshot = format!(
                    "{}-snapshot",
                    volume["metadata"]["name"].as_str().context("a name")?
                );
                volume["spec"]["local"]["path"] = json!(format!("{path}-snapshot"));
                let claims = objects
                    .iter_mut()
                    .filter(|claim| claim["spec"]["volumeName"] == volume["metadata"]["name"]);
                claims.for_each(|claim| claim["spec"]["volumeName"] = json!(snapshot));
                volume["metadata"]["name"] = json!(snapshot);
            }
        }
        let objects = volumes.into_iter().chain(objects).map(stripped).collect();
        Ok(Backup {
            namespace: team.name.to_owned(),
            objects,
        })
    }

    /// The object of that kind and name, for a change before the restore.
    pub(super) fn object(&mut self, kind: &str, name: &str) -> anyhow::Result<&mut Value> {
        let found = self
            .objects
            .iter_mut()
            .find(|it| it["kind"] == kind && it["metadata"]["name"] == name);
        found.with_context(|| format!("the backup has no {kind} {name}"))
    }

    /// Creates the namespace of `team`, and the objects in it. Volumes that exist are left as they are.
    pub(super) fn restore(&self, team: Team<'_>) -> anyhow::Result<()> {
        team.run(&["create", "namespace", team.name])?;
        team.shows("serviceaccount/default", ".metadata.name", "default")?;
        for mut object in self.objects.iter().cloned() {
            for path in ["/metadata/namespace", "/spec/claimRef/namespace"] {
                if let Some(namespace) =
                    object.pointer_mut(path).filter(|it| **it == self.namespace)
                {
                    *namespace = json!(team.name);
                }
            }
            match team
                .trial
                .kubectl
                .say(&["create", "-f", "-"], &object.to_string())
            {
                Err(error) if !error.to_string().contains("AlreadyExists") => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Without what ties it to the cluster that it comes from.
fn stripped(mut object: Value) -> Value {
    let removed: [(&str, &[&str]); 5] = [
        ("", &["status"]),
        (
            "/metadata",
            &[
                "uid",
                "resourceVersion",
                "generation",
                "generateName",
                "creationTimestamp",
                "ownerReferences",
            ],
        ),
        (
            "/metadata/annotations",
            &[
                "pv.kubernetes.io/bind-completed",
                "pv.kubernetes.io/bound-by-controller",
            ],
        ),
        ("/spec", &["nodeName", "priority"]),
        ("/spec/claimRef", &["uid", "resourceVersion"]),
    ];
    for (path, names) in removed {
        if let Some(Value::Object(fields)) = object.pointer_mut(path) {
            fields.retain(|name, _| !names.contains(&name.as_str()));
        }
    }
    object
}
