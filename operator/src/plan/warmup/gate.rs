//! When a pod that waits for WarmupPolicies may be scheduled (`docs/internals/architecture.md`).

use super::left;
use crate::plan::{
    cluster::observed_pod::ObservedPod,
    condition::{COMPLETE, DEGRADED, READY},
    name::Key,
    reason::Reason,
};
use forebay_crds::WarmupPolicy;
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta},
    jiff::Timestamp,
};
use kube::ResourceExt;
use std::{sync::Arc, time::Duration};

/// The scheduling gate, and the annotation that names the policies, with commas.
pub const GATE: &str = "forebay.io/warmup";
const DEFAULT_TIMEOUT: Duration = Duration::from_hours(1);
/// Progress is reported after this time, or after a quarter of the time that the pod has waited.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// How much longer the pod may wait. `None`: it is released.
    pub wait: Option<Duration>,
    pub reason: Reason,
    pub message: String,
}

impl Verdict {
    pub fn is_normal(&self) -> bool {
        matches!(
            self.reason,
            Reason::WaitingForWarmup | Reason::WarmupComplete
        )
    }

    /// The time until this is worth an event, after that of `last` at `reported`. `None`: it says nothing new.
    pub fn due_in(
        &self,
        last: &Verdict,
        reported: Timestamp,
        pod: &ObservedPod,
        now: Timestamp,
    ) -> Option<Duration> {
        if self.reason != last.reason {
            return Some(Duration::ZERO);
        }
        let interval = (age(pod, reported) / 4).max(PROGRESS_INTERVAL);
        (self.message != last.message).then(|| left(reported + interval, now).unwrap_or_default())
    }
}

pub fn is_gated(pod: &ObservedPod) -> bool {
    pod.metadata.deletion_timestamp.is_none()
        && pod
            .spec
            .scheduling_gates
            .iter()
            .any(|gate| gate.name == GATE)
}

/// Drops all that this module does not read.
pub fn shrink(pod: &mut ObservedPod) {
    let ObjectMeta {
        name,
        namespace,
        uid,
        creation_timestamp,
        mut annotations,
        ..
    } = std::mem::take(pod).metadata;
    annotations
        .get_or_insert_default()
        .retain(|key, _| key == GATE);
    pod.metadata = ObjectMeta {
        annotations,
        creation_timestamp,
        name,
        namespace,
        uid,
        ..ObjectMeta::default()
    };
}

pub fn policies(pod: &ObservedPod) -> impl Iterator<Item = Key> {
    let names = pod
        .annotations()
        .get(GATE)
        .into_iter()
        .flat_map(|names| names.split(','))
        .map(str::trim)
        .filter(|name| !name.is_empty());
    names.map(|name| Key::new(pod.namespace().unwrap_or_default(), name))
}

fn age(pod: &ObservedPod, now: Timestamp) -> Duration {
    pod.creation_timestamp()
        .and_then(|created| left(now, created.0))
        .unwrap_or_default()
}

pub fn judge(
    pod: &ObservedPod,
    find: impl Fn(&Key) -> Option<Arc<WarmupPolicy>>,
    now: Timestamp,
) -> Verdict {
    let missing = |text| (DEFAULT_TIMEOUT, Reason::WarmupNotFound, text);
    let unnamed = policies(pod).next().is_none().then(|| {
        missing(format!(
            "the pod names no WarmupPolicy: add the annotation {GATE}"
        ))
    });
    let obstacles = policies(pod).filter_map(|key| match find(&key) {
        Some(policy) => obstacle(&policy, pod).map(|(reason, text)| {
            (
                if reason == Reason::NoNodes {
                    Duration::ZERO
                } else {
                    timeout(&policy)
                },
                reason,
                format!("WarmupPolicy {}: {text}", key.name),
            )
        }),
        None => Some(missing(format!(
            "WarmupPolicy {key} does not exist: create it, or correct the annotation {GATE}"
        ))),
    });
    let Some((limit, reason, message)) = obstacles.chain(unnamed).max_by_key(|(limit, ..)| *limit)
    else {
        return Verdict {
            wait: None,
            reason: Reason::WarmupComplete,
            message: "the data is cached, and the pod can be scheduled".to_owned(),
        };
    };
    match limit.saturating_sub(age(pod, now)) {
        _ if reason == Reason::NoNodes => Verdict {
            wait: None,
            reason,
            message: format!(
                "released without its data, so that an autoscaler can add a node: {message}"
            ),
        },
        Duration::ZERO => Verdict {
            wait: None,
            reason: Reason::WarmupTimedOut,
            message: format!(
                "released after {} without its data: {message}",
                forebay_types::duration::spell(limit)
            ),
        },
        wait => Verdict {
            wait: Some(wait),
            reason,
            message,
        },
    }
}

/// A pod that starts without its cache is only slow, but one that starts without its input is wrong.
fn timeout(policy: &WarmupPolicy) -> Duration {
    match (&policy.spec.gate_timeout, &policy.spec.wait_for) {
        (Some(limit), _) => limit.length(),
        (None, Some(_)) => Duration::MAX,
        (None, None) => DEFAULT_TIMEOUT,
    }
}

/// Why the present spec of a policy is not known to be loaded. A run lists the store at its start, so only one that has started
/// after the creation of the pod counts.
fn obstacle(policy: &WarmupPolicy, pod: &ObservedPod) -> Option<(Reason, String)> {
    let waits = |text: &str| Some((Reason::WaitingForWarmup, text.to_owned()));
    let status = policy
        .status
        .as_ref()
        .filter(|it| it.observed_generation == policy.metadata.generation);
    let condition = |kind| status?.conditions.iter().find(|it| it.type_ == kind);
    let holds = |condition: &Condition| condition.status == "True";
    let loaded_as_of = status.and_then(|it| it.loaded_as_of.clone());
    let started = status.and_then(|it| Some(it.run.as_ref()?.start_time.clone()));
    let has_input = policy.spec.wait_for.is_none() || started > pod.creation_timestamp();
    match [READY, DEGRADED, COMPLETE].map(condition) {
        [Some(ready), ..] if ready.reason == Reason::NoNodes && has_input => {
            Some((Reason::NoNodes, ready.message.clone()))
        }
        [Some(ready), ..] if !holds(ready) => waits(&ready.message),
        [_, Some(degraded), _] if holds(degraded) => {
            Some((Reason::FilesFailed, degraded.message.clone()))
        }
        _ if loaded_as_of > pod.creation_timestamp() => None,
        [.., Some(complete)] if !holds(complete) && !complete.message.is_empty() => {
            waits(&complete.message)
        }
        _ => waits("its next run has not started"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn policy(key: &Key) -> Option<Arc<WarmupPolicy>> {
        let (complete, generation, loaded_as_of) = match key.name.as_str() {
            "done" => ("True", 2, Some(1)),
            "repeating" => ("False", 2, Some(1)),
            "earlier" => ("True", 2, Some(0)),
            "edited" => ("True", 1, Some(1)),
            "running" | "waiting" => ("False", 2, None),
            _ => return None,
        };
        let time = |second| Timestamp::from_second(second).unwrap();
        let condition = json!({"type": COMPLETE, "status": complete, "reason": "", "message": "3 of 9", "lastTransitionTime": time(0)});
        let status = json!({"observedGeneration": generation, "conditions": [condition], "loadedAsOf": loaded_as_of.map(time)});
        let spec = if key.name == "waiting" {
            json!({"datasetRef": {"name": "d"}, "waitFor": "_SUCCESS"})
        } else {
            json!({"datasetRef": {"name": "d"}, "gateTimeout": "10m"})
        };
        Some(Arc::new(
            from_value(json!({"metadata": {"generation": 2}, "spec": spec, "status": status}))
                .unwrap(),
        ))
    }

    #[test]
    fn a_pod_waits_for_each_policy_until_its_limit() {
        for (names, minute, minutes_left, reason) in [
            ("done", 0, None, Reason::WarmupComplete),
            ("done", 99, None, Reason::WarmupComplete),
            ("repeating", 0, None, Reason::WarmupComplete),
            ("done, running", 4, Some(6), Reason::WaitingForWarmup),
            ("earlier", 0, Some(10), Reason::WaitingForWarmup),
            ("edited", 0, Some(10), Reason::WaitingForWarmup),
            ("running", 10, None, Reason::WarmupTimedOut),
            ("running,typo", 10, Some(50), Reason::WarmupNotFound),
            ("", 0, Some(60), Reason::WarmupNotFound),
            ("typo", 60, None, Reason::WarmupTimedOut),
        ] {
            let mut pod = from_value(json!({"metadata": {"creationTimestamp": Timestamp::UNIX_EPOCH, "annotations": {GATE: names}}})).unwrap();
            shrink(&mut pod);
            let verdict = judge(&pod, policy, Timestamp::from_second(60 * minute).unwrap());
            assert_eq!(
                (verdict.wait, verdict.reason),
                (minutes_left.map(Duration::from_mins), reason),
                "{names}"
            );
        }
    }

    #[test]
    fn without_nodes_a_pod_waits_only_for_its_input() {
        let time = |second| Timestamp::from_second(second).unwrap();
        let pod = json!({"metadata": {"creationTimestamp": time(5), "annotations": {GATE: "p"}}});
        let pod = from_value(pod).unwrap();
        for (wait_for, started, is_released) in [
            (None, 0, true),
            (Some("_SUCCESS"), 0, false),
            (Some("_SUCCESS"), 6, true),
        ] {
            let ready = json!({"type": READY, "status": "False", "reason": "NoNodes", "message": "", "lastTransitionTime": time(0)});
            let run = forebay_crds::RunStatus::started(
                1,
                k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(time(started)),
            );
            let policy = json!({
                "metadata": {},
                "spec": {"datasetRef": {"name": "d"}, "waitFor": wait_for},
                "status": {"conditions": [ready], "run": run},
            });
            let policy = Arc::new(from_value::<WarmupPolicy>(policy).unwrap());
            let verdict = judge(&pod, |_| Some(policy.clone()), time(7));
            assert_eq!(
                verdict.wait.is_none(),
                is_released,
                "{wait_for:?} {started}"
            );
        }
    }

    #[test]
    fn a_pod_waits_for_its_input_without_a_limit() {
        let pod = json!({"metadata": {"creationTimestamp": Timestamp::UNIX_EPOCH, "annotations": {GATE: "waiting"}}});
        let verdict = judge(&from_value(pod).unwrap(), policy, Timestamp::MAX);
        assert_eq!(verdict.reason, Reason::WaitingForWarmup);
    }
}
