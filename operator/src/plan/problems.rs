//! Which of the [problems](forebay_health::problems) of a cluster each condition shows.

use super::reason::Reason;
use forebay_health::{Object, Problem};

/// Most problems in a message.
const NAMED: usize = 5;

/// For the CacheCluster: the first few problems of each reason that masters and workers have.
pub fn of_cluster(problems: &[Problem]) -> Vec<(Reason, String)> {
    let all = problems.chunk_by(|a, b| a.reason == b.reason);
    let reasons = all.filter_map(|same| {
        let own = same.iter().filter(|it| it.object.path().is_none());
        let texts: Vec<_> = own.take(NAMED).map(ToString::to_string).collect();
        (!texts.is_empty()).then(|| (same[0].reason.into(), texts.join("; ")))
    });
    reasons.collect()
}

/// For the standing of the mount at `path`: why its store cannot be read.
pub fn of_store(path: &str, problems: &[Problem]) -> Option<(Reason, String)> {
    let is_own = |it: &&Problem| it.reason.is_of_store() && it.object.path() == Some(path);
    let problem = problems.iter().find(is_own)?;
    Some((problem.reason.into(), problem.message()))
}

/// For the Dataset at `root`: the other problems of its mounts, under the reason of the first.
pub fn of_dataset(root: &str, problems: &[Problem]) -> Option<(Reason, String)> {
    let own = problems.iter().filter_map(|problem| {
        let Object::Mount(path) = &problem.object else {
            return None;
        };
        let inside = path
            .strip_prefix(root)
            .filter(|rest| rest.is_empty() || rest.starts_with('/'))?;
        let text = format!("/{}: {}", inside.trim_start_matches('/'), problem.message());
        (!problem.reason.is_of_store()).then_some((problem.reason, text))
    });
    let (reasons, texts): (Vec<_>, Vec<_>) = own.take(NAMED).unzip();
    Some(((*reasons.first()?).into(), texts.join("; ")))
}
