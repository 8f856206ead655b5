//! Refuses a mount whose store cannot be used, or cannot do what its options need.

use forebay_types::{Code, MountSpec, MovePolicy, Side};
use forebay_ufs::{UnderStore, events::Feed};
use forebay_ufs_spec::EventSource;

/// `checks_writes`: also tries what the options need of the store's writer.
pub(super) async fn probe(
    spec: &MountSpec,
    store: &dyn UnderStore,
    checks_writes: bool,
) -> forebay_ufs::Result<()> {
    MovePolicy::check_filters(spec)
        .map_err(|why| forebay_ufs::Error::new(Code::InvalidArgument, why))?;
    store.probe().await?;
    if checks_writes
        && MovePolicy::of(spec).is_ok_and(|policy| policy.is_some_and(|it| it.to == Side::Primary))
        && let Some(writer) = store.writer()
        && !writer.enforces_conditions().await?
    {
        let text = "the store does not enforce conditional uploads, so move_to=primary could overwrite what programs write: use 'forebay fs cp' while nobody writes";
        return Err(forebay_ufs::Error::new(Code::Unsupported, text));
    }
    if checks_writes {
        check_feed(spec, store).await?;
    }
    Ok(())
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
