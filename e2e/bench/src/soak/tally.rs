//! What readers did and how long it took, by who was concerned by faults meanwhile. Pure.

use super::{
    fault::{Fault, Kind},
    history::{Time, Window, length},
    place::Volume,
};
use rustix::io::Errno;
use std::{collections::BTreeMap, io, time::Duration};

/// What a reader does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Open,
    List,
    /// From the first byte to the last one.
    Sequential,
    /// Anywhere in a file.
    Random,
    /// Anywhere in a file, through a mapping.
    Mapped,
    /// In a file that was opened long ago.
    Held,
    /// Of a page that hardly ever is in a cache.
    Cold,
}

impl Action {
    pub(super) const ALL: [Action; 7] = [
        Action::Open,
        Action::List,
        Action::Sequential,
        Action::Random,
        Action::Mapped,
        Action::Held,
        Action::Cold,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Action::Open => "open",
            Action::List => "list",
            Action::Sequential => "sequential read",
            Action::Random => "random read",
            Action::Mapped => "mapped read",
            Action::Held => "read of a file held open",
            Action::Cold => "cold read",
        }
    }
}

/// Whom the faults concerned while something was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Concerned {
    /// There were none.
    Nobody,
    /// Others only.
    Others,
    /// This volume, too.
    Volume,
}

/// Something that took long although no fault concerned its volume.
#[derive(Clone, Debug)]
pub(super) struct Slow {
    pub(super) volume: Volume,
    pub(super) action: Action,
    pub(super) window: Window,
}

/// What came of actions of one kind.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Count {
    pub(super) done: u64,
    pub(super) failed: u64,
    pub(super) longest: Duration,
}

/// Everything that was done.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) actions: BTreeMap<Action, Count>,
    /// By the kind of fault that concerned the volume.
    pub(super) faults: BTreeMap<Kind, Count>,
    /// By errno.
    pub(super) errors: BTreeMap<i32, u64>,
    /// Cold reads, in milliseconds.
    cold: BTreeMap<Concerned, Vec<u32>>,
    slow: Vec<Slow>,
}

/// Nothing shorter counts as slow.
const SLOW: Duration = Duration::from_secs(2);
/// A neighbour's fault may cost this many times what nearly all cold reads take without faults.
const FACTOR: u32 = 20;

impl Tally {
    pub(super) fn enter(
        &mut self,
        volume: Volume,
        action: Action,
        window: &Window,
        error: Option<&io::Error>,
        faults: &[Fault],
    ) {
        let took = length(window);
        let count = |count: &mut Count| {
            count.done += 1;
            count.failed += u64::from(error.is_some());
            count.longest = count.longest.max(took);
        };
        count(self.actions.entry(action).or_default());
        let mut concerned = if faults.is_empty() {
            Concerned::Nobody
        } else {
            Concerned::Others
        };
        for fault in faults.iter().filter(|fault| fault.touches(volume)) {
            concerned = Concerned::Volume;
            count(self.faults.entry(fault.kind).or_default());
        }
        if let Some(error) = error {
            let errno = error.raw_os_error().unwrap_or_default();
            *self.errors.entry(errno).or_default() += 1;
        } else if action == Action::Cold {
            let times = self.cold.entry(concerned).or_default();
            times.push(took.as_millis() as u32);
        }
        if concerned == Concerned::Others && took >= SLOW {
            self.slow.push(Slow {
                volume,
                action,
                window: window.clone(),
            });
        }
    }

    /// How long cold reads took: the smallest time that `percent` of them do not exceed.
    pub(super) fn cold(&self, concerned: Concerned, percent: usize) -> Option<Duration> {
        let mut times = self.cold.get(&concerned)?.clone();
        times.sort_unstable();
        let rank = (times.len() * percent).div_ceil(100).max(1);
        Some(Duration::from_millis(u64::from(*times.get(rank - 1)?)))
    }

    /// How long anything may take in a volume that no fault concerns.
    pub(super) fn limit(&self) -> Duration {
        let usual = self.cold(Concerned::Nobody, 99).unwrap_or_default();
        SLOW.max(usual * FACTOR)
    }

    /// What took longer.
    pub(super) fn slow(&self) -> impl Iterator<Item = &Slow> {
        let limit = self.limit();
        let took = |slow: &Slow| length(&slow.window);
        self.slow.iter().filter(move |slow| took(slow) > limit)
    }
}

/// Seconds with one digit.
pub(super) fn seconds(time: Time) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// The name of an errno, as far as readers see it.
pub(super) fn errno_name(errno: i32) -> String {
    let known = [
        (Errno::AGAIN, "EAGAIN"),
        (Errno::TIMEDOUT, "ETIMEDOUT"),
        (Errno::STALE, "ESTALE"),
        (Errno::ACCESS, "EACCES"),
        (Errno::NOENT, "ENOENT"),
        (Errno::IO, "EIO"),
        (Errno::BUSY, "EBUSY"),
        (Errno::FAULT, "EFAULT (page of a mapping)"),
        (Errno::NOTCONN, "ENOTCONN"),
        (Errno::OPNOTSUPP, "EOPNOTSUPP"),
    ];
    let found = known
        .iter()
        .find(|(known, _)| known.raw_os_error() == errno);
    found.map_or_else(|| format!("errno {errno}"), |(_, name)| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::{
        super::{fault::Place, place::Dataset},
        *,
    };

    #[test]
    fn slow_is_what_takes_long_while_only_others_have_a_fault() {
        let volume = Volume {
            dataset: Dataset {
                cluster: 0,
                number: 0,
            },
            node: 0,
        };
        let other = Dataset {
            cluster: 0,
            number: 1,
        };
        let fault = |dataset| Fault {
            kind: Kind::StoreHangs,
            place: Place::Store(dataset),
        };
        let mut tally = Tally::default();
        let mut read = |millis: u64, faults: &[Fault]| {
            let window = Time::ZERO..=Time::from_millis(millis);
            tally.enter(volume, Action::Cold, &window, None, faults);
        };
        for _ in 0..100 {
            read(200, &[]);
        }
        read(5_000, &[]);
        read(3_900, &[fault(other)]);
        read(4_100, &[fault(other)]);
        read(30_000, &[fault(volume.dataset)]);
        assert_eq!(tally.limit(), Duration::from_secs(4));
        let slow: Vec<_> = tally
            .slow()
            .map(|slow| slow.window.end().as_millis())
            .collect();
        assert_eq!(slow, [4_100]);
        let count = tally.faults[&Kind::StoreHangs];
        assert_eq!((count.done, count.longest), (1, Duration::from_secs(30)));
    }
}
