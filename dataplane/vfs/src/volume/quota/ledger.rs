//! What a volume knows of the quotas of a mount. Pure.
//!
//! Usage is the last count plus what files have grown here since. Only a count lowers it.

use bytes::Bytes;
use forebay_proto::v1::Quota;
use std::{collections::BTreeMap, iter::once, time::Instant};

/// A quota and its usage, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub limit: u64,
    pub used: u64,
}

impl Space {
    pub fn free(self) -> u64 {
        self.limit.saturating_sub(self.used)
    }
}

struct Account {
    space: Space,
    /// When to count again; `None`: never counted.
    due: Option<Instant>,
    /// Nothing was charged or unstored since then.
    quiet_since: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Bytes of the largest file that the under store takes.
    pub(super) max_file_size: Option<u64>,
    /// By key prefix.
    accounts: BTreeMap<Bytes, Account>,
    /// When to ask for the quotas again; `None`: never asked.
    due: Option<Instant>,
}

/// The key prefixes of the directories that contain a key.
fn prefixes(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (1..=key.len()).filter(|end| key[end - 1] == b'/');
    once(0).chain(ends).map(|end| &key[..end])
}

impl Ledger {
    fn accounts(&self, key: &[u8]) -> impl Iterator<Item = &Account> {
        prefixes(key).filter_map(|prefix| self.accounts.get(prefix))
    }

    fn change(&mut self, key: &[u8], change: impl Fn(&mut Account)) {
        for prefix in prefixes(key) {
            if let Some(account) = self.accounts.get_mut(prefix) {
                change(account);
            }
        }
    }

    /// When the figures for a key expire; `None`: there are none yet.
    pub(super) fn due(&self, key: &[u8]) -> Option<Instant> {
        let earliest = self.accounts(key).map(|account| account.due).min();
        earliest.unwrap_or(self.due)
    }

    /// Keeps the present figures for a key valid until `due`.
    pub(super) fn postpone(&mut self, key: &[u8], due: Instant) {
        self.due = Some(due);
        self.change(key, |account| account.due = Some(due));
    }

    /// Of the quotas that apply to a key, the one with the least free space.
    pub(super) fn space(&self, key: &[u8]) -> Option<Space> {
        let spaces = self.accounts(key).map(|account| account.space);
        spaces.min_by_key(|space| space.free())
    }

    /// Charges the growth of a file to all its quotas, or returns `false` if one lacks the space.
    pub(super) fn charge(&mut self, key: &[u8], growth: impl FnOnce() -> u64) -> bool {
        let Some(space) = self.space(key) else {
            return true;
        };
        let bytes = growth();
        let fits = bytes <= space.free();
        if fits {
            self.change(key, |account| {
                account.space.used += bytes;
                account.quiet_since.take_if(|_| bytes > 0);
            });
        }
        fits
    }

    /// The prefixes of the quotas above a key that have no space for `bytes`.
    pub(super) fn full(&self, key: &[u8], bytes: u64) -> Vec<Bytes> {
        let above = prefixes(key).filter_map(|prefix| self.accounts.get_key_value(prefix));
        let full = above.filter(|(_, account)| account.space.free() < bytes);
        full.map(|(prefix, _)| prefix.clone()).collect()
    }

    /// Takes over an answer of the masters. `unstored`: keys and growth that they do not know yet.
    pub(super) fn update(&mut self, quotas: Vec<Quota>, unstored: &[(Bytes, i64)], now: Instant) {
        let accounts = quotas.into_iter().map(|quota| {
            let before = self.accounts.get(&quota.prefix);
            let mut used = before.map_or(0, |account| account.space.used);
            let is_quiet = !unstored
                .iter()
                .any(|(key, growth)| *growth > 0 && key.starts_with(&quota.prefix));
            let quiet_since = is_quiet.then(|| {
                before
                    .and_then(|account| account.quiet_since)
                    .unwrap_or(now)
            });
            let is_complete = quota
                .age_ms
                .zip(quiet_since)
                .is_some_and(|(age_ms, since)| u128::from(age_ms) < (now - since).as_millis());
            if let Some(counted) = quota.used {
                let below = unstored
                    .iter()
                    .filter(|(key, _)| key.starts_with(&quota.prefix));
                let total = below
                    .map(|(_, growth)| *growth)
                    .fold(counted, u64::saturating_add_signed);
                // An old count lacks what was stored since.
                used = if quota.is_cached && !is_complete {
                    used.max(total)
                } else {
                    total
                };
            }
            let (limit, due) = (quota.limit, before.and_then(|account| account.due));
            let space = Space { limit, used };
            (
                quota.prefix,
                Account {
                    space,
                    due,
                    quiet_since,
                },
            )
        });
        self.accounts = accounts.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(prefix: &'static str, limit: u64, used: Option<u64>) -> Quota {
        let prefix = prefix.into();
        Quota {
            prefix,
            limit,
            used,
            is_cached: false,
            age_ms: None,
        }
    }

    #[test]
    fn only_a_fresh_count_frees_space() {
        let mut ledger = Ledger::default();
        for (used, is_cached, free) in [(5, true, 4), (1, true, 4), (1, false, 8)] {
            ledger.update(
                vec![Quota {
                    is_cached,
                    ..quota("", 9, Some(used))
                }],
                &[],
                Instant::now(),
            );
            assert_eq!(ledger.space(b"x").unwrap().free(), free);
        }
    }

    #[test]
    fn growth_is_charged_to_every_quota_above_a_file_or_to_none() {
        let mut ledger = Ledger::default();
        let quotas = vec![quota("", 100, Some(50)), quota("a/", 30, Some(10))];
        ledger.update(
            quotas,
            &[("a/open".into(), 5), ("ab".into(), -15)],
            Instant::now(),
        );
        assert!(!ledger.charge(b"a/b/c", || 16));
        assert_eq!(ledger.full(b"a/b/c", 16), ["a/"]);
        assert!(ledger.charge(b"a/b/c", || 15));
        assert!(ledger.charge(b"a/b/c", || 0));
        assert_eq!(ledger.space(b"a/").unwrap().free(), 0);
        assert_eq!(ledger.space(b"ab").unwrap().free(), 45);
    }

    #[test]
    fn each_quota_is_counted_before_its_first_use() {
        let (mut ledger, due) = (Ledger::default(), Instant::now());
        assert_eq!(ledger.due(b"a/x"), None);
        ledger.update(
            vec![quota("a/", 9, Some(3)), quota("b/", 9, None)],
            &[],
            Instant::now(),
        );
        ledger.postpone(b"a/x", due);
        let dues = [b"a/y", b"b/x", b"c/x"].map(|key| ledger.due(key));
        assert_eq!(dues, [Some(due), None, Some(due)]);
        ledger.update(vec![quota("a/", 20, None)], &[], Instant::now());
        assert_eq!(ledger.space(b"a/"), Some(Space { limit: 20, used: 3 }));
        assert_eq!(ledger.space(b"b/"), None);
    }

    #[test]
    fn an_old_count_frees_space_if_nothing_was_written_since_it_began() {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        ledger.update(vec![quota("", 9, Some(9))], &[], start);
        for (age_ms, free) in [(31_000, 0), (29_000, 8)] {
            ledger.update(
                vec![Quota {
                    is_cached: true,
                    age_ms: Some(age_ms),
                    ..quota("", 9, Some(1))
                }],
                &[],
                start + std::time::Duration::from_secs(30),
            );
            assert_eq!(ledger.space(b"a").unwrap().free(), free);
        }
    }
}
