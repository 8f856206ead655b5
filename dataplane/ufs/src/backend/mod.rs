//! One folder per under store.

use crate::descriptor::Descriptor;

mod azure;
mod gcs;
mod hdfs;
pub(crate) mod hub;
pub(crate) mod local;
mod s3;

/// Every under store of `forebay_ufs_spec::STORES`.
pub(crate) static BACKENDS: &[&Descriptor] = &[
    &s3::DESCRIPTOR,
    &gcs::DESCRIPTOR,
    &azure::DESCRIPTOR,
    &hdfs::DESCRIPTOR,
    &local::DESCRIPTOR,
    &local::CLAIM_DESCRIPTOR,
    &hub::DESCRIPTOR,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{location::Location, options::Options};
    use forebay_ufs_spec::STORES;
    use std::collections::BTreeMap;

    /// Also proves that each store declares the options that it reads.
    #[test]
    fn every_declared_store_opens() {
        for store in STORES {
            let backend = BACKENDS.iter().find(|b| b.spec.scheme == store.scheme);
            let backend = backend.unwrap_or_else(|| panic!("{} is not in BACKENDS", store.name));
            let location = Location::parse(store.uri).unwrap();
            let anonymous = store.option("anonymous").map(|_| "anonymous=true");
            let example = store.example.split(" --option ").skip(1);
            let mut given = BTreeMap::new();
            for option in anonymous.into_iter().chain(example) {
                let (key, value) = option.split_once('=').unwrap();
                given.insert(key.to_owned(), value.to_owned());
            }
            let options = Options::parse(store, &given).unwrap();
            let opened = (backend.open)(&location, &options, None);
            assert!(opened.is_ok(), "{}: {:?}", store.name, opened.err());
        }
        assert_eq!(BACKENDS.len(), STORES.len());
    }
}
