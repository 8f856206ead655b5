//! What to use instead of a mistyped option, or of an option of s3fs, Mountpoint, rclone, gcsfuse or goofys.

use crate::{StoreSpec, spelling::SYNC};

/// What replaces the options of other tools, whose names are in lower case and without `-` and `_`.
const OF_OTHER_TOOLS: [(&[&str], &str); 15] = [
    (
        &["url", "endpointurl", "s3endpoint", "customendpoint", "host"],
        "use --option endpoint=URL",
    ),
    (&["s3region", "awsregion"], "use --option region=REGION"),
    (
        &["usepathrequeststyle", "forcepathstyle", "s3forcepathstyle"],
        "use --option path_style=true",
    ),
    (
        &["nosignrequest", "publicbucket", "anonymousaccess", "anon"],
        "use --option anonymous=true",
    ),
    (
        &["ro", "readonly"],
        "leave it out, because mounts are read-only by default",
    ),
    (
        &[
            "rw",
            "writable",
            "readwrite",
            "allowdelete",
            "allowoverwrite",
            "vfscachemode",
            "writeback",
        ],
        "use --option write=through or --option write=back",
    ),
    (&["allowother", "allowroot"], "use --allow-other"),
    (
        &["cache", "cachedir", "usecache", "cachelocation"],
        "use --data-dir DIR, or --tier SSD=DIR:SIZE",
    ),
    (
        &["cachesize", "maxcachesize", "vfscachemaxsize"],
        "use --tier SSD=DIR:SIZE",
    ),
    (
        &[
            "metadatattl",
            "dircachetime",
            "statcachettl",
            "statcacheexpire",
        ],
        "use --option sync=TIME",
    ),
    (
        &["prefix", "onlydir", "bucket"],
        "name it in the URI, as in s3://BUCKET/PREFIX",
    ),
    (
        &["umask", "fileperms", "dirperms"],
        "use --option file_mode=MODE and --option dir_mode=MODE",
    ),
    (
        &[
            "accesskey",
            "accesskeyid",
            "secretkey",
            "secretaccesskey",
            "awsaccesskeyid",
            "awssecretaccesskey",
            "passwdfile",
            "keyfile",
        ],
        "credentials come from the environment, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        &["debug", "verbose", "v", "loglevel", "dbglevel"],
        "set FOREBAY_LOG=debug",
    ),
    (
        &["foreground", "f", "daemon", "background", "d"],
        "'forebay local' stays in the foreground, and 'forebay mount' goes to the background",
    ),
];

/// What to do instead of using `name`, a flag or an option of another tool.
pub fn instead_of(name: &str) -> Option<&'static str> {
    let letters = name.replace(['_', '-'], "").to_ascii_lowercase();
    let mut known = OF_OTHER_TOOLS.iter();
    let (_, advice) = known.find(|(names, _)| names.contains(&letters.as_str()))?;
    Some(advice)
}

/// The option of `store` that `typed` is most likely a misspelling of.
pub fn nearest_option(store: &StoreSpec, typed: &str) -> Option<&'static str> {
    let typed = typed.to_ascii_lowercase();
    let keys = store.options.iter().map(|option| option.key).chain([SYNC]);
    let distances = keys.map(|key| (strsim::damerau_levenshtein(key, &typed), key));
    let (distance, key) = distances.min()?;
    (distance <= key.len().div_ceil(4)).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3;

    #[test]
    fn only_near_options_are_suggested() {
        for (typed, expected) in [
            ("regoin", Some("region")),
            ("endpiont", Some("endpoint")),
            ("snyc", Some("sync")),
            ("account", None),
        ] {
            assert_eq!(nearest_option(&s3::STORE, typed), expected, "{typed}");
        }
    }
}
