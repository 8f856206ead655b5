//! The limits of tenants, and how much of them they use. Pure.

use super::snapshot::Snapshot;
use crate::views::LimitRow;

/// The fullest first, and [`PAGE`](super::PAGE) at most.
pub(super) fn rows(snapshots: &[Snapshot]) -> Vec<LimitRow> {
    let mut rows = Vec::new();
    for snapshot in snapshots {
        for (namespace, usage) in &snapshot.report.tenants {
            let limits = usage.limits.unwrap_or_default();
            let all = [
                ("cache", limits.cache, Some(usage.cached_bytes)),
                ("pinned", limits.pinned, Some(usage.pinned_bytes)),
                ("files", limits.files, Some(usage.files)),
                ("mounts", limits.mounts, Some(usage.mounts)),
                (
                    "requests",
                    limits.requests,
                    limits.requests.filter(|_| usage.is_throttled),
                ),
            ];
            rows.extend(all.into_iter().filter_map(|(name, limit, used)| {
                Some(LimitRow {
                    namespace: namespace.clone(),
                    cluster: snapshot.cluster.name.clone(),
                    name: name.to_owned(),
                    limit: limit?,
                    used,
                })
            }));
        }
    }
    let share = |row: &LimitRow| row.used.unwrap_or(0) as f64 / row.limit.max(1) as f64;
    rows.sort_by(|a, b| share(b).total_cmp(&share(a)));
    rows.truncate(super::PAGE);
    rows
}
