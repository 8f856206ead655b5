//! Checks the mounts of this machine, and lists the problems of their clusters.

use super::{Finding, Verdict, finding};
use crate::{
    cluster::shown,
    local::{caches::Cache, umount::KIND},
};
use forebay_client::Master;
use forebay_rpc::Dialer;
use forebay_service::mount_table::MountTable;
use forebay_types::Address;
use futures::future::join_all;
use rustix::{fs::statfs, io::Errno};
use std::{collections::BTreeSet, path::Path, thread, time::Duration};
use tokio::{sync::oneshot, time::timeout};

/// How long a mount or its master may take to respond.
const PATIENCE: Duration = Duration::from_secs(5);

/// A fault is a problem if the mount has a cache of this user. Other mounts get at most a warning.
pub(super) async fn check(dialer: &Dialer) -> Vec<Finding> {
    let table = match MountTable::read() {
        Ok(table) => table,
        Err(error) => {
            let text = format!("{}: {error}: mount /proc", MountTable::PATH);
            return vec![finding("mount", Verdict::Warning, text)];
        }
    };
    let caches = Cache::all();
    let points: BTreeSet<_> = table.of_kind(KIND).map(|mount| &*mount.point).collect();
    let checks = points.into_iter().map(async |point| {
        let own = caches.iter().filter(|it| it.mount_point() == Some(point));
        let own = own.max_by_key(|cache| cache.is_in_use());
        if let Some(fault) = fault(point).await {
            let verdict = own.map_or(Verdict::Warning, |_| Verdict::Problem);
            return vec![finding("mount", verdict, fault)];
        }
        let Some(record) = own
            .filter(|it| it.is_in_use())
            .and_then(|it| it.record.as_ref())
        else {
            return Vec::new();
        };
        let master = Master::new(dialer, Address::Unix(record.socket.clone()));
        let mut findings = problems(&master, "mount").await;
        if findings.is_empty() {
            findings.push(finding("mount", Verdict::Ok, "responds"));
        }
        for finding in &mut findings {
            finding.text = format!("{}: {}", point.display(), finding.text);
        }
        findings
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// Why programs cannot use a mount, with the remedy.
async fn fault(point: &Path) -> Option<String> {
    let (answer, answered) = oneshot::channel();
    let path = point.to_owned();
    // The runtime would wait for a thread of its own that hangs.
    thread::spawn(move || answer.send(statfs(&path).map(drop)));
    let point = point.display();
    match timeout(PATIENCE, answered).await {
        Ok(Ok(Err(Errno::NOTCONN | Errno::CONNABORTED))) => Some(format!(
            "{point} is dead, because its process has ended: mount it again, or run 'forebay umount {point}'"
        )),
        Ok(_) => None,
        Err(_) => Some(format!(
            "{point} does not respond: see the log of its process"
        )),
    }
}

/// The problems of a cluster.
pub(super) async fn problems(master: &Master, check: &str) -> Vec<Finding> {
    let problems = match timeout(PATIENCE, master.report()).await {
        Ok(Ok(report)) => forebay_health::problems(&report),
        Ok(Err(error)) => {
            return vec![finding(
                check,
                Verdict::Problem,
                shown(error.to_string().as_bytes()),
            )];
        }
        Err(_) => vec![forebay_health::no_leader()],
    };
    let findings = problems.iter().map(|problem| {
        let verdict = if problem.reason.is_notice() {
            Verdict::Warning
        } else {
            Verdict::Problem
        };
        finding(check, verdict, format!("{}: {problem}", problem.reason))
    });
    findings.collect()
}
