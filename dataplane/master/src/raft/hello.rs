//! Asks another master who it is.

use forebay_proto::v1::{HelloRequest, HelloResponse, raft_client::RaftClient};
use forebay_rpc::Dialer;
use forebay_types::Address;
use std::{error::Error as _, future::pending, io, iter::successors, time::Duration};
use tokio::time::timeout;

/// How long a master may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The master that serves at `address`; `None`: nobody answers.
pub(crate) async fn hello(dialer: &Dialer, address: &Address) -> Option<HelloResponse> {
    ask_hello(dialer, address, HelloRequest::default()).await
}

/// Like [`hello`], but `request` may also ask whether that master opened a certain stream.
pub(crate) async fn ask_hello(
    dialer: &Dialer,
    address: &Address,
    request: HelloRequest,
) -> Option<HelloResponse> {
    let mut client = RaftClient::new(dialer.channel(address));
    let answer = timeout(TIMEOUT, client.hello(request)).await;
    Some(answer.ok()?.ok()?.into_inner())
}

/// Resolves when the master at `address` answers, or its machine says that it does not run.
pub(crate) async fn answer_or_refusal(dialer: &Dialer, address: &Address) {
    let mut client = RaftClient::new(dialer.channel(address));
    let Err(status) = client.hello(HelloRequest::default()).await else {
        return;
    };
    let causes = successors(status.source(), |cause| (*cause).source());
    let is_refused = causes
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    if !is_refused {
        pending::<()>().await;
    }
}
