//! Lists the problems of a cluster, from the report of its leader. Pure.
//!
//! The console, `forebay report`, `forebay doctor`, the conditions on Kubernetes and the alerts all show [`problems`]. None of them
//! decides by itself what is wrong. The leader only collects facts.

mod machines;
mod mounts;
mod problem;

pub use problem::{Object, Problem, Reason};

use forebay_proto::v1::ReportResponse;

/// An upload or a backup is late after so many seconds.
const LATE_S: i64 = 30 * 60;

/// Seconds from a time to the report.
fn age_s(report: &ReportResponse, at_s: i64) -> i64 {
    (report.now_ns / 1_000_000_000).saturating_sub(at_s)
}

/// The problems of a cluster, the most serious first.
pub fn problems(report: &ReportResponse) -> Vec<Problem> {
    let mut problems = machines::problems(report);
    problems.extend(mounts::problems(report));
    problems.sort();
    problems
}

/// The only problem that is known of a cluster which gives no report.
pub fn no_leader() -> Problem {
    Problem::new(
        Reason::NoLeader,
        Object::Cluster,
        "no master leads, so only cached files can be opened",
        "check that more than half of the masters run and reach each other",
    )
}
