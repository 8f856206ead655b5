//! The masters of the clusters that the caller may see as a whole.

use super::{Result, paged};
use crate::{
    query::Query,
    scope::Scope,
    text::shown,
    views::{MasterRow, Paged},
};
use forebay_proto::v1::{QuorumRequest, ReportRequest};

pub(crate) async fn members(scope: &Scope, query: &Query) -> Result<Paged<MasterRow>> {
    let mut rows = Vec::new();
    for cluster in scope.clusters.iter().filter(|cluster| cluster.is_whole) {
        let request = QuorumRequest { of_leader: true };
        let quorum = cluster.admin()?.quorum(request).await?.into_inner();
        let report = cluster
            .admin()?
            .report(ReportRequest {})
            .await?
            .into_inner();
        for member in quorum.members {
            let role = match member.voter {
                _ if member.node == quorum.leader => "leader",
                true => "follower",
                false => "learner",
            };
            let is_missing = report.missing_masters.iter().any(|it| it.id == member.id);
            rows.push(MasterRow {
                id: member.id,
                cluster: cluster.name.clone(),
                state: if is_missing { "missing" } else { "ready" }.to_owned(),
                role: role.to_owned(),
                address: shown(member.address.as_bytes()),
            });
        }
    }
    rows.sort_by_cached_key(|row| (row.cluster.clone(), row.id));
    paged(rows, query)
}
