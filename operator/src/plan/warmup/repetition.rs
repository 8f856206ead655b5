//! When a run that has ended no longer says what is cached, and is repeated (`docs/internals/architecture.md`).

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

/// A hash of the workers and of what the Dataset shows, if the policy promises where its files are. Also after a run without
/// files, which may have had a mistyped URI.
pub(super) fn state(observed: &Observed<'_>) -> Option<String> {
    let spec = &observed.policy.spec;
    let is_everywhere = spec
        .placement
        .as_ref()
        .is_some_and(|it| it.every_node.is_some());
    let last = observed.reported();
    let was_empty = last.is_some_and(|it| it.ended.is_some() && it.progress.files_total == 0);
    let Masters::Leading { caches, .. } = observed.masters else {
        return None;
    };
    let dataset = observed
        .dataset
        .filter(|_| spec.pin || is_everywhere || was_empty)?;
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

/// Whether the last run had another [`state`].
pub(super) fn is_outdated(observed: &Observed<'_>) -> bool {
    let last = observed.reported().and_then(|it| Run::parse(&it.run));
    let both = last.zip(state(observed));
    both.is_some_and(|(last, state)| last.state != Some(state))
}

/// The repetition of the last run, if one is needed.
pub(super) fn needed(observed: &Observed<'_>) -> Option<Repetition> {
    let warmup = observed
        .reported()
        .filter(|_| observed.just_started().is_none())?;
    warmup.ended?;
    let last = Run::parse(&warmup.run).filter(|run| run.generation == observed.generation())?;
    let Masters::Leading {
        workers,
        caches_since,
        ..
    } = observed.masters
    else {
        return None;
    };
    // Times of pods have whole seconds, so a run must start in a later one.
    let awaited_from = (observed.newest_pod)
        .filter(|created| whole_seconds(warmup.started) <= *created)
        .map(|created| created + Duration::from_secs(1));
    let why = if is_outdated(observed) {
        "the workers or the Dataset have changed since the last run"
    } else if awaited_from.is_some() {
        "the store has not been listed since a waiting pod was created"
    } else {
        return None;
    };
    let returned_by = (workers < warmup.workers).then(|| caches_since + RETURN_TIME);
    Some(Repetition {
        run: Run {
            repetition: last.repetition + 1,
            ..last
        },
        why,
        wait: awaited_from
            .or(returned_by)
            .and_then(|due| left(due, observed.now)),
    })
}
