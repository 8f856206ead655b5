//! `forebay fs retry`.

use super::unsent::{FailedUploads, Unsent};
use crate::{
    cluster::{Target, shown},
    failure::Failure,
};
use forebay_client::call::error_of;
use forebay_rpc::Dialer;
use serde_json::json;

/// Stops at the first failure, because the order matters: of several contents of one path the newest gets the name,
/// and markers such as `_SUCCESS` follow their data.
pub(super) async fn run(dialer: &Dialer, target: &Target, json: bool) -> Result<(), Failure> {
    let (pool, mut files) = FailedUploads::list(dialer, target).await?.unsent(target)?;
    files.sort_by_key(|unsent| unsent.file.size == 0);
    for Unsent { worker, id, file } in files {
        let path = shown(&file.path);
        let stored = pool.unsent(&worker).retry(id).await;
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
