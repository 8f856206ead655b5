//! `forebay fs retry`.

use super::unsent::{FailedUploads, Unsent};
use crate::{
    cluster::{Target, shown},
    failure::Failure,
};
use forebay_client::call::error_of;
use forebay_proto::v1::RetryUnsentRequest;
use forebay_rpc::Dialer;
use forebay_types::policy::is_within;
use serde_json::json;
use std::collections::HashMap;

/// Has the leader repeat its changes at once, and then uploads the unsent files. Stops at the first failure,
/// because the order matters: of several contents of one path the newest gets the name,
/// and markers such as `_SUCCESS` follow their data.
pub(super) async fn run(
    dialer: &Dialer,
    target: &Target,
    force: bool,
    json: bool,
) -> Result<(), Failure> {
    let failed = FailedUploads::list(dialer, target).await?;
    let files = failed.files.iter().map(|(_, file)| file);
    let mut files = files.filter(|file| is_within(&file.path, &target.path));
    let has_unsent = files.clone().any(|file| file.id.is_some());
    if !has_unsent || files.any(|file| file.id.is_none()) {
        super::flush::run(target).await?;
    }
    if !has_unsent {
        let path = target.shown();
        if json {
            println!("{}", json!({"path": path, "stored": path}));
        } else {
            println!("stored {path}");
        }
        return failed.complete;
    }
    let (pool, mut files) = failed.unsent(target)?;
    let newest_sizes: HashMap<_, _> = files
        .iter()
        .rev()
        .map(|unsent| (unsent.file.path.clone(), unsent.file.size))
        .collect();
    files.sort_by_key(|unsent| newest_sizes[&unsent.file.path] == 0);
    for Unsent { worker, id, file } in files {
        let path = shown(&file.path);
        let stored = pool
            .unsent(&worker)
            .retry(RetryUnsentRequest {
                id: Some(id),
                force,
            })
            .await;
        let stored =
            stored.map_err(|status| error_of(&worker, &format!("upload of {path}"), &status))?;
        let stored = shown(&stored.into_inner().path);
        if json {
            println!("{}", json!({"path": path, "stored": stored}));
        } else if stored == path {
            println!("stored {path}");
        } else {
            println!("stored {stored}, because {path} has changed meanwhile");
        }
    }
    Ok(())
}
