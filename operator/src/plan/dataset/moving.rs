//! Progress and failures of the moves between the two stores of mounts.

use crate::plan::{
    dataset::{mount, status},
    name::{Key, root},
    view::sum,
};
use forebay_crds::{Dataset, MoveStatus};
use forebay_proto::v1::{self, MountUsage};
use std::collections::BTreeMap;

/// The path of each mount with `move`, and what the masters report about a move in that direction.
fn reports<'a>(
    dataset: &'a Dataset,
    usage: &BTreeMap<String, MountUsage>,
) -> impl Iterator<Item = (&'a str, v1::MoveStatus)> {
    let root = root(&Key::of(dataset));
    dataset.spec.mounts.iter().filter_map(move |mount| {
        let to = mount.moving.as_ref()?.to.as_str();
        let usage = usage.get(&mount::path(&root, &mount.path));
        let report = usage.and_then(|usage| usage.moving.clone());
        Some((
            &*mount.path,
            report.filter(|it| it.to == to).unwrap_or_default(),
        ))
    })
}

fn state(report: &v1::MoveStatus) -> &'static str {
    if report.is_running {
        "Running"
    } else if !report.error.is_empty() {
        "Failed"
    } else if report.last_run_ns > 0 && report.files_left == 0 && report.sources_due == 0 {
        "Complete"
    } else {
        "Pending"
    }
}

pub(super) fn figures(dataset: &Dataset, usage: &BTreeMap<String, MountUsage>) -> Vec<MoveStatus> {
    let figures = reports(dataset, usage).map(|(path, report)| MoveStatus {
        path: path.to_owned(),
        state: state(&report).to_owned(),
        remaining_files: sum([report.files_left]),
        remaining_bytes: sum([report.bytes_left]),
        copied_files: sum([report.files_copied]),
        copied_bytes: sum([report.bytes_copied]),
        kept_sources: sum([report.sources_kept]),
        hidden_files: sum([report.files_hidden]),
        failed_files: sum([report.files_failed]),
        last_run_time: status::time(report.last_run_ns),
    });
    figures.collect()
}
