//! Turns mounts as people type them into the one spelling that is stored, and that every version reads.

use crate::{EventSource, STORES, StoreOption, ValueType, azure, store_of};
use forebay_types::{
    MountSpec, Side, duration,
    mount_option::{SECONDARY, SECONDARY_PREFIX},
};
use std::collections::BTreeMap;

/// The schemes of Hadoop, fsspec and other tools, with ours.
const SCHEMES: [(&str, &str); 8] = [
    ("s3a", "s3"),
    ("s3n", "s3"),
    ("gcs", "gs"),
    ("abfs", "az"),
    ("abfss", "az"),
    ("wasb", "az"),
    ("wasbs", "az"),
    ("azure", "az"),
];
/// The option that names the storage account of Azure.
pub const ACCOUNT: &str = "account";
/// The only option that is not passed to the under store.
pub const SYNC: &str = "sync";

/// Gives the URI and options of a mount their usual spelling. What is not recognized stays, for the store to refuse.
pub fn normalize(mount: &mut MountSpec) -> Result<(), String> {
    normalize_store(mount)?;
    let Some(uri) = mount.secondary() else {
        return Ok(());
    };
    let mut secondary = MountSpec {
        uri: uri.to_owned(),
        options: Side::Secondary.select(&mount.options),
        ..mount.clone()
    };
    if secondary.options.contains_key(SYNC) {
        return Err(
            "the option sync applies to both stores: remove 'secondary.' before it".to_owned(),
        );
    }
    normalize_store(&mut secondary)?;
    let prefixed = |(key, text)| (format!("{SECONDARY_PREFIX}{key}"), text);
    mount
        .options
        .extend(secondary.options.into_iter().map(prefixed));
    mount.options.insert(SECONDARY.to_owned(), secondary.uri);
    Ok(())
}

fn normalize_store(mount: &mut MountSpec) -> Result<(), String> {
    let mut options = BTreeMap::new();
    mount.uri = uri(&mount.uri, &mut options)?;
    for (typed, text) in std::mem::take(&mut mount.options) {
        let key = option_key(&typed);
        if key == SYNC {
            mount.sync = text.parse()?;
            continue;
        }
        let known = store_of(&mount.uri).and_then(|store| store.option(&key));
        let text = known.map_or_else(|| text.clone(), |option| option_value(option, &text));
        if options
            .insert(key.clone(), text.clone())
            .is_some_and(|other| other != text)
        {
            return Err(format!(
                "the option {key} of the mount at {} has two values: keep one",
                mount.path
            ));
        }
    }
    if let Some(url) = options.remove(DERIVED_ENDPOINT) {
        options.entry("endpoint".to_owned()).or_insert(url);
    }
    mount.options = options;
    Ok(())
}

/// Holds the endpoint that a URI implies, until it is known whether an option names another way there.
const DERIVED_ENDPOINT: &str = "";

/// `path_style` for `path-style`, `pathStyle` and `PATH_STYLE`.
pub fn option_key(typed: &str) -> String {
    if let Some((first, key)) = typed.rsplit_once('.')
        && first.trim().eq_ignore_ascii_case(SECONDARY)
    {
        return format!("{SECONDARY_PREFIX}{}", option_key(key));
    }
    let letters = |key: &str| key.trim().replace(['_', '-'], "").to_ascii_lowercase();
    let options = STORES.iter().flat_map(|store| store.options.iter());
    let mut keys = options.map(|option| option.key).chain([SYNC]);
    keys.find(|key| letters(key) == letters(typed))
        .unwrap_or(typed)
        .to_owned()
}

/// The usual spelling of a value.
pub fn option_value(option: &StoreOption, text: &str) -> String {
    let is = |word: &&str| word.eq_ignore_ascii_case(text.trim());
    let usual = match option.value {
        ValueType::Boolean if ["true", "yes", "on", "1"].iter().any(is) => Some("true".to_owned()),
        ValueType::Boolean if ["false", "no", "off", "0"].iter().any(is) => {
            Some("false".to_owned())
        }
        ValueType::OneOf(words) => words.iter().copied().find(is).map(str::to_owned),
        ValueType::Events => text.parse().ok().as_ref().map(EventSource::to_string),
        ValueType::Duration => {
            let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
            let other = duration::parse(text).filter(|_| !["ms", "s", "m"].contains(&unit));
            other.map(duration::spell)
        }
        _ => None,
    };
    usual.unwrap_or_else(|| text.to_owned())
}

/// A URI without a final `/*`, which means the directory itself.
pub fn without_wildcard(uri: &str) -> &str {
    let directory = uri.strip_suffix("/**").or_else(|| uri.strip_suffix("/*"));
    directory.unwrap_or(uri)
}

/// The warning for a URI that ends in white space. It is kept, because a directory may have such a name.
pub fn trailing_blank(uri: &str) -> Option<String> {
    let name = uri
        .rsplit('/')
        .next()
        .filter(|_| uri.ends_with(char::is_whitespace))?;
    Some(format!(
        "the URI ends in a blank, so it names {name:?}: remove the blank; if it belongs to the name, end the URI with '/'"
    ))
}

/// A URI in the usual spelling.
pub struct Respelled<'a> {
    pub uri: String,
    /// The storage account of Azure, if the URI has named one, and the domain of its cloud.
    pub account: Option<(&'a str, &'a str)>,
}

/// Gives the URI of a store or an object the usual spelling. Its path stays as it is, and so does a text that is no URI.
pub fn respell(typed: &str) -> Respelled<'_> {
    let plain = |uri| Respelled { uri, account: None };
    // Hadoop writes local files with one slash.
    if let Some(path) = typed.strip_prefix("file:/")
        && !path.starts_with('/')
    {
        return plain(format!("file:///{path}"));
    }
    let Some((scheme, rest)) = typed.split_once("://") else {
        return plain(typed.to_owned());
    };
    let lower = scheme.to_ascii_lowercase();
    let alias = SCHEMES.iter().find(|(other, _)| *other == lower);
    let scheme = alias.map_or(lower.as_str(), |(_, ours)| ours);
    match with_account(rest).filter(|_| scheme == azure::STORE.scheme) {
        Some((container, account, domain, path)) => Respelled {
            uri: format!("{scheme}://{container}{path}"),
            account: Some((account, domain)),
        },
        None => plain(format!("{scheme}://{rest}")),
    }
}

/// Adds the options that the URI implies.
fn uri(typed: &str, options: &mut BTreeMap<String, String>) -> Result<String, String> {
    let Respelled { uri, account } = respell(typed);
    if let Some((account, domain)) = account {
        options.insert(ACCOUNT.to_owned(), account.to_owned());
        if domain != "core.windows.net" {
            options.insert(
                DERIVED_ENDPOINT.to_owned(),
                format!("https://{account}.blob.{domain}"),
            );
        }
    }
    let Some(store) = store_of(&uri).filter(|store| store.authority.is_some()) else {
        return Ok(uri);
    };
    let directory = without_wildcard(&uri);
    if directory.contains('*') && !directory.ends_with('/') {
        return Err(format!(
            "a {} URI cannot select files with '*': name their directory; if that has a '*' in its name, end the URI with '/'",
            store.scheme
        ));
    }
    Ok(directory.to_owned())
}

/// The parts of `CONTAINER@ACCOUNT.dfs.DOMAIN/PATH`, or the same with `blob`.
fn with_account(rest: &str) -> Option<(&str, &str, &str, &str)> {
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    // With a colon, it is a user and a password.
    let (container, host) = authority
        .split_once('@')
        .filter(|_| !authority.contains(':'))?;
    let (account, domain) = host
        .split_once(".dfs.")
        .or_else(|| host.split_once(".blob."))?;
    Some((container, account, domain, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usual(uri: &str, options: &str) -> Result<String, String> {
        let pairs = options
            .split_whitespace()
            .filter_map(|it| it.split_once('='));
        let mut mount = MountSpec {
            path: "/".to_owned(),
            uri: uri.to_owned(),
            options: pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            sync: forebay_types::SyncPolicy::Auto,
            credentials: None,
        };
        normalize(&mut mount)?;
        let options = mount
            .options
            .iter()
            .map(|(key, value)| format!("{key}={value}"));
        Ok([mount.uri]
            .into_iter()
            .chain(options)
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn forms_with_one_meaning_become_the_usual_one() {
        for (uri, options, expected) in [
            ("s3a://b/p", "path-style=True", "s3://b/p path_style=true"),
            (
                "S3://b/Train/*",
                "pathStyle=no write=Through",
                "s3://b/Train path_style=false write=through",
            ),
            (
                "s3n://b/a*b/",
                "SSE=aes256 idle_timeout=2m",
                "s3://b/a*b/ idle_timeout=2m sse=AES256",
            ),
            (
                "gcs://b",
                "request_timeout=1h30m other=X",
                "gs://b other=X request_timeout=5400s",
            ),
            (
                "abfss://c@acc.dfs.core.windows.net/p",
                "",
                "az://c/p account=acc",
            ),
            (
                "wasbs://c@acc.blob.core.chinacloudapi.cn",
                "",
                "az://c account=acc endpoint=https://acc.blob.core.chinacloudapi.cn",
            ),
            ("file:///a/*", "", "file:///a/*"),
            ("file:/a", "", "file:///a"),
        ] {
            assert_eq!(usual(uri, options).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn ambiguous_forms_name_their_cause() {
        for (uri, options, cause) in [
            ("s3://b/train/*.jpg", "", "'*'"),
            (
                "s3://b",
                "path-style=true pathStyle=false",
                "path_style of the mount at / has two values",
            ),
            (
                "abfs://c@one.dfs.core.windows.net",
                "account=two",
                "account",
            ),
        ] {
            assert!(usual(uri, options).unwrap_err().contains(cause), "{uri}");
        }
    }
}
