//! Lets the files that are being saved arrive before this process ends. A successor of version 0.5 would not know of their
//! uploads, and could leave one behind under a name that its program gives up.

use std::time::Duration;
use tokio::{
    sync::{RwLock, RwLockReadGuard},
    time::timeout,
};

/// A longer upload is left to the successor, because programs wait for that.
const LIMIT: Duration = Duration::from_secs(3);

/// Shared by the saves of all mounts of this process.
static SAVING: RwLock<()> = RwLock::const_new(());

/// A save lasts until this is dropped.
pub(super) async fn begin() -> RwLockReadGuard<'static, ()> {
    SAVING.read().await
}

/// Waits for those that have begun. No other one begins while the result lives.
pub(crate) async fn end_all() -> impl Sized {
    timeout(LIMIT, SAVING.write()).await
}
