//! The access policy: one row per node, and one for the rest. All of it is kept in memory.

use super::{mount::Mounts, schema, usage::Usages};
use crate::error::Result;
use forebay_kv::Read;
use forebay_types::{AccessPolicy, SigningKey};

/// The access policy in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPolicy {
    pub access: AccessPolicy,
    /// Never changes.
    pub signing_key: SigningKey,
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
        Ok(Some(StoredPolicy {
            access,
            signing_key,
        }))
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
        let usages = mounts
            .of_tenant(tenant)
            .filter_map(|mount| usages.get(mount));
        let files: u64 = usages.map(|usage| usage.files + usage.directories).sum();
        (files >= limit.saturating_add(slack)).then(|| limit_reached(tenant, limit, "files"))
    }
}

pub(crate) fn limit_reached(tenant: &str, limit: u64, what: &str) -> String {
    format!(
        "namespace {tenant} has reached its limit of {what} ({limit}): raise it in spec.limits of the CacheCluster"
    )
}
