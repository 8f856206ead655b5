//! `forebay doctor`: checks a machine or a Kubernetes cluster, and names the remedy for each finding.

mod kubernetes;
mod machine;
mod mounts;
mod store;

use crate::{args::DoctorArgs, failure::Failure, output};
use forebay_rpc::Dialer;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Ok,
    /// It works, but not as well as it could.
    Warning,
    Problem,
}

/// The result of a check.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Finding {
    check: String,
    verdict: Verdict,
    /// What was found, and the remedy unless all is well.
    text: String,
}

fn finding(check: &str, verdict: Verdict, text: impl Into<String>) -> Finding {
    Finding {
        check: check.to_owned(),
        verdict,
        text: text.into(),
    }
}

pub(crate) async fn run(dialer: &Dialer, args: DoctorArgs) -> Result<(), Failure> {
    let findings = if args.kubernetes {
        kubernetes::check().await
    } else {
        machine::check(dialer, &args).await?
    };
    if args.cluster.json {
        for finding in &findings {
            println!("{}", serde_json::json!(finding));
        }
    } else {
        print(&findings);
    }
    let is_problem = |finding: &&Finding| finding.verdict == Verdict::Problem;
    match findings.iter().filter(is_problem).count() {
        0 => Ok(()),
        1 => Err(Failure::run("found a problem")),
        count => Err(Failure::run(format!("found {count} problems"))),
    }
}

fn print(findings: &[Finding]) {
    let mut table = output::table(&["", "CHECK", "RESULT"], &[]);
    for finding in findings {
        let verdict = match finding.verdict {
            Verdict::Ok => "ok",
            Verdict::Warning => "warning",
            Verdict::Problem => "PROBLEM",
        };
        table.add_row([verdict, &finding.check, &finding.text]);
    }
    output::print(&table);
}

/// Whether a kernel of this release, such as `6.1.0-28-amd64`, reads cached files directly from the disk.
fn has_passthrough(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    let mut next = || numbers.next().and_then(|number| number.parse::<u32>().ok());
    (next().unwrap_or(0), next().unwrap_or(0)) >= (6, 9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_are_judged_by_their_release() {
        for (release, expected) in [
            ("6.18.5", true),
            ("6.9.0-rc1+", true),
            ("7.0", true),
            ("6.1.0-28-amd64", false),
            ("5.15.0-1053-aws", false),
        ] {
            assert_eq!(has_passthrough(release), expected, "{release}");
        }
    }
}
