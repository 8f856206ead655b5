//! Recognizes processes of version 0.1, whose protocol conflicts with that of all later versions.
//!
//! Like 0.2, they report no feature level. Unlike 0.2, they lack the methods that are called here.

use forebay_proto::{
    convert::status,
    v1::{
        FilesRequest, UsageRequest, metadata_client::MetadataClient,
        worker_data_client::WorkerDataClient,
    },
};
use forebay_types::{Address, Code, Level};
use std::{fmt::Display, time::Duration};
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};

/// The header in which a master reports its highest feature level.
const LEVEL_KEY: &str = "forebay-level";

/// A process that takes longer to answer is given the benefit of the doubt.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The message about a process of that version.
pub fn conflict(who: impl Display) -> String {
    format!(
        "{who} runs Forebay 0.1, which cannot run beside later versions: stop all processes of the cluster, then upgrade them (see docs/operate/upgrade.md)"
    )
}

/// A response that shows its receiver that no probe is needed.
pub fn with_level<T>(message: T) -> Response<T> {
    let mut response = Response::new(message);
    response
        .metadata_mut()
        .insert(LEVEL_KEY, Level::HIGHEST.0.into());
    response
}

pub(crate) fn has_level<T>(response: &Response<T>) -> bool {
    response.metadata().contains_key(LEVEL_KEY)
}

/// Whether a received message was no valid protobuf. The calls of 0.1 have other field numbers.
pub fn is_undecodable(status: &Status) -> bool {
    status.code() == tonic::Code::Internal
        && status.message().starts_with("failed to decode Protobuf")
}

/// Fails if the master has that version.
pub(crate) async fn refuse_master(channel: Channel) -> Result<(), Status> {
    let (mut client, path) = (MetadataClient::new(channel), "/".to_owned());
    refuse(client.usage(UsageRequest { path }), "the master").await
}

/// Fails if the worker at `address` has that version.
pub async fn refuse_worker(channel: Channel, address: &Address) -> Result<(), Status> {
    let mut client = WorkerDataClient::new(channel);
    let probe = client.alias(FilesRequest::default());
    refuse(probe, format!("the worker at {address}")).await
}

async fn refuse<T>(
    probe: impl Future<Output = Result<T, Status>>,
    who: impl Display,
) -> Result<(), Status> {
    match timeout(PROBE_TIMEOUT, probe).await {
        Ok(Err(refusal)) if refusal.code() == tonic::Code::Unimplemented => {
            Err(status(Code::Unsupported, conflict(who)))
        }
        _ => Ok(()),
    }
}
