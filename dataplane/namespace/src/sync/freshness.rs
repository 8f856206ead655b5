//! When the metadata may answer without asking the under store, and how long clients may cache the answer. Pure.

use forebay_types::{
    MountSpec, SyncPolicy,
    mount_option::{STRICT, STRICT_OFF, STRICT_ON},
    strict::Scope,
};
use std::time::Duration;

/// The longest lease.
pub(crate) const LEASE_MAX: Duration = Duration::from_hours(1);

/// The shortest and the longest interval of `sync: auto`.
pub(super) const AUTO: [Duration; 2] = [Duration::from_mins(1), Duration::from_hours(1)];

/// The interval of `sync: auto` for a directory whose listing has `pages`, and which had not changed for
/// `unchanged` when it was listed last. It doubles with each listing that finds no change, until the listings
/// cost a request per minute.
pub(super) fn adapted(pages: u32, unchanged: Duration) -> Duration {
    let [least, most] = AUTO;
    let most = least.saturating_mul(pages).clamp(least, most);
    unchanged.clamp(least, most)
}

/// The interval with which the `pages` of a whole mount take at most `per_minute` requests, even if all are renewed early.
/// After a change, a directory starts with the shortest one again.
pub(super) fn limited(pages: u64, per_minute: u32, unchanged: Option<Duration>) -> Duration {
    let [least, most] = AUTO;
    let whole =
        least.saturating_mul(pages.try_into().unwrap_or(u32::MAX)) / per_minute.max(1) + EARLY[1];
    whole.min(unchanged.unwrap_or(most)).clamp(least, most)
}

/// How long before it is due a directory in steady use is listed, with an interval of a minute or more.
const EARLY: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(15)];

/// How long before it is due a directory in steady use is listed, for any interval. Directories that are due together
/// differ by their `lot`, and long ones get time for their pages.
pub(super) fn early(interval: Duration, pages: u32, lot: u64) -> Duration {
    let [least, most] = EARLY;
    let spread = least + most.saturating_sub(least) * (lot % 101) as u32 / 100;
    (spread + Duration::from_millis(20) * pages)
        .mul_f64(interval.div_duration_f64(AUTO[0]).min(1.0))
        .min(interval / 2)
}

/// What a directory needs before it can answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Nothing; the answer may be cached for this long.
    Fresh(Duration),
    /// A comparison with the under store, because the last one is too old.
    Due,
    /// Its first listing.
    Unloaded,
}

impl Freshness {
    /// How long the answer may be cached; `None`: the under store must be asked first.
    pub(crate) fn lease(self) -> Option<Duration> {
        match self {
            Freshness::Fresh(lease) => Some(lease),
            Freshness::Due | Freshness::Unloaded => None,
        }
    }
}

/// `policy`: that of the mount, if the directory belongs to one. `synced_ns`: when its last complete listing began.
pub(crate) fn freshness(
    policy: Option<SyncPolicy>,
    synced_ns: Option<i64>,
    now_ns: i64,
) -> Freshness {
    match (policy, synced_ns) {
        (None, _) => Freshness::Fresh(LEASE_MAX),
        (Some(_), None) => Freshness::Unloaded,
        (Some(policy), Some(synced)) => {
            // A clock that was set back must not make a directory fresh for years.
            let age = u64::try_from(now_ns.saturating_sub(synced)).ok();
            let lease = match policy {
                SyncPolicy::Never => Some(LEASE_MAX),
                _ => age.and_then(|age| lease(policy, Duration::from_nanos(age))),
            };
            lease.map_or(Freshness::Due, Freshness::Fresh)
        }
    }
}

/// How long an answer may be cached that was compared with the under store `age` ago; `None`: compare it again.
pub(crate) fn lease(policy: SyncPolicy, age: Duration) -> Option<Duration> {
    let left = tolerance(policy).checked_sub(age);
    left.filter(|left| !left.is_zero())
        .map(|left| left.min(LEASE_MAX))
}

/// How long ago an answer may have been compared with the under store.
pub(crate) fn tolerance(policy: SyncPolicy) -> Duration {
    match policy {
        SyncPolicy::Auto => AUTO[0],
        SyncPolicy::Never => Duration::MAX,
        SyncPolicy::Interval(interval) => interval,
        SyncPolicy::Always => Duration::ZERO,
    }
}

/// Where the metadata of a mount is strict (decision 82).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Nowhere, for this reason.
    Off(&'static str),
    /// Everything at gateways and in table directories, and all other listings.
    Auto,
    /// As `Auto` without the other listings: the directory is that of a provisioned claim, so only the cluster writes to it.
    Claim,
    On,
    /// `sync=always`, with which no answer is cached in the first place.
    Always,
}

impl Strictness {
    /// `None`: the directory only leads to mounts.
    pub(crate) fn of(mount: Option<&MountSpec>) -> Strictness {
        let Some(mount) = mount.filter(|mount| !mount.is_scratch()) else {
            return Strictness::Off("it has no under store");
        };
        match (mount.options.get(STRICT).map(String::as_str), mount.sync) {
            _ if mount.frozen().or(mount.commit()).is_some() => {
                Strictness::Off("its files do not change")
            }
            _ if mount.is_unlisted() => Strictness::Off("its mount has listing=false"),
            (Some(STRICT_OFF), _) => Strictness::Off("its mount has strict=off"),
            (_, SyncPolicy::Always) => Strictness::Always,
            (Some(STRICT_ON), _) => Strictness::On,
            (_, SyncPolicy::Never) => Strictness::Off("its mount has sync=never"),
            (_, SyncPolicy::Auto | SyncPolicy::Interval(_)) => Strictness::Auto,
        }
    }
}

/// Who asks for metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asker {
    Gateway,
    /// A program in a FUSE mount.
    Mount,
}

/// What a directory is to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It lies in a table of this format.
    Format(&'static str),
    /// Most of its files are Parquet, ORC or Avro.
    Columnar,
    /// Its `key=value` directories lead to such files.
    Partitioned,
    /// It belongs to a table, and has no files at the moment.
    Emptied,
    /// A job prepares its files in it.
    Staging,
    Plain {
        is_above_table: bool,
        has_partitions: bool,
    },
}

impl Role {
    pub(crate) fn scope(self) -> Scope {
        match self {
            Role::Format(_) | Role::Columnar | Role::Partitioned | Role::Emptied => {
                Scope::Everything
            }
            Role::Plain {
                is_above_table: true,
                ..
            } => Scope::Absences,
            Role::Plain { .. } | Role::Staging => Scope::Listings,
        }
    }

    /// Whether a partition that was not looked at could make it a table.
    pub(crate) fn is_undecided(self) -> bool {
        matches!(
            self,
            Role::Plain {
                has_partitions: true,
                ..
            }
        )
    }
}

/// Which answers about a directory must be those of the store. `role` is called only if it matters.
pub(crate) fn scope<E>(
    strictness: Strictness,
    asker: Asker,
    role: impl FnOnce() -> Result<Role, E>,
) -> Result<Scope, E> {
    Ok(match (strictness, asker) {
        (Strictness::Off(_), _) | (Strictness::Always, Asker::Mount) => Scope::Nothing,
        (Strictness::On, _) | (_, Asker::Gateway) => Scope::Everything,
        (Strictness::Auto, Asker::Mount) => role()?.scope(),
        (Strictness::Claim, Asker::Mount) => match role()?.scope() {
            Scope::Listings => Scope::Nothing,
            scope => scope,
        },
    })
}

/// Whether every file is revalidated like a marker. A gateway then needs no request for the directories above it.
pub(crate) fn revalidates_files(strictness: Strictness, asker: Asker) -> bool {
    (strictness, asker) == (Strictness::Always, Asker::Gateway)
}

/// Whether a strict listing that finds no change is recorded in the journal: only once half of the interval has passed.
pub(crate) fn needs_stamp(policy: Option<SyncPolicy>, found: Freshness) -> bool {
    match (found, policy) {
        (Freshness::Unloaded, _) => true,
        (_, None | Some(SyncPolicy::Always)) => false,
        (Freshness::Due, _) => true,
        (Freshness::Fresh(lease), Some(policy)) => lease < tolerance(policy).min(LEASE_MAX) / 2,
    }
}

/// The decision of [`scope`] for people.
pub(crate) fn explain(strictness: Strictness, role: Role) -> String {
    let (verdict, why) = match (strictness, role) {
        (Strictness::Off(why), _) => ("no", why),
        (Strictness::On, _) => ("yes", "its mount has strict=on"),
        (Strictness::Always, _) => ("yes", "its mount has sync=always"),
        (_, Role::Format(format)) => return format!("yes: it belongs to a table of {format}"),
        (_, Role::Columnar) => (
            "yes",
            "most files of the directory are Parquet, ORC or Avro",
        ),
        (_, Role::Partitioned) => ("yes", "the directory has the partitions of a table"),
        (_, Role::Emptied) => ("yes", "it is an empty directory of a table"),
        _ if role.scope() == Scope::Absences => (
            "listings and missing names",
            "the directory has a table in it",
        ),
        (Strictness::Claim, _) => ("only at gateways", "it belongs to a provisioned claim"),
        (_, Role::Staging) => ("listings", "a job prepares its files here"),
        (_, Role::Plain { .. }) => (
            "listings",
            "no table was found here; strict=on adds missing names",
        ),
    };
    format!("{verdict}: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_that_does_not_follow_its_store_has_cached_listings() {
        use Scope::{Everything, Listings, Nothing};
        let by_default = [Everything, Everything, Listings];
        let minute = SyncPolicy::Interval(Duration::from_mins(1));
        // At a gateway, in a table directory of a mount, and in another one.
        for (sync, option, expected) in [
            (SyncPolicy::Auto, "events=webhook", by_default),
            (SyncPolicy::Auto, "strict=on", [Everything; 3]),
            (SyncPolicy::Never, "strict=on", [Everything; 3]),
            (
                SyncPolicy::Always,
                "strict=auto",
                [Everything, Nothing, Nothing],
            ),
            (SyncPolicy::Auto, "strict=off", [Nothing; 3]),
            (minute, "strict=auto", by_default),
            (SyncPolicy::Never, "strict=auto", [Nothing; 3]),
            (SyncPolicy::Auto, "sync_requests=60", by_default),
            (SyncPolicy::Auto, "listing=false", [Nothing; 3]),
            (SyncPolicy::Auto, "frozen=v1", [Nothing; 3]),
        ] {
            let (key, value) = option.split_once('=').unwrap();
            let mount = MountSpec {
                path: "/m".to_owned(),
                uri: "s3://b".to_owned(),
                options: [(key.to_owned(), value.to_owned())].into(),
                sync,
                credentials: None,
            };
            let strictness = Strictness::of(Some(&mount));
            let found = [
                (Asker::Gateway, Role::Staging),
                (Asker::Mount, Role::Columnar),
                (Asker::Mount, Role::Staging),
            ]
            .map(|(asker, role)| scope(strictness, asker, || Ok::<_, ()>(role)).unwrap());
            assert_eq!(found, expected, "{sync:?} {option}");
        }
    }

    #[test]
    fn a_limit_of_requests_stretches_the_interval_of_unchanged_directories_up_to_an_hour() {
        let minutes = |pages, unchanged: Option<u64>| {
            limited(pages, 60, unchanged.map(Duration::from_mins)).as_secs() / 60
        };
        assert_eq!(
            [
                minutes(10, None),
                minutes(2_282, None),
                minutes(u64::MAX, None)
            ],
            [1, 38, 60]
        );
        assert_eq!(
            [0, 4, 500].map(|since| minutes(2_282, Some(since))),
            [1, 4, 38]
        );
    }

    const SECOND: i64 = 1_000_000_000;

    fn fresh(seconds: u64) -> Freshness {
        Freshness::Fresh(Duration::from_secs(seconds))
    }

    #[test]
    fn policies_decide() {
        let interval = Some(SyncPolicy::Interval(Duration::from_mins(1)));
        assert_eq!(freshness(None, None, 0), fresh(3600));
        for policy in [interval, Some(SyncPolicy::Never), Some(SyncPolicy::Always)] {
            assert_eq!(freshness(policy, None, 0), Freshness::Unloaded);
        }
        let never = Some(SyncPolicy::Never);
        assert_eq!(freshness(never, Some(0), i64::MAX), fresh(3600));
        let always = Some(SyncPolicy::Always);
        assert_eq!(freshness(always, Some(5), 5), Freshness::Due);
        assert_eq!(freshness(interval, Some(0), 60 * SECOND), Freshness::Due);
        let set_back = freshness(interval, Some(SECOND), 0);
        assert_eq!(set_back, Freshness::Due, "clock set back");
    }

    #[test]
    fn large_directories_that_do_not_change_are_listed_more_rarely() {
        let minutes = Duration::from_mins;
        assert_eq!(adapted(1, minutes(1000)), minutes(1));
        let mut unchanged = minutes(1);
        let intervals = [(); 7].map(|()| {
            let interval = adapted(20, unchanged);
            unchanged += interval;
            interval
        });
        assert_eq!(intervals, [1, 2, 4, 8, 16, 20, 20].map(minutes));
        assert_eq!(adapted(20, Duration::ZERO), minutes(1), "it has changed");
        assert_eq!(adapted(100_000, minutes(1000)), minutes(60));
    }

    #[test]
    fn an_answer_is_cached_for_the_rest_of_the_interval() {
        let day = SyncPolicy::Interval(Duration::from_hours(24));
        let minute = SyncPolicy::Interval(Duration::from_mins(1));
        assert_eq!(freshness(Some(minute), Some(0), 0), fresh(60));
        assert_eq!(freshness(Some(minute), Some(0), 59 * SECOND), fresh(1));
        assert_eq!(freshness(Some(day), Some(0), 0), fresh(3600));
        assert_eq!(lease(SyncPolicy::Always, Duration::ZERO), None);
        assert_eq!(lease(minute, Duration::from_mins(1)), None);
        let left = lease(minute, Duration::from_secs(20));
        assert_eq!(left, Some(Duration::from_secs(40)));
    }
}
