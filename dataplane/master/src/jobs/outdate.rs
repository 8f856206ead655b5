//! Tells the workers which files were replaced or removed, so that the cached share of a mount counts only current ones.

use super::context::JobContext;
use crate::{
    raft::proposer::now_ns,
    workers::fleet::{Client, FILES},
};
use forebay_namespace::error::{Error, Result, blocking};
use forebay_types::Level;
use futures::future::try_join;
use std::{ops::Range, time::Duration};
use tokio::{sync::mpsc, time::sleep};

const INTERVAL: Duration = Duration::from_secs(2);
/// How long a change may take from its time stamp until it is applied.
const LAG_NS: i64 = 1_000_000_000;

/// Never ends.
pub(crate) async fn run(context: JobContext) {
    context.fleet.staffed().await;
    let mut told_ns = 0;
    loop {
        sleep(INTERVAL).await;
        let until_ns = told_ns.max(now_ns() - LAG_NS);
        if context.namespace.meta().level() >= Level::OUTBOX {
            match tell(&context, told_ns..until_ns).await {
                Ok(()) => told_ns = until_ns,
                Err(error) => tracing::debug!(%error, "cannot tell the workers of outdated files"),
            }
        }
    }
}

async fn tell(context: &JobContext, times_ns: Range<i64>) -> Result<()> {
    let meta = context.namespace.meta().clone();
    let (found, mut files) = mpsc::channel(FILES);
    // The receiver ends only after a failure.
    let visit = move || meta.visit_orphans(times_ns, |file| _ = found.blocking_send(file));
    let visiting = async { Ok(blocking(visit).await??) };
    let telling = async move {
        let mut batch = Vec::new();
        while files.recv_many(&mut batch, FILES).await > 0 {
            let call = async |mut client: Client, request| client.outdate(request).await;
            context.fleet.ask_all("outdate", &batch, call).await?;
            batch.clear();
        }
        Ok::<_, Error>(())
    };
    try_join(visiting, telling).await.map(drop)
}
