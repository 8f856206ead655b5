//! Whether two paths of the tree lead to the same objects, as far as the mounts tell. Pure.

use forebay_types::{MountSpec, Side, policy::is_within};
use std::sync::Arc;

/// A copy between such paths would overwrite files that it has yet to read.
pub(super) fn overlap(mounts: &[Arc<MountSpec>], source: &[u8], target: &[u8]) -> bool {
    let [from, to] = [source, target].map(|path| addresses(mounts, path));
    from.iter().any(|from| {
        to.iter()
            .any(|to| is_within(from, to) || is_within(to, from))
    })
}

/// The path itself, and what it is called in each store of its mount.
fn addresses(mounts: &[Arc<MountSpec>], path: &[u8]) -> Vec<Vec<u8>> {
    let around = mounts
        .iter()
        .filter(|mount| is_within(path, mount.path.as_bytes()));
    let mount = around
        .max_by_key(|mount| mount.path.len())
        .filter(|mount| !mount.is_scratch());
    let in_stores = Side::BOTH.into_iter().filter_map(|side| {
        let options = side.select(&mount?.options);
        let service =
            ["endpoint", "account"].map(|key| options.get(key).map(|it| it.trim_end_matches('/')));
        let store = format!("{service:?}{}", mount?.uri_of(side)?.trim_end_matches('/'));
        Some(
            [
                store.as_bytes(),
                &path[mount?.path.trim_end_matches('/').len()..],
            ]
            .concat(),
        )
    });
    in_stores.chain([path.to_vec()]).collect()
}
