//! Health checks of the under stores of mounts, which would otherwise fail unnoticed until somebody
//! reads.
//!
//! Every few seconds the masters are asked about each mount (`Admin.ProbeMount`). They request the
//! metadata of one object, and change nothing. That costs money, so they ask a healthy store only once a minute.

use crate::{
    controller::Queue,
    masters::group::MasterGroup,
    plan::{
        dataset::mount::{Fault, reason},
        name::{Key, dataset_of},
        reason::Reason,
        view::View,
    },
};
use forebay_client::call::{jittered, share};
use forebay_crds::Dataset;
use forebay_proto::v1;
use forebay_types::{Code, MountSpec};
use futures::{StreamExt, stream::FuturesUnordered};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep_until, timeout};

/// Interval of probes of a mount …
const INTERVAL: Duration = Duration::from_secs(3);
/// … which is longer if there would be more probes per second of a cluster.
const PER_SECOND: u32 = 20;
/// How long a store counts as healthy without being asked.
const HEALTHY_SECONDS: u32 = 60;
/// Maximum number of concurrent probes of a cluster.
const AT_ONCE: usize = 128;
/// Longer than the masters' own timeout.
const ANSWER: Duration = Duration::from_secs(6);

/// Probes the mounts of a cluster in the order of their paths, evenly spread over the interval.
/// None waits for one that does not respond.
pub(super) async fn run(masters: Arc<MasterGroup>, datasets: Queue<Dataset>) {
    let mut probes = FuturesUnordered::new();
    let mut under_way = BTreeSet::new();
    let mut last = None::<String>;
    let mut due = Instant::now();
    loop {
        tokio::select! {
            () = sleep_until(due) => {
                let view = masters.view();
                let mount = next(&view, last.as_deref());
                if mount.is_none() {
                    // A round has ended: forget the faults of mounts that no longer exist.
                    update(&masters, &datasets, None);
                }
                let mount = mount.or_else(|| next(&view, None));
                due = Instant::now() + jittered(pause(view.table.len()), share());
                last.clone_from(&mount);
                let room = probes.len() < AT_ONCE && view.quorum.is_some();
                if let Some(mount) = mount.filter(|_| room)
                    && under_way.insert(mount.clone())
                {
                    let masters = Arc::clone(&masters);
                    probes.push(async move {
                        let result = probe(&masters, &mount).await;
                        (mount, result)
                    });
                }
            }
            Some((mount, result)) = probes.next() => {
                under_way.remove(&mount);
                let result = result.map(|fault| (mount, fault));
                update(&masters, &datasets, result);
            }
        }
    }
}

/// Adds the result of a probe to the known faults, and requests the reconciliation of the Datasets
/// that it concerns.
fn update(
    masters: &MasterGroup,
    datasets: &Queue<Dataset>,
    result: Option<(String, Option<Fault>)>,
) {
    let view = masters.view();
    let before = masters.faults();
    let mut faults = BTreeMap::clone(&before);
    match result {
        Some((mount, Some(fault))) => drop(faults.insert(mount, fault)),
        Some((mount, None)) => drop(faults.remove(&mount)),
        None => {}
    }
    faults.retain(|path, _| view.table.contains_key(path));
    if faults == *before {
        return;
    }
    let changed = changed(&before, &faults);
    masters.set_faults(faults);
    for dataset in &changed {
        datasets.push(dataset);
    }
}

/// Datasets with a fault that is new, gone, or has another reason; messages may differ from probe
/// to probe.
fn changed(before: &BTreeMap<String, Fault>, after: &BTreeMap<String, Fault>) -> BTreeSet<Key> {
    let reason =
        |faults: &BTreeMap<String, Fault>, path| faults.get(path).map(|fault: &Fault| fault.reason);
    let paths = before.keys().chain(after.keys());
    let changed = paths.filter(|path| reason(before, *path) != reason(after, *path));
    changed.filter_map(|path| dataset_of(path)).collect()
}

/// The mount after `last`, by path, of those of Datasets that have an under store.
fn next(view: &View, last: Option<&str>) -> Option<String> {
    let begin = last.map_or(Bound::Unbounded, Bound::Excluded);
    let mut mounts = view.table.range::<str, _>((begin, Bound::Unbounded));
    let next =
        mounts.find(|(path, row)| row.uri != MountSpec::SCRATCH && dataset_of(path).is_some());
    next.map(|(path, _)| path.clone())
}

/// How long to wait from one mount to the next, so that each has its turn once in the interval.
fn pause(mounts: usize) -> Duration {
    let mounts = mounts.clamp(1, u32::MAX as usize) as u32;
    (INTERVAL / mounts).max(Duration::from_secs(1) / PER_SECOND)
}

/// The fault of a mount's store, if the leader reports one. `None`: there is no leader, or its
/// version does not support probes.
async fn probe(masters: &MasterGroup, mount: &str) -> Option<Option<Fault>> {
    let request = v1::ProbeMountRequest {
        path: mount.to_owned(),
        max_age_seconds: HEALTHY_SECONDS,
    };
    let asking = masters.call("probe", |mut admin| async move {
        admin.probe_mount(request).await
    });
    let answer = timeout(ANSWER, asking).await.ok()?.ok()?.into_inner();
    let empty = || {
        let uri = masters.view().table.get(mount)?.uri.clone();
        Some(Fault {
            reason: Reason::NoObjects,
            message: format!(
                "'{uri}' has no objects: correct the URI, unless its files are yet to be stored"
            ),
        })
    };
    Some(if answer.is_empty {
        empty()
    } else {
        answer.refusal.and_then(fault)
    })
}

fn fault(refusal: v1::Refusal) -> Option<Fault> {
    let v1::Refusal { code, message } = refusal;
    let code = Code::from_number(u8::try_from(code).unwrap_or_default());
    let of_store = [
        Code::PermissionDenied,
        Code::NotFound,
        Code::NotDirectory,
        Code::Timeout,
        Code::Unavailable,
    ];
    of_store.contains(&code).then(|| Fault {
        reason: reason(code),
        message: format!("the mounted store has failed: {message}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::dataset::mount::Row;
    use forebay_types::SyncPolicy;

    #[test]
    fn mounts_are_probed_in_the_order_of_their_paths() {
        let row = |path: &str, uri: &str| {
            let row = Row {
                uri: uri.to_owned(),
                options: BTreeMap::new(),
                sync: SyncPolicy::default(),
                credentials: None,
                uses_former_secondary: false,
                is_spreading: false,
            };
            (path.to_owned(), row)
        };
        let rows = [
            row("/ns/a", "s3://a"),
            row("/ns/b", MountSpec::SCRATCH),
            row("/ns/c", "s3://c"),
            row("/alone", "s3://d"),
        ];
        let view = View {
            table: Arc::new(rows.into()),
            ..View::default()
        };
        let mut turns = Vec::new();
        let mut last = None;
        while let Some(mount) = next(&view, last.as_deref()) {
            turns.push(mount.clone());
            last = Some(mount);
        }
        assert_eq!(turns, ["/ns/a", "/ns/c"]);
        assert_eq!(
            next(&view, Some("/ns/b")).as_deref(),
            Some("/ns/c"),
            "it went"
        );
        assert_eq!(next(&View::default(), None), None);
    }

    #[test]
    fn the_number_of_probes_per_second_is_limited() {
        let pauses = [0, 1, 3, 30, 2_000].map(|mounts| pause(mounts).as_millis());
        assert_eq!(pauses, [3_000, 3_000, 1_000, 100, 50]);
    }
}
