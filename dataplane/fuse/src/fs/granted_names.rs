//! The names that the kernel has got with a lease, so that all those leases can be ended. Pure.
//!
//! The kernel's own way to end them, a new epoch, means that the names are gone: it detaches what is mounted on them, and
//! working directories lose their paths.

use forebay_types::Ino;
use std::{
    iter, mem,
    time::{Duration, Instant},
};

/// Most bytes of a period: about half a million names. Further names keep their leases until those expire.
const MAX_BYTES: usize = 16 << 20;

/// Names with their directories: for each the inode, the length of the name, and the name.
#[derive(Default)]
pub(crate) struct NameLog(Vec<u8>);

impl NameLog {
    pub(crate) fn append(&mut self, mut other: NameLog) {
        self.0.append(&mut other.0);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Ino, &[u8])> {
        let mut rest = &self.0[..];
        iter::from_fn(move || {
            let (parent, tail) = rest.split_first_chunk()?;
            let (length, tail) = tail.split_first_chunk()?;
            let name;
            (name, rest) = tail.split_at(u16::from_ne_bytes(*length).into());
            Some((Ino(u64::from_ne_bytes(*parent)), name))
        })
    }
}

#[derive(Default)]
struct Period {
    names: NameLog,
    /// When the last of their leases expires.
    until: Option<Instant>,
}

#[derive(Default)]
pub(super) struct GrantedNames {
    current: Period,
    previous: Period,
}

impl GrantedNames {
    pub(super) fn record(&mut self, parent: Ino, name: &[u8], lease: Duration, now: Instant) {
        if self.previous.until.is_none_or(|until| until < now) {
            self.previous = mem::take(&mut self.current);
        }
        let Period {
            names: NameLog(log),
            until,
        } = &mut self.current;
        if log.len() < MAX_BYTES {
            log.extend(parent.0.to_ne_bytes());
            log.extend((name.len() as u16).to_ne_bytes());
            log.extend(name);
            *until = (*until).max(Some(now + lease));
        }
    }

    /// Removes and returns all names that may still have a lease.
    pub(super) fn take(&mut self, now: Instant) -> NameLog {
        let GrantedNames { current, previous } = mem::take(self);
        let mut names = NameLog::default();
        for period in [previous, current] {
            if period.until.is_some_and(|until| until >= now) {
                names.append(period.names);
            }
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_kept_for_its_lease_and_not_for_ever() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut granted = GrantedNames::default();
        for second in 0..300 {
            granted.record(Ino(second), b"name", Duration::from_mins(1), at(second));
        }
        let names = granted.take(at(300));
        assert!((240..300).all(|n| names.iter().any(|it| it == (Ino(n), b"name"))));
        assert!(names.iter().count() <= 122);
        assert_eq!(granted.take(at(300)).iter().count(), 0);
    }
}
