//! Counts the files of claims, which count against their own namespaces and not against that of their mount.
//!
//! The metadata has running totals only for whole mounts. So the leader walks a mount with claims whenever that has changed, and records
//! the figures in the journal, where every master can apply the limits by them.

use crate::jobs::context::JobContext;
use forebay_meta::{Command, Meta, Share, Usage};
use forebay_namespace::{
    error::{Error, Result, blocking},
    ports::Journal as _,
};
use forebay_types::{
    Ino, Level, MountId, MountSpec, Name,
    claims::{Claim, Claims, owner_of, path_of},
};
use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

const LEAST_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a round is this multiple of its duration.
const PAUSE_FACTOR: u32 = 20;

type Shares = BTreeMap<String, Share>;

/// The shares of a mount, with what they follow from.
struct Counted {
    of: (Arc<MountSpec>, Usage),
    shares: Shares,
}

/// The claims of a mount, each with its path. Only an operator makes claims.
pub(crate) fn claims_in(meta: &Meta, spec: &MountSpec) -> Vec<(Claim, String)> {
    let claims = meta.policy().map_or_default(|_| Claims::of(&spec.quotas()));
    claims
        .iter()
        .map(|claim| (claim.clone(), path_of(&spec.path, claim)))
        .collect()
}

/// Never ends.
pub(crate) async fn keep_counting(context: JobContext) {
    let mut counted = BTreeMap::new();
    let mut pause = LEAST_PAUSE;
    loop {
        sleep(pause).await;
        let began = Instant::now();
        if let Err(error) = recount(&context, &mut counted).await {
            tracing::debug!(%error, "cannot count the files of claims");
        }
        pause = LEAST_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
    }
}

async fn recount(context: &JobContext, counted: &mut BTreeMap<MountId, Counted>) -> Result<()> {
    let meta = context.namespace.meta();
    let Some(policy) = meta.policy().filter(|_| meta.level() >= Level::OUTBOX) else {
        return Ok(());
    };
    let mut before = std::mem::take(counted);
    for (id, mount) in meta.mounts() {
        let of = (mount.spec.clone(), usage_of(meta, id));
        let shares = match before.remove(&id) {
            Some(known) if known.of == of => known.shares,
            _ if claims_in(meta, &mount.spec).is_empty() => Shares::new(),
            _ => {
                let meta = meta.clone();
                blocking(move || count(&meta, id, &mount.spec)).await??
            }
        };
        counted.insert(id, Counted { of, shares });
    }
    let wanted: BTreeMap<_, _> = counted.values().flat_map(|it| &it.shares).collect();
    let changed = wanted
        .iter()
        .filter(|(path, share)| policy.shares.get(**path) != Some(share));
    let changed = changed.map(|(path, share)| ((*path).clone(), Some((*share).clone())));
    let gone = policy
        .shares
        .keys()
        .filter(|path| !wanted.contains_key(path));
    let changes: Vec<_> = changed
        .chain(gone.map(|path| (path.clone(), None)))
        .collect();
    if !changes.is_empty() {
        context
            .proposer
            .propose(Command::CountShares(changes))
            .await?;
    }
    Ok(())
}

/// Without the time of the last listing, which is no reason to count again.
fn usage_of(meta: &Meta, mount: MountId) -> Usage {
    Usage {
        last_sync_ns: 0,
        ..meta.usage(mount).unwrap_or_default()
    }
}

fn count(meta: &Meta, mount: MountId, spec: &MountSpec) -> Result<Shares> {
    let before = usage_of(meta, mount);
    let mut shares = Shares::new();
    for (_, path) in claims_in(meta, spec) {
        let sum = directory_at(meta, &path)?
            .map(|dir| meta.sum_below(dir, |_| ControlFlow::Continue(())));
        let usage = Usage {
            last_sync_ns: 0,
            ..sum.transpose()?.flatten().unwrap_or_default()
        };
        let tenant = owner_of(&path).0.to_owned();
        shares.insert(path, Share { tenant, usage });
    }
    // What a claim has gained or lost meanwhile must not count against the owner of the mount.
    let totals = [before, usage_of(meta, mount)].into_iter();
    let mut usage = totals
        .min_by_key(|it| it.files + it.directories)
        .unwrap_or_default();
    for share in shares.values() {
        usage -= share.usage;
    }
    let tenant = spec.tenant().to_owned();
    shares.insert(spec.path.clone(), Share { tenant, usage });
    Ok(shares)
}

/// `None`: the masters do not know it yet.
fn directory_at(meta: &Meta, path: &str) -> Result<Option<Ino>> {
    let mut dir = Ino::ROOT;
    for name in path.split('/').filter(|name| !name.is_empty()) {
        let name = Name::new(name.as_bytes().to_vec()).map_err(Error::from)?;
        let Some(found) = meta.lookup(dir, &name)? else {
            return Ok(None);
        };
        dir = found.ino;
    }
    Ok(Some(dir))
}
