//! Why a file is cached where it is, and what to do about it.

use super::browse::cached;
use crate::{
    jobs::location::homes,
    leader::term::LeaderTerm,
    workers::{roster::Roster, usage::WorkerUsage},
};
use forebay_namespace::{
    error::{Error, Result},
    paths::segments,
    tree::unknown,
};
use forebay_proto::v1::{Explanation, explanation::Place};
use forebay_types::{
    ByteSize, Code, FileKind, Ino, Medium, caching::CacheSettings, policy::is_within,
};
use std::{cmp::Reverse, time::Instant};

const PLACES: usize = 32;
/// Requests of a listing from which freezing is recommended.
const DEAR_LISTING: usize = 10;

pub(crate) async fn explain(term: &LeaderTerm, path: &[u8]) -> Result<Explanation> {
    let found = term.namespace.resolve(path).await?;
    let meta = term.namespace.meta();
    if found.attr.kind == FileKind::Directory {
        return explain_directory(term, found.attr.ino).await;
    }
    let file = term.namespace.file(found.attr.ino, true)?;
    let name = segments(path)?.pop();
    let strict = if term.namespace.has_named_marker(found.parent, name.iter())? {
        "yes: the option markers names it".to_owned()
    } else {
        term.namespace.sync().explain_strictness(found.parent)?
    };
    let spec = meta
        .mount(file.mount)
        .ok_or_else(|| Error::new(Code::NotFound, "its mount was removed"))?
        .spec;
    let settings = CacheSettings::of(&spec).unwrap_or_default();
    let mut sharing = meta.mounts();
    sharing.retain(|(_, row)| is_within(row.spec.path.as_bytes(), settings.root.as_bytes()));
    let homes = homes(&term.fleet, &file);
    let mut held = cached(term, vec![file.id]).await;
    let mut places = Vec::new();
    let mut names = Roster::read(term.workers(), meta, Instant::now())?.names();
    for worker in term.workers().usage_by_worker(
        |(mount, claim)| claim.is_none() && sharing.iter().any(|(id, _)| id == mount),
        Instant::now(),
    ) {
        let answer = held
            .remove(&worker.info.id)
            .map(|mut files| files.pop().unwrap_or_default());
        let obstacle = match &answer {
            None => Some("the worker does not answer; check its log".to_owned()),
            Some(held) if held.cached_bytes >= file.size() => None,
            Some(_) => obstacle(&worker, &settings, meta.policy().is_some()),
        };
        let held = answer.unwrap_or_default();
        let is_home = homes.contains(&worker.info.id);
        if is_home || held.cached_bytes > 0 || obstacle.is_some() {
            places.push(Place {
                worker: names.remove(&worker.info.id).unwrap_or_default(),
                is_home,
                medium: held.medium,
                cached_bytes: held.cached_bytes,
                is_pinned: held.pinned,
                obstacle: obstacle.unwrap_or_default(),
            });
        }
    }
    places.sort_by_key(|place| Reverse((place.is_home, place.cached_bytes)));
    let advice = if spec.is_scratch() {
        "It is a scratch file, which only the worker that wrote it has; copy it to a store to keep it safe.".to_owned()
    } else if term.namespace.sync().stale_since_ns(file.mount).is_some() {
        "Its store is unreachable, so only cached parts can be read; check the endpoint and the network.".to_owned()
    } else if settings.treatment(file.place(), file.size()).is_admitted {
        advice(file.size(), &places)
    } else {
        "Its rule keeps it out of the cache, so each reader fetches it; remove admit=false to cache it.".to_owned()
    };
    places.truncate(PLACES);
    Ok(Explanation {
        uri: spec.uri.clone(),
        compared_ns: meta
            .dir_state(found.parent)?
            .and_then(|dir| dir.synced_ns)
            .unwrap_or(0),
        rule: settings
            .rule(file.place(), file.size())
            .map_or_default(ToString::to_string),
        places,
        advice,
        size: file.size(),
        strict,
        is_directory: false,
    })
}

async fn explain_directory(term: &LeaderTerm, dir: Ino) -> Result<Explanation> {
    let namespace = &term.namespace;
    // Its names show what it is.
    if namespace.is_quickly_listed(dir).await? {
        namespace.open_dir(dir).await?;
    }
    let state = namespace
        .meta()
        .dir_state(dir)?
        .ok_or_else(|| unknown(dir))?;
    let mount = state.mount.and_then(|mount| namespace.meta().mount(mount));
    Ok(Explanation {
        uri: mount.map_or_default(|mount| mount.spec.uri.clone()),
        compared_ns: state.synced_ns.unwrap_or(0),
        advice: directory_advice(namespace.sync().requests_of_listing(dir).await?),
        strict: namespace.sync().explain_strictness(dir)?,
        is_directory: true,
        ..Explanation::default()
    })
}

/// `requests`: those that each listing of the directory, or a walk over it, sends to the store at least.
fn directory_advice(requests: usize) -> String {
    if requests < DEAR_LISTING {
        return "It is a directory: name a file to see where it is cached.".to_owned();
    }
    format!(
        "Each program that lists all of it waits for {requests} or more requests to the store; if its files do not change, freeze the mount."
    )
}

/// What keeps a worker from caching more of a mount, with the remedy.
fn obstacle(worker: &WorkerUsage, settings: &CacheSettings, has_operator: bool) -> Option<String> {
    // Eviction keeps the usage a little below its limit.
    let is_near = |used: u64, limit: u64| used >= limit / 5 * 4;
    let setting = |name| {
        if has_operator {
            format!("spec.cache.{name}")
        } else {
            format!("cache_{name}")
        }
    };
    let allowed = worker.tiers.iter().filter(|tier| {
        tier.medium
            .parse::<Medium>()
            .is_ok_and(|it| settings.media.contains(it))
    });
    let (usable, faulty): (Vec<_>, Vec<_>) = allowed.partition(|tier| tier.fault.is_empty());
    Some(if usable.is_empty() && faulty.is_empty() {
        format!(
            "it has no tier of the allowed media; change {}",
            setting("media")
        )
    } else if usable.is_empty() {
        "its tiers are out of service; check their disks".to_owned()
    } else if let Some(quota) = settings
        .quota
        .filter(|quota| is_near(worker.cached_bytes, *quota))
    {
        format!(
            "the Dataset is at its quota of {}; raise {}",
            ByteSize(quota),
            setting("quota")
        )
    } else if worker.at_cache_limit {
        "the namespace is at its limit of cached bytes; ask the owner of the CacheCluster to raise it".to_owned()
    } else if usable.iter().all(|tier| is_near(tier.used, tier.quota)) {
        "its cache is full; pin the file, raise its priority, or enlarge the tiers".to_owned()
    } else {
        return None;
    })
}

fn advice(size: u64, places: &[Place]) -> String {
    let cached = places
        .iter()
        .map(|place| place.cached_bytes)
        .fold(0, u64::saturating_add);
    let hindered = places
        .iter()
        .find(|place| place.is_home && !place.obstacle.is_empty());
    match hindered {
        _ if size == 0 => "It is empty, and needs no cache.".to_owned(),
        _ if places.is_empty() => {
            "No worker is running, so it cannot be read; start one.".to_owned()
        }
        _ if places.iter().any(|place| place.cached_bytes >= size) => {
            "Nothing to do: it is cached, and is read fastest on a node that has all of it."
                .to_owned()
        }
        Some(place) => format!(
            "It may not stay cached on {}: {}.",
            place.worker, place.obstacle
        ),
        None if cached == 0 => {
            "Its next reader waits for the store; load it ahead to avoid that.".to_owned()
        }
        None => "No worker has all of it; load it if its readers need more than the cached parts."
            .to_owned(),
    }
}
