//! The path that `put`, `mkdir` or `rm` changes: one inside a mount, or one in the cluster's tree.

use super::editor::Editor;
use crate::{args::ClusterArgs, cluster::Target, failure::Failure};
use forebay_rpc::Dialer;
use std::{
    ffi::{OsStr, OsString},
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How long a mount may take to show a change.
const MOUNT_DELAY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(super) struct Editing {
    pub(super) editor: Editor,
    /// In the cluster's tree. It ends with a slash if it was typed so.
    pub(super) path: OsString,
    pub(super) is_in_mount: bool,
}

impl Editing {
    pub(super) async fn open(
        dialer: &Dialer,
        cluster: &ClusterArgs,
        typed: &OsStr,
    ) -> Result<Editing, Failure> {
        let target = Target::find(dialer, cluster.master.as_ref(), typed)?;
        let mut path = OsStr::from_bytes(&target.path).to_owned();
        if typed.as_bytes().ends_with(b"/") && !target.path.ends_with(b"/") {
            path.push("/");
        }
        Ok(Editing {
            editor: Editor::of(target.master).await?,
            path,
            is_in_mount: cluster.master.is_none(),
        })
    }

    pub(super) async fn change(
        &self,
        local: &Path,
        change: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        until_shown(self.is_in_mount.then_some(local), change).await
    }
}

/// Makes a change, and waits until a mount shows it at `local`, so that the next command of a script sees it.
pub(super) async fn until_shown(
    local: Option<&Path>,
    change: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let Some(local) = local else {
        return change.await;
    };
    let local: PathBuf = local.components().collect();
    let look = || {
        let found = local.symlink_metadata().ok()?;
        Some((found.ino(), found.len(), found.modified().ok()))
    };
    let before = look();
    change.await?;
    let changed = Instant::now();
    // A removed directory changes before it is gone.
    let is_directory = local.is_dir();
    let is_outdated =
        |now: Option<_>| now == before || is_directory && before.is_some() && now.is_some();
    while is_outdated(look()) && changed.elapsed() < MOUNT_DELAY {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
