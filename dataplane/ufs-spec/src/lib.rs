//! The declaration of each under store: the scheme of its URIs, its options, credentials and
//! capabilities.
//!
//! The rules and descriptions of the Kubernetes API, the help of the command line, error messages
//! and `docs/reference/options.md` are derived from it. This crate does no I/O; the crate
//! `forebay-ufs` opens the stores. `docs/internals/contributing.md` lists the steps to add one.

mod events;
mod option;
mod store;

pub mod advice;
pub mod azure;
pub mod claim;
pub mod gcs;
pub mod hdfs;
pub mod hub;
pub mod local;
pub mod s3;
pub mod spelling;

pub use events::EventSource;
pub use forebay_types::mount_option::{DefaultValue, StoreOption, ValueType};
pub use option::{ANONYMOUS, NETWORKS, SYNC_TIMEOUT};
pub use store::{
    Authority, CA_CERTIFICATE, Capabilities, CredentialKey, Federation, Need, StoreSpec,
};

use forebay_types::{Credentials, Level, MountSpec, Side};

/// Every under store, in the order of the documentation.
pub static STORES: &[&StoreSpec] = &[
    &s3::STORE,
    &gcs::STORE,
    &azure::STORE,
    &hdfs::STORE,
    &local::STORE,
    &claim::STORE,
    &hub::STORE,
];

/// The under store that serves `uri`.
pub fn store_of(uri: &str) -> Option<&'static StoreSpec> {
    let (scheme, _) = uri.split_once("://")?;
    STORES.iter().copied().find(|store| store.scheme == scheme)
}

/// Whether the store at `uri` is a file system, which has directories, modes and owners.
pub fn is_file_system(uri: &str) -> bool {
    let schemes = [hdfs::STORE.scheme, local::STORE.scheme, claim::STORE.scheme];
    store_of(uri).is_some_and(|store| schemes.contains(&store.scheme))
}

/// Whether a store of a mount is a file system.
pub fn has_file_system(mount: &MountSpec) -> bool {
    is_file_system(&mount.uri) || mount.secondary().is_some_and(is_file_system)
}

/// The declaration of an option of a mount, which may be one of its secondary store.
pub fn option_of(mount: &MountSpec, key: &str) -> Option<&'static StoreOption> {
    let (side, key) = Side::of(key);
    store_of(mount.uri_of(side)?)?.option(key)
}

/// The options of a mount that decide to which service credentials are sent.
pub fn service_options(mount: &MountSpec) -> impl Iterator<Item = (&String, &String)> {
    let options = mount.options.iter();
    options.filter(|(key, _)| option_of(mount, key).is_some_and(|option| option.selects_service))
}

/// The option of a mount that needs the highest feature level, if one needs more than `level`.
pub fn option_above(mount: &MountSpec, level: Level) -> Option<&'static StoreOption> {
    let options = mount.options.keys().filter_map(|key| option_of(mount, key));
    options
        .filter(|option| option.level > level)
        .max_by_key(|option| option.level)
}

/// The credentials among `all` that the under store at `uri` uses.
pub fn credentials_for(uri: &str, all: &Credentials) -> Credentials {
    let keys = store_of(uri).map_or(&[][..], |store| store.credentials);
    all.only(keys.iter().map(|key| key.name))
}

/// Names the alternatives in a sentence: `a, b or c`.
pub fn one_of<'a>(alternatives: impl IntoIterator<Item = &'a str>) -> String {
    let alternatives: Vec<_> = alternatives.into_iter().collect();
    match alternatives.as_slice() {
        [] => String::new(),
        [only] => (*only).to_owned(),
        [others @ .., last] => format!("{} or {last}", others.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn schemes_are_unique_and_uris_name_their_store() {
        for store in STORES {
            assert_eq!(store_of(store.uri).unwrap().name, store.name);
            let (uri, _) = store.example.split_once(' ').unwrap_or((store.example, ""));
            assert_eq!(store_of(uri).unwrap().name, store.name);
        }
        assert!(store_of("bucket").is_none() && store_of("ftp://host").is_none());
    }

    /// A Dataset has one rule per type of value, for the options of all stores.
    #[test]
    fn options_of_the_same_name_take_the_same_values() {
        let mut types = BTreeMap::new();
        for option in STORES.iter().flat_map(|store| store.options.iter()) {
            let known = types.entry(option.key).or_insert(option.value);
            assert_eq!(*known, option.value, "{}", option.key);
        }
    }

    #[test]
    fn what_the_store_does_not_know_is_left_out() {
        let named = ["AWS_ACCESS_KEY_ID", "AZURE_STORAGE_ACCOUNT_KEY", "password"];
        let named = named.map(|name| (name.to_owned(), "x".to_owned()));
        let credentials = Credentials::new(named.into());
        let known = |uri| format!("{:?}", credentials_for(uri, &credentials));
        assert_eq!(known("s3://b/p"), r#"{"AWS_ACCESS_KEY_ID"}"#);
        assert_eq!(known("az://c"), r#"{"AZURE_STORAGE_ACCOUNT_KEY"}"#);
        assert_eq!(
            (known("gs://b"), known("file:///d")),
            ("{}".into(), "{}".into())
        );
    }

    #[test]
    fn alternatives_read_as_a_sentence() {
        assert_eq!(one_of(["a"]), "a");
        assert_eq!(one_of(["a", "b", "c"]), "a, b or c");
    }
}
