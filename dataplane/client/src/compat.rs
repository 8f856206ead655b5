//! Recognizes processes of earlier versions, and reads from their workers.
//!
//! The protocol of version 0.1 conflicts with that of all later ones. Like 0.2, its processes report no feature level.
//! Unlike 0.2, they lack the methods that the probes call.

use crate::read_streams::{Pieces, ReadStreams, length_of};
use forebay_proto::{
    convert::status,
    v1::{
        FilesRequest, ReadRequest, UsageRequest, metadata_client::MetadataClient,
        worker_data_client::WorkerDataClient,
    },
};
use forebay_rpc::MAX_MESSAGE;
use forebay_types::{Address, Code, Level};
use futures::{StreamExt as _, stream};
use std::{
    fmt::Display,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};

/// The header in which a process reports its highest feature level.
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

/// Whether a worker is known to have `Reads`. Those up to version 0.4 need a call for each read, and would count an attempt
/// at another method as an intrusion. So a worker gets such calls until it reports a feature level in a response.
#[derive(Debug, Default)]
pub(crate) struct ReadSupport(AtomicBool);

impl ReadSupport {
    /// As [`ReadStreams::read`].
    pub(crate) async fn read(
        &self,
        lane: &ReadStreams,
        request: ReadRequest,
    ) -> Result<Pieces, Status> {
        if self.0.load(Relaxed) {
            match lane.read(&request).await {
                // An earlier version has taken over the address.
                Err(refusal) if is_unknown_method(&refusal) => self.0.store(false, Relaxed),
                read => return read,
            }
        }
        Box::pin(self.call(lane.channel.clone(), request)).await
    }

    async fn call(&self, channel: Channel, request: ReadRequest) -> Result<Pieces, Status> {
        let length = length_of(&request);
        let mut worker = WorkerDataClient::new(channel).max_decoding_message_size(MAX_MESSAGE);
        let response = worker.read(request).await?;
        self.0.store(has_level(&response), Relaxed);
        let answer = (response.into_inner(), length);
        let pieces = stream::try_unfold(answer, |(mut messages, left)| async move {
            let Some(message) = messages.message().await? else {
                return Ok(None);
            };
            let left = left.saturating_sub(message.data.len() as u64);
            if left == 0 {
                // Dropping an answer before its end resets the stream, and `h2` closes a connection, with all requests on
                // it, when it has counted 1,024 resets.
                messages.message().await?;
            }
            Ok(Some((message.data, (messages, left))))
        });
        Ok(pieces.boxed())
    }
}

/// A worker with certificates refuses every method that its rules do not name.
fn is_unknown_method(refusal: &Status) -> bool {
    matches!(
        refusal.code(),
        tonic::Code::Unimplemented | tonic::Code::PermissionDenied
    )
}
