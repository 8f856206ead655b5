//! How workers cache the files of a mount: its `cache_*` options.

mod rule;
#[cfg(test)]
mod tests;

pub use rule::{MAX_GLOB, MAX_GLOBS, MAX_RULES, Prefetch, Priority, Rule, Rules};

use crate::{
    ByteSize, Claims, Media, MountSpec,
    mount_option::{
        CACHE_MAX_REPLICAS, CACHE_MEDIA, CACHE_MIN_REPLICAS, CACHE_QUOTA, CACHE_ROOT, CACHE_RULES,
    },
    policy::is_within,
};
use std::{fmt::Display, str::FromStr, time::Duration};

/// Most replicas that can be asked for.
pub const MAX_REPLICAS: u32 = 64;
/// Formats whose readers start with a footer, and skip columns.
const COLUMNAR: [&str; 2] = [".parquet", ".orc"];
/// Formats that are mapped into memory and read completely, in an order that looks random.
const MAPPED: [&str; 2] = [".safetensors", ".gguf"];

/// The cache settings of a mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheSettings {
    /// The directory of the tree to which rules are relative. Mounts with the same one share the quota.
    pub root: String,
    /// Cached bytes on each worker.
    pub quota: Option<u64>,
    pub min_replicas: u32,
    pub max_replicas: Option<u32>,
    pub media: Media,
    /// Every worker gets the files from the under store.
    pub is_isolated: bool,
    pub claims: Claims,
    /// The path of the mount below `root`: empty, or ending in `/`.
    prefix: String,
    rules: Rules,
}

/// What the rules and its format say about one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Treatment {
    /// Whether it stays cached after its last close.
    pub is_admitted: bool,
    pub priority: Priority,
    pub prefetch: Prefetch,
    /// Its end is fetched first and evicted last.
    pub has_footer: bool,
    /// Seconds after which it is freed; 0: never.
    pub ttl_s: u32,
}

impl Default for Treatment {
    fn default() -> Treatment {
        Treatment {
            is_admitted: true,
            priority: Priority::Normal,
            prefetch: Prefetch::Auto,
            has_footer: false,
            ttl_s: 0,
        }
    }
}

impl Default for CacheSettings {
    fn default() -> CacheSettings {
        CacheSettings {
            root: "/".to_owned(),
            quota: None,
            min_replicas: 1,
            max_replicas: None,
            media: Media::ALL,
            is_isolated: false,
            claims: Claims::default(),
            prefix: String::new(),
            rules: Rules::default(),
        }
    }
}

impl CacheSettings {
    /// Reads the options of a mount. The error names the option and says what is wrong.
    pub fn of<C: PartialEq>(mount: &MountSpec<C>) -> Result<CacheSettings, String> {
        let root = option(mount, CACHE_ROOT)?.unwrap_or_else(|| mount.path.clone());
        if !root.starts_with('/') || !is_within(mount.path.as_bytes(), root.as_bytes()) {
            return Err(format!(
                "invalid option {CACHE_ROOT}: use {} or a directory above it",
                mount.path
            ));
        }
        let below = mount.path[root.trim_end_matches('/').len()..].trim_matches('/');
        let settings = CacheSettings {
            quota: option::<ByteSize, _>(mount, CACHE_QUOTA)?.map(|size| size.0),
            min_replicas: min_replicas(mount)?,
            max_replicas: replicas(mount, CACHE_MAX_REPLICAS)?,
            media: media(mount)?,
            is_isolated: mount.is_isolated(),
            claims: Claims::of(&mount.quotas()),
            rules: option(mount, CACHE_RULES)?.unwrap_or_default(),
            prefix: if below.is_empty() {
                String::new()
            } else {
                format!("{below}/")
            },
            root,
        };
        if settings
            .max_replicas
            .is_some_and(|max| max < settings.min_replicas)
        {
            return Err(format!(
                "invalid option {CACHE_MAX_REPLICAS}: use at least {CACHE_MIN_REPLICAS}"
            ));
        }
        if settings.media == Media::MEMORY && mount.live().is_some() {
            return Err(format!(
                "{CACHE_MEDIA}=MEM excludes live, which keeps files on a disk: remove one of them"
            ));
        }
        if settings.media == Media::MEMORY && mount.writes_back() {
            return Err(format!(
                "{CACHE_MEDIA}=MEM excludes write=back, where fsync promises a disk: use write=through"
            ));
        }
        Ok(settings)
    }

    /// The rule that applies to a file.
    pub fn rule(&self, place: &[u8], size: u64) -> Option<&Rule> {
        let key = place.trim_prefix(b"/");
        self.rules.first(self.prefix.as_bytes(), key, size)
    }

    /// For the file with this key or [place](crate::FileRef::place).
    pub fn treatment(&self, key: &[u8], size: u64) -> Treatment {
        let rule = self.rule(key, size);
        let usual = if has_suffix(key, &MAPPED) {
            Prefetch::AfterHeader
        } else {
            Prefetch::Auto
        };
        let seconds = |ttl: Duration| u32::try_from(ttl.as_millis().div_ceil(1000));
        let ttl = rule.and_then(lifetime);
        Treatment {
            is_admitted: rule.and_then(|rule| rule.admit).unwrap_or(true),
            priority: rule
                .and_then(|rule| rule.priority)
                .unwrap_or(Priority::Normal),
            prefetch: rule.and_then(|rule| rule.prefetch).unwrap_or(usual),
            has_footer: is_columnar(key),
            ttl_s: ttl.map_or(0, |ttl| seconds(ttl).unwrap_or(u32::MAX)),
        }
    }

    pub fn shortest_ttl(&self) -> Option<Duration> {
        self.rules.iter().filter_map(lifetime).min()
    }

    /// Whether the rank of a worker among the homes of a file matters.
    pub fn has_replicas(&self) -> bool {
        self.min_replicas > 1 || self.max_replicas.is_some()
    }
}

fn has_suffix(key: &[u8], suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| {
        let end = &key[key.len().saturating_sub(suffix.len())..];
        end.eq_ignore_ascii_case(suffix.as_bytes())
    })
}

/// Whether the key is that of a Parquet or ORC file.
pub(crate) fn is_columnar(key: &[u8]) -> bool {
    has_suffix(key, &COLUMNAR)
}

/// A file that is not admitted needs a TTL, too: one that was read ahead and never opened has no last close.
fn lifetime(rule: &Rule) -> Option<Duration> {
    let unopened = (rule.admit == Some(false)).then_some(Duration::from_secs(40));
    rule.ttl.into_iter().chain(unopened).min()
}

/// [`CacheSettings::min_replicas`] without compiling the rules.
pub fn min_replicas<C>(mount: &MountSpec<C>) -> Result<u32, String> {
    Ok(replicas(mount, CACHE_MIN_REPLICAS)?.unwrap_or(1))
}

/// [`CacheSettings::media`] without compiling the rules.
pub fn media<C>(mount: &MountSpec<C>) -> Result<Media, String> {
    Ok(option(mount, CACHE_MEDIA)?.unwrap_or(Media::ALL))
}

fn option<T: FromStr<Err: Display>, C>(
    mount: &MountSpec<C>,
    key: &str,
) -> Result<Option<T>, String> {
    let text = mount.options.get(key).map(|text| text.trim());
    let parsed = text.filter(|text| !text.is_empty()).map(str::parse);
    parsed
        .transpose()
        .map_err(|why| format!("invalid option {key}: {why}"))
}

fn replicas<C>(mount: &MountSpec<C>, key: &str) -> Result<Option<u32>, String> {
    match option(mount, key) {
        Ok(count @ (None | Some(1..=MAX_REPLICAS))) => Ok(count),
        _ => Err(format!(
            "invalid option {key}: use a number from 1 to {MAX_REPLICAS}"
        )),
    }
}
