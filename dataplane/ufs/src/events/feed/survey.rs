//! What a listing of the feed says: where to read on, and what to delete. Pure.

use crate::under_store::Object;
use std::{collections::BTreeMap, time::Duration};

/// A new reader starts with the batches of this time …
const REPLAYED: Duration = Duration::from_hours(1);
/// … unless there are more than these: then listing the directories that are in use is cheaper.
const MAX_REPLAYED: usize = 4_000;

/// How long batches are kept.
const KEPT: Duration = Duration::from_hours(24);

/// Most batches that are deleted after one listing.
const MAX_EXPIRED: usize = 100_000;

const DIGITS: usize = 16;
const SUFFIX: &str = ".changes.json";

/// The key of a batch. The first has the number 1.
pub(super) fn key_of(prefix: &str, number: u64) -> Vec<u8> {
    format!("{prefix}{number:0DIGITS$}{SUFFIX}").into_bytes()
}

fn number_of(prefix: &str, key: &[u8]) -> Option<u64> {
    let digits = str::from_utf8(key)
        .ok()?
        .strip_prefix(prefix)?
        .strip_suffix(SUFFIX)?;
    let is_number = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits
        .parse()
        .ok()
        .filter(|number| is_number && *number > 0)
}

#[derive(Default)]
pub(super) struct Survey {
    /// The highest numbers, and whether a new reader replays them.
    newest: BTreeMap<u64, bool>,
    expired: Vec<(u64, Object)>,
}

impl Survey {
    /// Adds an object of the listing, in any order.
    pub(super) fn add(&mut self, prefix: &str, object: Object, now_ns: i64) {
        let Some(number) = number_of(prefix, &object.key) else {
            return;
        };
        let age = Duration::from_nanos(now_ns.saturating_sub(object.mtime_ns).max(0) as u64);
        self.newest.insert(number, age < REPLAYED);
        if self.newest.len() > MAX_REPLAYED + 1 {
            self.newest.pop_first();
        }
        if age > KEPT && self.expired.len() < MAX_EXPIRED {
            self.expired.push((number, object));
        }
    }

    /// The number of the newest batch; 0: there is none.
    pub(super) fn end(&self) -> u64 {
        self.newest
            .last_key_value()
            .map_or(0, |(number, _)| *number)
    }

    /// After which number a reader continues that has read up to `last`, or is new. `None`: it cannot catch up.
    pub(super) fn resume(&self, last: Option<u64>) -> Option<u64> {
        let first_recent = self.newest.iter().find(|(_, is_recent)| **is_recent);
        let last = last.unwrap_or(first_recent.map_or(self.end(), |(number, _)| number - 1));
        let unread = self.newest.range(last + 1..).count();
        (unread <= MAX_REPLAYED && last + unread as u64 == self.end()).then_some(last)
    }

    /// The batches to delete. The newest stays, because it holds the position.
    pub(super) fn into_expired(self) -> Vec<Object> {
        let end = self.end();
        let expired = self.expired.into_iter().filter(|(number, _)| *number < end);
        expired.map(|(_, object)| object).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::Fingerprint;

    /// Of batches with their ages in hours, beside old objects of others.
    fn survey(batches: impl IntoIterator<Item = (u64, i64)>) -> Survey {
        let mut survey = Survey::default();
        let others = ["f/notes", "f/1.changes.json", "f/0000000000000001"];
        let batches = batches
            .into_iter()
            .map(|(number, hours)| (key_of("f/", number), hours));
        for (key, hours) in batches.chain(others.map(|key| (key.into(), 99))) {
            let object = Object {
                key: key.into(),
                fingerprint: Fingerprint::default(),
                mtime_ns: -hours * 3_600_000_000_000,
                access: None,
            };
            survey.add("f/", object, 0);
        }
        survey
    }

    #[test]
    fn a_new_reader_replays_the_last_hour() {
        assert_eq!(survey([]).resume(None), Some(0));
        assert_eq!(survey([(7, 2)]).resume(None), Some(7));
        assert_eq!(survey([(9, 0), (7, 2), (8, 0)]).resume(None), Some(7));
        assert_eq!(
            survey((1..5_000).map(|number| (number, 0))).resume(None),
            None
        );
    }

    #[test]
    fn a_reader_continues_only_if_no_batch_is_missing() {
        let survey = survey([(3, 0), (5, 0), (6, 0)]);
        let resumed = [1, 3, 4, 6, 7].map(|last| survey.resume(Some(last)));
        assert_eq!(resumed, [None, None, Some(4), Some(6), None]);
    }

    #[test]
    fn only_old_batches_expire_and_never_the_newest() {
        let expired = survey([(1, 25), (2, 23), (3, 25)]).into_expired();
        assert_eq!(expired.len(), 1);
        assert_eq!(expired[0].key, key_of("f/", 1));
    }
}
