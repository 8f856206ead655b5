//! Marks that say which primary store a secondary one belongs to (`docs/internals/writing.md`).
//!
//! A mark is an empty directory below [`MARKS`], which every kind of store can hold, and tools for files skip.

use super::Runner;
use crate::{
    error::{Error, Result},
    reserved::MARKS,
};
use forebay_types::{Code, MountId, Side};
use forebay_ufs::{Depth, Leftovers, UnderStore, generation, on_disk, writer_of};
use futures::TryStreamExt as _;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::{sync::OwnedMutexGuard, time::Instant};
use xxhash_rust::xxh3::xxh3_64;

/// In the primary store, with its random id, …
const STORE: &str = "store-";
/// … and with the hash of the URI of a secondary store that it has marked.
const USES: &str = "uses-";
/// In the secondary store, with the id of the primary one, …
const SECONDARY_OF: &str = "secondary-of-";
/// … and likewise once neither was found inside the other.
const APART_FROM: &str = "apart-from-";
/// Most marks of a store.
const MAX_MARKS: usize = 10_000;
/// How long removals and renames rely on marks that were read.
const TRUSTED: Duration = Duration::from_mins(1);

/// What is known of the two stores of a mount.
#[derive(Default)]
pub(super) struct Pair {
    proven: Option<Instant>,
    /// By activity, when this cluster has last taken its turn.
    pub(super) entered_ms: [Option<i64>; 2],
}

pub(super) async fn list(store: &dyn UnderStore) -> Result<Vec<String>> {
    let mut pages = store.list(MARKS.as_bytes(), Depth::Directory);
    let mut marks = Vec::new();
    while let Some(page) = pages.try_next().await? {
        let keys = page
            .prefixes
            .iter()
            .chain(page.objects.iter().map(|it| &it.key));
        marks.extend(keys.filter_map(|key| {
            Some(
                str::from_utf8(key)
                    .ok()?
                    .strip_prefix(MARKS)?
                    .strip_suffix('/')?
                    .to_owned(),
            )
        }));
        if marks.len() > MAX_MARKS {
            return Err(refusal(format!(
                "{MARKS} has more than {MAX_MARKS} entries: remove those that are no marks"
            )));
        }
    }
    Ok(marks)
}

pub(super) async fn add(store: &dyn UnderStore, mark: &str) -> Result<()> {
    let added = writer_of(store)?
        .create_directory(format!("{MARKS}{mark}/").as_bytes())
        .await;
    added.map_err(|error| {
        Error::from(error).context("moves and deletions in a mount with two stores need a mark")
    })
}

pub(super) async fn remove(store: &dyn UnderStore, mark: &str) {
    if let Ok(writer) = writer_of(store)
        && let Err(error) = writer
            .remove_directory(format!("{MARKS}{mark}/").as_bytes(), Leftovers::Delete)
            .await
    {
        tracing::debug!(%error, "an obsolete mark stays");
    }
}

/// What follows the kind in the marks that are of it.
fn of<'a>(kind: &'a str, marks: &'a [String]) -> impl Iterator<Item = &'a str> {
    marks.iter().filter_map(move |mark| mark.strip_prefix(kind))
}

fn refusal(text: String) -> Error {
    Error::new(Code::PermissionDenied, text)
}

/// The id under which the secondary store, at `uri`, belongs to the primary one. `None`: it belongs to none.
fn owner(primary: &[String], secondary: &[String], uri: &str) -> Result<Option<String>> {
    let is_own = |id: &str| of(STORE, primary).any(|own| own == id);
    if of(STORE, secondary).any(is_own) {
        return Err(refusal(format!(
            "{uri} and the primary store are one place under two addresses, or copies with the same {MARKS}: choose another secondary store"
        )));
    }
    if let Some(id) = of(SECONDARY_OF, secondary).find(|id| !is_own(id)) {
        return Err(refusal(format!(
            "{uri} belongs to another primary store: mount the share of this one, give each its own secondary store, or remove {MARKS}{SECONDARY_OF}{id}/ there if that one is gone"
        )));
    }
    let id = of(SECONDARY_OF, secondary).next();
    let used = uses(uri);
    if id.is_none() && primary.contains(&used) {
        return Err(refusal(format!(
            "{uri} has lost its mark: mount its disk or share, or remove {MARKS}{used}/ from the primary store to accept a new one"
        )));
    }
    Ok(id.map(str::to_owned))
}

fn uses(uri: &str) -> String {
    format!(
        "{USES}{:016x}",
        xxh3_64(uri.trim_end_matches('/').as_bytes())
    )
}

impl Runner {
    pub(super) async fn pair(&self, mount: MountId) -> Result<OwnedMutexGuard<Pair>> {
        let Ok(pair) = self
            .pairs
            .get_or_insert_with(&(mount, generation(&*self.spec(mount)?)), || {
                Ok::<_, Infallible>(Arc::default())
            });
        Ok(pair.lock_owned().await)
    }

    /// Fails unless objects of the secondary store may be deleted.
    pub(super) async fn require_own_secondary(&self, mount: MountId) -> Result<()> {
        let mut pair = self.pair(mount).await?;
        if pair.proven.is_none_or(|at| at.elapsed() > TRUSTED) {
            self.claim(mount).await?;
            pair.proven = Some(Instant::now());
        }
        Ok(())
    }

    /// Fails unless a policy may delete objects of the secondary store. Before its first run, both stores are listed to
    /// see that neither contains the other.
    pub(in crate::change) async fn require_movable(&self, mount: MountId) -> Result<()> {
        let pair = self.pair(mount).await?;
        let apart = format!("{APART_FROM}{}", self.claim(mount).await?);
        drop(pair);
        let primary = &self.mounts.side(mount, Side::Primary)?;
        let secondary = &self.mounts.side(mount, Side::Secondary)?;
        if !list(&**secondary).await?.contains(&apart) {
            self.require_apart((primary, b""), (secondary, b""), Depth::Recursive)
                .await?;
            self.require_apart((secondary, b""), (primary, b""), Depth::Recursive)
                .await?;
            add(&**secondary, &apart).await?;
        }
        Ok(())
    }

    /// Fails if a directory that was marked lacks its mark, so that what else it lacks means nothing.
    pub(in crate::change) async fn require_secondary_mounted(&self, mount: MountId) -> Result<()> {
        let spec = self.spec(mount)?;
        let secondary = &*self.mounts.side(mount, Side::Secondary)?;
        if let Some(uri) = spec.secondary().filter(|_| spec.is_secondary_writable())
            && on_disk::file_system_at(secondary, b"").await?.is_some()
            && list(secondary).await?.is_empty()
        {
            // It may just be getting its mark.
            let primary = list(&*self.mounts.side(mount, Side::Primary)?).await?;
            if list(secondary).await?.is_empty() {
                owner(&primary, &[], uri)?;
            }
        }
        Ok(())
    }

    /// Marks a secondary store that belongs to nobody. Returns the id of the primary one.
    async fn claim(&self, mount: MountId) -> Result<String> {
        let spec = self.spec(mount)?;
        let Some(uri) = spec.secondary().filter(|_| spec.is_secondary_writable()) else {
            return Err(Error::new(
                Code::ReadOnly,
                "the secondary store has this name, and is read-only",
            ));
        };
        let primary = &*self.mounts.side(mount, Side::Primary)?;
        let secondary = &*self.mounts.side(mount, Side::Secondary)?;
        let own = list(primary).await?;
        let theirs = list(secondary).await?;
        // Another cluster may have marked both in between.
        let known = match owner(&own, &theirs, uri) {
            Err(_) => owner(&list(primary).await?, &theirs, uri)?,
            known => known?,
        };
        let id = if let Some(id) = known {
            id
        } else {
            let id = of(STORE, &own)
                .next()
                .map_or_else(|| format!("{:032x}", self.journal.unique()), str::to_owned);
            let mark = format!("{SECONDARY_OF}{id}");
            add(primary, &format!("{STORE}{id}")).await?;
            add(secondary, &mark).await?;
            // Of two that claim it at once, at least one sees the other.
            let theirs = list(secondary).await?;
            if let Err(error) = owner(&list(primary).await?, &theirs, uri) {
                remove(secondary, &mark).await;
                return Err(error);
            }
            id
        };
        if !own.contains(&uses(uri)) {
            add(primary, &uses(uri)).await?;
        }
        Ok(id)
    }

    /// Frees a secondary store that has no file of its own any more.
    pub(in crate::change) async fn disown(&self, mount: MountId) -> Result<()> {
        let spec = self.spec(mount)?;
        let mut pair = self.pair(mount).await?;
        let primary = &*self.mounts.side(mount, Side::Primary)?;
        let secondary = &*self.mounts.side(mount, Side::Secondary)?;
        pair.proven = None;
        if let Some(uri) = spec.secondary().filter(|_| spec.is_secondary_writable())
            && let Ok(Some(id)) = owner(&list(primary).await?, &list(secondary).await?, uri)
        {
            remove(primary, &uses(uri)).await;
            for kind in [APART_FROM, SECONDARY_OF] {
                remove(secondary, &format!("{kind}{id}")).await;
            }
        }
        Ok(())
    }
}
