//! Conditions of our objects and their transitions.

use crate::plan::reason::Reason;
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};

/// The object can be used.
pub const READY: &str = "Ready";
/// The gateway of a CacheCluster can be used.
pub const GATEWAY_READY: &str = "GatewayReady";
/// A change is being applied.
pub const PROGRESSING: &str = "Progressing";
/// The object can be used, but a part of it has failed.
pub const DEGRADED: &str = "Degraded";
/// The last run loaded all files.
pub const COMPLETE: &str = "Complete";
/// The object cannot be deleted because it is in use.
pub const DELETION_BLOCKED: &str = "DeletionBlocked";

/// The object does not match its spec yet. Present only while it holds, as Flux and other users of kstatus expect.
pub const RECONCILING: &str = "Reconciling";
/// The object cannot match its spec until a person corrects something. Present only while it holds.
pub const STALLED: &str = "Stalled";

/// Maximum length of a message.
const MESSAGE_MOST: usize = 4096;

/// A condition without its transition time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: &'static str,
    /// Status: True or False.
    pub holds: bool,
    pub reason: Reason,
    /// What is wrong and what to do.
    pub message: String,
    /// Whether the last edit has not taken effect yet: the condition has an earlier observed generation,
    /// and clients that wait for it after an edit continue to wait.
    pub outdated: bool,
}

impl Finding {
    /// Status True.
    pub fn yes(kind: &'static str, reason: Reason, message: impl Into<String>) -> Finding {
        Finding {
            kind,
            holds: true,
            reason,
            message: message.into(),
            outdated: false,
        }
    }

    /// Status False.
    pub fn no(kind: &'static str, reason: Reason, message: impl Into<String>) -> Finding {
        Finding {
            holds: false,
            ..Finding::yes(kind, reason, message)
        }
    }

    /// Whether this is the desired status.
    pub fn is_good(&self) -> bool {
        // Failures of a run are reported by `Degraded`.
        self.holds == matches!(self.kind, READY | GATEWAY_READY)
            || matches!(self.kind, PROGRESSING | COMPLETE)
    }

    /// Whether it needs attention.
    pub fn is_warning(&self) -> bool {
        !self.is_good() && !self.reason.is_transient()
    }

    /// The text of its event. `None`: the event of `Ready` says it all.
    pub fn note(&self) -> Option<&str> {
        match self.reason {
            _ if !self.message.is_empty() => Some(&self.message),
            Reason::Healthy => Some("nothing has failed"),
            Reason::Settled => Some("all changes have been applied"),
            _ => None,
        }
    }
}

/// The findings, and `Stalled` or `Reconciling` if they show that the spec is not in effect. `is_rolling`: a part of the
/// spec on which `Ready` does not depend is being applied.
pub fn with_progress(findings: &[Finding], is_rolling: bool) -> Vec<Finding> {
    let holding = |kind| findings.iter().find(|it| it.kind == kind && it.holds);
    let unready = findings
        .iter()
        .find(|it| it.kind == READY && (!it.holds || it.outdated));
    let is_pending = unready.is_some() || is_rolling;
    let degraded = holding(DEGRADED).filter(|it| is_pending || it.reason.is_refusal());
    let stalled = unready
        .into_iter()
        .chain(degraded)
        .find(|it| it.reason.needs_person());
    let waiting = unready
        .filter(|it| !it.holds)
        .or(degraded.filter(|_| !is_rolling))
        .or(holding(PROGRESSING))
        .or(unready);
    let progress = match stalled {
        Some(cause) => Some((STALLED, cause)),
        None => waiting
            .filter(|_| is_pending)
            .map(|cause| (RECONCILING, cause)),
    };
    let progress = progress.map(|(kind, cause)| Finding::yes(kind, cause.reason, &cause.message));
    findings.iter().cloned().chain(progress).collect()
}

/// The conditions with these findings and no others. The transition time changes only with the
/// status.
pub fn merge(
    before: &[Condition],
    findings: &[Finding],
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let merged = |finding: &Finding| {
        let status = if finding.holds { "True" } else { "False" };
        let same = before
            .iter()
            .find(|c| c.type_ == finding.kind && c.status == status);
        // The API server keeps whole seconds.
        let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
        // The condition may already have the present generation: with the other status, or before a Secret changed.
        let earlier = generation.map(|it| it - 1);
        let earlier = same.map_or(earlier, |c| c.observed_generation.min(earlier));
        Condition {
            last_transition_time: same.map_or(Time(now), |c| c.last_transition_time.clone()),
            message: shortened(&finding.message),
            observed_generation: if finding.outdated {
                earlier
            } else {
                generation
            },
            reason: finding.reason.to_string(),
            status: status.to_owned(),
            type_: finding.kind.to_owned(),
        }
    };
    findings.iter().map(merged).collect()
}

fn shortened(message: &str) -> String {
    let mut end = message.len().min(MESSAGE_MOST);
    while !message.is_char_boundary(end) {
        end -= 1;
    }
    message[..end].to_owned()
}

/// The findings that differ from the conditions before, each of which is reported as an event. A
/// new condition with its desired status is not.
pub fn transitions<'a>(before: &[Condition], findings: &'a [Finding]) -> Vec<&'a Finding> {
    let changed = |finding: &&Finding| {
        let status = if finding.holds { "True" } else { "False" };
        match before.iter().find(|c| c.type_ == finding.kind) {
            Some(c) => c.status != status || (c.reason != finding.reason && !finding.is_good()),
            None => finding.kind == READY && finding.holds || !finding.is_good(),
        }
    };
    findings.iter().filter(changed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn the_transition_time_changes_only_with_the_status() {
        let first = merge(
            &[],
            &[Finding::no(READY, Reason::Starting, "a")],
            Some(1),
            at(10),
        );
        let second = merge(
            &first,
            &[Finding::no(READY, Reason::NoLeader, "b")],
            Some(2),
            at(20),
        );
        assert_eq!(second[0].last_transition_time, Time(at(10)));
        assert_eq!(second[0].reason, Reason::NoLeader);
        assert_eq!(second[0].observed_generation, Some(2));
        let third = merge(
            &second,
            &[Finding::yes(READY, Reason::Serving, "c")],
            Some(2),
            at(30),
        );
        assert_eq!(third[0].last_transition_time, Time(at(30)));
        let edited = Finding {
            outdated: true,
            ..Finding::yes(READY, Reason::Serving, "as before")
        };
        let outage = merge(
            &third,
            &[Finding::no(READY, Reason::NoLeader, "")],
            Some(3),
            at(33),
        );
        for before in [&third, &outage] {
            let edited = merge(before, std::slice::from_ref(&edited), Some(3), at(35));
            assert_eq!(edited[0].observed_generation, Some(2));
        }
        let secret = merge(&third, &[edited], Some(2), at(35));
        assert_eq!(secret[0].observed_generation, Some(1));
        assert_eq!(merge(&third, &[], Some(2), at(40)), []);
    }

    #[test]
    fn messages_are_truncated_between_characters() {
        let long = "ä".repeat(4000);
        let merged = merge(
            &[],
            &[Finding::no(READY, Reason::NoLeader, long)],
            None,
            at(0),
        );
        assert_eq!(merged[0].message.len(), 4096);
    }

    #[test]
    fn transient_reasons_are_no_warnings() {
        let warns = |finding: Finding| finding.is_warning();
        for reason in [
            Reason::MastersStarting,
            Reason::WorkersStarting,
            Reason::Mounting,
            Reason::Waiting,
        ] {
            assert!(!warns(Finding::no(READY, reason, "")), "{reason}");
        }
        assert!(!warns(Finding::yes(READY, Reason::Serving, "")));
        assert!(!warns(Finding::yes(PROGRESSING, Reason::Running, "")));
        assert!(!warns(Finding::yes(COMPLETE, Reason::Succeeded, "")));
        assert!(!warns(Finding::no(COMPLETE, Reason::Running, "")));
        assert!(warns(Finding::no(READY, Reason::NoWorkers, "")));
        assert!(warns(Finding::yes(DEGRADED, Reason::FilesFailed, "")));
    }

    #[test]
    fn a_spec_that_is_not_in_effect_is_reconciling_or_stalled() {
        let ready = || Finding::yes(READY, Reason::Readable, "");
        let edited = || Finding {
            outdated: true,
            ..ready()
        };
        let unready = |reason| Finding::no(READY, reason, "");
        let degraded = |reason| Finding::yes(DEGRADED, reason, "");
        let progressing = |reason| Finding::yes(PROGRESSING, reason, "");
        for (findings, is_rolling, expected) in [
            (vec![ready()], false, ""),
            (vec![ready(), progressing(Reason::Draining)], false, ""),
            (vec![ready(), degraded(Reason::StoreUnreachable)], false, ""),
            (
                vec![ready(), degraded(Reason::Rejected)],
                false,
                "Stalled Rejected",
            ),
            (
                vec![ready(), progressing(Reason::RollingOut)],
                true,
                "Reconciling RollingOut",
            ),
            (
                vec![
                    ready(),
                    degraded(Reason::MetadataLost),
                    progressing(Reason::RollingOut),
                ],
                true,
                "Reconciling RollingOut",
            ),
            (
                vec![ready(), degraded(Reason::ImageNotPulled)],
                true,
                "Stalled ImageNotPulled",
            ),
            (
                vec![edited(), progressing(Reason::Mounting)],
                false,
                "Reconciling Mounting",
            ),
            (
                vec![edited(), degraded(Reason::StoreNotFound)],
                false,
                "Stalled StoreNotFound",
            ),
            (
                vec![edited(), degraded(Reason::SecretNotFound)],
                false,
                "Reconciling SecretNotFound",
            ),
            (
                vec![unready(Reason::ClusterNotFound)],
                false,
                "Reconciling ClusterNotFound",
            ),
            (
                vec![unready(Reason::AccessDenied)],
                false,
                "Stalled AccessDenied",
            ),
        ] {
            let added = with_progress(&findings, is_rolling).split_off(findings.len());
            let added: Vec<_> = added
                .iter()
                .map(|it| format!("{} {}", it.kind, it.reason))
                .collect();
            assert_eq!(added.concat(), expected, "{findings:?}");
        }
    }

    #[test]
    fn no_event_has_only_the_name_of_its_condition() {
        let note = |reason| Finding::no(DEGRADED, reason, "").note().map(str::to_owned);
        assert_eq!(note(Reason::Healthy).unwrap(), "nothing has failed");
        assert_eq!(note(Reason::NotReady), None);
    }

    #[test]
    fn events_are_for_transitions() {
        let starting = [Finding::no(READY, Reason::Starting, "a")];
        let serving = [
            Finding::yes(READY, Reason::Serving, "b"),
            Finding::no(DEGRADED, Reason::Healthy, ""),
        ];
        let down = [
            Finding::yes(READY, Reason::Serving, "b"),
            Finding::yes(DEGRADED, Reason::WorkersDown, "c"),
        ];
        let reasons = |before: &[Finding], after: &[Finding]| -> Vec<Reason> {
            let before = merge(&[], before, None, at(0));
            let reported = transitions(&before, after);
            reported.into_iter().map(|finding| finding.reason).collect()
        };
        assert_eq!(reasons(&[], &starting), [Reason::Starting]);
        assert_eq!(reasons(&starting, &starting), []);
        assert_eq!(reasons(&starting, &serving), [Reason::Serving]);
        assert_eq!(reasons(&serving, &down), [Reason::WorkersDown]);
        assert_eq!(reasons(&down, &serving), [Reason::Healthy]);
    }
}
