//! Housekeeping: deletes orphaned inodes, unused sessions and records of old changes, a few at a time.

use crate::{ports::Journal, sync::Sync};
use forebay_meta::{Command, Reply};
use std::{sync::Arc, time::Duration};

const EVERY: Duration = Duration::from_mins(5);

/// How long orphans are kept for clients that have them open.
const KEPT: Duration = Duration::from_hours(1);

const SESSION_KEPT: Duration = Duration::from_hours(24);

const BATCH: u32 = 1_000;

pub(crate) async fn run(journal: Arc<dyn Journal>, sync: Sync) {
    loop {
        tokio::time::sleep(EVERY).await;
        if let Err(error) = once(&*journal, &sync).await {
            tracing::warn!(%error, "housekeeping failed; retrying later");
        }
    }
}

async fn once(journal: &dyn Journal, sync: &Sync) -> crate::error::Result<()> {
    let now = journal.now_ns();
    let ago = |age: Duration| now.saturating_sub(age.as_nanos() as i64);
    journal
        .propose(Command::ExpireSessions {
            unused_since_ns: ago(SESSION_KEPT),
        })
        .await?;
    let index = sync.applied_before_comparisons();
    repeat(journal, &Command::ForgetChanges { index }).await?;
    let reap = Command::Reap {
        before_ns: ago(KEPT),
        limit: BATCH,
    };
    repeat(journal, &reap).await
}

/// Repeats a command that deletes some rows until none is left.
async fn repeat(journal: &dyn Journal, command: &Command) -> crate::error::Result<()> {
    while let Reply::Reaped(rows @ 1..) = journal.propose(command.clone()).await? {
        tracing::debug!(rows, "deleted rows that are no longer needed");
    }
    Ok(())
}
