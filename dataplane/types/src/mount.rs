//! The mount table's vocabulary.

use crate::{
    Access, Attr, FileKind, Level, Quotas, Sealed, SealedId, Side, duration,
    mount_option::{
        CACHE_PREFIX, COMMIT, COPIES, DIR_MODE, FILE_MODE, FROZEN, GID, ISOLATED, LINKS,
        LINKS_COPY, LISTING, LIVE, LOCKS, LOCKS_CLUSTER, MARKERS, OPENS, OPENS_CHECK, OPENS_SKIP,
        QUOTA, READERS, READERS_SNAPSHOT, SECONDARY, STRICT, STRICT_ON, UID, WRITE, WRITE_BACK,
        WRITE_OFF, parse_mode,
    },
    policy::tenant_of,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

/// An under store mounted at a path of the tree. It holds no secret in the clear.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MountSpec<C = Sealed> {
    /// Absolute path in the cluster's tree, normalised: `/`, `/models/llama`.
    pub path: String,
    /// URI of the under store, or `scratch:` for a mount without one.
    pub uri: String,
    /// Options of the under store (endpoint, region, path_style, anonymous …).
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// When the metadata is compared with the under store again.
    #[serde(default)]
    pub sync: SyncPolicy,
    /// Credentials of the under store, encrypted with the cluster's key. Absent: those in the
    /// environment of the process that connects to the store.
    pub credentials: Option<C>,
}

/// A mount as reports and the topology show it. The masters answer a worker that asks for the credentials.
pub type ShownMount = MountSpec<SealedId>;

impl MountSpec {
    /// The URI of a mount without an under store.
    pub const SCRATCH: &str = "scratch:";

    /// As reports and the topology show it.
    pub fn shown(&self) -> ShownMount {
        self.clone().with(self.credentials.as_ref().map(Sealed::id))
    }
}

impl<C: PartialEq> MountSpec<C> {
    /// This mount with other credentials.
    pub fn with<D>(self, credentials: Option<D>) -> MountSpec<D> {
        MountSpec {
            path: self.path,
            uri: self.uri,
            options: self.options,
            sync: self.sync,
            credentials,
        }
    }

    /// Whether there is no under store behind it: names and attributes are Forebay's own, and
    /// clients change them.
    pub fn is_scratch(&self) -> bool {
        self.uri == MountSpec::SCRATCH
    }

    /// The URI of one of its stores; `None` if it has no secondary one.
    pub fn uri_of(&self, side: Side) -> Option<&str> {
        match side {
            Side::Primary => Some(&self.uri),
            Side::Secondary => self.secondary(),
        }
    }

    /// The URI of its secondary store.
    pub fn secondary(&self) -> Option<&str> {
        let uri = self.options.get(SECONDARY).map(String::as_str);
        uri.filter(|uri| !uri.is_empty())
    }

    /// Whether one of its stores has this URI.
    pub fn has_store(&self, uri: &str) -> bool {
        self.uri == uri || self.secondary() == Some(uri)
    }

    /// Whether objects of its secondary store can be changed.
    pub fn is_secondary_writable(&self) -> bool {
        let own = Side::Secondary.select(&self.options);
        self.is_writable() && own.get(WRITE).is_none_or(|mode| mode != WRITE_OFF)
    }

    /// Whether clients can change the files of its under store.
    pub fn is_writable(&self) -> bool {
        let mode = self.options.get(WRITE);
        mode.is_some_and(|mode| mode != WRITE_OFF)
    }

    /// Whether its under store gets a file after the program has closed it.
    pub fn writes_back(&self) -> bool {
        let mode = self.options.get(WRITE);
        mode.is_some_and(|mode| mode == WRITE_BACK)
    }

    /// Whether its tree changes before its store, once the feature level allows that.
    pub fn goes_ahead(&self) -> bool {
        self.writes_back() && !self.is_isolated()
    }

    /// The globs of its [live files](crate::LiveFiles).
    pub fn live(&self) -> Option<&str> {
        self.options
            .get(LIVE)
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())
    }

    /// Whether any of its files can be dirty.
    pub fn has_dirty_files(&self) -> bool {
        self.writes_back() || self.live().is_some()
    }

    /// The name under which it is frozen.
    pub fn frozen(&self) -> Option<&str> {
        self.options
            .get(FROZEN)
            .map(String::as_str)
            .filter(|name| !name.is_empty())
    }

    /// Whether the kernel opens its files without the FUSE host. `None`: it may, if most bytes are in small files.
    pub fn skips_opens(&self) -> Option<bool> {
        match self.options.get(OPENS).map(String::as_str) {
            Some(OPENS_SKIP) => Some(true),
            Some(OPENS_CHECK) => Some(false),
            // Only these never compare a file or probe a key when it is opened.
            _ => self.frozen().or(self.commit()).is_none().then_some(false),
        }
    }

    /// The commit of its repository.
    pub fn commit(&self) -> Option<&str> {
        self.options.get(COMMIT).map(String::as_str)
    }

    /// Whether `link` makes a copy in a directory. By default it does so in those of tables, whose writers commit that way.
    pub fn copies_links(&self, is_table: bool) -> bool {
        let links = self.options.get(LINKS);
        links.map_or(is_table, |value| value == LINKS_COPY)
    }

    /// Whether readers keep the version that they have opened.
    pub fn has_snapshots(&self) -> bool {
        self.options
            .get(READERS)
            .is_some_and(|value| value == READERS_SNAPSHOT)
    }

    /// With `write=back`, the number of workers that keep a file until the under store has it.
    pub fn copies(&self) -> usize {
        let text = self.options.get(COPIES);
        text.and_then(|text| text.parse().ok()).unwrap_or(2)
    }

    /// Whether `flock` and `fcntl` locks exclude programs on other nodes. That is the default once all masters know it.
    pub fn has_cluster_locks(&self, level: Level) -> bool {
        let scope = self.options.get(LOCKS);
        (self.is_writable() || self.is_scratch())
            && scope.map_or(level >= Level::OUTBOX, |scope| scope == LOCKS_CLUSTER)
    }

    /// The tenant whose limits apply, except in its [claims](crate::Claims).
    pub fn tenant(&self) -> &str {
        tenant_of(self.path.as_bytes())
    }

    /// Whether its data and credentials are only for nodes with a ticket.
    pub fn is_isolated(&self) -> bool {
        self.options
            .get(ISOLATED)
            .is_some_and(|value| value == "true")
    }

    /// The quotas that the options set.
    pub fn quotas(&self) -> Quotas {
        let text = self.options.get(QUOTA);
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// The permissions and owners that the options set.
    pub fn access(&self) -> MountAccess {
        let text = |key: &str| self.options.get(key).map(String::as_str);
        let number = |key| text(key).and_then(|number| number.parse().ok());
        MountAccess {
            file_mode: text(FILE_MODE).and_then(parse_mode),
            dir_mode: text(DIR_MODE).and_then(parse_mode),
            uid: number(UID),
            gid: number(GID),
        }
    }

    /// Whether an under store that was opened for one serves the other: it is the same, entered in the same way.
    pub fn same_store(&self, other: &MountSpec<C>) -> bool {
        self.uri == other.uri
            && self.store_options().eq(other.store_options())
            && self.credentials == other.credentials
    }

    /// Whether the option `listing` forbids listings of its store.
    pub fn is_unlisted(&self) -> bool {
        let listing = self.options.get(LISTING);
        listing.is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
    }

    /// Refuses the options that a scratch mount cannot have. Its files have no keys that would name their directories.
    pub fn check_scratch(&self) -> Result<(), String> {
        if let Some(option) = self.options.keys().find(|key| *key != QUOTA) {
            return Err(format!(
                "a scratch mount has no option '{option}': remove it"
            ));
        }
        let size = self
            .options
            .get(QUOTA)
            .map(|text| text.trim().parse::<crate::ByteSize>());
        size.transpose().map(drop).map_err(|why| {
            format!(
                "invalid option {QUOTA}: a scratch mount takes one size, such as 100GiB ({why})"
            )
        })
    }

    /// Refuses options on freshness that could not take effect.
    pub fn check_strict(&self) -> Result<(), String> {
        let is_on = self.options.get(STRICT).is_some_and(|it| it == STRICT_ON);
        if self.frozen().is_some() && (is_on || self.options.contains_key(MARKERS)) {
            return Err(format!(
                "a frozen mount does not follow its store: remove {FROZEN}, or {STRICT}={STRICT_ON} and {MARKERS}"
            ));
        }
        if self.skips_opens() == Some(true) && self.is_writable() {
            return Err(format!(
                "the opens of a writable mount cannot be skipped: remove {OPENS}={OPENS_SKIP}, or {WRITE}"
            ));
        }
        if is_on && self.is_unlisted() {
            return Err(format!(
                "{STRICT}={STRICT_ON} needs listings: remove it, or {LISTING}=false"
            ));
        }
        Ok(())
    }

    /// The options with which its stores are opened.
    pub fn store_options(&self) -> impl Iterator<Item = (&String, &String)> {
        // Quotas change with every claim. Like cache settings, they are no reason to drop connections.
        self.options
            .iter()
            .filter(|(key, _)| *key != QUOTA && !key.starts_with(CACHE_PREFIX))
    }
}

/// What `stat` shows for the files and directories of a mount. `None`: the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MountAccess {
    /// Permission bits.
    pub file_mode: Option<u16>,
    pub dir_mode: Option<u16>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

impl MountAccess {
    pub fn apply(&self, attr: &mut Attr) {
        let Access { mode, uid, gid } = self.over(attr.access(), attr.kind);
        (attr.mode, attr.uid, attr.gid) = (mode, uid, gid);
    }

    /// Replaces the parts of `access` that the options set.
    pub fn over(&self, access: Access, kind: FileKind) -> Access {
        let mode = match kind {
            FileKind::File => self.file_mode,
            FileKind::Directory => self.dir_mode,
        };
        Access {
            mode: mode.unwrap_or(access.mode),
            uid: self.uid.unwrap_or(access.uid),
            gid: self.gid.unwrap_or(access.gid),
        }
    }
}

/// When cached metadata is compared with the under store again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum SyncPolicy {
    /// After a minute, and up to an hour later in large directories that do not change.
    #[default]
    Auto,
    /// Only on request (`forebay fs sync`).
    Never,
    /// On the first touch after this long.
    Interval(Duration),
    /// Before every answer.
    Always,
}

impl fmt::Display for SyncPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SyncPolicy::Auto => f.write_str("auto"),
            SyncPolicy::Never => f.write_str("never"),
            SyncPolicy::Always => f.write_str("always"),
            SyncPolicy::Interval(interval) => f.write_str(&duration::spell(*interval)),
        }
    }
}

impl From<SyncPolicy> for String {
    fn from(policy: SyncPolicy) -> String {
        policy.to_string()
    }
}

impl TryFrom<String> for SyncPolicy {
    type Error = String;
    fn try_from(text: String) -> Result<SyncPolicy, String> {
        text.parse()
    }
}

impl FromStr for SyncPolicy {
    type Err = String;
    fn from_str(text: &str) -> Result<SyncPolicy, String> {
        let bad = || {
            format!(
                "bad sync policy '{text}': use auto, never, always, or an interval such as 500ms, 30s, 5m, 1h"
            )
        };
        match text.to_ascii_lowercase().as_str() {
            "auto" => return Ok(SyncPolicy::Auto),
            "never" => return Ok(SyncPolicy::Never),
            "always" => return Ok(SyncPolicy::Always),
            _ => {}
        }
        match duration::parse(text).and_then(|time| u64::try_from(time.as_millis()).ok()) {
            None | Some(0) => Err(bad()),
            Some(ms) => Ok(SyncPolicy::Interval(Duration::from_millis(ms))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_another_one_with_other_credentials() {
        let spec = MountSpec {
            path: "/a".to_owned(),
            uri: "s3://b".to_owned(),
            options: BTreeMap::new(),
            sync: SyncPolicy::Never,
            credentials: Some(Sealed("one".into())),
        };
        let synced = MountSpec {
            sync: SyncPolicy::Always,
            ..spec.clone()
        };
        assert!(spec.same_store(&synced));
        let entered = MountSpec {
            credentials: Some(Sealed("two".into())),
            ..spec.clone()
        };
        assert!(!spec.same_store(&entered));
    }

    #[test]
    fn sync_policies_read_back() {
        for text in ["never", "always", "30s", "500ms", "3600s"] {
            assert_eq!(
                text.parse::<SyncPolicy>().map(|p| p.to_string()),
                Ok(text.to_owned())
            );
        }
        assert_eq!(
            "5m".parse(),
            Ok(SyncPolicy::Interval(Duration::from_mins(5)))
        );
        for text in ["", "5", "0s", "1mo", "s", "-1s", "99999999999999999999h"] {
            assert!(text.parse::<SyncPolicy>().is_err(), "{text}");
        }
    }
}
