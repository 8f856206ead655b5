//! The commits and frozen lists of mounts. The status remembers them for masters that lose their state.

use crate::plan::{
    condition::{DEGRADED, Finding, PROGRESSING, READY},
    dataset::{
        mount::{self, Table, Wanted},
        status,
    },
    name::{Key, root},
    reason::Reason,
    view::sum,
};
use forebay_crds::{Dataset, FrozenStatus, Mount, RevisionStatus};
use forebay_proto::v1::{FreezeStatus, MountUsage, freeze_status::State, mount_request::Before};
use forebay_types::mount_option::{COMMIT, FROZEN};
use std::collections::BTreeMap;

type Usage = BTreeMap<String, MountUsage>;

/// What the status has for the present URI and name of a mount.
fn remembered<'a>(dataset: &'a Dataset, mount: &Mount) -> Option<&'a RevisionStatus> {
    dataset.status.as_ref()?.revisions.iter().find(|it| {
        it.path == mount.path
            && it.uri == mount.uri
            && it.frozen.as_ref().map(|list| &list.name) == mount.frozen.as_ref()
    })
}

/// What pods read while an edit of the mount has not taken effect.
fn still_served<'a>(
    dataset: &'a Dataset,
    mount: &Mount,
    table: &Table,
) -> Option<&'a RevisionStatus> {
    let row = table.get(&Wanted::new(&root(&Key::of(dataset)), mount, None).path)?;
    dataset.status.as_ref()?.revisions.iter().find(|it| {
        it.path == mount.path
            && it.uri.trim_end_matches('/') == row.uri.trim_end_matches('/')
            && it.frozen.as_ref().map(|list| &list.name) == row.options.get(FROZEN)
    })
}

pub(super) fn before(dataset: &Dataset, mount: &Mount) -> Option<Before> {
    remembered(dataset, mount).map(|it| Before {
        was_frozen: it.frozen.is_some(),
        commit: it.commit.clone().unwrap_or_default(),
    })
}

/// The row of a mount and the state of its list, once the masters have its present URI and name.
fn reported<'a>(
    dataset: &Dataset,
    mount: &Mount,
    table: &'a Table,
    usage: &Usage,
) -> Option<(&'a mount::Row, Option<FreezeStatus>)> {
    let wanted = Wanted::new(&root(&Key::of(dataset)), mount, None);
    let row = table
        .get(&wanted.path)
        .filter(|row| row.uri == wanted.uri && row.options.get(FROZEN) == mount.frozen.as_ref())?;
    let mut report = usage.get(&wanted.path).and_then(|it| it.frozen.clone());
    // A restored backup may have an earlier list of the same name.
    if let Some(digest) =
        remembered(dataset, mount).and_then(|it| it.frozen.as_ref()?.digest.as_ref())
        && let Some(list) = report
            .as_mut()
            .filter(|it| !it.digest.is_empty() && it.digest != *digest)
    {
        list.set_state(State::Lost);
        list.since_ns = 0;
    }
    let list = mount.frozen.clone().map(|name| {
        report.filter(|it| it.name == name).unwrap_or(FreezeStatus {
            name,
            ..FreezeStatus::default()
        })
    });
    Some((row, list))
}

fn list_status(report: FreezeStatus, before: Option<FrozenStatus>) -> FrozenStatus {
    let state = match report.state() {
        State::Freezing => "Freezing",
        State::Frozen => "Frozen",
        State::Lost => "Lost",
    }
    .to_owned();
    match before {
        // The digest tells whether the next list is the same.
        Some(before) if report.since_ns == 0 => FrozenStatus { state, ..before },
        _ => FrozenStatus {
            name: report.name,
            state,
            start_time: status::time(report.since_ns),
            files: sum([report.files]),
            bytes: sum([report.bytes]),
            digest: Some(report.digest).filter(|it| !it.is_empty()),
            changed_files: sum([report.changed]),
        },
    }
}

pub(super) fn figures(dataset: &Dataset, table: &Table, usage: &Usage) -> Vec<RevisionStatus> {
    dataset
        .spec
        .mounts
        .iter()
        .filter_map(|mount| {
            let before = remembered(dataset, mount).cloned();
            let Some((row, list)) = reported(dataset, mount, table, usage) else {
                return before.or_else(|| still_served(dataset, mount, table).cloned());
            };
            let (commit, frozen) = before.map_or_default(|it| (it.commit, it.frozen));
            let commit = commit.or_else(|| row.options.get(COMMIT).cloned());
            let frozen = list.map(|it| list_status(it, frozen));
            (commit.is_some() || frozen.is_some()).then(|| RevisionStatus {
                path: mount.path.clone(),
                uri: mount.uri.clone(),
                commit,
                frozen,
            })
        })
        .collect()
}

fn is_named(mount: &Mount, list: &FreezeStatus) -> bool {
    mount
        .frozen_digest
        .as_ref()
        .is_none_or(|digest| *digest == list.digest)
}

/// Whether every mount that names a digest has that list.
pub(super) fn have_their_digests(dataset: &Dataset, table: &Table, usage: &Usage) -> bool {
    let mut named = dataset
        .spec
        .mounts
        .iter()
        .filter(|mount| mount.frozen_digest.is_some());
    named.all(|mount| matches!(reported(dataset, mount, table, usage), Some((_, Some(list))) if is_named(mount, &list)))
}

/// A Dataset is ready when its lists are complete. `findings` are those of its mounts.
pub(super) fn amend(findings: &mut [Finding], dataset: &Dataset, table: &Table, usage: &Usage) {
    for mount in &dataset.spec.mounts {
        let [ready, progressing, degraded] = findings else {
            return;
        };
        let Some((_, Some(list))) = reported(dataset, mount, table, usage).filter(|_| ready.holds)
        else {
            continue;
        };
        match (
            list.state(),
            list.trouble()
                .map(|(cause, remedy)| format!("{}: {cause}; {remedy}", mount.path)),
        ) {
            (State::Frozen, _) if !is_named(mount, &list) => {
                let why = format!(
                    "{}: the list has the digest {}, not that of frozenDigest: restore a backup with that list, or correct frozenDigest",
                    mount.path, list.digest
                );
                *ready = Finding::no(READY, Reason::FreezeBroken, why);
            }
            (State::Frozen, _) => {}
            (_, Some(why)) => *ready = Finding::no(READY, Reason::FreezeBroken, why),
            (_, None) => {
                let progress = format!("{}: {list}", mount.path);
                *ready = Finding::no(READY, Reason::Freezing, progress.clone());
                *progressing = Finding::yes(PROGRESSING, Reason::Freezing, progress);
            }
        }
        if !ready.holds {
            *degraded = Finding::no(DEGRADED, Reason::NotReady, "");
        }
    }
}
