//! Plans the scheduled backups of the metadata.

use crate::plan::{
    cluster::{
        observed::Observed,
        recovery,
        task::{Plan, Request, Task},
    },
    dataset::{
        auth::{self, Sources, TokenSpec},
        mount::{Standing, Wanted},
    },
    reason::Reason,
    schedule::Times,
};
use forebay_crds::{Backup, BackupStatus, CacheCluster, RestoreFrom, Store};
use forebay_proto::{
    convert::mount_request,
    v1::{MountRequest, StoreBackupRequest},
};
use forebay_types::{SyncPolicy, mount_option::WRITE};
use forebay_ufs_spec::NETWORKS;
use std::time::Duration;

/// The pause after a backup has failed.
const RETRY: Duration = Duration::from_mins(1);

/// The stores of backups that are in use.
fn stores(cluster: &CacheCluster) -> impl Iterator<Item = Store<'_>> {
    let masters = &cluster.spec.masters;
    let restored = masters
        .restore_from
        .iter()
        .filter(|_| recovery::is_restoring(cluster));
    masters
        .backup
        .iter()
        .map(Backup::store)
        .chain(restored.map(RestoreFrom::store))
}

/// The names of the Secrets that they need.
pub fn secrets(cluster: &CacheCluster) -> impl Iterator<Item = String> {
    stores(cluster).filter_map(|store| Some(store.auth(None).secret_ref?.name))
}

/// The tokens that they need.
pub fn tokens(cluster: &CacheCluster) -> impl Iterator<Item = TokenSpec> {
    stores(cluster)
        .filter_map(|store| auth::token(store, store.auth(None).service_account_name?).ok())
}

/// A store of backups, with its sealed credentials. `Err(None)`: those are being loaded.
pub(super) fn store(
    store: Store<'_>,
    cluster: &CacheCluster,
    sources: &Sources<'_>,
) -> Result<MountRequest, Option<String>> {
    let endpoints = cluster.spec.allowed_endpoints.iter().map(String::as_str);
    let networks: Vec<_> = ["public", "private"].into_iter().chain(endpoints).collect();
    let mut options = store.options();
    options.insert(NETWORKS.key.to_owned(), networks.join(","));
    options.insert(WRITE.to_owned(), "through".to_owned());
    // No Dataset has that path, so the credentials open for none.
    let mut wanted = Wanted {
        before: None,
        path: "/".to_owned(),
        uri: store.uri.to_owned(),
        options,
        sync: SyncPolicy::Never,
        credentials: None,
    };
    match auth::add_from(sources, store, None, &mut wanted) {
        Ok(()) => Ok(mount_request(&wanted.spec())),
        Err(Standing::Failed { message, .. }) => Err(Some(message)),
        Err(_) => Err(None),
    }
}

/// The last success.
pub(super) fn last<'a>(observed: &'a Observed<'_>) -> Option<&'a BackupStatus> {
    let reported = || {
        observed
            .cluster
            .status
            .as_ref()?
            .masters
            .as_ref()?
            .last_backup
            .as_ref()
    };
    observed.tasks.last_backup.as_ref().or_else(reported)
}

/// The event of a cluster that has started empty, once its first backup has found those of others.
pub(super) fn others(observed: &Observed<'_>) -> Option<(Reason, String)> {
    let reported = observed.cluster.status.as_ref()?.masters.as_ref()?;
    let first = observed
        .tasks
        .last_backup
        .as_ref()
        .filter(|_| reported.last_backup.is_none())?;
    let is_restored =
        observed.cluster.spec.masters.restore_from.is_some() || observed.view.loss.is_some();
    (!first.other_clusters.is_empty() && !is_restored).then(|| {
        let text = format!(
            "{} also has backups of cluster {}: if this cluster replaces that one, delete it, and create it again with spec.masters.restoreFrom",
            first.uri,
            first.other_clusters.join(", ")
        );
        (Reason::OtherBackups, text)
    })
}

pub(super) fn plan(observed: &Observed<'_>) -> Plan {
    let Some(backup) = &observed.cluster.spec.masters.backup else {
        return Plan::default();
    };
    // The first one is due from when the leader was told so.
    let told = observed.view.backup_due.unwrap_or(observed.now);
    let mut plan = Plan {
        backup_due: Some(told.min(observed.now)),
        ..Plan::default()
    };
    let times = match Times::new(&backup.schedule, "spec.masters.backup.schedule") {
        Ok(times) => times,
        Err(fault) => {
            return Plan {
                fault: Some(fault),
                ..plan
            };
        }
    };
    let last = last(observed).filter(|last| last.uri == backup.uri);
    let next = last.and_then(|last| times.next(last.time.0));
    plan.backup_due = next.or(plan.backup_due);
    let ahead = next.filter(|next| *next > observed.now);
    plan.requeue_after = ahead.map(|next| next.duration_since(observed.now).unsigned_abs());
    let Some(quorum) = &observed.view.quorum else {
        return plan;
    };
    let error = match store(backup.store(), observed.cluster, &observed.sources) {
        Ok(store) if ahead.is_none() => {
            let request = StoreBackupRequest {
                store: Some(store),
                keep: backup.keep,
            };
            let request = Request::Backup {
                request,
                uri: backup.uri.clone(),
            };
            plan.attempt(
                &observed.tasks,
                observed.now,
                Task {
                    master: quorum.leader,
                    request,
                },
                RETRY,
            )
        }
        Ok(_) => None,
        Err(why) => why,
    };
    plan.fault = error.map(|why| {
        (
            Reason::BackupFailed,
            format!("cannot back up the metadata to {}: {why}", backup.uri),
        )
    });
    plan
}
