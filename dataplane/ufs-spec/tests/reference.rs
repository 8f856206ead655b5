//! `docs/reference/options.md` is written from the declarations.

use forebay_ufs_spec::{DefaultValue, STORES, StoreOption, StoreSpec, ValueType};
use std::{cmp::Reverse, collections::BTreeMap, env, fmt::Write as _, fs};

const PAGE: &str = "../../docs/reference/options.md";

/// The fields of a Dataset that stand for options. `mounts[]` is short for an entry of `spec.mounts`.
const FIELDS: [(&str, &str); 22] = [
    ("cache_max_replicas", "spec.cache.replicas.max"),
    ("cache_media", "spec.cache.media"),
    ("cache_min_replicas", "spec.cache.replicas.min"),
    ("cache_quota", "spec.cache.quota"),
    ("cache_rules", "spec.cache.rules"),
    ("copies", "spec.write.copies"),
    ("events", "mounts[].events"),
    ("frozen", "mounts[].frozen"),
    ("isolated", "spec.isolated"),
    ("live", "spec.write.live"),
    ("locks", "spec.write.locks"),
    ("markers", "mounts[].markers"),
    ("move_bandwidth", "mounts[].move.bandwidth"),
    (
        "move_delete_source_after",
        "mounts[].move.deleteSourceAfter",
    ),
    ("move_include", "mounts[].move.include"),
    ("move_older_than", "mounts[].move.olderThan"),
    ("move_to", "mounts[].move.to"),
    ("quota", "spec.write.quota"),
    ("readers", "spec.write.readers"),
    ("secondary", "mounts[].secondary"),
    ("strict", "mounts[].strict"),
    ("write", "spec.write.mode"),
];
/// Options that Forebay sets by itself for a Dataset.
const AUTOMATIC: [&str; 4] = ["cache_root", "claim_path", "commit", "networks"];

const HEAD: &str = "\
# Options of under stores

<!-- Generated from dataplane/ufs-spec: make t CRATE=ufs-spec UPDATE_DOCS=1 writes it again. -->

Set options with `--option [PATH:]KEY=VALUE`, or with `options` of a mount in a configuration file.
A Dataset spells them in camelCase, such as `pathStyle`, and takes numbers and `true` or `false`
with or without quotes. For some options, it has a field of its own instead, which the description
names.

Mounts of every under store have the option `sync`: when cached metadata is compared with the store.
Its values are `auto`, `never`, `always` and intervals such as `500ms`, `5min` or `1h30m`. The
default is `auto`: one minute, and up to an hour in large directories that do not change. In a
configuration file, `sync` is a key of the mount, beside `options`.

On the command line and in files, these mean the same as the spellings on this page:

- keys in any case, with `-`, `_` or neither; words in any case; `yes`, `on`, `no` and `off`;
- `s3a://`, `s3n://`, `gcs://`, `azure://`, and `abfss://CONTAINER@ACCOUNT.dfs.core.windows.net`,
  likewise `abfs://`, `wasb://` and `wasbs://`; `file:/PATH`;
- a URI that ends in `/*`. Any other `*` is refused, unless the URI ends in `/`.

`--option` also applies to the mounts of `--config`, and overrides their options.

After an upgrade, a new option may need a [feature level](../operate/upgrade.md#feature-levels).

Credentials are environment variables, or keys of the Secret of a Dataset. Each store has its own
options, and the shared ones at the end of this page.
";

#[test]
fn the_page_describes_every_store_and_option() {
    let mut page = HEAD.to_owned();
    for store in STORES {
        page.push_str(&section(store));
    }
    page.push_str(&shared_sections());
    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(PAGE, &page).unwrap();
    }
    assert!(
        fs::read_to_string(PAGE).unwrap_or_default() == page,
        "docs/reference/options.md is not up to date: run make t CRATE=ufs-spec UPDATE_DOCS=1"
    );
}

/// How a Dataset sets an option, if not in `options`.
fn in_datasets(option: &StoreOption) -> String {
    match FIELDS.iter().find(|(key, _)| *key == option.key) {
        _ if option.datasets => String::new(),
        Some((_, field)) => format!(" (in a Dataset: `{field}`)"),
        None if AUTOMATIC.contains(&option.key) => " (in a Dataset: set automatically)".to_owned(),
        None => " (not available in Datasets)".to_owned(),
    }
}

fn section(store: &StoreSpec) -> String {
    let mut text = format!(
        "\n## {}\n\n    forebay local ~/data {}\n",
        store.name, store.example
    );
    if !store.credentials.is_empty() {
        let keys = store.describe_credentials();
        let _ = writeln!(text, "\nCredentials: {keys}.");
    }
    if !store.capabilities.datasets {
        text += "\nNot available in Datasets.\n";
    }
    if store.authority.is_some() && !store.capabilities.any_key {
        text += "\nObjects whose keys have an empty, `.` or `..` segment are not supported.\n";
    }
    let own = store.options.iter();
    let own: Vec<_> = own
        .filter(|option| stores_with(option).len() == 1)
        .collect();
    text + &table(&own)
}

/// The schemes of the stores that have this option, with the same meaning and default.
fn stores_with(option: &StoreOption) -> Vec<&'static str> {
    let is_same =
        |other: &StoreOption| (other.help, other.default) == (option.help, option.default);
    let stores = STORES.iter();
    let stores = stores.filter(|store| store.option(option.key).is_some_and(is_same));
    stores.map(|store| store.scheme).collect()
}

/// A section for each set of stores that share options, the largest first.
fn shared_sections() -> String {
    let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for option in STORES.iter().flat_map(|store| store.options.iter()) {
        let schemes = stores_with(option);
        if schemes.len() > 1 {
            let group = groups.entry((Reverse(schemes.len()), schemes));
            group.or_default().insert(option.key, option);
        }
    }
    let mut text = String::new();
    for ((_, schemes), options) in groups {
        let options: Vec<_> = options.into_values().collect();
        let _ = write!(
            text,
            "\n## Shared by `{}://`\n{}",
            schemes.join("://`, `"),
            table(&options)
        );
    }
    text
}

fn table(options: &[&StoreOption]) -> String {
    if options.is_empty() {
        return String::new();
    }
    let mut text = "\n| Option | Description | Values | Default |\n|---|---|---|---|\n".to_owned();
    for option in options {
        let in_datasets = in_datasets(option);
        let default = match option.default {
            DefaultValue::Value(value) => format!("`{value}`"),
            DefaultValue::Described(text) => text.to_owned(),
        };
        let key = option.key;
        let help = option.help;
        let values = values(option.value);
        let _ = writeln!(
            text,
            "| `{key}` | {help}{in_datasets} | {values} | {default} |"
        );
    }
    text
}

fn values(of: ValueType) -> String {
    match of {
        ValueType::Text | ValueType::Resource => "text".to_owned(),
        ValueType::Form(form) => form.to_owned(),
        ValueType::Url => "URL".to_owned(),
        ValueType::Path => "path".to_owned(),
        ValueType::Boolean => "`true`, `false`".to_owned(),
        ValueType::Number(least, most) => format!("{least} to {most}"),
        ValueType::Events => "a [source of events](../guides/events.md)".to_owned(),
        ValueType::Quotas => "`SIZE`, `DIRECTORY=SIZE`, or several with commas".to_owned(),
        ValueType::Mode => "octal digits such as `0755`".to_owned(),
        ValueType::Duration => "time such as `500ms`, `10s`, `2m`".to_owned(),
        ValueType::OneOf(words) => {
            let words = words.iter().map(|word| format!("`{word}`"));
            words.collect::<Vec<_>>().join(", ")
        }
    }
}
