//! The figures in the status of a Dataset, summed over its mounts.

use crate::plan::{
    console::prices,
    dataset::mount,
    name::{Key, root},
    view,
};
use forebay_console::Rates;
use forebay_crds::{
    CacheCluster, CacheStatus, Dataset, DatasetStatus, DatasetSummary, DirtyStatus, OpensStatus,
    UnderStoreStatus,
};
use forebay_proto::v1::{DirtyFiles, MountUsage, Traffic};
use forebay_ufs_spec::spelling::trailing_blank;
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use std::collections::BTreeMap;

/// Minimum interval of updates of the last synchronization time if nothing else changes.
const SYNC_INTERVAL: SignedDuration = SignedDuration::from_hours(1);

/// Minimum interval of updates of the opens, which change all the time in a Dataset that is read.
const OPENS_INTERVAL: SignedDuration = SignedDuration::from_mins(10);

/// The status without conditions, as it was last written.
pub fn unchanged(dataset: &Dataset) -> DatasetStatus {
    DatasetStatus {
        observed_generation: None,
        conditions: Vec::new(),
        ..dataset.status.clone().unwrap_or_default()
    }
}

/// The status without conditions, by the figures of mounts. Without any, it does not change.
pub fn figures(
    dataset: &Dataset,
    usage: &BTreeMap<String, MountUsage>,
    now: Timestamp,
) -> DatasetStatus {
    let root = root(&Key::of(dataset));
    let paths = dataset.spec.mounts.iter();
    let paths = paths.map(|m| usage.get(&mount::path(&root, &m.path)));
    let found: Vec<Option<&MountUsage>> = paths.collect();
    let known: Vec<&MountUsage> = found.iter().copied().flatten().collect();
    if known.is_empty() {
        return unchanged(dataset);
    }
    let sum = |of: fn(&MountUsage) -> u64| view::sum(known.iter().map(|usage| of(usage)));
    let last = known.iter().map(|usage| usage.last_sync_ns).max();
    let mut store = UnderStoreStatus {
        files: sum(|u| u.files),
        bytes: sum(|u| u.bytes),
        complete: found.iter().all(|u| u.is_some_and(|u| u.unlisted == 0)),
        last_sync_time: last.and_then(time),
    };
    if let Some(before) = dataset.status.as_ref().and_then(|s| s.under_store.as_ref()) {
        store.last_sync_time = synced_at(before, &store);
    }
    let unique = sum(|u| u.unique_bytes);
    let cache = CacheStatus::new(
        unique,
        sum(|u| u.cached_bytes).saturating_sub(unique),
        &store,
    );
    let count = sum(|u| u.opens);
    // The API server keeps whole seconds.
    let second = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let latest = OpensStatus::new(count, sum(|u| u.opens_whole).min(count), Time(second))
        .with_bytes(sum(|u| u.bytes_read), sum(|u| u.bytes_missed));
    let mut status = DatasetStatus {
        cache: Some(cache),
        opens: Some(opens(dataset, latest, now)),
        dirty: dirty(dataset, usage).map(|dirty| DirtyStatus {
            files: view::sum([dirty.files]),
            bytes: view::sum([dirty.bytes]),
            since: Time(Timestamp::from_second(dirty.since().as_second()).unwrap_or_default()),
            failed_files: view::sum([dirty.failed]),
        }),
        lost_files: Some(sum(|u| u.lost_files)).filter(|files| *files > 0),
        under_store: Some(store),
        ..DatasetStatus::default()
    };
    status.summary = Some(DatasetSummary::of(&status));
    status
}

/// A time that the masters report, where 0 means never. The API server keeps whole seconds.
pub(super) fn time(ns: i64) -> Option<Time> {
    let second = Timestamp::from_second(ns / 1_000_000_000).ok();
    second.filter(|_| ns > 0).map(Time)
}

/// The opens to report. A change that is held back follows with a later reconciliation.
fn opens(dataset: &Dataset, latest: OpensStatus, now: Timestamp) -> OpensStatus {
    let is_recent = |Time(at): &Time| now.duration_since(*at).abs() < OPENS_INTERVAL;
    match dataset
        .status
        .as_ref()
        .and_then(|status| status.opens.as_ref())
    {
        Some(before)
            if before.has_figures_of(&latest)
                || before.last_update_time.as_ref().is_some_and(is_recent) =>
        {
            before.clone()
        }
        _ => latest,
    }
}

/// The dirty files of a Dataset, also in mounts that were removed from it.
pub fn dirty(dataset: &Dataset, usage: &BTreeMap<String, MountUsage>) -> Option<DirtyFiles> {
    let root = root(&Key::of(dataset));
    // '0' follows '/'.
    let below = usage
        .range(format!("{root}/")..format!("{root}0"))
        .map(|(_, usage)| usage);
    DirtyFiles::total(
        below
            .chain(usage.get(&root))
            .filter_map(|usage| usage.dirty.clone()),
    )
}

/// A message if comparisons with the stores cost more than a dollar a day.
pub fn costly_sync(
    dataset: &Dataset,
    cluster: &CacheCluster,
    usage: &BTreeMap<String, MountUsage>,
) -> Option<String> {
    let root = root(&Key::of(dataset));
    let prices = prices(cluster);
    let dollars: f64 = dataset
        .spec
        .mounts
        .iter()
        .filter_map(|it| {
            let usage = usage.get(&mount::path(&root, &it.path))?;
            Some(Rates::of(&it.uri, &prices).spent(&Traffic {
                lists: usage.lists_per_day,
                heads: usage.heads_per_day,
                ..Traffic::default()
            }))
        })
        .sum();
    (dollars > 1.0).then(|| format!("comparing names with the store costs about ${dollars:.0} a day: set strict to nowhere if no other program writes to its store, give its mounts the option syncRequests, use events, or set sync to never"))
}

/// A message about a mount without files whose URI ends in a blank.
pub fn stray_blank(dataset: &Dataset, usage: &BTreeMap<String, MountUsage>) -> Option<String> {
    let root = root(&Key::of(dataset));
    dataset.spec.mounts.iter().find_map(|it| {
        let why = trailing_blank(&it.uri)?;
        let usage = usage.get(&mount::path(&root, &it.path))?;
        (usage.files == 0).then(|| format!("mount {}: {why}", it.path))
    })
}

/// The synchronization time to report, which is updated rarely: each time is a write.
fn synced_at(before: &UnderStoreStatus, now: &UnderStoreStatus) -> Option<Time> {
    let same = UnderStoreStatus {
        last_sync_time: before.last_sync_time.clone(),
        ..now.clone()
    };
    match (&before.last_sync_time, &now.last_sync_time) {
        (Some(Time(reported)), Some(Time(ended)))
            if same == *before && ended.duration_since(*reported) < SYNC_INTERVAL =>
        {
            before.last_sync_time.clone()
        }
        _ => now.last_sync_time.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

    fn dataset() -> Dataset {
        serde_json::from_value(json!({
            "metadata": {"name": "d", "namespace": "ns"},
            "spec": {"clusterRef": {"name": "c"}, "mounts": [
                {"uri": "s3://a", "path": "/"}, {"uri": "s3://b", "path": "/in"},
            ]},
        }))
        .unwrap()
    }

    fn usage(unlisted: u64) -> MountUsage {
        MountUsage {
            mount: 1,
            files: 10,
            bytes: 1 << 30,
            unlisted,
            last_sync_ns: 1_700_000_000_900_000_000,
            cached_bytes: 3 << 30,
            unique_bytes: 1 << 30,
            opens: 4,
            opens_whole: 3,
            holders: Vec::new(),
            stale_since_ns: 0,
            ..MountUsage::default()
        }
    }

    #[test]
    fn a_blank_at_the_end_of_a_uri_is_named_while_there_are_no_files() {
        let mut dataset = dataset();
        let with = |files| BTreeMap::from([("/ns/d".to_owned(), MountUsage { files, ..usage(0) })]);
        assert_eq!(stray_blank(&dataset, &with(0)), None);
        dataset.spec.mounts[0].uri.push_str("/train ");
        assert!(
            stray_blank(&dataset, &with(0))
                .unwrap()
                .contains("\"train \"")
        );
        assert_eq!(stray_blank(&dataset, &with(1)), None);
    }

    #[test]
    fn figures_are_sums_and_never_more_than_all() {
        let paths = ["/ns/d", "/ns/d/in", "/ns/other"];
        let all: BTreeMap<String, MountUsage> =
            paths.map(|path| (path.to_owned(), usage(0))).into();
        let status = figures(&dataset(), &all, NOW);
        let store = status.under_store.clone().unwrap();
        assert_eq!(
            (store.files, store.bytes, store.complete),
            (20, 2 << 30, true)
        );
        assert_eq!(store.last_sync_time.unwrap().0.as_second(), 1_700_000_000);
        let cache = status.cache.unwrap();
        assert_eq!(
            (cache.unique_bytes, cache.replica_bytes),
            (2 << 30, 4 << 30)
        );
        assert_eq!(cache.percent().unwrap().get(), 100);
        let summary = status.summary.unwrap();
        assert_eq!(summary.cached.as_deref(), Some("100%"));
        // Stale content in the cache does not make it more than all.
        let mut more = all.clone();
        more.insert(
            "/ns/d".to_owned(),
            MountUsage {
                unique_bytes: 9 << 30,
                ..usage(0)
            },
        );
        let summary = figures(&dataset(), &more, NOW).summary.unwrap();
        assert_eq!(summary.cached.as_deref(), Some("100%"));
    }

    #[test]
    fn the_share_of_bytes_is_shown_beside_that_of_opens() {
        let read = MountUsage {
            bytes_read: 1000,
            bytes_missed: 100,
            ..usage(0)
        };
        let usage = [("/ns/d".to_owned(), read)].into();
        let summary = figures(&dataset(), &usage, NOW).summary.unwrap();
        assert_eq!(summary.byte_hits.as_deref(), Some("90%"));
        assert_eq!(summary.hits.as_deref(), Some("75%"));
    }

    #[test]
    fn opens_change_every_ten_minutes_at_most() {
        let mut dataset = dataset();
        let mut shown = |minute, opens| {
            let usage = [("/ns/d".to_owned(), MountUsage { opens, ..usage(0) })].into();
            let status = figures(&dataset, &usage, NOW + SignedDuration::from_mins(minute));
            let is_written = dataset.status.replace(status.clone()) != Some(status.clone());
            (
                status.opens.unwrap().count,
                status.summary.unwrap().hits,
                is_written,
            )
        };
        let hits = |percent: &str| Some(percent.to_owned());
        assert_eq!(shown(0, 0), (0, None, true));
        assert_eq!(shown(1, 4), (4, hits("75%"), true));
        assert_eq!(shown(10, 6), (4, hits("75%"), false));
        assert_eq!(shown(11, 6), (6, hits("50%"), true));
        assert_eq!(shown(60, 6), (6, hits("50%"), false));
    }

    #[test]
    fn unlisted_directories_make_figures_incomplete() {
        let some = |usage: &[(&str, MountUsage)]| {
            let usage = usage
                .iter()
                .map(|(path, u)| ((*path).to_owned(), u.clone()))
                .collect();
            figures(&dataset(), &usage, NOW)
                .under_store
                .unwrap()
                .complete
        };
        assert!(some(&[("/ns/d", usage(0)), ("/ns/d/in", usage(0))]));
        assert!(!some(&[("/ns/d", usage(0)), ("/ns/d/in", usage(1))]));
        assert!(!some(&[("/ns/d", usage(0))]));
    }

    #[test]
    fn figures_are_kept_while_nothing_is_reported() {
        let mut dataset = dataset();
        assert_eq!(
            figures(&dataset, &BTreeMap::new(), NOW),
            DatasetStatus::default()
        );
        let all: BTreeMap<_, _> = [("/ns/d".to_owned(), usage(0))].into();
        let reported = figures(&dataset, &all, NOW);
        dataset.status = Some(reported.clone());
        assert_eq!(unchanged(&dataset), reported);
        assert_eq!(figures(&dataset, &BTreeMap::new(), NOW), reported);
    }

    #[test]
    fn the_synchronization_time_is_updated_rarely() {
        let at = |second: i64, files| {
            let mut usage = usage(0);
            usage.last_sync_ns = second * 1_000_000_000;
            usage.files = files;
            let usage = [("/ns/d".to_owned(), usage)];
            BTreeMap::from(usage)
        };
        let reported = |dataset: &Dataset, second, files| {
            let status = figures(dataset, &at(second, files), NOW);
            let time = status.under_store.as_ref().unwrap().last_sync_time.clone();
            (status, time.unwrap().0.as_second())
        };
        let mut dataset = dataset();
        let (first, time) = reported(&dataset, 1000, 3);
        assert_eq!(time, 1000);
        dataset.status = Some(first);
        assert_eq!(reported(&dataset, 4599, 3).1, 1000, "nothing new");
        assert_eq!(reported(&dataset, 4600, 3).1, 4600);
        assert_eq!(reported(&dataset, 1299, 4).1, 1299, "a file more");
    }
}
