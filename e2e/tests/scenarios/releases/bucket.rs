//! The bucket of a world as a file of its archive, for data that refers to objects by their ETags.

use crate::world::{BUCKET, World};
use bytes::Bytes;
use forebay_testkit::s3::{Backend as _, Meta, Query};
use std::{collections::BTreeMap, fs};

/// The name of that file.
pub(super) const OBJECTS: &str = "objects.json";

/// The key and content of each object, by its ETag.
type Objects = BTreeMap<String, (String, Vec<u8>)>;

fn list(world: &World) -> Vec<(String, Meta)> {
    let query = Query {
        limit: 1 << 20,
        ..Query::default()
    };
    world.store.list(BUCKET, &query).unwrap().objects
}

/// The keys below `prefix`, without it and without the markers of directories.
pub(super) fn names(world: &World, prefix: &str) -> Vec<String> {
    list(world)
        .into_iter()
        .filter(|(key, _)| !key.ends_with('/'))
        .filter_map(|(key, _)| key.strip_prefix(prefix).map(str::to_owned))
        .collect()
}

pub(super) fn record(world: &World) {
    let mut objects = Objects::new();
    for (key, meta) in list(world) {
        let content = world.stored(&key).unwrap();
        objects.insert(meta.etag, (key, content));
    }
    let text = serde_json::to_vec(&objects).unwrap();
    fs::write(world.dir.path().join(OBJECTS), text).unwrap();
}

/// Fills the empty bucket of an unpacked world.
pub(super) fn restore(world: &World) {
    let text = fs::read(world.dir.path().join(OBJECTS)).unwrap();
    for (etag, (key, content)) in serde_json::from_slice::<Objects>(&text).unwrap() {
        let content = Bytes::from(content);
        let put = || world.store.put(BUCKET, &key, content.clone().into());
        // An ETag is the number of its upload, so repeated uploads reach the recorded one.
        let is_restored = (0..1_000).any(|_| put().unwrap().etag == etag);
        assert!(is_restored, "{key} does not get the ETag {etag}");
    }
}
