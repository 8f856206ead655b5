//! `forebay fs discard`.

use super::unsent::{FailedUploads, Unsent};
use crate::{
    cluster::{Target, shown},
    failure::Failure,
};
use forebay_client::call::error_of;
use forebay_rpc::Dialer;
use serde_json::json;

pub(super) async fn run(
    dialer: &Dialer,
    target: &Target,
    recursive: bool,
    json: bool,
) -> Result<(), Failure> {
    let print = |path: &str| {
        if json {
            println!("{}", json!({"path": path}));
        } else {
            println!("discarded {path}");
        }
    };
    let changes = discard_changes(target, recursive).await?;
    for path in &changes {
        print(&shown(path));
    }
    let (pool, files) = match FailedUploads::list(dialer, target).await?.unsent(target) {
        Err(_) if !changes.is_empty() => return Ok(()),
        unsent => unsent?,
    };
    if !recursive && files.iter().any(|unsent| unsent.file.path != target.path) {
        let path = target.shown();
        return Err(Failure::usage(format!(
            "{path}: is a directory: use -r to delete the unsent files below it"
        )));
    }
    for Unsent { worker, id, file } in files {
        let path = shown(&file.path);
        let discarded = pool.unsent(&worker).discard(id).await;
        discarded.map_err(|status| error_of(&worker, &format!("deletion of {path}"), &status))?;
        print(&path);
    }
    Ok(())
}

/// Returns the paths of the changes that the under store has refused.
async fn discard_changes(target: &Target, recursive: bool) -> Result<Vec<bytes::Bytes>, Failure> {
    let ask = || {
        let mut admin = target.master.admin();
        let path = target.path.clone();
        async move {
            admin
                .discard(forebay_proto::v1::PathRequest { path, recursive })
                .await
        }
    };
    Ok(target
        .master
        .retrying("discard", ask)
        .await?
        .into_inner()
        .paths)
}
