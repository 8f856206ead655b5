//! The two stores of a mount, and the policy that moves files from one to the other.

use crate::{
    ByteSize, MountSpec, duration,
    globs::globs,
    mount_option::{
        MOVE_BANDWIDTH, MOVE_DELETE_SOURCE_AFTER, MOVE_INCLUDE, MOVE_OLDER_THAN, MOVE_PREFIX,
        MOVE_TO, SECONDARY_PREFIX,
    },
};
use globset::GlobSet;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, ffi::OsStr, fmt, os::unix::ffi::OsStrExt as _, time::Duration};

/// One of the stores of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// It gets all writes, and wins if both have a key.
    Primary,
    Secondary,
}

impl Side {
    pub const BOTH: [Side; 2] = [Side::Primary, Side::Secondary];

    #[must_use]
    pub fn other(self) -> Side {
        match self {
            Side::Primary => Side::Secondary,
            Side::Secondary => Side::Primary,
        }
    }

    /// The store that an option or credential of a mount belongs to, and its name there.
    pub fn of(name: &str) -> (Side, &str) {
        let rest = name.strip_prefix(SECONDARY_PREFIX);
        rest.map_or((Side::Primary, name), |rest| (Side::Secondary, rest))
    }

    /// The options or credentials of this store among those of a mount.
    pub fn select(self, all: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let named = all.iter().map(|(name, value)| (Side::of(name), value));
        let own = named.filter(|((side, _), _)| *side == self);
        own.map(|((_, name), value)| (name.to_owned(), value.clone()))
            .collect()
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Side::Primary => "primary",
            Side::Secondary => "secondary",
        })
    }
}

/// Which files of a mount are moved, and how.
#[derive(Clone, Debug)]
pub struct MovePolicy {
    pub to: Side,
    older_than: Option<Duration>,
    include: Option<GlobSet>,
    /// Bytes per second; 0: no limit.
    pub bandwidth: u64,
    /// `None`: never.
    pub delete_source_after: Option<Duration>,
}

impl MovePolicy {
    /// Copies everything, and deletes nothing.
    pub fn everything(to: Side) -> MovePolicy {
        MovePolicy {
            to,
            older_than: None,
            include: None,
            bandwidth: 0,
            delete_source_after: None,
        }
    }

    /// What the options of a mount ask for, or one line on what is wrong with them.
    pub fn of<C: PartialEq>(mount: &MountSpec<C>) -> Result<Option<MovePolicy>, String> {
        let side = |text: &str| Side::BOTH.into_iter().find(|side| side.to_string() == text);
        let Some(to) = value(mount, MOVE_TO, "primary or secondary", side)? else {
            let mut set = mount.options.iter().filter(|(_, text)| !text.is_empty());
            return match set.find(|(key, _)| key.starts_with(MOVE_PREFIX)) {
                Some((key, _)) => Err(format!(
                    "the option {} has no effect: add move_to=primary or move_to=secondary",
                    key.escape_debug()
                )),
                None => Ok(None),
            };
        };
        let time = "a time such as 0s, 24h or 90d";
        let or_never = |text: &str| match text {
            "never" => Some(None),
            text => duration::parse(text).map(Some),
        };
        let rate = |text: &str| parse_bandwidth(text).ok();
        let policy = MovePolicy {
            to,
            // Version 0.3 has stored mounts with an empty filter. They open, and move nothing.
            older_than: match empty_filter(mount) {
                Some(_) => Some(Duration::MAX),
                None => value(mount, MOVE_OLDER_THAN, time, duration::parse)?,
            },
            include: value(
                mount,
                MOVE_INCLUDE,
                "globs such as logs/**;*.csv, 32 KiB at most",
                globs,
            )?,
            bandwidth: value(
                mount,
                MOVE_BANDWIDTH,
                "bytes per second, such as 200MiB",
                rate,
            )?
            .unwrap_or(0),
            delete_source_after: value(mount, MOVE_DELETE_SOURCE_AFTER, time, or_never)?.flatten(),
        };
        let changes_secondary = to == Side::Secondary || policy.delete_source_after.is_some();
        let lacks = if mount.secondary().is_none() {
            "a second store: add secondary=URI"
        } else if !mount.is_writable() {
            "a writable mount: add write=through"
        } else if changes_secondary && !mount.is_secondary_writable() {
            "to change the secondary store: remove secondary.write=off"
        } else {
            return Ok(Some(policy));
        };
        Err(format!("the move needs {lacks}"))
    }

    /// Refuses a filter without a value, as an unset variable of a script leaves it.
    pub fn check_filters<C>(mount: &MountSpec<C>) -> Result<(), String> {
        empty_filter(mount).map_or(Ok(()), |key| {
            Err(format!(
                "the option {key} is empty: give it a value, or remove it to move all files"
            ))
        })
    }

    /// The store from which the policy of a mount deletes objects.
    pub fn deletes_from<C: PartialEq>(mount: &MountSpec<C>) -> Option<Side> {
        let policy = MovePolicy::of(mount).ok()??;
        policy.delete_source_after.map(|_| policy.to.other())
    }

    /// Whether it applies to an object that was stored so long ago.
    pub fn selects(&self, key: &[u8], age: Duration) -> bool {
        self.older_than.is_none_or(|least| age >= least)
            && (self.include.as_ref()).is_none_or(|globs| globs.is_match(OsStr::from_bytes(key)))
    }
}

fn empty_filter<C>(mount: &MountSpec<C>) -> Option<&'static str> {
    let is_empty = |key: &str| mount.options.get(key).map(|text| text.trim().is_empty());
    let mut filters = [MOVE_OLDER_THAN, MOVE_INCLUDE].into_iter();
    filters.find(|key| is_empty(MOVE_TO) == Some(false) && is_empty(key) == Some(true))
}

/// Bytes per second from `200MiB` or `200MiB/s`.
pub fn parse_bandwidth(text: &str) -> Result<u64, String> {
    let text = text.trim();
    Ok(text
        .strip_suffix("/s")
        .unwrap_or(text)
        .parse::<ByteSize>()?
        .0)
}

fn value<C, T>(
    mount: &MountSpec<C>,
    key: &str,
    form: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    let text = mount.options.get(key).map_or("", |text| text.trim());
    let invalid = || {
        let shown: String = text.escape_debug().take(100).collect();
        format!("invalid value '{shown}' of option {key}: use {form}")
    };
    (!text.is_empty())
        .then(|| parse(text).ok_or_else(invalid))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SyncPolicy;

    fn policy(options: &str) -> Result<Option<MovePolicy>, String> {
        let pairs = options
            .split(' ')
            .filter_map(|option| option.split_once('='));
        MovePolicy::of(&MountSpec::<()> {
            path: "/".into(),
            uri: "s3://a".into(),
            options: pairs
                .map(|(key, value)| (key.into(), value.into()))
                .collect(),
            sync: SyncPolicy::Auto,
            credentials: None,
        })
    }

    const BASE: &str = "write=through secondary=s3://b move_to=primary";

    #[test]
    fn age_and_path_must_both_match() {
        let options = "move_older_than=2d move_include=/logs/;*.csv move_bandwidth=2Mi/s";
        let policy = policy(&format!("{BASE} {options}")).unwrap().unwrap();
        let selects =
            |key: &str, hours| policy.selects(key.as_bytes(), Duration::from_hours(hours));
        assert!(selects("logs/a/b", 48) && selects("a.csv", 48));
        assert!(!selects("logs/a/b", 47) && !selects("a/b.csv", 48));
        assert_eq!(
            (policy.bandwidth, policy.delete_source_after),
            (2 << 20, None)
        );
    }

    #[test]
    fn an_option_that_cannot_take_effect_is_refused_with_its_remedy() {
        for (options, remedy) in [
            ("move_to= move_older_than=1d", "add move_to="),
            ("secondary=", "add secondary=URI"),
            ("write=off", "add write=through"),
            (
                "secondary.write=off move_to=secondary",
                "remove secondary.write",
            ),
            (
                "secondary.write=off move_delete_source_after=0s",
                "remove secondary.write",
            ),
            ("move_older_than=90", "such as 0s"),
            ("move_include=[", "use globs"),
        ] {
            let why = policy(&format!("{BASE} {options}")).unwrap_err();
            assert!(why.contains(remedy), "{options}: {why}");
        }
    }
}
