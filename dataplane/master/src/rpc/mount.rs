//! Changes a mount on request, unless files would be lost.

use crate::leader::term::LeaderTerm;
use forebay_namespace::{
    error::Result,
    jobs::dirty::{await_stored, require_clean},
};
use forebay_proto::v1::mount_request::Before;
use forebay_service::audit::Entry;
use forebay_types::{MountId, MountSpec};

pub(super) async fn mount(
    term: &LeaderTerm,
    who: String,
    spec: MountSpec,
    before: &Before,
) -> Result<MountId> {
    let path = spec.path.clone();
    let mut gains_store = false;
    if let Some((id, old)) = term.mounts.at(&path) {
        if !old.spec.same_store(&spec) {
            // Or a new leader would not know which workers still have the old settings.
            term.settled().await;
        }
        let is_replaced = old.spec.uri != spec.uri || term.mounts.changes_service(&spec);
        if old.spec.is_writable() && (is_replaced || !spec.is_writable()) {
            require_clean(&term.stores, &path).await?;
        }
        if old.spec.secondary() != spec.secondary() {
            gains_store = spec.secondary().is_some();
            if old.spec.uri == spec.uri && old.spec.secondary().is_some() && !old.configured {
                await_stored(&term.stores, &path).await?;
                term.moves.require_moved(id, &old.spec).await?;
            }
        }
    }
    let entry = Entry::new(who, "mount", &path);
    let mounted = term
        .mounts
        .mount(&*term.context.proposer, &*term.upgrade, spec, before)
        .await;
    // Not the message: it may name the URI, and that a secret.
    entry.close(&mounted.as_ref().map_err(|error| error.code));
    // Workers learn of it with their next heartbeat.
    term.publish();
    term.moves.sweep();
    if gains_store && mounted.is_ok() {
        term.shutdown.spawn(term.moves.clone().show_both(path));
    }
    mounted
}
