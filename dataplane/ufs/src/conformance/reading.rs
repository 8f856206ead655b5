//! The checks of reads.

use super::{
    Keys, Origin,
    listing::listed,
    verdict::{fails, require, same},
};
use crate::{
    error::Result,
    under_store::{Depth, Object, UnderStore},
};
use bytes::Bytes;
use forebay_types::Code;
use futures::{TryStreamExt as _, future::try_join_all};
use std::ops::Range;

pub(super) async fn read(
    store: &dyn UnderStore,
    object: &Object,
    range: Range<u64>,
) -> Result<Bytes> {
    let body = store.read(&object.key, range, &object.fingerprint).await?;
    same(
        &body.fingerprint,
        &object.fingerprint,
        "a read gives the requested version",
    )?;
    let pieces: Vec<Bytes> = body.bytes.try_collect().await?;
    Ok(pieces.concat().into())
}

pub(super) async fn read_all(store: &dyn UnderStore, object: &Object) -> Result<Bytes> {
    match object.fingerprint.size {
        0 => Ok(Bytes::new()),
        size => read(store, object, 0..size).await,
    }
}

pub(super) async fn stat(store: &dyn UnderStore, origin: &Origin<'_>, keys: Keys) -> Result<()> {
    origin.put("stat/x", Bytes::from_static(b"12345")).await?;
    same(
        &store.stat(b"stat/x").await?.fingerprint.size,
        &5,
        "an object has its size",
    )?;
    let mut none = vec!["stat", "stat/xx", "stat/x/below"];
    if keys >= Keys::Text {
        none.extend(["stat/", "stat/x/", "stat//x", "stat/./x"]);
    }
    for none in none {
        fails(
            store.stat(none.as_bytes()).await,
            Code::NotFound,
            &format!("'{none}' is not found"),
        )?;
    }
    Ok(())
}

/// Bytes whose place shows.
pub(super) fn pattern(length: usize, seed: u32) -> Bytes {
    let words = (0..length as u32).map(|i| (i ^ seed).wrapping_mul(0x9e37_79b9) >> 24);
    words.map(|word| word as u8).collect()
}

pub(super) async fn ranges(store: &dyn UnderStore, origin: &Origin<'_>) -> Result<()> {
    let content = pattern(3_000_001, 1);
    origin.put("reading/x", content.clone()).await?;
    let object = store.stat(b"reading/x").await?;
    let size = content.len() as u64;
    for range in [
        0..1,
        0..size,
        size - 1..size,
        1_048_575..1_048_577,
        5..2_500_000,
    ] {
        let want = content.slice(range.start as usize..range.end as usize);
        require(
            read(store, &object, range.clone()).await? == want,
            &format!("the range {range:?} has its bytes"),
        )?;
    }
    for bad in [0..0, 5..5, size..size + 1, 0..size + 1] {
        fails(
            read(store, &object, bad.clone()).await,
            Code::InvalidArgument,
            &format!("the range {bad:?} is refused"),
        )?;
    }
    let all = (0..8).map(|i| read(store, &object, i * 300_000..(i + 1) * 300_000));
    require(
        try_join_all(all).await?.concat() == content[..2_400_000],
        "parallel ranges make up the object",
    )
}

pub(super) async fn stale(store: &dyn UnderStore, origin: &Origin<'_>) -> Result<()> {
    origin.put("stale/x", pattern(100_000, 2)).await?;
    let before = store.stat(b"stale/x").await?;
    let new = pattern(100_000, 3);
    origin.put("stale/x", new.clone()).await?;
    let after = store.stat(b"stale/x").await?;
    require(
        before.fingerprint != after.fingerprint,
        "an overwrite changes the version",
    )?;
    let old = store.read(b"stale/x", 10..20, &before.fingerprint).await;
    fails(old, Code::Stale, "a read of a replaced version is refused")?;
    require(
        read_all(store, &after).await? == new,
        "a read gives the new content",
    )?;
    origin.put("stale/x", pattern(50_000, 4)).await?;
    let beyond = store
        .read(b"stale/x", 90_000..100_000, &after.fingerprint)
        .await;
    fails(beyond, Code::Stale, "a range beyond the new end is refused")?;
    match store.read(b"stale/gone", 0..1, &after.fingerprint).await {
        // A 404 that does not name the key may come from a gateway, and is no proof: fake-gcs-server answers so.
        Err(error) if error.code == Code::Unavailable => Ok(()),
        gone => fails(gone, Code::Stale, "a read of a deleted object is refused"),
    }
}

/// After [`ranges`].
pub(super) async fn counters(store: &dyn UnderStore) -> Result<()> {
    let before = store.requests();
    let object = store.stat(b"reading/x").await?;
    read(store, &object, 0..1000).await?;
    listed(store, "reading/", Depth::Directory).await?;
    let after = store.requests();
    let counted = [
        after.stat - before.stat,
        after.read - before.read,
        after.list - before.list,
    ];
    same(&counted, &[1; 3], "each request is counted")?;
    require(after.bytes >= before.bytes + 1000, "bytes are counted")
}
