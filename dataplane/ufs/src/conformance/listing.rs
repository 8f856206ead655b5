//! The checks of listings.

use super::{
    Keys, Origin,
    reading::read_all,
    verdict::{fails, require, same},
};
use crate::{
    error::Result,
    under_store::{Depth, KeyRange, ListPage, Object, PageQuery, UnderStore},
};
use bytes::Bytes;
use forebay_types::{Code, escape::MARK};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};

async fn pages(store: &dyn UnderStore, prefix: &str, depth: Depth) -> Result<Vec<ListPage>> {
    store.list(prefix.as_bytes(), depth).try_collect().await
}

/// Objects and prefixes of a listing, sorted. Fails if something is listed twice.
pub(super) async fn listed(
    store: &dyn UnderStore,
    prefix: &str,
    depth: Depth,
) -> Result<(Vec<Object>, Vec<Bytes>)> {
    let pages = pages(store, prefix, depth).await?;
    let mut objects: Vec<_> = pages.iter().flat_map(|p| p.objects.clone()).collect();
    let mut prefixes: Vec<_> = pages.iter().flat_map(|p| p.prefixes.clone()).collect();
    objects.sort_by(|a, b| a.key.cmp(&b.key));
    prefixes.sort();
    require(
        objects.is_sorted_by(|a, b| a.key < b.key),
        "an object is listed once",
    )?;
    require(
        prefixes.is_sorted_by(|a, b| a < b),
        "a prefix is listed once",
    )?;
    Ok((objects, prefixes))
}

pub(super) async fn empty(store: &dyn UnderStore) -> Result<()> {
    store.probe().await?;
    for depth in [Depth::Directory, Depth::Recursive] {
        for prefix in ["", "none/"] {
            same(
                &listed(store, prefix, depth).await?,
                &(vec![], vec![]),
                "nothing is listed",
            )?;
        }
    }
    fails(
        store.stat(b"none").await,
        Code::NotFound,
        "a missing key is not found",
    )
}

pub(super) async fn names(store: &dyn UnderStore, origin: &Origin<'_>, keys: Keys) -> Result<()> {
    let mut content = vec![
        "top",
        "dir/a",
        "dir/b",
        "dir/sub/c",
        "dir/sub/deep/d",
        "dir0",
        "dir.txt",
        "dir-x/y",
        "späce and %25+&=?#/ü",
        "empty",
        // HDFS sorts them first.
        "Übersicht.txt",
        "dir/日本",
        "~/'\"<>",
    ];
    if keys >= Keys::Text {
        content.extend([
            "top/beside",
            "dir/line\nbreak",
            "dir/",
            "dir//x",
            "//lead",
            "dots/./a",
            "dots/../b",
            "dots/..",
            "end/",
            "dir/sub//",
        ]);
    }
    if keys == Keys::Any {
        content.push("control/\u{1}\u{7f}");
    }
    for key in &content {
        let bytes = if *key == "empty" {
            Bytes::new()
        } else {
            Bytes::from(format!("of {key}"))
        };
        origin.put(key, bytes).await?;
    }
    content.sort_unstable();
    let (mut objects, prefixes) = listed(store, "", Depth::Recursive).await?;
    // A hierarchical namespace also lists the directories that it has made for the keys.
    let is_implied = |key: &str| {
        key.ends_with('/')
            && !content.contains(&key)
            && content.iter().any(|it| it.starts_with(key))
    };
    objects.retain(|it| !is_implied(&String::from_utf8_lossy(&it.key)));
    let paths: Vec<_> = objects
        .iter()
        .map(|o| String::from_utf8_lossy(&o.key))
        .collect();
    let mut got: Vec<_> = paths.iter().map(|path| path.replace(MARK, "")).collect();
    got.sort_unstable();
    same(&got, &content, "a recursive listing shows every key")?;
    require(prefixes.is_empty(), "a recursive listing has no prefixes")?;
    let mut listings = vec!["", "dir/", "dir/sub/"];
    if keys >= Keys::Text {
        let lead = paths.iter().find(|path| path.ends_with("/lead"));
        listings.extend(lead.and_then(|path| path.split_inclusive('/').next()));
        listings.extend(["dots/", "end/", "top/"]);
    }
    for prefix in listings {
        // What a naive listing of the same keys would show.
        let mut below = BTreeMap::new();
        for rest in paths.iter().filter_map(|key| key.strip_prefix(prefix)) {
            match rest.find('/') {
                Some(slash) => below.insert(format!("{prefix}{}", &rest[..=slash]), true),
                None => below.insert(format!("{prefix}{rest}"), false),
            };
        }
        let (objects, prefixes) = listed(store, prefix, Depth::Directory).await?;
        let names = |of: bool| {
            let names = below.iter().filter(move |(_, prefix)| **prefix == of);
            names
                .map(|(name, _)| Bytes::copy_from_slice(name.as_bytes()))
                .collect::<Vec<_>>()
        };
        let keys: Vec<_> = objects.iter().map(|o| o.key.clone()).collect();
        same(
            &keys,
            &names(false),
            &format!("'{prefix}' lists its objects"),
        )?;
        same(
            &prefixes,
            &names(true),
            &format!("'{prefix}' lists its directories"),
        )?;
        for prefix in prefixes {
            require(
                store.has_directory(&prefix).await?,
                &format!("{prefix:?} is a directory"),
            )?;
        }
    }
    for none in ["none/", "empty/", "di/", "dir/a/"] {
        require(
            !store.has_directory(none.as_bytes()).await?,
            &format!("'{none}' is no directory"),
        )?;
    }
    // Each key that is listed can be asked for and read, and is the same then.
    for (object, path) in objects.iter().zip(&paths) {
        if path.contains(&format!("{MARK}..")) {
            let refused = store.stat(&object.key).await;
            fails(refused, Code::PermissionDenied, "'..' leads nowhere")?;
            continue;
        }
        let key = path.replace(MARK, "");
        let found = store.stat(&object.key).await?;
        same(
            &(&found.key, &found.fingerprint),
            &(&object.key, &object.fingerprint),
            &format!("{key:?} is listed as it is"),
        )?;
        require(found.mtime_ns > 0, "an object has a time")?;
        if key != "empty" {
            same(
                &read_all(store, &found).await?,
                &format!("of {key}"),
                "an object has its own content",
            )?;
        }
    }
    Ok(())
}

pub(super) async fn large_directory(
    store: &dyn UnderStore,
    origin: &Origin<'_>,
    files: usize,
) -> Result<()> {
    let puts = (0..files).map(async |i| origin.put(&format!("large/{i:05}"), Bytes::new()).await);
    stream::iter(puts)
        .buffer_unordered(32)
        .try_collect::<()>()
        .await?;
    origin.put("large/sub/x", Bytes::new()).await?;
    let (objects, prefixes) = listed(store, "large/", Depth::Directory).await?;
    same(
        &(objects.len(), prefixes.len()),
        &(files, 1),
        "a large directory is listed completely",
    )?;
    let (objects, _) = listed(store, "large/", Depth::Recursive).await?;
    same(
        &objects.iter().filter(|it| !it.key.ends_with(b"/")).count(),
        &(files + 1),
        "a large tree is listed completely",
    )?;
    ranges(store).await?;
    single_pages(store).await
}

/// A page that starts in the middle has all objects of the directories that it shows and covers, if the store offers one.
async fn ranges(store: &dyn UnderStore) -> Result<()> {
    let (all, _) = listed(store, "", Depth::Recursive).await?;
    for after in ["", "dir", "dir/sub", "large/03000", "späce", "~~"] {
        let range = store
            .page(&PageQuery::recursive(Bytes::new(), after.into()))
            .await;
        let Some(range) = range? else {
            continue;
        };
        let directories = range.objects.iter().flat_map(|Object { key, .. }| {
            let ends = (0..=key.len()).filter(|end| *end == 0 || key[end - 1] == b'/');
            ends.map(|end| key.slice(..end))
        });
        let covered: BTreeSet<_> = directories.filter(|prefix| range.covers(prefix)).collect();
        for prefix in covered {
            let [page, store] = [&range.objects, &all].map(|objects| {
                let below = objects.iter().filter(|o| o.key.starts_with(&prefix));
                below.collect::<Vec<_>>()
            });
            same(
                &page,
                &store,
                &format!("the page after '{after}' has all of {prefix:?}"),
            )?;
        }
    }
    Ok(())
}

/// A page of a directory has exactly the names in its range, also with a prefix that ends within a name.
async fn single_pages(store: &dyn UnderStore) -> Result<()> {
    let (mut all, _) = listed(store, "", Depth::Recursive).await?;
    all.sort_by(|a, b| a.key.cmp(&b.key));
    for (prefix, after) in [
        ("dir/", ""),
        ("large/", ""),
        ("large/03", "large/03990"),
        ("none/", ""),
    ] {
        let mut query = PageQuery {
            prefix: prefix.into(),
            depth: Depth::Directory,
            after: after.into(),
            limit: 100,
        };
        let Some(page) = store.page(&query).await? else {
            continue;
        };
        query.limit = u32::MAX;
        let keys = |range: &KeyRange| {
            let objects = range.objects.iter().map(|object| object.key.clone());
            let keys = objects.chain(range.prefixes.clone());
            keys.filter(|key| key != prefix && page.contains(key))
                .collect::<BTreeSet<_>>()
        };
        let expected = KeyRange::of_sorted(&query, all.clone());
        same(
            &keys(&page),
            &keys(&expected),
            &format!("a page of '{prefix}' starts after '{after}'"),
        )?;
    }
    Ok(())
}

pub(super) async fn pieces_are_bounded(store: &dyn UnderStore) -> Result<()> {
    let pages = pages(store, "large/", Depth::Directory).await?;
    let most = pages
        .iter()
        .map(|p| p.objects.len() + p.prefixes.len())
        .max();
    require(
        most <= Some(2000),
        &format!("pages are bounded, not of {most:?} entries"),
    )
}
