//! Decides which rows of an outbox are due. Pure.

use bytes::Bytes;
use forebay_meta::{OutboxRow, Wanted};
use forebay_types::Quotas;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a row waits after its last change: many files are renamed or removed at once.
const REST: Duration = Duration::from_secs(1);
/// No row waits longer, however often it changes.
const LONGEST_REST: Duration = Duration::from_secs(15);

/// The rows of a mount, in the order of their keys.
pub(super) type Rows = [(Bytes, OutboxRow)];

/// What rows wait for. No file waits for a deletion, and no content for a marker, so they never wait in a circle.
struct Order<'a> {
    rows: &'a Rows,
    /// The keys that are still to be copied.
    sources: BTreeSet<&'a Bytes>,
    /// The index since which the store has lacked a file that it does not refuse: in the mount, …
    oldest_file: u64,
    /// … and by the prefix of each claim, which is a directory with a quota.
    oldest_in_claim: BTreeMap<&'a [u8], u64>,
    /// The indexes of the changes whose files it lacks.
    unstored: BTreeSet<u64>,
}

impl<'a> Order<'a> {
    fn of(rows: &'a Rows, quotas: &'a Quotas) -> Order<'a> {
        let all = || rows.iter().map(|(_, row)| row);
        let files = all().filter(|row| matches!(row.wanted, Wanted::File { .. }));
        let unstored = files.filter(|row| row.is_refused() || has_data(row));
        let prefixes = quotas.limits().map(|(prefix, _)| prefix.as_bytes());
        Order {
            rows,
            sources: all().flat_map(sources_of).collect(),
            oldest_file: oldest_file(rows),
            oldest_in_claim: prefixes
                .map(|it| (it, oldest_file(below(rows, it))))
                .collect(),
            unstored: unstored.map(|row| row.changed.index).collect(),
        }
    }

    /// The index of the oldest file that the deletion of a key may have to follow.
    fn oldest_around(&self, key: &[u8]) -> u64 {
        let ends = (1..=key.len()).filter(|end| key[end - 1] == b'/');
        let mut claims = ends.filter_map(|end| self.oldest_in_claim.get(&key[..end]));
        claims.next().copied().unwrap_or(self.oldest_file)
    }

    fn must_wait(&self, key: &Bytes, row: &OutboxRow) -> bool {
        let changed = row.changed.index;
        let follows_others = match row.wanted {
            Wanted::Nothing if key.ends_with(b"/") => {
                let mut others = below(self.rows, key).iter();
                others.any(|(other, row)| other != key && row.wanted == Wanted::Nothing)
            }
            Wanted::Nothing => {
                self.oldest_around(key) <= changed || self.unstored.contains(&changed)
            }
            Wanted::File { is_empty: true, .. } => {
                // The source of this very copy may be about to get data.
                let is_copy = row.wanted.copied_key().is_some();
                below(self.rows, directory_of(key))
                    .iter()
                    .any(|(key, data)| {
                        let may_wait_for_it = is_copy && self.sources.contains(key);
                        has_data(data) && data.since.index <= changed && !may_wait_for_it
                    })
            }
            Wanted::File { .. } | Wanted::Marker(_) => false,
        };
        follows_others || self.sources.contains(key)
    }
}

/// Returns the rows to send, the oldest first. `urgent`: the index up to which a call waits for the changes of a key.
pub(super) fn due<'a>(
    rows: &'a Rows,
    quotas: &Quotas,
    now_ns: i64,
    urgent: impl Fn(&[u8]) -> u64,
) -> Vec<&'a (Bytes, OutboxRow)> {
    let order = Order::of(rows, quotas);
    let is_due = |(key, row): &&(Bytes, OutboxRow)| {
        let is_ready = row.since.index <= urgent(key) || !is_resting(row, now_ns);
        row.sent.is_some() || is_ready && !order.must_wait(key, row)
    };
    let mut due: Vec<_> = rows.iter().filter(is_due).collect();
    due.sort_by_key(|(key, row)| (row.since.index > urgent(key), row.since));
    due
}

/// Whether one of some rows waits for one of the `others`.
pub(super) fn waits_for(rows: &Rows, others: &Rows, quotas: &Quotas) -> bool {
    let order = Order::of(others, quotas);
    rows.iter().any(|(key, row)| order.must_wait(key, row))
}

fn oldest_file(rows: &Rows) -> u64 {
    let accepted = rows
        .iter()
        .filter(|(_, row)| !row.is_refused() && has_data(row));
    accepted
        .map(|(_, row)| row.since.index)
        .min()
        .unwrap_or(u64::MAX)
}

fn sources_of(row: &OutboxRow) -> impl Iterator<Item = &Bytes> {
    let sent = row.sent.as_ref().and_then(|sent| sent.wanted.copied_key());
    row.wanted.copied_key().into_iter().chain(sent)
}

fn has_data(row: &OutboxRow) -> bool {
    matches!(
        row.wanted,
        Wanted::File {
            is_empty: false,
            ..
        }
    )
}

/// The clock may have been set back.
fn is_resting(row: &OutboxRow, now_ns: i64) -> bool {
    let is_within =
        |at_ns: i64, time: Duration| (0..time.as_nanos() as i64).contains(&(now_ns - at_ns));
    is_within(row.changed.ns, REST) && is_within(row.since.ns, LONGEST_REST)
}

fn directory_of(key: &[u8]) -> &[u8] {
    let end = key.iter().rposition(|byte| *byte == b'/');
    &key[..end.map_or(0, |end| end + 1)]
}

fn below<'a>(rows: &'a Rows, prefix: &[u8]) -> &'a Rows {
    let rows = &rows[rows.partition_point(|(key, _)| &key[..] < prefix)..];
    &rows[..rows.partition_point(|(key, _)| key.starts_with(prefix))]
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_meta::{Moment, SendFailure};
    use forebay_types::{Ino, SCRATCH_PREFIX};

    const SECOND: i64 = 1_000_000_000;

    fn file(source: &'static [u8], is_empty: bool) -> Wanted {
        Wanted::File {
            ino: Ino(9),
            source: source.into(),
            is_empty,
        }
    }

    fn data() -> Wanted {
        file(SCRATCH_PREFIX, false)
    }

    /// Rows that were changed in this order, at the time 0.
    fn rows(changes: &[(&'static str, Wanted)]) -> Vec<(Bytes, OutboxRow)> {
        let row = |((key, wanted), index): (&(&'static str, Wanted), u64)| {
            let moment = Moment { index, ns: 0 };
            let row = OutboxRow {
                wanted: wanted.clone(),
                revision: index,
                seen: None,
                sent: None,
                since: moment,
                changed: moment,
                failure: None,
                deletes_any: false,
            };
            (Bytes::from(*key), row)
        };
        let mut rows: Vec<_> = changes.iter().zip(1..).map(row).collect();
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        rows
    }

    fn keys(rows: &Rows, now_ns: i64, urgent: u64) -> Vec<&[u8]> {
        let due = due(
            rows,
            &"1GiB,one=1GiB,two=1GiB".parse().unwrap(),
            now_ns,
            |_| urgent,
        );
        due.into_iter().map(|(key, _)| &key[..]).collect()
    }

    /// The keys in the order in which they are stored, with `|` between those that wait for each other.
    fn order(mut rows: Vec<(Bytes, OutboxRow)>) -> String {
        let mut steps = Vec::new();
        while !rows.is_empty() {
            let step = keys(&rows, SECOND, 0).join(&b' ');
            let step = String::from_utf8(step).unwrap();
            assert_ne!(step, "", "the rows wait in a circle");
            rows.retain(|(key, _)| step.split(' ').all(|sent| key != sent));
            steps.push(step);
        }
        steps.join(" | ")
    }

    #[test]
    fn a_row_rests_unless_a_call_waits_for_it_or_it_is_old() {
        let mut rows = rows(&[("a", data()), ("b", data())]);
        assert!(keys(&rows, SECOND - 1, 0).is_empty());
        assert_eq!(keys(&rows, 0, 1), [b"a"]);
        rows[0].1.changed.ns = 14 * SECOND + SECOND / 2;
        assert_eq!(keys(&rows, 15 * SECOND - 1, 0), [b"b"]);
        assert_eq!(keys(&rows, 15 * SECOND, 0), [b"a", b"b"]);
    }

    #[test]
    fn an_empty_file_follows_the_earlier_data_of_its_directory() {
        let marker = file(SCRATCH_PREFIX, true);
        let changes = [
            ("a/x/part", data()),
            ("a/_SUCCESS", marker.clone()),
            ("b/_SUCCESS", marker),
            ("b/later", data()),
        ];
        let expected = "a/x/part b/_SUCCESS b/later | a/_SUCCESS";
        assert_eq!(order(rows(&changes)), expected);
    }

    #[test]
    fn a_deletion_follows_earlier_files_and_a_directory_its_files() {
        let changes = [
            ("compacted", data()),
            ("old/part", Wanted::Nothing),
            ("old/", Wanted::Nothing),
        ];
        assert_eq!(order(rows(&changes)), "compacted | old/part | old/");
    }

    #[test]
    fn a_deletion_in_a_claim_follows_only_the_files_of_that_claim_and_its_own_rename() {
        let changes = [
            ("one/a/new", data()),
            ("one/b/old", Wanted::Nothing),
            ("two/old", Wanted::Nothing),
            ("unclaimed", Wanted::Nothing),
        ];
        assert_eq!(
            order(rows(&changes)),
            "one/a/new two/old | one/b/old unclaimed"
        );
        let mut renamed = rows(&[("one/new", data()), ("two/old", Wanted::Nothing)]);
        renamed[1].1.changed = renamed[0].1.changed;
        assert_eq!(order(renamed), "one/new | two/old");
    }

    #[test]
    fn the_source_of_a_copy_stays_until_it_is_copied() {
        for is_empty in [false, true] {
            let changes = [("log", data()), ("log.1", file(b"log", is_empty))];
            assert_eq!(order(rows(&changes)), "log.1 | log");
        }
    }

    #[test]
    fn a_refused_file_holds_up_no_later_deletion() {
        let mut rows = rows(&[("a", data()), ("b", Wanted::Nothing)]);
        rows[0].1.failure = Some(SendFailure {
            reason: "denied".to_owned(),
            is_refusal: true,
            index: 3,
        });
        assert_eq!(keys(&rows, SECOND, 0), [b"a", b"b"]);
    }
}
