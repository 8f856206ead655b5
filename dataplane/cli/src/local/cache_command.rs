//! `forebay cache`: lists and removes the caches of `forebay local`.

use super::{
    background::{LOG, PREVIOUS_LOG},
    caches::{Cache, NEXT_RECORD, RECORD},
    open_data_dir,
    overlap::real_path,
    sockets::RUN,
};
use crate::{
    args::CacheCommand, cluster::shown, default_dir, failure::Failure, output, tier_arg::disk_usage,
};
use forebay_master::{Master, PrivateFile};
use forebay_worker::tier_layout;
use std::{io, os::unix::ffi::OsStrExt as _, path::Path};

pub(crate) fn run(command: &CacheCommand) -> Result<(), Failure> {
    match command {
        CacheCommand::List { json: true } => Cache::all().iter().for_each(print_json),
        CacheCommand::List { json: false } => print_table(&Cache::all()),
        CacheCommand::Rm { path } => remove(&find(path)?)?,
    }
    Ok(())
}

fn text(path: &Path) -> String {
    shown(path.as_os_str().as_bytes())
}

/// The bytes of metadata and cached files on disk.
fn size(cache: &Cache) -> u64 {
    let tiers = cache.tiers().into_iter();
    let outside = tiers.filter(|dir| !dir.starts_with(&cache.data_dir));
    let outside = outside.map(|dir| {
        tier_layout::folders(&dir)
            .map(|it| disk_usage(&it))
            .sum::<u64>()
    });
    disk_usage(&cache.data_dir) + outside.sum::<u64>()
}

fn sources(cache: &Cache) -> &[String] {
    cache.record.as_ref().map_or(&[], |record| &record.sources)
}

fn print_json(cache: &Cache) {
    let only_copies = cache.only_copies().ok();
    let line = serde_json::json!({
        "data_dir": text(&cache.data_dir),
        "mount_point": cache.mount_point().map(text),
        "sources": sources(cache),
        "in_use": cache.is_in_use(),
        "bytes": size(cache),
        "dirty_files": only_copies.map(|it| it.dirty),
        "scratch_files": only_copies.map(|it| it.scratch),
    });
    println!("{line}");
}

fn print_table(caches: &[Cache]) {
    if caches.is_empty() {
        println!("no caches");
        return;
    }
    let header = [
        "MOUNT POINT",
        "SOURCE",
        "STATE",
        "SIZE",
        "DIRTY",
        "DIRECTORY",
    ];
    let mut table = output::table(&header, &[3, 4]);
    for cache in caches {
        let dirty = cache.only_copies().map(|it| it.dirty.to_string());
        table.add_row([
            cache.mount_point().map_or_else(|| "-".to_owned(), text),
            match sources(cache) {
                [] => "-".to_owned(),
                sources => shown(sources.join(" ").as_bytes()),
            },
            if cache.is_in_use() {
                "in use"
            } else {
                "unused"
            }
            .to_owned(),
            output::size(size(cache)),
            dirty.unwrap_or_else(|_| "?".to_owned()),
            text(&cache.data_dir),
        ]);
    }
    output::print(&table);
}

/// The cache with this data directory or mount point.
fn find(path: &Path) -> Result<Cache, Failure> {
    let real = real_path(path);
    let mut found = Cache::all();
    found.retain(|cache| cache.mount_point() == Some(&real));
    if found.len() > 1 {
        return Err(Failure::usage(format!(
            "{} has {} caches: name the directory of one, from 'forebay cache list'",
            text(path),
            found.len()
        )));
    }
    let by_default = || Cache::at(&default_dir::of(&std::path::absolute(path).ok()?).ok()?);
    let found = found.pop().or_else(|| Cache::at(path)).or_else(by_default);
    found.ok_or_else(|| {
        Failure::usage(format!(
            "{} is neither a cache nor the mount point of one: see 'forebay cache list'",
            text(path)
        ))
    })
}

fn remove(cache: &Cache) -> Result<(), Failure> {
    let name = text(&cache.data_dir);
    let refuse = |why: String| Failure::run(format!("cannot remove the cache {name}: {why}"));
    if cache.is_in_use() {
        return Err(refuse(match cache.mount_point() {
            Some(dir) => format!("it is in use: run 'forebay umount {}' first", text(dir)),
            None => "it is in use: stop its process first".to_owned(),
        }));
    }
    let data_dir = open_data_dir(&cache.data_dir)?;
    // The record cannot change any more.
    let cache = &Cache::at(&cache.data_dir).ok_or_else(|| refuse("it is gone".to_owned()))?;
    let mut others = Cache::all();
    others.retain(|other| other.data_dir != cache.data_dir);
    let shared: Vec<_> = others.iter().flat_map(Cache::tiers).collect();
    let mut tiers = Vec::new();
    for dir in cache
        .tiers()
        .into_iter()
        .filter(|dir| !shared.contains(dir))
    {
        let lock = tier_layout::lock(&dir).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => refuse(format!("a worker uses {}: stop it", text(&dir))),
            _ => refuse(format!("{}: {error}", text(&dir))),
        })?;
        tiers.push((dir, lock));
    }
    let only_copies = cache.only_copies().map_err(refuse)?;
    if only_copies.dirty > 0 {
        return Err(refuse(format!(
            "the under store lacks {} of its files: mount it again to upload them, and see 'forebay fs problems'",
            only_copies.dirty
        )));
    }
    if only_copies.scratch > 0 {
        return Err(refuse(
            "it has scratch files, which exist nowhere else: mount it again, and delete them"
                .to_owned(),
        ));
    }
    match Master::find_private(&cache.data_dir.join("master"))? {
        None => {}
        Some(PrivateFile::At(path)) => {
            return Err(refuse(format!(
                "only it records that {} is private, and the next mount would let others read that: mount it again to delete such files or run 'chmod go+r' on them, or delete the directory yourself",
                shown(&path)
            )));
        }
        Some(PrivateFile::Possible) => {
            return Err(refuse(
                "it was not stopped in order, and may have the only record of which files are private: mount and unmount it once".to_owned(),
            ));
        }
    }
    let freed = output::size(size(cache));
    let failed = |error: io::Error| refuse(error.to_string());
    for (dir, lock) in tiers {
        tier_layout::remove(&dir, lock).map_err(failed)?;
    }
    let names = [
        "worker",
        "master",
        RUN,
        "s3.env",
        LOG,
        PREVIOUS_LOG,
        NEXT_RECORD,
        RECORD,
    ];
    data_dir.remove(&names).map_err(failed)?;
    println!("removed {name} ({freed})");
    Ok(())
}
