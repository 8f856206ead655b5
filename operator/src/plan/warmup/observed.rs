//! What a plan of a WarmupPolicy is based on: the policy, its Dataset, and its runs at the masters.

use crate::plan::{
    name::uid,
    unreadable::Unreadable,
    view::{Warmup, Warmups},
};
use forebay_client::Error as CallError;
use forebay_crds::{Dataset, WarmupPolicy};
use forebay_proto::v1;
use k8s_openapi::jiff::Timestamp;

pub struct Observed<'a> {
    pub policy: &'a WarmupPolicy,
    pub dataset: Option<&'a Dataset>,
    /// Set if the Dataset exists and cannot be read.
    pub unreadable: Option<&'a Unreadable>,
    /// The masters of the cluster that the Dataset uses, or used last.
    pub masters: Masters<'a>,
    /// The last call about the policy.
    pub attempt: Option<&'a Attempt>,
    /// When the newest pod that waits for the policy was created.
    pub newest_pod: Option<Timestamp>,
    pub now: Timestamp,
}

/// What is known of the masters.
#[derive(Clone, Copy)]
pub enum Masters<'a> {
    /// There is no such cluster.
    Absent,
    /// They have had no leader since then.
    NoLeader { since: Timestamp },
    /// The leader has responded.
    Leading {
        warmups: &'a Warmups,
        /// Number of workers that report to it.
        workers: u32,
        /// See [`View::caches`](crate::plan::view::View::caches).
        caches: &'a str,
        caches_since: Timestamp,
        /// Time of the request.
        seen: Timestamp,
    },
}

/// The last call about a policy.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub call: Call,
    /// When it ended.
    pub at: Timestamp,
    /// Number of consecutive failures of this call, and the last error.
    pub failed: Option<(u32, CallError)>,
}

/// A call to the masters.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// Starts a run.
    Start(Box<v1::StartWarmupRequest>),
    /// Ends the warm-up and unpins its files.
    Remove,
}

impl Call {
    /// Whether it is a retry of `other`: a run keeps the settings of its generation.
    pub fn is_as(&self, other: &Call) -> bool {
        match (self, other) {
            (Call::Start(a), Call::Start(b)) => a.run == b.run,
            (a, b) => a == b,
        }
    }
}

impl Observed<'_> {
    pub(super) fn generation(&self) -> i64 {
        self.policy.metadata.generation.unwrap_or_default()
    }

    /// The last run that the masters report.
    pub(super) fn reported(&self) -> Option<&Warmup> {
        match self.masters {
            Masters::Leading {
                warmups: Warmups::Known(all),
                ..
            } => all.get(&uid(self.policy)),
            _ => None,
        }
    }

    /// Time of the report from which the status is derived.
    pub(super) fn reported_at(&self) -> Timestamp {
        match self.masters {
            Masters::Leading { seen, .. } => seen,
            Masters::Absent | Masters::NoLeader { .. } => self.now,
        }
    }

    /// A run that was started after the last report, and its start time.
    pub(super) fn just_started(&self) -> Option<(Run, Timestamp)> {
        let attempt = self.attempt.filter(|attempt| attempt.failed.is_none())?;
        let Call::Start(request) = &attempt.call else {
            return None;
        };
        let after_report = match self.masters {
            Masters::Leading { seen, .. } => seen <= attempt.at,
            Masters::Absent | Masters::NoLeader { .. } => false,
        };
        let reported = self.reported().is_some_and(|w| w.run == request.run);
        (after_report && !reported).then_some((Run::parse(&request.run)?, attempt.at))
    }
}

/// A run as its name at the masters describes it: `g3` (generation 3), and then `-t1700000000` (scheduled at that time),
/// `-s9f…` (for that state of workers and Dataset) and `-r2` (its second repetition).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) generation: i64,
    /// Scheduled time, in seconds since the epoch.
    pub(super) time: Option<i64>,
    /// A hash of the workers and of the Dataset's files at its start, if the policy must keep up with those.
    pub(super) state: Option<String>,
    pub(super) repetition: u64,
}

impl Run {
    pub(super) fn parse(name: &str) -> Option<Run> {
        let mut parts = name.split('-');
        let mut run = Run {
            generation: parts.next()?.strip_prefix('g')?.parse().ok()?,
            ..Run::default()
        };
        for part in parts {
            match part.split_at_checked(1)? {
                ("t", time) => run.time = Some(time.parse().ok()?),
                ("s", state) => run.state = Some(state.to_owned()),
                ("r", repetition) => run.repetition = repetition.parse().ok()?,
                // Version 0.4 recorded the number of workers.
                ("w", _) => {}
                _ => return None,
            }
        }
        Some(run)
    }

    pub(super) fn name(&self) -> String {
        let parts = [
            Some(format!("g{}", self.generation)),
            self.time.map(|time| format!("t{time}")),
            self.state.as_ref().map(|state| format!("s{state}")),
            (self.repetition > 0).then(|| format!("r{}", self.repetition)),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("-")
    }
}

/// The API server keeps whole seconds.
pub(super) fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}
