//! `forebay fs flush`.

use crate::{cluster::Target, failure::Failure};
use forebay_types::FileKind;
use std::{pin::pin, time::Duration};
use tokio::time::timeout;

/// After this time, it says what it waits for.
const QUIET: Duration = Duration::from_secs(2);

pub(super) async fn run(target: &Target) -> Result<(), Failure> {
    let found = target.resolve().await?;
    let namespace = target.namespace();
    let (dir, name) = match found.attr.kind {
        FileKind::Directory => (found.attr.ino, None),
        FileKind::File => (found.parent, found.name.as_ref()),
    };
    let mut flushed = pin!(async {
        // The first failure may be that of a request from before its cause was fixed.
        if namespace.flush(dir, name).await.is_err() {
            return namespace.flush(dir, name).await;
        }
        Ok(())
    });
    let flushed = if let Ok(flushed) = timeout(QUIET, &mut flushed).await {
        flushed
    } else {
        eprintln!("waiting for the under store to get {}", target.shown());
        flushed.await
    };
    flushed.map_err(|error| {
        let path = target.shown();
        Failure::run(format!(
            "{path}: {}: see 'forebay fs problems'",
            error.message
        ))
    })
}
