//! Finds out where a file is cached.

use crate::workers::fleet::{Client, Fleet};
use forebay_client::placement::EXTENT_SIZE;
use forebay_namespace::{
    error::Result,
    tree::{Namespace, Resolved},
};
use forebay_proto::v1::{self, location_response::Replica};
use forebay_types::{FileRef, WorkerId};
use std::collections::BTreeSet;

/// The workers that cache some of the file at `start`, and its home workers.
pub(crate) async fn location(
    namespace: &Namespace,
    fleet: &Fleet,
    start: &Resolved,
) -> Result<v1::LocationResponse> {
    let file = namespace.file(start.attr.ino, true)?;
    let homes = homes(fleet, &file);
    let call = async |mut client: Client, request| client.stat(request).await;
    let answers = fleet.ask_all("stat", &[file.id], call).await?;
    let mut replicas = Vec::new();
    for (worker, answer) in answers {
        let mut found = answer.files.into_iter().next().unwrap_or_default();
        let home = homes.contains(&worker.id);
        if home && file.scratch_content().is_some() {
            found.cached_bytes = file.size();
        }
        if found.cached_bytes > 0 || found.pinned || home {
            replicas.push(Replica {
                worker: worker.id.0,
                address: worker.address.to_string(),
                medium: found.medium,
                cached_bytes: found.cached_bytes,
                home,
                pinned: found.pinned,
            });
        }
    }
    Ok(v1::LocationResponse {
        file: Some(file.into()),
        replicas,
    })
}

/// The first home of every extent in each set of homes, or the worker that holds a scratch file.
pub(crate) fn homes(fleet: &Fleet, file: &FileRef) -> BTreeSet<WorkerId> {
    if let Some(content) = file.scratch_content() {
        return [content.worker].into();
    }
    let topology = fleet.topology();
    let mut homes = BTreeSet::new();
    for set in topology.home_sets() {
        for extent in 0..file.size().div_ceil(EXTENT_SIZE).max(1) {
            let first = set.first_homes(file.id, extent * EXTENT_SIZE, 1);
            homes.extend(first.into_iter().map(|at| topology.workers[at].id));
        }
    }
    homes
}
