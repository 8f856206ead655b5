//! `forebay fs free`.

use crate::{
    cluster::{Target, shown},
    failure::Failure,
};
use forebay_proto::v1::PathRequest;

/// Drops everything from the cache that is at or below the path.
pub(crate) async fn run(target: &Target, json: bool) -> Result<(), Failure> {
    let call = || {
        let mut admin = target.master.admin();
        let request = PathRequest {
            path: target.path.clone(),
            recursive: true,
        };
        async move { admin.free(request).await }
    };
    let freed = target.master.retrying("free", call).await?.into_inner();
    if json {
        let line = serde_json::json!({ "files": freed.copies, "bytes": freed.bytes, "workers": freed.workers, "skipped": freed.skipped });
        println!("{line}");
    } else {
        println!("{}", shown(freed.to_string().as_bytes()));
    }
    Ok(())
}
