//! The figures of mounts, claims and tenants in the report.

use crate::{
    access::{Authorizer, shares::claims_in},
    jobs::scratch::lost_files,
    leader::term::LeaderTerm,
    workers::{former_stores::using_former_secondary, settings::spreading, usage::ReportedUsage},
};
use forebay_meta::{BackgroundRename, Meta};
use forebay_namespace::{
    error::Result,
    jobs::{dirty::other_rows, freeze},
    mounts::Health,
};
use forebay_proto::{
    convert::{mount_to_wire, refusal},
    v1::{self, TenantUsage},
};
use forebay_types::{Limits, claims::owner_of};
use std::{collections::BTreeMap, time::Instant};

/// Collects the usage of the tenants that have limits.
struct Tenants<'a> {
    meta: &'a Meta,
    authorizer: &'a Authorizer,
    usage: BTreeMap<String, TenantUsage>,
}

impl Tenants<'_> {
    /// Adds a mount or claim of a tenant. `None`: it has no limits.
    fn add(&mut self, tenant: &str, reported: &ReportedUsage) -> Option<&mut TenantUsage> {
        let limits = self.meta.policy()?.access.limits.of(tenant);
        if limits == Limits::default() {
            return None;
        }
        let usage = self
            .usage
            .entry(tenant.to_owned())
            .or_insert_with(|| TenantUsage {
                limits: Some(limits.into()),
                files: self.meta.files_of(tenant),
                is_throttled: self.authorizer.is_throttled(tenant),
                ..TenantUsage::default()
            });
        usage.cached_bytes = usage.cached_bytes.max(reported.tenant_cached);
        usage.pinned_bytes = usage.pinned_bytes.max(reported.tenant_pinned);
        Some(usage)
    }

    /// Sets the limits in a row that only the leader knows to be reached.
    fn mark(&self, tenant: &str, row: &mut v1::MountUsage) {
        if let Some(usage) = self.usage.get(tenant) {
            let limit = usage.limits.and_then(|limits| limits.files);
            row.at_file_limit = limit.is_some_and(|limit| usage.files >= limit);
            row.at_request_limit = usage.is_throttled;
        }
    }
}

/// Returns a report with `mounts`, `usage` and `tenants`.
pub(super) async fn of_mounts(
    term: &LeaderTerm,
    authorizer: &Authorizer,
    now: Instant,
) -> Result<v1::ReportResponse> {
    let meta = term.namespace.meta();
    let mut report = v1::ReportResponse::default();
    let lost = lost_files(&term.context, now).await?;
    let mut reported = term.workers().usage(now);
    let mut tenants = Tenants {
        meta,
        authorizer,
        usage: BTreeMap::new(),
    };
    let shares = meta.policy().map_or_default(|policy| policy.shares.clone());
    let renames = meta.renames();
    let using_former = using_former_secondary(term, now)?;
    let spreading = spreading(term, now);
    let conflicts = term.stores.through.outbox.conflicts.unresolved()?;
    for (id, mount) in term.mounts.rows() {
        let mut conflicts: Vec<_> = conflicts.iter().filter(|(of, _)| *of == id).collect();
        let mut claims = BTreeMap::new();
        for (claim, path) in claims_in(meta, &mount.spec) {
            let of_workers = reported
                .remove(&(id, Some(claim.clone())))
                .unwrap_or_default();
            let tenant = owner_of(&path).0;
            tenants.add(tenant, &of_workers);
            let mut row =
                of_workers.with_metadata(id, shares.get(&path).map_or_default(|it| it.usage));
            let own = conflicts.extract_if(.., |(_, key)| key.starts_with(claim.as_bytes()));
            row.conflict_copies = own.count() as u64;
            tenants.mark(tenant, &mut row);
            claims.insert(path, row);
        }
        let of_workers = reported.remove(&(id, None)).unwrap_or_default();
        if let Some(tenant) = tenants.add(mount.spec.tenant(), &of_workers) {
            tenant.mounts += 1;
        }
        let mut row = of_workers.with_metadata(id, meta.usage(id).unwrap_or_default());
        tenants.mark(mount.spec.tenant(), &mut row);
        let [lists_per_day, heads_per_day] = term.ledger.spending.lock().per_day(id);
        let unsent = row.dirty.clone().into_iter().chain(other_rows(meta, id));
        let renames = renames.iter().filter(|(_, rename)| rename.mount == id);
        let health = term.mounts.health(id, &mount.spec);
        report.usage.push(v1::MountUsage {
            dirty: v1::DirtyFiles::total(unsent),
            lists_per_day,
            heads_per_day,
            stale_since_ns: term.namespace.sync().stale_since_ns(id).unwrap_or(0),
            renames: renames
                .map(|(_, rename)| rename_to_wire(rename.clone()))
                .collect(),
            events: term.events.status(id),
            frozen: freeze::status(&term.stores, id, &mount.spec),
            moving: term.moves.status(id),
            uses_former_secondary: using_former.contains(&id),
            lost_files: lost.get(&id).copied().unwrap_or(0),
            conflict_copies: conflicts.len() as u64,
            is_spreading: spreading.contains(&id),
            is_empty: matches!(health, Ok(Health::Empty)),
            store_fault: health.err().map(|error| refusal(&error.into())),
            claims,
            ..row
        });
        report.mounts.push(mount_to_wire(id, &mount.spec));
    }
    report.tenants = tenants.usage;
    Ok(report)
}

fn rename_to_wire(rename: BackgroundRename) -> v1::BackgroundRename {
    v1::BackgroundRename {
        from: rename.from,
        to: rename.to,
        since_ns: rename.since_ns,
        copied: rename.copied,
        deleted: rename.deleted,
        is_copied: rename.is_switched,
        error: rename.failure.unwrap_or_default(),
    }
}
