//! `forebay report`.

use crate::{
    args::ReportArgs,
    cluster::{Target, shown},
    failure::Failure,
    output,
};
use forebay_proto::v1::{
    BackgroundRename, EventStatus, Mount, MountUsage, ReportResponse, WorkerCounters,
};
use forebay_rpc::Dialer;
use forebay_types::{Code, mount_option::COMMIT};

pub(crate) async fn run(dialer: &Dialer, args: ReportArgs) -> Result<(), Failure> {
    let target = Target::find(dialer, args.cluster.master.as_ref(), &args.path)?;
    let report = match target.master.report().await {
        Err(error) if error.code == Code::NotLeader => return Err(Failure::run(no_leader())),
        report => report?,
    };
    if args.cluster.json {
        println!("{}", json(&report));
    } else {
        print(&report);
    }
    Ok(())
}

/// What to say if masters answer, but none leads.
pub(crate) fn no_leader() -> String {
    let problem = forebay_health::no_leader();
    format!("{}: {}", problem.reason, problem.message())
}

/// Counters of all workers.
fn sum(report: &ReportResponse) -> WorkerCounters {
    let mut sum = WorkerCounters::default();
    let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(more);
    for c in report.workers.iter().filter_map(|w| w.counters.as_ref()) {
        add(&mut sum.bytes_from_cache, c.bytes_from_cache);
        add(&mut sum.bytes_from_peers, c.bytes_from_peers);
        add(&mut sum.bytes_across_zones, c.bytes_across_zones);
        add(&mut sum.bytes_from_ufs, c.bytes_from_ufs);
        add(&mut sum.bytes_read, c.bytes_read);
        add(&mut sum.bytes_missed, c.bytes_missed);
        add(&mut sum.opens_whole, c.opens_whole);
        add(&mut sum.opens_partial, c.opens_partial);
        add(&mut sum.opens_absent, c.opens_absent);
        add(&mut sum.bytes_opened_whole, c.bytes_opened_whole);
        add(&mut sum.ufs_requests, c.ufs_requests);
        add(&mut sum.evicted_pages, c.evicted_pages);
        add(&mut sum.corrupt_pages, c.corrupt_pages);
        add(&mut sum.uncached_reads, c.uncached_reads);
        add(&mut sum.pages_from_cache, c.pages_from_cache);
    }
    sum
}

/// Opens of files that were completely cached, and all opens.
fn hits(c: &WorkerCounters) -> (u64, u64) {
    let opens = [c.opens_whole, c.opens_partial, c.opens_absent];
    let opens = opens.into_iter().fold(0, u64::saturating_add);
    (c.opens_whole, opens)
}

fn print(report: &ReportResponse) {
    println!("cluster     {}", report.cluster);
    let problems = forebay_health::problems(report);
    if problems.is_empty() {
        println!("health      ok");
    }
    for problem in problems {
        println!("health      {}: {problem}", problem.reason);
    }
    println!("inodes      {}", report.inodes);
    println!("journal     index {}", report.journal_index);
    let changed = report
        .usage
        .iter()
        .filter_map(|it| Some(it.frozen.as_ref()?.changed));
    if let keys @ 1.. = changed.fold(report.problems, u64::saturating_sub) {
        println!(
            "problems    {keys} keys cannot be represented as files: see 'forebay fs problems'"
        );
    }
    println!();
    let mut tiers = output::table(
        &[
            "WORKER",
            "TIER",
            "DIRECTORY",
            "USED",
            "QUOTA",
            "USED %",
            "FILES",
            "STATUS",
        ],
        &[3, 4, 5, 6],
    );
    for worker in &report.workers {
        for tier in &worker.tiers {
            let status = match () {
                () if worker.is_dead => "down",
                () if !tier.fault.is_empty() => "failed",
                () if !tier.bound.is_empty() => "full",
                () => "ok",
            };
            tiers.add_row([
                &shown(worker.name.as_bytes()),
                &tier.medium,
                &tier.dir,
                &output::size(tier.used),
                &output::size(tier.quota),
                &output::percent(tier.used, tier.quota),
                &tier.files.to_string(),
                status,
            ]);
        }
    }
    output::print(&tiers);
    println!();
    if !report.mounts.is_empty() {
        print_mounts(report);
        println!();
    }
    let c = sum(report);
    let (whole, opens) = hits(&c);
    println!(
        "hit ratio   {} of the bytes read, {} of {opens} opens",
        output::percent(c.bytes_read.saturating_sub(c.bytes_missed), c.bytes_read),
        output::percent(whole, opens)
    );
    println!(
        "read        {} (each open of a completely cached file counts with its size)",
        output::size(c.bytes_read)
    );
    println!(
        "from cache  {} (in files that were not yet completely cached; includes read-ahead)",
        output::size(c.bytes_from_cache)
    );
    println!("from peers  {}", output::size(c.bytes_from_peers));
    if c.bytes_across_zones > 0 {
        println!(
            "cross-zone  {}, which clouds charge for: see 'placement' of the CacheCluster",
            output::size(c.bytes_across_zones)
        );
    }
    println!(
        "from store  {} in {} requests",
        output::size(c.bytes_from_ufs),
        c.ufs_requests
    );
    println!("evicted     {} pages", c.evicted_pages);
    if c.corrupt_pages > 0 || c.uncached_reads > 0 {
        println!(
            "errors      {} corrupt pages, {} reads that bypassed the cache",
            c.corrupt_pages, c.uncached_reads
        );
    }
}

/// `CACHED` counts each byte once, `COPIES` every copy on a worker.
fn print_mounts(report: &ReportResponse) {
    let mut mounts = output::table(
        &[
            "MOUNT",
            "FILES",
            "SIZE",
            "UNLISTED",
            "CACHED",
            "CACHED %",
            "COPIES",
            "BYTE HITS",
            "OPENS",
            "OPEN HITS",
            "LAST SYNC",
        ],
        &[1, 2, 3, 4, 5, 6, 7, 8, 9],
    );
    for (mount, usage) in usages(report) {
        mounts.add_row([
            &mount.path,
            &usage.files.to_string(),
            &output::size(usage.bytes),
            &usage.unlisted.to_string(),
            &output::size(usage.unique_bytes),
            &(output::percent(usage.unique_bytes, usage.bytes)
                + if usage.unlisted > 0 && usage.unique_bytes > 0 {
                    " of known"
                } else {
                    ""
                }),
            &output::size(usage.cached_bytes),
            &output::percent(
                usage.bytes_read.saturating_sub(usage.bytes_missed),
                usage.bytes_read,
            ),
            &usage.opens.to_string(),
            &output::percent(usage.opens_whole, usage.opens),
            &output::time(usage.last_sync_ns),
        ]);
    }
    output::print(&mounts);
    for (mount, usage) in usages(report) {
        let commit = mount
            .options
            .get(COMMIT)
            .map(|commit| format!("commit {commit}"));
        for line in commit
            .into_iter()
            .chain(usage.frozen.as_ref().map(ToString::to_string))
        {
            println!("{}: {}", mount.path, shown(line.as_bytes()));
        }
        if let Some(dirty) = &usage.dirty {
            println!("{}: {}", mount.path, shown(dirty.to_string().as_bytes()));
        }
        for rename in &usage.renames {
            println!("{}: {}", mount.path, shown(&rename_progress(rename)));
        }
        if let Some(events) = &usage.events {
            println!(
                "{}: {}",
                mount.path,
                shown(event_summary(events).as_bytes())
            );
        }
        if let Some(it) = &usage.moving {
            println!(
                "{}: {} files, {} left to move to the {} store, {} sources kept, {} hidden",
                mount.path,
                it.files_left,
                output::size(it.bytes_left),
                it.to,
                it.sources_kept,
                it.files_hidden,
            );
        }
    }
}

fn event_state(events: &EventStatus) -> String {
    events.state().as_str_name().to_ascii_lowercase()
}

fn event_summary(events: &EventStatus) -> String {
    let EventStatus {
        source,
        received,
        missed,
        malformed,
        backlog,
        message,
        ..
    } = events;
    let state = event_state(events).replace('_', " ");
    let colon = if message.is_empty() { "" } else { ": " };
    format!(
        "events from {source}: {state} ({received} received, {backlog} in the backlog, {missed} missed, \
         {malformed} malformed){colon}{message}"
    )
}

fn rename_progress(rename: &BackgroundRename) -> Vec<u8> {
    let BackgroundRename {
        copied, deleted, ..
    } = rename;
    let done = if rename.is_copied {
        format!("{deleted} of {copied} old objects deleted")
    } else {
        format!("{copied} objects copied")
    };
    let rest = format!(" since {}: {done}", output::time(rename.since_ns));
    [
        b"renaming ".as_slice(),
        &rename.from,
        b" to ",
        &rename.to,
        rest.as_bytes(),
    ]
    .concat()
}

/// The mounts with their usage, sorted by path.
fn usages(report: &ReportResponse) -> Vec<(&Mount, MountUsage)> {
    let known = |mount: &Mount| report.usage.iter().find(|usage| usage.mount == mount.id);
    let usage = |mount| (mount, known(mount).cloned().unwrap_or_default());
    let mut usages: Vec<_> = report.mounts.iter().map(usage).collect();
    usages.sort_by(|(a, _), (b, _)| a.path.cmp(&b.path));
    usages
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// The share of the bytes read that did not come from an under store.
fn byte_hit_ratio(read: u64, missed: u64) -> Option<f64> {
    ratio(read.saturating_sub(missed), read)
}

fn json(report: &ReportResponse) -> serde_json::Value {
    let counters = |c: &WorkerCounters| {
        let (whole, opens) = hits(c);
        serde_json::json!({
            "bytes_read": c.bytes_read,
            "bytes_missed": c.bytes_missed,
            "byte_hit_ratio": byte_hit_ratio(c.bytes_read, c.bytes_missed),
            "bytes_from_cache": c.bytes_from_cache,
            "bytes_from_peers": c.bytes_from_peers,
            "bytes_across_zones": c.bytes_across_zones,
            "bytes_from_ufs": c.bytes_from_ufs,
            "opens": opens,
            "opens_whole": whole,
            "opens_partial": c.opens_partial,
            "opens_absent": c.opens_absent,
            "bytes_opened_whole": c.bytes_opened_whole,
            "hit_ratio": ratio(whole, opens),
            "ufs_requests": c.ufs_requests,
            "pages_from_cache": c.pages_from_cache,
            "evicted_pages": c.evicted_pages,
            "corrupt_pages": c.corrupt_pages,
            "uncached_reads": c.uncached_reads,
        })
    };
    let workers: Vec<_> = report
        .workers
        .iter()
        .map(|w| {
            let tiers: Vec<_> = w
                .tiers
                .iter()
                .map(|t| {
                    serde_json::json!({
                        "medium": t.medium, "dir": t.dir, "quota": t.quota, "used": t.used,
                        "files": t.files, "fault": t.fault, "bound": t.bound,
                    })
                })
                .collect();
            serde_json::json!({
                "id": format!("{:016x}", w.worker.as_ref().map_or(0, |w| w.id)),
                "name": w.name,
                "address": w.worker.as_ref().map(|w| w.address.clone()),
                "heartbeat_age_ms": w.heartbeat_age_ms,
                "tiers": tiers,
                "counters": w.counters.as_ref().map(counters),
            })
        })
        .collect();
    let mounts = usages(report).into_iter().map(|(mount, usage)| {
        serde_json::json!({
            "path": mount.path,
            "uri": mount.uri,
            "commit": mount.options.get(COMMIT),
            "frozen": usage.frozen.as_ref().map(|it| serde_json::json!({
                "name": it.name, "state": it.state().as_str_name().to_ascii_lowercase(),
                "since_ns": it.since_ns, "files": it.files, "bytes": it.bytes, "digest": it.digest,
                "changed_files": it.changed, "error": it.error,
            })),
            "files": usage.files,
            "bytes": usage.bytes,
            "unlisted": usage.unlisted,
            "last_sync_ns": usage.last_sync_ns,
            "stale_since_ns": usage.stale_since_ns,
            "dirty": usage.dirty.as_ref().map(|dirty| serde_json::json!({
                "files": dirty.files, "bytes": dirty.bytes, "since_ns": dirty.oldest_ns,
                "failed_files": dirty.failed, "error": dirty.error,
            })),
            "renames": usage.renames.iter().map(|rename| serde_json::json!({
                "from": shown(&rename.from), "to": shown(&rename.to), "since_ns": rename.since_ns,
                "copied": rename.copied, "deleted": rename.deleted, "error": rename.error,
            })).collect::<Vec<_>>(),
            "events": usage.events.as_ref().map(|events| serde_json::json!({
                "source": events.source, "state": event_state(events), "message": events.message,
                "received": events.received, "missed": events.missed, "malformed": events.malformed,
                "backlog": events.backlog, "last_event_ns": events.last_event_ns,
            })),
            "move": usage.moving.as_ref().map(|it| serde_json::json!({
                "to": it.to, "is_running": it.is_running, "files_left": it.files_left, "bytes_left": it.bytes_left,
                "sources_kept": it.sources_kept, "files_hidden": it.files_hidden, "files_failed": it.files_failed, "error": it.error,
            })),
            "cached_bytes": usage.cached_bytes,
            "unique_bytes": usage.unique_bytes,
            "cached_share": ratio(usage.unique_bytes, usage.bytes),
            "bytes_read": usage.bytes_read,
            "bytes_missed": usage.bytes_missed,
            "byte_hit_ratio": byte_hit_ratio(usage.bytes_read, usage.bytes_missed),
            "opens": usage.opens,
            "opens_whole": usage.opens_whole,
            "hit_ratio": ratio(usage.opens_whole, usage.opens),
        })
    });
    let mounts: Vec<_> = mounts.collect();
    let health = forebay_health::problems(report).into_iter().map(|it| {
        serde_json::json!({ "reason": it.reason.to_string(), "object": it.object.to_string(), "cause": it.cause, "remedy": it.remedy })
    });
    serde_json::json!({
        "cluster": report.cluster,
        "health": health.collect::<Vec<_>>(),
        "disk_warning": Some(&report.disk_warning).filter(|text| !text.is_empty()),
        "loss": Some(&report.loss).filter(|loss| !loss.is_empty()),
        "inodes": report.inodes,
        "journal_index": report.journal_index,
        "problems": report.problems,
        "mounts": mounts,
        "workers": workers,
        "total": counters(&sum(report)),
    })
}
