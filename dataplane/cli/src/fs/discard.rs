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
    let (pool, files) = FailedUploads::list(dialer, target).await?.unsent(target)?;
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
        if json {
            println!("{}", json!({"path": path}));
        } else {
            println!("discarded {path}");
        }
    }
    Ok(())
}
