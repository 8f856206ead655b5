//! What events say about the names of one directory, and whether a listing is the cheaper way to check it. Pure.

use forebay_types::Name;
use forebay_ufs::events::EventKind;
use std::collections::BTreeMap;

/// The price of a LIST request, in HEAD requests.
const LIST: usize = 12;

/// Names in a page of a listing.
const PAGE: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Hint {
    /// An object was stored, with this ETag if it is not empty.
    Written(String),
    /// Something was stored below the name.
    Directory,
    /// It was removed, or something below it.
    Removed,
    Unknown,
}

impl Hint {
    /// `is_below`: the event is about a key below the name.
    pub(super) fn of(kind: &EventKind, is_below: bool) -> Hint {
        match kind {
            EventKind::Written(_) if is_below => Hint::Directory,
            EventKind::Written(etag) => Hint::Written(etag.clone()),
            EventKind::Removed => Hint::Removed,
            EventKind::Changed | EventKind::Tree => Hint::Unknown,
        }
    }

    pub(super) fn may_be_removal(&self) -> bool {
        matches!(self, Hint::Removed | Hint::Unknown)
    }
}

#[derive(Default)]
pub(super) struct Hints(pub(super) BTreeMap<Name, Hint>);

impl Hints {
    /// Events come in any order, so only what all of them agree on is kept.
    pub(super) fn add(&mut self, name: Name, hint: Hint) {
        let merged = match (self.0.remove(&name), hint) {
            (None, hint) => hint,
            (Some(earlier), hint) if earlier == hint => hint,
            (Some(Hint::Written(_)), Hint::Written(_)) => Hint::Written(String::new()),
            _ => Hint::Unknown,
        };
        self.0.insert(name, merged);
    }

    /// Up to how many names a directory should be listed instead of asking for each of these.
    pub(super) fn worth_listing(&self, is_bucket: bool) -> Option<usize> {
        let names = self.0.len();
        if !is_bucket {
            // A file system lists an entry about as fast as it finds one.
            return (names > LIST).then_some(2 * names);
        }
        // Only listings prove that there is neither an object nor a directory.
        let price = |hint: &Hint| {
            if matches!(hint, Hint::Written(_)) {
                1
            } else {
                1 + 2 * LIST
            }
        };
        let pages = self.0.values().map(price).sum::<usize>().saturating_sub(1) / LIST;
        // A long listing would delay the change, and take the leader's time from lookups.
        (pages > 0).then(|| (pages * PAGE).min(PAGE.max(20 * names)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(etag: &str) -> Hint {
        Hint::Written(etag.to_owned())
    }

    #[test]
    fn hints_about_a_name_merge_in_any_order() {
        for (a, b, merged) in [
            (written("1"), written("1"), written("1")),
            (written("1"), written("2"), written("")),
            (written("1"), Hint::Removed, Hint::Unknown),
            (Hint::Directory, Hint::Removed, Hint::Unknown),
        ] {
            for order in [[&a, &b], [&b, &a]] {
                let (mut hints, name) = (Hints::default(), Name::new("n").unwrap());
                for hint in order {
                    hints.add(name.clone(), hint.clone());
                }
                assert_eq!(hints.0[&name], merged);
            }
        }
    }

    #[test]
    fn a_listing_replaces_more_than_twelve_heads() {
        let hints = |count: usize, hint: Hint| {
            Hints(
                (0..count)
                    .map(|n| (Name::new(n.to_string()).unwrap(), hint.clone()))
                    .collect(),
            )
        };
        assert_eq!(hints(12, written("")).worth_listing(true), None);
        assert_eq!(hints(13, written("")).worth_listing(true), Some(1_000));
        assert_eq!(hints(1, Hint::Removed).worth_listing(true), Some(1_000));
        assert_eq!(hints(500, written("")).worth_listing(true), Some(10_000));
        assert_eq!(hints(1, Hint::Removed).worth_listing(false), None);
    }
}
