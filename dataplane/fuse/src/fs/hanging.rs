//! Tells the leader of calls that have waited for a minute, so that people see them among the problems of the cluster.

use super::Fs;
use crate::{inodes::Backing, metrics::Op};
use forebay_concurrency::Awaited;
use forebay_proto::v1::HangingCall;
use forebay_types::Ino;
use std::{convert::Infallible, future::pending, time::Duration};
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_mins(1);
/// How often the leader is told. It forgets a call soon after the last time.
const INTERVAL: Duration = Duration::from_secs(3);

impl<B: Backing> Fs<B> {
    /// To run beside a call on a node. A program may wait for a lock as long as it likes.
    pub(crate) async fn report_if_hanging(
        &self,
        op: Op,
        node: Ino,
        awaited: &Awaited,
    ) -> Infallible {
        if op == Op::Lock {
            pending::<()>().await;
        }
        sleep(PATIENCE).await;
        tracing::warn!(
            call = op.name(),
            waits_for = awaited.name(),
            "a call has waited for a minute"
        );
        loop {
            // Boxed, because it is large and rare. Without masters, the log has to do.
            let _ = Box::pin(timeout(INTERVAL, self.report_hanging(op, node, awaited))).await;
            sleep(INTERVAL).await;
        }
    }

    async fn report_hanging(&self, op: Op, node: Ino, awaited: &Awaited) -> Option<()> {
        // The masters do not know a new file.
        let ino = match self.inode_of(node) {
            Ok(ino) if ino != Ino(0) && ino != Ino::ROOT => ino,
            _ => self.nearest_directory().await.ok()??,
        };
        let call = HangingCall {
            ino: ino.0,
            call: op.name().to_owned(),
            waits_for: awaited.name().unwrap_or_default().to_owned(),
            node: rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
            ..HangingCall::default()
        };
        let mut metadata = self.namespace().master().metadata();
        metadata.report_hanging(call).await.ok().map(drop)
    }
}
