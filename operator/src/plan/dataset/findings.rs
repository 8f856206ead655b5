//! The conditions of a Dataset that follow from the states of its mounts and of its claim.

use super::{
    claim,
    mount::{Effect, Standing, Verdict},
};
use crate::plan::{
    condition::{DEGRADED, Finding, PROGRESSING, READY},
    reason::Reason,
};

/// The state of a mount.
pub(super) struct Found {
    pub(super) path: String,
    pub(super) verdict: Verdict,
}

pub(super) fn findings(found: &[Found], fit: claim::Fit, calling: bool) -> Vec<Finding> {
    let says = |f: &Found| match &f.verdict.standing {
        Standing::Failed { reason, message } => Some((*reason, format!("{}: {message}", f.path))),
        Standing::Mounted | Standing::Pending => None,
    };
    let together = |of: &dyn Fn(&Found) -> bool| -> Option<(Reason, String)> {
        let failed: Vec<_> = found.iter().filter(|f| of(f)).filter_map(says).collect();
        let messages: Vec<&str> = failed.iter().map(|(_, m)| m.as_str()).collect();
        Some((failed.first()?.0, messages.join("; ")))
    };
    let hidden = found.iter().find(|f| !f.verdict.readable);
    let pending = found
        .iter()
        .any(|f| f.verdict.standing == Standing::Pending);
    let leaving = found
        .iter()
        .find_map(|Found { path, verdict }| match verdict.effect {
            Effect::Leaving => Some(format!(
                "the former secondary store of {path} is still in use: keep it running"
            )),
            Effect::Spreading => Some(format!("a worker still has the former settings of {path}")),
            Effect::None | Effect::Complete => None,
        });
    let ready = if let Some((reason, message)) = together(&|f| !f.verdict.readable) {
        Finding::no(READY, reason, message)
    } else if let Some(hidden) = hidden {
        Finding::no(
            READY,
            Reason::Mounting,
            format!("{} is being mounted", hidden.path),
        )
    } else if let Some((reason, message)) = fit.fault() {
        Finding::no(READY, reason, message)
    } else {
        let former = found
            .iter()
            .find_map(|f| Some((f, f.verdict.former.as_ref()?)));
        let message = former.map_or("pods can read the Dataset".to_owned(), |(f, uri)| {
            format!(
                "pods read {uri} at {} until the new store is mounted",
                f.path
            )
        });
        Finding {
            outdated: former.is_some()
                || fit == claim::Fit::Outdated
                || found
                    .iter()
                    .any(|f| f.verdict.has_other_secondary || f.verdict.effect != Effect::Complete),
            ..Finding::yes(READY, Reason::Readable, message)
        }
    };
    let degraded = match together(&|f| f.verdict.readable) {
        Some((reason, message)) if ready.holds => Finding::yes(DEGRADED, reason, message),
        _ if ready.holds => Finding::no(DEGRADED, Reason::Healthy, ""),
        _ => Finding::no(DEGRADED, Reason::NotReady, ""),
    };
    let progressing = if pending || calling {
        Finding::yes(PROGRESSING, Reason::Mounting, "mounts are being changed")
    } else if let Some(message) = leaving {
        Finding::yes(PROGRESSING, Reason::Mounting, message)
    } else if fit == claim::Fit::Outdated {
        let message =
            "the PersistentVolumeClaim keeps its access mode until no pod uses it: stop its pods";
        Finding::yes(PROGRESSING, Reason::VolumeReplaced, message)
    } else if fit.fault().is_some() {
        Finding::yes(
            PROGRESSING,
            Reason::Binding,
            "the PersistentVolumeClaim is being bound",
        )
    } else {
        Finding::no(PROGRESSING, Reason::Settled, "")
    };
    vec![ready, progressing, degraded]
}
