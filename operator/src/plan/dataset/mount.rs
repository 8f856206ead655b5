//! Compares the mounts of a Dataset with the mount table of its cluster.

use crate::plan::reason::Reason;
use forebay_client::Error as CallError;
use forebay_concurrency::Backoff;
use forebay_crds::Mount;
use forebay_proto::v1::mount_request::Before;
use forebay_types::{
    Code, MountSpec, Sealed, SealedId, SyncPolicy,
    mount_option::{COMMIT, FROZEN, SECONDARY},
};
use forebay_ufs_spec::one_of;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use std::{collections::BTreeMap, time::Duration};

/// A store is reported as unreachable when a call takes longer.
const SILENT_AFTER: SignedDuration = SignedDuration::from_secs(6);
/// After failed calls. It stays short, because no event reports that a store is available again.
pub const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(30));

/// The mount table of a cluster, by path.
pub type Table = BTreeMap<String, Row>;

/// A row of the mount table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// URI of the under store.
    pub uri: String,
    pub options: BTreeMap<String, String>,
    /// When metadata is compared with the under store.
    pub sync: SyncPolicy,
    /// Identifies the credentials.
    pub credentials: Option<SealedId>,
    /// Masters or workers may still ask a secondary store that the mount no longer has.
    pub uses_former_secondary: bool,
    /// A worker still has the former settings.
    pub is_spreading: bool,
}

impl Row {
    /// What to assume after a call has replaced `before`, until the masters report again.
    #[must_use]
    pub fn after(&self, before: Option<&Row>) -> Row {
        let has_lost = |uri| self.options.get(SECONDARY) != Some(uri);
        Row {
            uses_former_secondary: before.is_some_and(|before| {
                before.uses_former_secondary || before.options.get(SECONDARY).is_some_and(has_lost)
            }),
            is_spreading: before
                .is_some_and(|before| before.is_spreading || !self.has_settings_of(before)),
            ..self.clone()
        }
    }

    fn has_settings_of(&self, other: &Row) -> bool {
        (&self.uri, self.sync, &self.credentials) == (&other.uri, other.sync, &other.credentials)
            && self.requested_options().eq(other.requested_options())
    }

    /// Without what the masters add.
    fn requested_options(&self) -> impl Iterator<Item = (&String, &String)> {
        self.options.iter().filter(|(key, _)| *key != COMMIT)
    }
}

/// A mount that a Dataset specifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// Path in the cluster's tree.
    pub path: String,
    /// URI of the under store.
    pub uri: String,
    /// Options by the names that masters use.
    pub options: BTreeMap<String, String>,
    /// When metadata is compared with the under store.
    pub sync: SyncPolicy,
    pub credentials: Option<Sealed>,
    pub before: Option<Before>,
}

/// The options that, with the URI, say which stores a mount shows.
pub(super) const STORE_OPTIONS: [&str; 3] = [SECONDARY, "endpoint", "account"];

impl Wanted {
    /// A mount of the Dataset with the directory `root`.
    pub fn new(root: &str, mount: &Mount, credentials: Option<Sealed>) -> Wanted {
        Wanted {
            path: path(root, &mount.path),
            uri: forebay_ufs_spec::spelling::without_wildcard(&mount.uri).to_owned(),
            options: mount.store_options(),
            sync: sync(&mount.sync),
            credentials,
            before: None,
        }
    }

    /// The expected row of the mount table.
    pub fn row(&self) -> Row {
        Row {
            uri: self.uri.clone(),
            options: self.options.clone(),
            sync: self.sync,
            credentials: self.credentials.as_ref().map(Sealed::id),
            uses_former_secondary: false,
            is_spreading: false,
        }
    }

    /// Whether a row has the same stores, and the same name of a frozen list.
    pub fn shows_files_of(&self, row: &Row) -> bool {
        self.has_stores_of(row) && self.options.get(FROZEN) == row.options.get(FROZEN)
    }

    fn has_stores_of(&self, row: &Row) -> bool {
        let is_same = |option: &&str| self.options.get(*option) == row.options.get(*option);
        self.uri == row.uri && STORE_OPTIONS.iter().all(is_same)
    }

    /// A restored backup may have an earlier one.
    fn has_commit_of(&self, row: &Row) -> bool {
        self.before
            .as_ref()
            .zip(row.options.get(COMMIT))
            .is_none_or(|(before, commit)| before.commit.is_empty() || before.commit == *commit)
    }

    fn uris(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.uri)
            .chain(self.options.get(SECONDARY))
            .map(String::as_str)
    }

    pub fn spec(self) -> MountSpec {
        MountSpec {
            path: self.path,
            uri: self.uri,
            options: self.options,
            sync: self.sync,
            credentials: self.credentials,
        }
    }
}

/// Path of a mount in the cluster's tree.
pub fn path(root: &str, path: &str) -> String {
    format!("{root}{}", path.trim_end_matches('/'))
}

fn sync(policy: &forebay_crds::SyncPolicy) -> SyncPolicy {
    match policy {
        forebay_crds::SyncPolicy::Auto => SyncPolicy::Auto,
        forebay_crds::SyncPolicy::Never => SyncPolicy::Never,
        forebay_crds::SyncPolicy::Always => SyncPolicy::Always,
        forebay_crds::SyncPolicy::Interval(time) => SyncPolicy::Interval(time.length()),
    }
}

/// The last call for a path.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The requested mount; `None`: to unmount.
    pub wanted: Option<Wanted>,
    pub outcome: Outcome,
}

/// A failure of the under store of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub reason: Reason,
    pub message: String,
}

#[derive(Clone, Debug)]
pub enum Outcome {
    Running {
        since: Timestamp,
        /// Why the same call has failed before.
        previous: Option<CallError>,
    },
    /// Successful; the table shows the result.
    Done,
    Failed {
        at: Timestamp,
        /// Number of consecutive failures.
        failures: u32,
        error: CallError,
    },
}

/// The state of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    Mounted,
    /// A call is necessary or in progress.
    Pending,
    /// The last call has failed, or takes too long.
    Failed {
        reason: Reason,
        message: String,
    },
}

/// The state of a mount, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub standing: Standing,
    /// Whether pods can read the path: from the specified store, even with older settings, or from
    /// the previous one.
    pub readable: bool,
    /// URI of the previous store, if that is still mounted.
    pub former: Option<String>,
    /// Whether a change of `secondary` has not been applied yet.
    pub has_other_secondary: bool,
    pub effect: Effect,
    pub call: Option<Call>,
    pub requeue_after: Option<Duration>,
}

/// How far the last change of a mount has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The masters have other settings.
    None,
    /// They have it, but may still ask a secondary store that it has removed.
    Leaving,
    /// They have it, but a worker does not.
    Spreading,
    Complete,
}

/// A call to the masters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    Mount(Wanted),
    /// Unmount a path.
    Unmount(String),
}

impl Verdict {
    /// The state according to the mount table. `in_use`: existing mounts belong to this Dataset.
    /// Otherwise they are left over from another one of the same name, and pods must not see them.
    pub fn of(standing: Standing, wanted: &Wanted, table: &Table, in_use: bool) -> Verdict {
        let row = table.get(&wanted.path);
        let uri = row.map(|row| &row.uri);
        let has_other_secondary =
            row.is_some_and(|row| row.options.get(SECONDARY) != wanted.options.get(SECONDARY));
        let former = uri.filter(|uri| in_use && **uri != wanted.uri);
        let effect = match row {
            Some(row) if row.uses_former_secondary => Effect::Leaving,
            Some(row) if row.is_spreading => Effect::Spreading,
            _ => Effect::Complete,
        };
        Verdict {
            standing,
            readable: row.is_some_and(|row| in_use || wanted.has_stores_of(row)),
            has_other_secondary,
            effect,
            former: former.cloned(),
            call: None,
            requeue_after: (effect != Effect::Complete).then_some(BACKOFF.first),
        }
    }
}

/// Compares a mount with the mount table; for `in_use` see [`Verdict::of`].
pub fn judge(
    wanted: &Wanted,
    table: &Table,
    attempt: Option<&Attempt>,
    in_use: bool,
    now: Timestamp,
) -> Verdict {
    let row = table.get(&wanted.path);
    let mut verdict = Verdict::of(Standing::Mounted, wanted, table, in_use);
    let same = attempt.filter(|a| a.wanted.as_ref() == Some(wanted));
    if row.is_some_and(|row| wanted.row().has_settings_of(row) && wanted.has_commit_of(row)) {
        return verdict;
    }
    verdict.effect = Effect::None;
    let removed = row.and_then(|row| row.options.get(SECONDARY));
    let removed = removed.filter(|_| verdict.has_other_secondary);
    match same.map(|attempt| &attempt.outcome) {
        // The masters list both stores first, which takes a while.
        Some(Outcome::Running { previous, .. }) if removed.is_some() => {
            verdict.standing = previous
                .as_ref()
                .map_or(Standing::Pending, |error| refused(error, removed));
            return verdict;
        }
        Some(Outcome::Running { since, .. }) => {
            let silent = *since + SILENT_AFTER;
            verdict.standing = if now < silent {
                verdict.requeue_after = Some(until(silent, now));
                Standing::Pending
            } else {
                Standing::Failed {
                    reason: Reason::StoreUnreachable,
                    message: format!(
                        "{} does not respond: check the endpoint and the network",
                        one_of(wanted.uris())
                    ),
                }
            };
            return verdict;
        }
        Some(Outcome::Failed {
            at,
            failures,
            error,
        }) => {
            verdict.standing = refused(error, removed);
            let retry =
                *at + SignedDuration::try_from(BACKOFF.after(*failures)).unwrap_or_default();
            if now < retry {
                verdict.requeue_after = Some(until(retry, now));
                return verdict;
            }
        }
        Some(Outcome::Done) | None => verdict.standing = Standing::Pending,
    }
    // The masters replace the previous store once the new one responds.
    verdict.call = Some(if row.is_some() && !verdict.readable {
        Call::Unmount(wanted.path.clone())
    } else {
        Call::Mount(wanted.clone())
    });
    // One call per path at a time. The Dataset is requeued when it ends.
    verdict.call.take_if(|_| is_running(attempt));
    verdict
}

/// The state after a failed call. `removed`: the secondary store that it would have removed.
fn refused(error: &CallError, removed: Option<&String>) -> Standing {
    match removed {
        Some(uri) if error.code == Code::NotEmpty => Standing::Failed {
            reason: Reason::SecondaryNotEmpty,
            message: format!(
                "{uri} stays mounted until its files are moved: wait for the move, or restore secondary with move: {{to: primary}} ({})",
                error.message
            ),
        },
        _ => Standing::Failed {
            reason: reason(error.code),
            message: error.message.clone(),
        },
    }
}

/// Mounted paths below `root` that are no longer specified, the deepest first.
pub fn unwanted(root: &str, table: &Table, wanted: &[Wanted]) -> Vec<String> {
    let below = format!("{root}/");
    // Names with the same prefix may be sorted in between.
    let near = table.range(root.to_owned()..).map(|(path, _)| path);
    let ours = near
        .take_while(|path| path.starts_with(root))
        .filter(|path| *path == root || path.starts_with(&below));
    let mut gone: Vec<String> = ours
        .filter(|path| !wanted.iter().any(|w| w.path == **path))
        .cloned()
        .collect();
    gone.reverse();
    gone
}

/// Whether a call is in progress.
pub fn is_running(attempt: Option<&Attempt>) -> bool {
    attempt.is_some_and(|a| matches!(a.outcome, Outcome::Running { .. }))
}

fn until(then: Timestamp, now: Timestamp) -> Duration {
    Duration::try_from(then.duration_since(now)).unwrap_or_default()
}

/// The reason that conditions give for a failed call.
pub fn reason(code: Code) -> Reason {
    match code {
        Code::PermissionDenied => Reason::AccessDenied,
        Code::NotFound | Code::NotDirectory => Reason::StoreNotFound,
        Code::InvalidArgument | Code::Unsupported => Reason::InvalidMount,
        Code::NotLeader => Reason::MastersUnavailable,
        Code::Timeout | Code::Unavailable => Reason::StoreUnreachable,
        Code::AlreadyExists => Reason::PathInUse,
        Code::NotEmpty => Reason::DirtyFiles,
        Code::QuotaExceeded => Reason::LimitReached,
        Code::UpgradePending => Reason::UpgradePending,
        _ => Reason::MountFailed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn secret(key: &'static str) -> Sealed {
        Sealed(key.into())
    }

    fn wanted() -> Wanted {
        let mount =
            r#"{"path": "/m", "uri": "s3://b/p", "options": {"pathStyle": true}, "sync": "5m"}"#;
        let mount: Mount = serde_json::from_str(mount).unwrap();
        Wanted::new("/ns/d", &mount, Some(secret("a")))
    }

    fn attempt(wanted: &Wanted, outcome: Outcome) -> Attempt {
        Attempt {
            wanted: Some(wanted.clone()),
            outcome,
        }
    }

    #[test]
    fn mounts_match_the_rows_of_the_mount_table() {
        let wanted = wanted();
        assert_eq!(wanted.path, "/ns/d/m");
        assert_eq!(
            wanted.options,
            [("path_style".to_owned(), "true".to_owned())].into()
        );
        assert_eq!(wanted.sync, SyncPolicy::Interval(Duration::from_mins(5)));
        assert_eq!(path("/ns/d", "/"), "/ns/d");
    }

    #[test]
    fn any_difference_is_mounted_again() {
        let wanted = wanted();
        let same = wanted.row();
        let other = |change: fn(&mut Row)| {
            let mut row = same.clone();
            change(&mut row);
            row
        };
        let mount = Some(Call::Mount(wanted.clone()));
        let cases = [
            (Some(same.clone()), true, None),
            (None, false, mount.clone()),
            (
                Some(other(|r| r.credentials = Some(secret("b").id()))),
                true,
                mount.clone(),
            ),
            (Some(other(|r| r.credentials = None)), true, mount.clone()),
            (
                Some(other(|r| r.sync = SyncPolicy::Never)),
                true,
                mount.clone(),
            ),
            (Some(other(|r| r.options.clear())), true, mount),
        ];
        let table = |row: Option<Row>| -> Table {
            row.into_iter().map(|r| (wanted.path.clone(), r)).collect()
        };
        for (row, readable, call) in cases {
            let verdict = judge(&wanted, &table(row), None, true, at(0));
            assert_eq!((verdict.readable, verdict.call), (readable, call));
            assert_eq!(verdict.former, None);
        }
    }

    #[test]
    fn a_store_is_read_until_the_new_one_is_mounted() {
        let wanted = wanted();
        let row = Row {
            uri: "s3://former".to_owned(),
            ..wanted.row()
        };
        let table = [(wanted.path.clone(), row)].into();
        let verdict = judge(&wanted, &table, None, true, at(0));
        assert!(verdict.readable);
        assert_eq!(verdict.former.as_deref(), Some("s3://former"));
        assert_eq!(verdict.call, Some(Call::Mount(wanted.clone())));
        // Leftovers of another Dataset are unmounted first.
        let verdict = judge(&wanted, &table, None, false, at(0));
        assert!(!verdict.readable && verdict.former.is_none());
        assert_eq!(verdict.call, Some(Call::Unmount(wanted.path)));
    }

    #[test]
    fn failed_calls_are_retried_with_backoff() {
        let wanted = wanted();
        let of = |outcome, now| {
            judge(
                &wanted,
                &Table::new(),
                Some(&attempt(&wanted, outcome)),
                true,
                at(now),
            )
        };
        let running = |since| Outcome::Running {
            since: at(since),
            previous: None,
        };
        let pending = of(running(100), 101);
        assert_eq!(
            (&pending.standing, &pending.call),
            (&Standing::Pending, &None)
        );
        assert_eq!(pending.requeue_after, Some(Duration::from_secs(5)));
        let silent = of(running(100), 106);
        assert!(
            matches!(
                silent.standing,
                Standing::Failed {
                    reason: Reason::StoreUnreachable,
                    ..
                }
            ) && silent.call.is_none()
        );
        let failed = |failures, now| {
            let error = CallError::new(Code::PermissionDenied, "mount at m:1: no");
            of(
                Outcome::Failed {
                    at: at(100),
                    failures,
                    error,
                },
                now,
            )
        };
        let denied = failed(2, 101);
        assert!(matches!(&denied.standing,
            Standing::Failed { reason: Reason::AccessDenied, message } if message.ends_with("no")));
        assert_eq!(
            (denied.call, denied.requeue_after),
            (None, Some(Duration::from_secs(3)))
        );
        assert!(failed(2, 104).call.is_some());
        assert!(failed(99, 129).call.is_none() && failed(99, 130).call.is_some());
        // Somebody took it away.
        assert!(of(Outcome::Done, 61).call.is_some());
    }

    #[test]
    fn an_edit_skips_the_backoff_but_waits_for_a_running_call() {
        let wanted = wanted();
        let before = Wanted {
            credentials: Some(secret("wrong")),
            ..wanted.clone()
        };
        let error = CallError::new(Code::PermissionDenied, "no");
        let failed = Outcome::Failed {
            at: at(100),
            failures: 9,
            error,
        };
        let of = |outcome| {
            let attempt = attempt(&before, outcome);
            judge(&wanted, &Table::new(), Some(&attempt), true, at(100))
        };
        assert!(of(failed).call.is_some());
        let running = Outcome::Running {
            since: at(99),
            previous: None,
        };
        assert_eq!(of(running).call, None);
    }

    #[test]
    fn unwanted_mounts_are_unmounted_deepest_first() {
        let wanted = wanted();
        let row = wanted.row();
        let paths = [
            "/ns/d",
            "/ns/d/a",
            "/ns/d/a/b",
            "/ns/d/m",
            "/ns/dd",
            "/other",
        ];
        let table = paths.map(|path| (path.to_owned(), row.clone())).into();
        assert_eq!(
            unwanted("/ns/d", &table, &[wanted]),
            ["/ns/d/a/b", "/ns/d/a", "/ns/d"]
        );
        assert_eq!(unwanted("/ns/d", &table, &[]).len(), 4);
    }
}
