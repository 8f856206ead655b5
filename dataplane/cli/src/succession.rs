//! Keeps a worker that was told to stop from leaving the pods that write on its node without one (decision 40).

use crate::certificate::{ANSWER, connect};
use forebay_config::IssuerConfig;
use forebay_proto::v1::SuccessionRequest;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

/// How often the operator is asked: the taint may be removed again.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a worker stays if the operator has never answered, …
const UNKNOWN: Duration = Duration::from_mins(2);
/// … and if no successor can come. A DaemonSet that writes may never end.
const PREVENTED: Duration = Duration::from_hours(24);

/// Resolves when the node will get another worker, or this one has waited long enough.
pub(crate) async fn await_successor(issuer: &IssuerConfig) {
    let begun = Instant::now();
    let mut limit = UNKNOWN;
    let mut told = String::new();
    while begun.elapsed() < limit {
        let why = match obstacle(issuer).await {
            Ok(None) => return,
            Ok(Some(obstacle)) => {
                limit = PREVENTED;
                obstacle
            }
            Err(error) => format!("it is not known whether a successor will come: {error}"),
        };
        if why != told {
            tracing::info!("not stopping while pods of this node can write: {why}");
            told = why;
        }
        sleep(INTERVAL).await;
    }
    tracing::warn!("stopping although pods of this node can still write");
}

/// Why no successor will come.
async fn obstacle(issuer: &IssuerConfig) -> anyhow::Result<Option<String>> {
    let (mut operator, token) = connect(issuer)?;
    match timeout(ANSWER, operator.succession(SuccessionRequest { token })).await? {
        Ok(answer) => Ok(Some(answer.into_inner().obstacle).filter(|why| !why.is_empty())),
        // The pod has no CacheCluster any more.
        Err(status) if status.code() == Code::PermissionDenied => Ok(None),
        // Also if the token has expired: the last answer still counts.
        Err(status) => anyhow::bail!("{}", status.message()),
    }
}
