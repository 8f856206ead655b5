//! The status of a WarmupPolicy.

use crate::plan::{
    condition::{COMPLETE, DEGRADED, Finding, PROGRESSING, READY},
    name::{Key, root},
    reason::Reason,
    warmup::{
        observed::{Observed, Run, whole_seconds},
        repetition,
    },
};
use forebay_crds::{ByteProgress, FailedFile, FileProgress, RunStatus};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;

/// The current run, or else the last one.
pub(super) fn current(observed: &Observed<'_>) -> Option<RunStatus> {
    if let Some((run, at)) = observed.just_started() {
        return Some(RunStatus::started(run.generation, Time(whole_seconds(at))));
    }
    let before = observed.policy.status.as_ref().and_then(|s| s.run.clone());
    reported(observed).or(before)
}

/// The start of the last run that has loaded all files, as long as that says what is cached.
pub(super) fn loaded_as_of(observed: &Observed<'_>) -> Option<Time> {
    if repetition::is_outdated(observed) {
        return None;
    }
    let is_of_spec = |run: &RunStatus| run.generation == observed.generation();
    let ended = reported(observed).filter(|run| run.completion_time.is_some() && is_of_spec(run));
    if let Some(run) = ended {
        return is_success(&run).then_some(run.start_time);
    }
    let before = observed.policy.status.as_ref()?;
    let is_current = before.observed_generation == observed.policy.metadata.generation;
    before.loaded_as_of.clone().filter(|_| is_current)
}

/// The last run that the masters report.
fn reported(observed: &Observed<'_>) -> Option<RunStatus> {
    let warmup = observed.reported()?;
    let generation = Run::parse(&warmup.run).map_or(0, |run| run.generation);
    let mut run = RunStatus::started(generation, Time(whole_seconds(warmup.started)));
    let progress = &warmup.progress;
    run.completion_time = warmup.ended.map(|ended| Time(whole_seconds(ended)));
    run.listed = progress.listed;
    run.files = FileProgress {
        total: progress.files_total,
        done: progress.files_done.min(progress.files_total),
        failed: progress.files_failed,
    };
    run.bytes = ByteProgress {
        total: progress.bytes_total,
        done: progress.bytes_done.min(progress.bytes_total),
    };
    let eta = warmup.eta.filter(|_| warmup.ended.is_none());
    let end = eta.and_then(|eta| observed.reported_at().checked_add(eta).ok());
    run.estimated_completion_time = end.map(|end| Time(whole_seconds(end)));
    let dataset = Key::new(
        observed.policy.namespace().unwrap_or_default(),
        &observed.policy.spec.dataset_ref.name,
    );
    let below = format!("{}/", root(&dataset));
    run.set_failed(progress.failures.iter().map(|failure| {
        let path = String::from_utf8_lossy(&failure.path);
        FailedFile {
            path: path.strip_prefix(&below).unwrap_or(&path).to_owned(),
            reason: failure.reason.clone(),
        }
    }));
    Some(run)
}

/// Whether there were files, and all were loaded.
pub(super) fn is_success(run: &RunStatus) -> bool {
    run.completion_time.is_some()
        && run.listed
        && run.files.total > 0
        && run.files.failed == 0
        && run.files.done == run.files.total
}

/// `blocked` is why no run can be started, `run` is the last one, `starting` is set if a run is
/// being started, and `next` is the time of the next scheduled run.
pub(super) fn findings(
    observed: &Observed<'_>,
    blocked: Option<(Reason, String)>,
    run: Option<&RunStatus>,
    starting: bool,
    next: Option<Timestamp>,
) -> Vec<Finding> {
    let scheduled = observed.policy.spec.schedule.is_some();
    // A run of an earlier generation is not relevant, unless the policy has a schedule, which only
    // announces the next run.
    let run = run.filter(|run| scheduled || run.generation == observed.generation());
    let running = run.filter(|run| run.completion_time.is_none());
    let when = next.map(|next| format!("the next run is at {}", whole_seconds(next)));
    let waits = blocked.as_ref().map(|(_, message)| message.clone());
    let waits = waits.or(when).unwrap_or_default();
    let counts = |run: &RunStatus| {
        if !run.listed && run.files.total == 0 {
            return "listing the files".to_owned();
        }
        let more = if run.listed { "" } else { "more than " };
        format!(
            "{} of {more}{} files are loaded",
            run.files.done, run.files.total
        )
    };
    let failed = |run: &RunStatus| {
        let first = run.failed().first();
        let first = first.map(|file| format!(": {}: {}", file.path, file.reason));
        format!(
            "{} {} could not be loaded{}; see status.run.failed",
            run.files.failed,
            if run.files.failed == 1 {
                "file"
            } else {
                "files"
            },
            first.unwrap_or_default()
        )
    };
    let is_blocked = blocked.is_some();
    let ready = match blocked {
        Some((reason, message)) => Finding::no(READY, reason, message),
        None if scheduled => Finding::yes(READY, Reason::Scheduled, waits.clone()),
        None => Finding::yes(READY, Reason::Accepted, "the masters run the policy"),
    };
    let progressing = match running {
        Some(run) => Finding::yes(PROGRESSING, Reason::Running, counts(run)),
        None if starting => Finding::yes(PROGRESSING, Reason::Starting, "starting a run"),
        None if is_blocked => Finding::no(PROGRESSING, Reason::Waiting, waits.clone()),
        None => Finding::no(PROGRESSING, Reason::Settled, ""),
    };
    let complete = match run {
        Some(run) if run.completion_time.is_none() => {
            Finding::no(COMPLETE, Reason::Running, counts(run))
        }
        Some(run) if is_success(run) => Finding::yes(COMPLETE, Reason::Succeeded, counts(run)),
        Some(run) if run.files.failed > 0 => {
            Finding::no(COMPLETE, Reason::FilesFailed, failed(run))
        }
        Some(run) if run.files.total == 0 => Finding::no(
            COMPLETE,
            Reason::NoFiles,
            "the run has found no file: check the URIs of the Dataset and include, or set waitFor if the files are yet to be stored",
        ),
        Some(run) => Finding::no(
            COMPLETE,
            Reason::Incomplete,
            format!("the run has completed, but only {}", counts(run)),
        ),
        None => Finding::no(COMPLETE, Reason::Waiting, waits),
    };
    let degraded = match run {
        Some(run) if run.files.failed > 0 => {
            Finding::yes(DEGRADED, Reason::FilesFailed, failed(run))
        }
        _ if is_blocked => Finding::no(DEGRADED, Reason::NotReady, ""),
        _ => Finding::no(DEGRADED, Reason::Healthy, ""),
    };
    vec![ready, progressing, complete, degraded]
}
