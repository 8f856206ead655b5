//! What Datasets have used, spent and saved.

use super::{
    PAGE, Result, limits, now_ns, paged,
    snapshot::{Detail, Snapshot},
};
use crate::{
    prices::Rates,
    query::Query,
    scope::{Cluster, Refusal, Scope},
    tables::format::date,
    text::shown,
    views::{Prediction, Unread, Usage, UsageRow},
};
use forebay_proto::v1::{DailyUsageRequest, MountUsage};
use forebay_types::duration;
use std::{cmp::Reverse, collections::BTreeMap, fmt::Write as _};

const DAY_S: u64 = 86_400;
/// The default period, and that in which an unread Dataset had no open.
const MONTH: u32 = 30;
const MAX_DAYS: u64 = 400;
/// Most lines of a CSV file.
const MAX_LINES: u64 = 200_000;

impl UsageRow {
    fn add(&mut self, other: &UsageRow) {
        self.traffic += other.traffic;
        self.cached_byte_hours = self
            .cached_byte_hours
            .saturating_add(other.cached_byte_hours);
        self.spent_dollars += other.spent_dollars;
        self.saved_at_most_dollars += other.saved_at_most_dollars;
    }
}

/// The first day that a query asks for, and today.
fn period(query: &Query) -> Result<(u32, u32)> {
    let days = |text: &str| {
        Some(duration::parse(text)?.as_secs().div_ceil(DAY_S))
            .filter(|days| (1..=MAX_DAYS).contains(days))
    };
    let days = query
        .value("since", "1d to 400d", days)?
        .map_or(MONTH, |days| days as u32);
    let today = (now_ns() as u64 / 1_000_000_000 / DAY_S) as u32;
    Ok(((today + 1).saturating_sub(days), today))
}

/// Calls `take` once for each day and position of a Dataset that has usage, by day.
async fn each_day(
    cluster: &Cluster,
    first: u32,
    mut take: impl FnMut(u32, usize, UsageRow),
) -> Result<()> {
    let find = cluster.finder();
    let mut next = Some(first);
    while let Some(since_day) = next {
        let paths = cluster
            .datasets
            .iter()
            .map(|dataset| dataset.path.clone())
            .collect();
        let answer = cluster
            .insight()?
            .daily_usage(DailyUsageRequest { paths, since_day })
            .await?
            .into_inner();
        let mut sums = BTreeMap::<_, UsageRow>::new();
        for (at, row) in answer
            .rows
            .iter()
            .filter_map(|row| Some((find(&row.path)?, row)))
        {
            let rates = Rates::of(&row.uri, &cluster.prices);
            let traffic = row.traffic.unwrap_or_default();
            sums.entry((row.day, at)).or_default().add(&UsageRow {
                name: String::new(),
                traffic,
                cached_byte_hours: row.cached_byte_hours,
                spent_dollars: rates.spent(&traffic),
                saved_at_most_dollars: rates.saved_at_most(&traffic),
            });
        }
        for ((day, at), row) in sums {
            take(day, at, row);
        }
        next = answer.next_day.filter(|day| *day > since_day);
    }
    Ok(())
}

fn cached_outside_of_claims(usage: &MountUsage) -> u64 {
    let claims = usage.claims.values().map(|claim| claim.cached_bytes);
    claims.fold(usage.cached_bytes, u64::saturating_sub)
}

pub(crate) async fn usage(scope: &Scope, query: &Query) -> Result<Usage> {
    let ((first, today), mut usage) = (period(query)?, Usage::default());
    let named = |name| UsageRow {
        name,
        ..UsageRow::default()
    };
    let month = (today + 1).saturating_sub(MONTH);
    let mut rows = Vec::new();
    let mut namespaces = BTreeMap::new();
    (usage.total, usage.days) = (
        named("total".to_owned()),
        (first..=today).map(|day| named(date(day))).collect(),
    );
    let snapshots = Snapshot::complete(&scope.clusters, Detail::Workers).await?;
    usage.limits = limits::rows(&snapshots);
    for Snapshot {
        cluster,
        datasets,
        activity,
        ..
    } in snapshots
    {
        // With each, the days of the last month without an open; `None` after one with.
        let mut sums: Vec<_> = cluster
            .datasets
            .iter()
            .map(|it| (named(it.title()), Some(0)))
            .collect();
        each_day(cluster, first.min(month), |day, at, row| {
            if let Some(of_day) = day
                .checked_sub(first)
                .and_then(|age| usage.days.get_mut(age as usize))
            {
                of_day.add(&row);
                sums[at].0.add(&row);
            }
            if day >= month {
                sums[at].1 = sums[at]
                    .1
                    .filter(|_| row.traffic.opens == 0)
                    .map(|days| days + 1);
            }
        })
        .await?;
        for ((row, unread), observed) in sums.into_iter().zip(datasets) {
            let namespace = &observed.dataset.namespace;
            let cached_bytes = observed.sum(cached_outside_of_claims);
            let remedy = if namespace.is_empty() {
                "--option 'cache_rules=**:ttl=7d'"
            } else if observed.dataset.is_claim {
                "kubectl forebay free"
            } else {
                r#"spec.cache.rules: [{include: ["**"], ttl: 7d}]"#
            };
            let unread = unread.filter(|_| cached_bytes > 0);
            usage.unread.extend(unread.map(|days| Unread {
                name: row.name.clone(),
                cached_bytes,
                days,
                remedy: remedy.to_owned(),
            }));
            if !namespace.is_empty() {
                namespaces
                    .entry(namespace)
                    .or_insert_with(|| named(namespace.clone()))
                    .add(&row);
            }
            usage.total.add(&row);
            rows.push(row);
        }
        usage.predictions.extend(
            activity
                .predictions
                .iter()
                .filter(|it| it.opens > 0)
                .map(|it| Prediction {
                    cluster: cluster.name.clone(),
                    percent: it.percent,
                    hit_ratio: it.opens.saturating_sub(it.fetches) as f64 / it.opens as f64,
                }),
        );
    }
    usage.namespaces = namespaces.into_values().collect();
    for rows in [&mut rows, &mut usage.namespaces] {
        rows.sort_by(|a, b| {
            b.spent_dollars
                .total_cmp(&a.spent_dollars)
                .then_with(|| a.name.cmp(&b.name))
        });
    }
    usage.unread.sort_by_key(|it| Reverse(it.cached_bytes));
    usage.unread.truncate(PAGE);
    usage.namespaces.truncate(PAGE);
    usage.datasets = paged(rows, query)?;
    Ok(usage)
}

/// One line for each Dataset and day.
pub(crate) async fn csv(scope: &Scope, query: &Query) -> Result<String> {
    let (first, today) = period(query)?;
    if scope
        .clusters
        .iter()
        .map(|it| it.datasets.len() as u64)
        .sum::<u64>()
        * u64::from(today + 1 - first)
        > MAX_LINES
    {
        return Err(Refusal::invalid(
            "the file could have more than 200,000 lines: ask for fewer days, or for one namespace",
        ));
    }
    let mut text = "date,namespace,dataset,opens,hits,bytes_opened,bytes_from_peers,bytes_from_store,gets,heads,lists,writes,\
        cached_byte_hours,spent_dollars,saved_at_most_dollars,bytes_read,bytes_missed\r\n".to_owned();
    for cluster in &scope.clusters {
        each_day(cluster, first, |day, at, row| {
            let [namespace, name] = [&cluster.datasets[at].namespace, &cluster.datasets[at].name]
                .map(|text| cell(text));
            // New columns come last.
            let [counts @ .., read, missed] = row.traffic.counts().map(|count| count.to_string());
            let counts = counts.join(",");
            let hours = row.cached_byte_hours;
            let spent = row.spent_dollars;
            let saved = row.saved_at_most_dollars;
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                "{},{namespace},{name},{counts},{hours},{spent:.6},{saved:.6},{read},{missed}\r\n",
                date(day)
            );
        })
        .await?;
    }
    Ok(text)
}

/// A spreadsheet would take text that starts with anything but a letter for a formula, a number or a date. One that
/// separates cells by semicolons would also do so after each of those.
fn cell(text: &str) -> String {
    let guard = |part: &str| {
        if part.starts_with(|c: char| !c.is_alphabetic()) {
            format!("'{part}")
        } else {
            part.to_owned()
        }
    };
    format!(
        "\"{}\"",
        shown(text.as_bytes())
            .split(';')
            .map(guard)
            .collect::<Vec<_>>()
            .join(";")
            .replace('"', "\"\"")
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for (name, cell) in [
            ("images", r#""images""#),
            ("=1+1", r#""'=1+1""#),
            (" @a", r#""' @a""#),
            ("2026-01", r#""'2026-01""#),
            ("a\",b\n", r#""a"",b\n""#),
            ("a;=1", r#""a;'=1""#),
        ] {
            assert_eq!(super::cell(name), cell);
        }
    }
}
