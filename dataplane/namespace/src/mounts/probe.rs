//! Refuses a mount whose store cannot be used, or cannot do what its options need.

use forebay_types::{
    Code, MountSpec, MovePolicy, Side,
    mount_option::{LOCKS, LOCKS_CLUSTER},
};
use forebay_ufs::{UnderStore, events::Feed};
use forebay_ufs_spec::EventSource;

/// `checks_locks`: also refuses `locks=cluster` where it would not protect a file. Only the store can stop a late
/// upload of a node that has lost its lock.
pub(super) async fn probe(
    spec: &MountSpec,
    store: &dyn UnderStore,
    checks_locks: bool,
) -> forebay_ufs::Result<()> {
    MovePolicy::check_filters(spec)
        .map_err(|why| forebay_ufs::Error::new(Code::InvalidArgument, why))?;
    if spec.has_snapshots() && spec.has_cluster_locks() {
        let text = "readers=snapshot cannot be used with locks=cluster, because a lock must show the latest version: remove one of them";
        return Err(forebay_ufs::Error::new(Code::InvalidArgument, text));
    }
    store.probe().await?;
    if checks_locks
        && MovePolicy::of(spec).is_ok_and(|policy| policy.is_some_and(|it| it.to == Side::Primary))
        && let Some(writer) = store.writer()
        && !writer.enforces_conditions().await?
    {
        let text = "the store does not enforce conditional uploads, so move_to=primary could overwrite what programs write: use 'forebay fs cp' while nobody writes";
        return Err(forebay_ufs::Error::new(Code::Unsupported, text));
    }
    if checks_locks {
        check_feed(spec, store).await?;
    }
    if !checks_locks
        || spec
            .options
            .get(LOCKS)
            .is_none_or(|scope| scope != LOCKS_CLUSTER)
    {
        return Ok(());
    }
    let text = match store.writer().filter(|_| spec.is_writable()) {
        Some(writer) if writer.enforces_conditions().await? => return Ok(()),
        Some(_) => {
            "locks=cluster needs conditional uploads, which the store does not enforce: use locks=local"
        }
        None => "locks=cluster needs write=through or write=back",
    };
    Err(forebay_ufs::Error::new(Code::Unsupported, text))
}

/// Refuses a mount that would write a feed to a store that cannot hold one.
async fn check_feed(spec: &MountSpec, store: &dyn UnderStore) -> forebay_ufs::Result<()> {
    if spec.is_writable() && matches!(EventSource::of(spec), Some(EventSource::Feed(_))) {
        Feed::check(
            store
                .side(Side::Primary)
                .map_or(store, |primary| &**primary),
        )
        .await?;
    }
    Ok(())
}
