//! The traffic of mounts in the leader's memory: in total, by minute, and by day until that is committed. Pure.

use crate::workers::usage::Part;
use forebay_meta::DailyUsage;
use forebay_proto::v1::{Traffic, activity_response::Sample};
use std::collections::{BTreeMap, VecDeque};

const SECOND_NS: i64 = 1_000_000_000;
const MINUTE_NS: i64 = 60 * SECOND_NS;
const HOUR_NS: i64 = 60 * MINUTE_NS;
/// Minutes that are kept.
const MINUTES: usize = 60;

pub(super) fn day_of(time_ns: i64) -> u32 {
    (time_ns / (24 * HOUR_NS)) as u32
}

/// What a mount or claim has, and what it has done since the last reading.
pub(super) struct Reading {
    pub(super) part: Part,
    pub(super) path: String,
    pub(super) uri: String,
    pub(super) traffic: Traffic,
    pub(super) cached_bytes: u64,
}

pub(super) struct Books {
    read_ns: i64,
    pub(super) totals: BTreeMap<Part, Traffic>,
    minutes: VecDeque<Minute>,
    /// By day and path.
    open: BTreeMap<(u32, String), OpenDay>,
}

struct Minute {
    start_ns: i64,
    end_ns: i64,
    /// Only those with traffic.
    parts: BTreeMap<Part, Traffic>,
}

#[derive(Default)]
struct OpenDay {
    uri: String,
    traffic: Traffic,
    byte_hours: f64,
}

impl Books {
    pub(super) fn new(now_ns: i64) -> Books {
        Books {
            read_ns: now_ns,
            totals: BTreeMap::new(),
            minutes: VecDeque::new(),
            open: BTreeMap::new(),
        }
    }

    /// Takes a reading of every mount, each followed by those of its claims.
    pub(super) fn add(&mut self, readings: &[Reading], now_ns: i64) {
        // The clock may jump, and a machine may sleep.
        let passed_ns = (now_ns - std::mem::replace(&mut self.read_ns, now_ns)).clamp(0, MINUTE_NS);
        let current = self
            .minutes
            .pop_back_if(|last| (0..MINUTE_NS).contains(&(now_ns - passed_ns - last.start_ns)));
        let mut minute = current.unwrap_or(Minute {
            start_ns: now_ns - passed_ns,
            end_ns: 0,
            parts: BTreeMap::new(),
        });
        minute.end_ns = now_ns;
        let before = std::mem::take(&mut self.totals);
        for Reading { part, traffic, .. } in readings {
            let total = self
                .totals
                .entry(part.clone())
                .or_insert(before.get(part).copied().unwrap_or_default());
            *total += *traffic;
            if *traffic != Traffic::default() {
                *minute.parts.entry(part.clone()).or_default() += *traffic;
            }
        }
        for of_mount in readings.chunk_by(|a, b| a.part.0 == b.part.0) {
            let mount = &of_mount[0];
            let claims = &of_mount[1..];
            // Days are added up by path, so that of a mount has only what is outside of its claims.
            let mut traffic = mount.traffic;
            let mut cached_bytes = mount.cached_bytes;
            for claim in claims {
                traffic = traffic.since(&claim.traffic);
                cached_bytes = cached_bytes.saturating_sub(claim.cached_bytes);
            }
            let claims = claims.iter().map(|it| (it, it.traffic, it.cached_bytes));
            for (reading, traffic, cached_bytes) in claims.chain([(mount, traffic, cached_bytes)]) {
                if traffic != Traffic::default() || cached_bytes > 0 {
                    let day = self
                        .open
                        .entry((day_of(now_ns), reading.path.clone()))
                        .or_default();
                    day.uri.clone_from(&reading.uri);
                    day.traffic += traffic;
                    day.byte_hours += cached_bytes as f64 * passed_ns as f64 / HOUR_NS as f64;
                }
            }
        }
        self.minutes.push_back(minute);
        self.minutes
            .drain(..self.minutes.len().saturating_sub(MINUTES));
        // Below the feature level that commits them, the days stay here.
        self.open
            .retain(|(day, _), _| day + DailyUsage::KEPT > day_of(now_ns));
    }

    /// The last hour of some parts together.
    pub(super) fn history(&self, is_wanted: impl Fn(&Part) -> bool) -> Vec<Sample> {
        let sample = |minute: &Minute| Sample {
            time_ns: minute.end_ns,
            seconds: ((minute.end_ns - minute.start_ns) / SECOND_NS).max(1) as u32,
            traffic: Some(
                minute
                    .parts
                    .iter()
                    .filter(|(part, _)| is_wanted(part))
                    .map(|(_, traffic)| *traffic)
                    .sum(),
            ),
        };
        self.minutes.iter().map(sample).collect()
    }

    /// What is not committed.
    pub(super) fn open_days(&self) -> Vec<DailyUsage> {
        let rows = self.open.iter().map(|((day, path), open)| DailyUsage {
            day: *day,
            path: path.clone(),
            uri: open.uri.clone(),
            cached_byte_hours: open.byte_hours as u64,
            counts: open.traffic.counts().into(),
        });
        rows.collect()
    }

    /// Takes what is not committed.
    pub(super) fn close_days(&mut self) -> Vec<DailyUsage> {
        let rows = self.open_days();
        self.open.clear();
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::MountId;

    #[test]
    fn two_hours_around_midnight_are_two_days_and_one_hour_of_history() {
        let traffic = Traffic {
            opens: 1,
            ..Traffic::default()
        };
        let start_ns = 23 * HOUR_NS - 1;
        let mut books = Books::new(start_ns);
        for tick in 1..=720 {
            let reading = Reading {
                part: (MountId(1), None),
                path: "/a".into(),
                uri: "s3://b".into(),
                traffic,
                cached_bytes: 3600,
            };
            books.add(&[reading], start_ns + tick * 10 * SECOND_NS);
        }
        let history = books.history(|part| part.0.0 == 1);
        assert_eq!(history.len(), 60);
        assert!(
            history
                .iter()
                .all(|it| (it.seconds, it.traffic.unwrap().opens) == (60, 6))
        );
        assert!(
            books
                .history(|part| part.0.0 == 2)
                .iter()
                .all(|it| it.traffic.unwrap().opens == 0)
        );
        let days = books
            .close_days()
            .into_iter()
            .map(|it| (it.day, it.counts[0], it.cached_byte_hours));
        assert_eq!(days.collect::<Vec<_>>(), [(0, 360, 3600), (1, 360, 3600)]);
        assert_eq!(
            (
                books.open_days().len(),
                books.totals[&(MountId(1), None)].opens
            ),
            (0, 720)
        );
    }
}
