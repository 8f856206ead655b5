//! The access policy: one row per node, and one for the rest. All of it is kept in memory.

use super::{
    mount::Mounts,
    schema,
    usage::{Usage, Usages},
};
use crate::error::Result;
use forebay_kv::Read;
use forebay_types::{AccessPolicy, SigningKey, policy::tenant_of};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// The part of a mount with claims that counts against one tenant: a claim, or all that is outside of claims.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub tenant: String,
    /// As the leader has last counted it.
    pub usage: Usage,
}

/// The access policy in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPolicy {
    pub access: AccessPolicy,
    /// Never changes.
    pub signing_key: SigningKey,
    /// By the path of the claim's directory, or of the mount.
    pub shares: Arc<BTreeMap<String, Share>>,
}

impl StoredPolicy {
    /// `None` if no policy was ever set.
    pub(crate) fn load(reader: &dyn Read) -> Result<Option<StoredPolicy>> {
        let Some(row) = reader.get(&schema::policy())? else {
            return Ok(None);
        };
        let (signing_key, limits) = schema::decode(&row, "access policy")?;
        let range = schema::node_policies();
        let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
        let nodes = rows.map(|row| schema::decode(&row?.1, "policy of a node"));
        let nodes = nodes.collect::<Result<_>>()?;
        let access = AccessPolicy { nodes, limits };
        let range = schema::shares();
        let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
        let shares = rows.map(|row| schema::decode(&row?.1, "share"));
        Ok(Some(StoredPolicy {
            access,
            signing_key,
            shares: Arc::new(shares.collect::<Result<_>>()?),
        }))
    }

    /// The tenant whose limits apply at an absolute path.
    pub fn tenant_at<'a>(&'a self, path: &'a [u8]) -> &'a str {
        let mut ends = (1..=path.len())
            .rev()
            .filter(|end| path.get(*end).is_none_or(|it| *it == b'/'));
        let share = ends.find_map(|end| self.shares.get(str::from_utf8(&path[..end]).ok()?));
        share.map_or_else(|| tenant_of(path), |share| &share.tenant)
    }

    /// The files and directories of a tenant.
    pub(crate) fn files_of(&self, tenant: &str, mounts: &Mounts, usages: &Usages) -> u64 {
        let is_whole = |mount: &_| {
            let row = mounts.get(*mount);
            row.is_some_and(|row| !self.shares.contains_key(&row.spec.path))
        };
        let whole = mounts.of_tenant(tenant).filter(is_whole);
        let shares = self.shares.values().filter(|share| share.tenant == tenant);
        whole
            .filter_map(|mount| usages.get(mount))
            .chain(shares.map(|share| share.usage))
            .map(|usage| usage.files + usage.directories)
            .sum()
    }

    /// The reason why a tenant gets no more files, if it has `slack` more than its limit.
    pub(crate) fn file_limit(
        &self,
        tenant: &str,
        slack: u64,
        mounts: &Mounts,
        usages: &Usages,
    ) -> Option<String> {
        let limit = self.access.limits.of(tenant).files?;
        let files = self.files_of(tenant, mounts, usages);
        (files >= limit.saturating_add(slack)).then(|| limit_reached(tenant, limit, "files"))
    }
}

pub(crate) fn limit_reached(tenant: &str, limit: u64, what: &str) -> String {
    format!(
        "namespace {tenant} has reached its limit of {what} ({limit}): raise it in spec.limits of the CacheCluster"
    )
}
