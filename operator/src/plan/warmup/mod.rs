//! Plans of WarmupPolicies: when the masters run them, their progress, and their deletion.

pub mod gate;
pub mod observed;
mod repetition;
pub mod status;
#[cfg(test)]
mod tests;

use crate::plan::{
    condition::{COMPLETE, Finding, PROGRESSING, READY},
    dataset::{RELEASE_AFTER, mount},
    name::{FINALIZER, Key, cluster_of, root, uid},
    reason::Reason,
    schedule::Times,
    view::Warmups,
    warmup::{
        observed::{Call, Masters, Observed, Run, whole_seconds},
        status::{current, findings, is_success, loaded_as_of},
    },
};
use forebay_crds::{Placement, WarmupPolicyStatus, WarmupPolicySummary};
use forebay_proto::v1;
use forebay_types::Code;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;
use std::time::Duration;

/// A policy is deleted even if the masters have failed to end its warm-up this many times.
const REFUSALS: u32 = 5;
/// How often the store is asked for the file of `waitFor`.
const FILE_POLL: Duration = Duration::from_secs(5);
/// Maximum requeue interval of a scheduled policy: the clock may be changed, and machines may
/// sleep.
const LOOK: Duration = Duration::from_mins(5);

#[derive(Debug, Default)]
pub struct Plan {
    /// Whether the policy must have our finalizer.
    pub finalizer: bool,
    pub call: Option<Call>,
    pub findings: Vec<Finding>,
    /// The status without conditions.
    pub status: WarmupPolicyStatus,
    pub requeue_after: Option<Duration>,
    /// Reason and message of an event.
    pub note: Option<(Reason, String)>,
}

pub fn plan(observed: &Observed<'_>) -> Plan {
    if observed.policy.metadata.deletion_timestamp.is_some() {
        return plan_deletion(observed);
    }
    let policy = observed.policy;
    let times = policy
        .spec
        .schedule
        .as_ref()
        .map(|it| Times::new(it, "spec.schedule"))
        .transpose();
    let mut due = Due::default();
    if let Ok(Some(times)) = &times {
        due = due_by(observed, times);
    } else if times.is_ok() {
        due.run = once(observed);
    }
    let repetition = repetition::needed(observed);
    let repeated = repetition.as_ref().filter(|it| it.wait.is_none());
    due.run = due.run.or_else(|| Some(repeated?.run.clone()));
    due.run = due.run.map(|run| Run {
        state: repetition::state(observed),
        ..run
    });
    due.run = due.run.or_else(|| not_followed(observed));
    let blocked = match &times {
        Err((reason, message)) => Some((*reason, message.clone())),
        Ok(_) => blocked(observed),
    };
    let mut plan = Plan {
        finalizer: true,
        requeue_after: repetition.as_ref().and_then(|it| it.wait),
        ..Plan::default()
    };
    let mut trouble = None;
    // Masters need no worker to look for the file, and gated pods wait for that.
    let has_no_nodes = blocked.as_ref().is_some_and(|it| it.0 == Reason::NoNodes);
    let may_start = blocked.is_none() || has_no_nodes && policy.spec.wait_for.is_some();
    if let Some(run) = due.run.filter(|_| may_start) {
        let call = start(observed, &run);
        let attempt = observed.attempt.filter(|a| a.call.is_as(&call));
        match attempt.and_then(|a| Some((a, a.failed.as_ref()?))) {
            Some((attempt, (failures, error))) => {
                let awaited = policy.spec.wait_for.as_ref();
                let pause = if let Some(file) = awaited.filter(|_| error.code == Code::Busy) {
                    let message = format!("waiting for the file {file}");
                    trouble = Some((Reason::WaitingForFile, message));
                    FILE_POLL
                } else {
                    trouble = Some((reason(error.code), error.message.clone()));
                    mount::BACKOFF.after(*failures)
                };
                let retry = attempt.at + pause;
                match left(retry, observed.now) {
                    Some(wait) => plan.requeue_after = Some(wait),
                    None => plan.call = Some(call),
                }
            }
            None => plan.call = Some(call),
        }
    }
    let before = policy.status.as_ref();
    let run = current(observed);
    let blocked = trouble.or(blocked);
    plan.findings = findings(
        observed,
        blocked,
        run.as_ref(),
        plan.call.is_some(),
        due.next,
    );
    let complete = plan
        .findings
        .iter_mut()
        .find(|it| it.kind == COMPLETE && it.holds);
    if let Some((complete, repetition)) = complete.zip(repetition) {
        *complete = Finding::no(COMPLETE, Reason::Waiting, repetition.why);
    }
    let completion = run.as_ref().filter(|run| is_success(run));
    let success = completion.and_then(|run| run.completion_time.clone());
    let seconds = |time: Timestamp| Time(whole_seconds(time));
    plan.status = WarmupPolicyStatus {
        observed_generation: policy.metadata.generation,
        conditions: Vec::new(),
        summary: run
            .as_ref()
            .map(|run| WarmupPolicySummary::of(run, &seconds(observed.reported_at()))),
        last_success_time: success.or_else(|| before.and_then(|s| s.last_success_time.clone())),
        loaded_as_of: loaded_as_of(observed),
        next_run_time: due.next.map(seconds),
        waiting_pods: None,
        run,
    };
    let next = due.next.and_then(|next| left(next, observed.now));
    plan.requeue_after = plan
        .requeue_after
        .into_iter()
        .chain(next.map(|n| n.min(LOOK)))
        .min();
    plan
}

/// The time left until `then`, if it is in the future.
fn left(then: Timestamp, now: Timestamp) -> Option<Duration> {
    let left = Duration::try_from(then.duration_since(now)).ok()?;
    (!left.is_zero()).then_some(left)
}

/// The run that is due, and the time of the next scheduled one.
#[derive(Default)]
struct Due {
    run: Option<Run>,
    next: Option<Timestamp>,
}

/// Without a schedule, a policy runs once per generation.
fn once(observed: &Observed<'_>) -> Option<Run> {
    let generation = observed.generation();
    let wanted = |run: &Run| run.generation == generation;
    let there = observed
        .reported()
        .and_then(|warmup| Run::parse(&warmup.run));
    let fresh = observed.just_started().map(|(run, _)| run);
    (!there.iter().chain(&fresh).any(wanted)).then_some(Run {
        generation,
        ..Run::default()
    })
}

/// With a schedule, the run that the status announces, even if late; of several missed runs only
/// the latest.
fn due_by(observed: &Observed<'_>, times: &Times) -> Due {
    let policy = observed.policy;
    let now = observed.now;
    let promised = match &policy.status {
        Some(status) if status.observed_generation == policy.metadata.generation => {
            status.next_run_time.as_ref().map(|time| time.0)
        }
        // After an edit, missed runs are not made up for.
        Some(_) => None,
        None => {
            let created = policy.metadata.creation_timestamp.as_ref();
            created.and_then(|time| times.next(time.0))
        }
    };
    let Some(promised) = promised.or_else(|| times.next(now)) else {
        return Due::default();
    };
    if promised > now {
        return Due {
            run: None,
            next: Some(promised),
        };
    }
    let latest = times.latest(now).filter(|then| *then >= promised);
    let run = Run {
        generation: observed.generation(),
        time: Some(latest.unwrap_or(promised).as_second()),
        ..Run::default()
    };
    let there = observed.reported();
    let started = there
        .and_then(|warmup| Run::parse(&warmup.run))
        .into_iter()
        .chain(observed.just_started().map(|(run, _)| run))
        .any(|there| there.time == run.time);
    let goes_on = there.is_some_and(|warmup| warmup.ended.is_none());
    if started || goes_on {
        return Due {
            run: None,
            next: times.next(now),
        };
    }
    Due {
        run: Some(run),
        next: Some(promised),
    }
}

/// The last run again, if its leader failed before it had recorded `follow`.
fn not_followed(observed: &Observed<'_>) -> Option<Run> {
    let warmup = observed.reported()?;
    let lacks = observed.policy.spec.follow && !warmup.follow && observed.just_started().is_none();
    Run::parse(&warmup.run).filter(|run| lacks && run.generation == observed.generation())
}

/// Reason and message if no run can be started.
fn blocked(observed: &Observed<'_>) -> Option<(Reason, String)> {
    let policy = observed.policy;
    let namespace = policy.namespace().unwrap_or_default();
    let name = &policy.spec.dataset_ref.name;
    if let Some(unreadable) = observed.unreadable {
        return Some((Reason::Unreadable, unreadable.message()));
    }
    let Some(dataset) = observed.dataset else {
        return Some((
            Reason::DatasetNotFound,
            format!(
                "Dataset {name} does not exist in namespace {namespace}: create it, or create a WarmupPolicy with another datasetRef"
            ),
        ));
    };
    let describe = |kind: &str, key: &Key| {
        format!("kubectl describe {kind} -n {} {}", key.namespace, key.name)
    };
    let cluster = cluster_of(dataset);
    let masters = || {
        let message = format!(
            "the masters of CacheCluster {cluster} have no leader: {}",
            describe("cachecluster", &cluster)
        );
        Some((Reason::MastersUnavailable, message))
    };
    match observed.masters {
        Masters::Absent | Masters::NoLeader { .. } => return masters(),
        Masters::Leading { warmups, .. } => match warmups {
            Warmups::Unknown => {
                let message = format!("waiting for CacheCluster {cluster} to report its warm-ups");
                return Some((Reason::Waiting, message));
            }
            Warmups::Known(_) => {}
        },
    }
    if dataset.metadata.deletion_timestamp.is_some() {
        return Some((
            Reason::DatasetNotReady,
            format!("Dataset {name} is being deleted: delete this policy, too"),
        ));
    }
    let conditions = dataset.status.as_ref().map(|s| s.conditions.as_slice());
    let ready = conditions.unwrap_or_default();
    let ready = ready.iter().find(|c| c.type_ == READY);
    match ready {
        // A run must not load what an edit is about to replace.
        Some(ready)
            if ready.status == "True"
                && ready.observed_generation < dataset.metadata.generation =>
        {
            Some((
                Reason::DatasetNotReady,
                format!("Dataset {name} is being changed"),
            ))
        }
        Some(ready) if ready.status == "True" => None,
        Some(ready) if ready.reason == Reason::NoNodes => {
            Some((Reason::NoNodes, ready.message.clone()))
        }
        Some(ready) => Some((
            Reason::DatasetNotReady,
            format!("Dataset {name}: {}: {}", ready.reason, ready.message),
        )),
        None => Some((
            Reason::DatasetNotReady,
            format!("Dataset {name} has no status yet"),
        )),
    }
}

fn start(observed: &Observed<'_>, run: &Run) -> Call {
    let policy = observed.policy;
    let spec = &policy.spec;
    let dataset = Key::new(
        policy.namespace().unwrap_or_default(),
        &spec.dataset_ref.name,
    );
    let seconds = |time: Duration| time.as_millis().div_ceil(1000).max(1) as u64;
    let all = spec.include.iter().any(|glob| glob == "**");
    let limits = spec.limits.as_ref();
    let absolute = |path: &Option<String>| {
        let path = path
            .as_ref()
            .map(|path| format!("{}/{path}", root(&dataset)));
        path.unwrap_or_default().into()
    };
    Call::Start(Box::new(v1::StartWarmupRequest {
        wait_for: absolute(&spec.wait_for),
        name: uid(policy),
        run: run.name(),
        spec: Some(v1::WarmupSpec {
            path: root(&dataset).into_bytes().into(),
            include: if all {
                Vec::new()
            } else {
                spec.include.clone()
            },
            newer_than_s: spec.newer_than.as_ref().map_or(0, |t| seconds(t.length())),
            copies: match &spec.placement {
                Some(Placement {
                    every_node: Some(_),
                    ..
                }) => 0,
                Some(placement) => placement.replicas.unwrap_or(1),
                None => 1,
            },
            pin: spec.pin,
            follow: spec.follow,
            file_list: absolute(&spec.file_list),
            bandwidth: limits
                .and_then(|l| l.bandwidth.as_ref())
                .map_or(0, forebay_crds::Quantity::bytes),
        }),
    }))
}

/// The reason in conditions if a run could not be started.
fn reason(code: Code) -> Reason {
    match code {
        Code::InvalidArgument => Reason::InvalidWarmup,
        Code::NotLeader | Code::Timeout | Code::Unavailable => Reason::MastersUnavailable,
        Code::NotFound => Reason::DatasetNotReady,
        Code::UpgradePending => Reason::UpgradePending,
        _ => Reason::StartFailed,
    }
}

/// Ends the warm-up, which unpins its files, if a master is reachable.
fn plan_deletion(observed: &Observed<'_>) -> Plan {
    let policy = observed.policy;
    if !policy.finalizers().iter().any(|f| f == FINALIZER) {
        return Plan::default();
    }
    let before = policy.status.clone().unwrap_or_default();
    let stays = |what: String| Plan {
        finalizer: true,
        findings: vec![
            Finding::no(READY, Reason::Deleting, what.clone()),
            Finding::yes(PROGRESSING, Reason::Deleting, what),
        ],
        status: WarmupPolicyStatus {
            conditions: Vec::new(),
            next_run_time: None,
            ..before.clone()
        },
        ..Plan::default()
    };
    let removing = observed.attempt.filter(|a| a.call == Call::Remove);
    match observed.masters {
        Masters::Absent => Plan::default(),
        Masters::NoLeader { since } => {
            let deleted = policy.metadata.deletion_timestamp.as_ref();
            let end = deleted.map_or(since, |time| time.0.max(since)) + RELEASE_AFTER;
            match left(end, observed.now) {
                Some(wait) => Plan {
                    requeue_after: Some(wait),
                    ..stays(
                        "waiting for the masters to elect a leader, which ends the warm-up"
                            .to_owned(),
                    )
                },
                None => release(format!(
                    "no master was reachable for {} s: the policy is deleted now, and its files are unpinned once the masters are reachable",
                    RELEASE_AFTER.as_secs()
                )),
            }
        }
        Masters::Leading { .. } => match removing.map(|a| (a.at, &a.failed)) {
            Some((_, None)) => Plan::default(),
            Some((_, Some((failures, error)))) if *failures >= REFUSALS => release(format!(
                "the masters cannot end the warm-up, and the policy is deleted anyway: {}",
                error.message
            )),
            Some((at, Some((failures, error)))) => {
                let mut plan = stays(format!(
                    "the masters cannot end the warm-up; trying again: {}",
                    error.message
                ));
                match left(at + mount::BACKOFF.after(*failures), observed.now) {
                    Some(wait) => plan.requeue_after = Some(wait),
                    None => plan.call = Some(Call::Remove),
                }
                plan
            }
            None => Plan {
                call: Some(Call::Remove),
                ..stays("ending the warm-up".to_owned())
            },
        },
    }
}

fn release(text: String) -> Plan {
    Plan {
        note: Some((Reason::CleanupDeferred, text)),
        ..Plan::default()
    }
}
