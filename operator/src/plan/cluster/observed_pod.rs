//! The parts of a pod that the operator needs. Whole pods are never kept in memory.

use crate::plan::{
    name::{COMPONENT, GROUP, Key, WORKER_PORTS},
    reason::Reason,
};
use k8s_openapi::{
    api::core::v1::{
        Affinity, ContainerStatus, HostPathVolumeSource, PersistentVolumeClaimVolumeSource,
        PodCondition, PodSchedulingGate,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Resource, ResourceExt};
use serde::{Deserialize, de::IgnoredAny};
use std::borrow::Cow;

/// A pod without the fields that are not needed.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ObservedPod {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: ObservedPodSpec,
    #[serde(default)]
    pub status: ObservedPodStatus,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObservedPodSpec {
    #[serde(default)]
    pub node_name: Option<String>,
    /// The node for which its DaemonSet created it; known before it is scheduled.
    #[serde(skip)]
    pub target_node: Option<String>,
    /// Source of `target_node`; dropped.
    #[serde(default)]
    affinity: Option<Affinity>,
    #[serde(default)]
    volumes: Vec<ObservedVolume>,
    #[serde(default)]
    pub scheduling_gates: Vec<PodSchedulingGate>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ObservedVolume {
    name: String,
    persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource>,
    ephemeral: Option<IgnoredAny>,
    host_path: Option<Box<HostPathVolumeSource>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObservedPodStatus {
    #[serde(default)]
    pub phase: String,
    #[serde(default, rename = "podIP")]
    pub pod_ip: Option<String>,
    #[serde(default)]
    pub conditions: Vec<PodCondition>,
    #[serde(default)]
    pub container_statuses: Vec<ContainerStatus>,
    #[serde(default)]
    pub init_container_statuses: Vec<ContainerStatus>,
}

impl Resource for ObservedPod {
    type DynamicType = ();
    type Scope = k8s_openapi::NamespaceResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        "Pod".into()
    }

    fn group((): &()) -> Cow<'_, str> {
        "".into()
    }

    fn version((): &()) -> Cow<'_, str> {
        "v1".into()
    }

    fn plural((): &()) -> Cow<'_, str> {
        "pods".into()
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl ObservedPod {
    /// `master`, `worker` or `gateway`.
    pub fn component(&self) -> &str {
        self.labels().get(COMPONENT).map_or("", String::as_str)
    }

    /// Address under which a worker registers.
    pub fn worker_address(&self) -> Option<String> {
        let [grpc, _] = WORKER_PORTS;
        let ip = self.status.pod_ip.as_deref()?.parse().ok()?;
        Some(std::net::SocketAddr::new(ip, grpc).to_string())
    }

    /// Name of the worker group.
    pub fn group(&self) -> &str {
        self.labels().get(GROUP).map_or("", String::as_str)
    }

    /// Reason and message if something keeps it from running.
    pub fn trouble(&self) -> Option<(Reason, String)> {
        let unscheduled = |c: &&PodCondition| c.type_ == "PodScheduled" && c.status == "False";
        if let Some(condition) = self.status.conditions.iter().find(unscheduled) {
            let message = condition.message.clone().unwrap_or_default();
            return Some((Reason::PodsUnschedulable, message));
        }
        let init = self.status.init_container_statuses.iter();
        init.chain(&self.status.container_statuses)
            .find_map(trouble_of)
    }

    /// Its node, or the one on which it will be scheduled.
    pub fn node(&self) -> Option<&str> {
        let spec = &self.spec;
        spec.node_name.as_deref().or(spec.target_node.as_deref())
    }

    /// The directories of its node that it mounts.
    pub fn host_paths(&self) -> impl Iterator<Item = &str> {
        let volumes = self.spec.volumes.iter();
        volumes.filter_map(|volume| Some(volume.host_path.as_ref()?.path.as_str()))
    }

    /// The claims that it uses; none once it has ended.
    pub fn claims(&self) -> impl Iterator<Item = Key> {
        let has_ended = matches!(self.status.phase.as_str(), "Succeeded" | "Failed");
        let volumes = self.spec.volumes.iter().filter(move |_| !has_ended);
        volumes.filter_map(|volume| {
            let name = match &volume.persistent_volume_claim {
                Some(claim) => claim.claim_name.clone(),
                None => volume
                    .ephemeral
                    .map(|_| format!("{}-{}", self.name_any(), volume.name))?,
            };
            Some(Key::new(self.namespace()?, name))
        })
    }

    /// Drops everything but name, node, address and claims.
    pub fn shrink_to_claims(&mut self) {
        let (name, namespace) = (self.metadata.name.take(), self.metadata.namespace.take());
        self.metadata = ObjectMeta {
            name,
            namespace,
            ..ObjectMeta::default()
        };
        self.spec.affinity = None;
        let phase = std::mem::take(&mut self.status.phase);
        self.status = ObservedPodStatus {
            phase,
            pod_ip: self.status.pod_ip.take(),
            ..ObservedPodStatus::default()
        };
    }

    /// Drops fields that are not needed.
    pub fn shrink(&mut self) {
        self.spec.target_node = self.spec.affinity.take().and_then(target_node);
        self.spec.volumes.retain(|it| it.host_path.is_some());
        self.metadata.managed_fields = None;
        self.metadata.annotations = None;
        self.status.conditions.retain(|c| c.type_ == "PodScheduled");
    }
}

/// The first problem of pods that are not ready, and how many others have one.
pub fn trouble(pods: &[&ObservedPod]) -> Option<(Reason, String)> {
    let mut troubled = pods.iter().filter_map(|pod| Some((pod, pod.trouble()?)));
    let (pod, (reason, why)) = troubled.next()?;
    let more = troubled.count();
    let more = if more > 0 {
        format!(" ({more} more)")
    } else {
        String::new()
    };
    Some((reason, format!("pod {}: {why}{more}", pod.name_any())))
}

fn target_node(affinity: Affinity) -> Option<String> {
    let required = affinity
        .node_affinity?
        .required_during_scheduling_ignored_during_execution?;
    let terms = required.node_selector_terms.into_iter();
    let mut fields = terms.flat_map(|term| term.match_fields.unwrap_or_default());
    let name = fields.find(|field| field.key == "metadata.name")?;
    name.values?.into_iter().next()
}

fn trouble_of(container: &ContainerStatus) -> Option<(Reason, String)> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = match waiting.reason.as_deref()? {
        "ImagePullBackOff" | "ErrImagePull" | "InvalidImageName" | "ErrImageNeverPull" => {
            Reason::ImageNotPulled
        }
        "CrashLoopBackOff" => Reason::PodsCrashing,
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => {
            Reason::PodsNotStarting
        }
        _ => return None,
    };
    let last = container
        .last_state
        .as_ref()
        .and_then(|s| s.terminated.as_ref());
    // A process logs last why it exits.
    let last = last.and_then(|t| t.message.as_deref()?.trim_end().lines().next_back());
    let said = last.or(waiting.message.as_deref()).unwrap_or_default();
    Some((reason, said.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_of_pods_are_quoted() {
        let of = |status: &str| {
            let pod = format!(r#"{{"metadata": {{}}, "spec": {{}}, "status": {status}}}"#);
            serde_json::from_str::<ObservedPod>(&pod).unwrap().trouble()
        };
        let container = |state: &str, last: &str| {
            format!(
                r#"{{"containerStatuses": [{{"name": "m", "ready": false, "restartCount": 1, "image": "i", "imageID": "",
                    "state": {state}, "lastState": {last}}}]}}"#
            )
        };
        assert_eq!(of(r#"{"phase": "Running"}"#), None);
        let pending = r#"{"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes"}]}"#;
        assert_eq!(
            of(pending),
            Some((Reason::PodsUnschedulable, "0/3 nodes".into()))
        );
        let pull = container(
            r#"{"waiting": {"reason": "ImagePullBackOff", "message": "no such image"}}"#,
            "{}",
        );
        assert_eq!(
            of(&pull),
            Some((Reason::ImageNotPulled, "no such image".into()))
        );
        let crash = container(
            r#"{"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}}"#,
            r#"{"terminated": {"exitCode": 1, "message": "log\nerror: disk has only 1 GiB\n"}}"#,
        );
        assert_eq!(
            of(&crash),
            Some((Reason::PodsCrashing, "error: disk has only 1 GiB".into()))
        );
        let creating = container(r#"{"waiting": {"reason": "ContainerCreating"}}"#, "{}");
        assert_eq!(of(&creating), None);
    }
}
