//! What clients of the previous release need during a rollout: their first read of a worker is a call of its own.

use crate::api::reads::Reads;
use forebay_client::compat::with_level;
use forebay_proto::v1::{ReadRequest, ReadResponse};
use forebay_rpc::caller;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use tonic::{Request, Response, Status};

/// Answers a single read. The feature level in the response tells the client that it can use `Reads`.
pub(crate) async fn read(
    reads: &Reads,
    request: Request<ReadRequest>,
) -> Result<Response<BoxStream<'static, Result<ReadResponse, Status>>>, Status> {
    let caller = caller(&request).cloned();
    let pieces = reads.answer(caller.as_ref(), request.into_inner()).await?;
    Ok(with_level(
        pieces.map_ok(|data| ReadResponse { data }).boxed(),
    ))
}
