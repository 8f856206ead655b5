//! When a run that has ended no longer says what is cached, and is repeated (decision 80).

use super::{
    left,
    observed::{Masters, Observed, Run, whole_seconds},
};
use crate::plan::name::{hash, uid};
use std::time::Duration;

/// How long a missing worker may take to return before its files are loaded on the others.
const RETURN_TIME: Duration = Duration::from_mins(1);

pub(super) struct Repetition {
    pub(super) run: Run,
    /// For the condition `Complete`.
    pub(super) why: &'static str,
    /// The time until it is due.
    pub(super) wait: Option<Duration>,
}

/// A hash of the workers and of what the Dataset shows, if the policy promises where its files are.
pub(super) fn state(observed: &Observed<'_>) -> Option<String> {
    let spec = &observed.policy.spec;
    let is_everywhere = spec
        .placement
        .as_ref()
        .is_some_and(|it| it.every_node.is_some());
    let Masters::Leading { caches, .. } = observed.masters else {
        return None;
    };
    let dataset = observed.dataset.filter(|_| spec.pin || is_everywhere)?;
    let mut parts = vec![caches.to_owned(), uid(dataset)];
    for mount in &dataset.spec.mounts {
        parts.extend([
            mount.path.clone(),
            mount.uri.clone(),
            mount.frozen.clone().unwrap_or_default(),
        ]);
    }
    Some(hash(&parts.join("\n")))
}

/// The repetition of the last run, if one is needed.
pub(super) fn needed(observed: &Observed<'_>) -> Option<Repetition> {
    let warmup = observed
        .reported()
        .filter(|_| observed.just_started().is_none())?;
    let ended = whole_seconds(warmup.ended?);
    let last = Run::parse(&warmup.run).filter(|run| run.generation == observed.generation())?;
    let Masters::Leading {
        workers,
        caches_since,
        ..
    } = observed.masters
    else {
        return None;
    };
    let state = state(observed);
    let is_awaited = observed.newest_pod.is_some_and(|created| ended < created);
    let why = if state.is_some() && state != last.state {
        "the workers or the Dataset have changed since the last run"
    } else if is_awaited {
        "the cache has not been checked since a waiting pod was created"
    } else {
        return None;
    };
    let may_return = workers < warmup.workers && !is_awaited;
    Some(Repetition {
        run: Run {
            repetition: last.repetition + 1,
            ..last
        },
        why,
        wait: left(caches_since + RETURN_TIME, observed.now).filter(|_| may_return),
    })
}
