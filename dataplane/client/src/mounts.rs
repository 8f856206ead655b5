//! Reads and changes the mount table.

use crate::{Master, Result};
use forebay_proto::{
    convert::mount_request,
    v1::{ReportRequest, ReportResponse, UnmountRequest},
};
use forebay_types::{MountId, MountSpec};

impl Master {
    /// Mounts for the whole cluster, until [`Master::unmount`]; an equal mount is left as it is.
    pub async fn mount(&self, spec: &MountSpec) -> Result<MountId> {
        let request = mount_request(spec);
        let ask = || {
            let (mut admin, request) = (self.admin(), request.clone());
            async move { admin.mount(request).await }
        };
        let answer = self.retrying("mount", ask).await?;
        Ok(MountId(answer.into_inner().id))
    }

    /// The mount table, with the state of mounts and workers.
    pub async fn report(&self) -> Result<ReportResponse> {
        let ask = || {
            let mut admin = self.admin();
            async move { admin.report(ReportRequest {}).await }
        };
        Ok(self.retrying("report", ask).await?.into_inner())
    }

    /// Takes away what [`Master::mount`] mounted.
    /// `NotEmpty`: it has dirty files, and `force` is not set.
    pub async fn unmount(&self, path: &str, force: bool) -> Result<()> {
        let ask = || {
            let (mut admin, path) = (self.admin(), path.to_owned());
            async move { admin.unmount(UnmountRequest { path, force }).await }
        };
        self.retrying("unmount", ask).await.map(drop)
    }
}
