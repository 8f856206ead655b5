//! Copies objects between under stores for the leader, past the cache (`docs/internals/writing.md`).

mod held;
mod leader;
mod object;
mod task;

use crate::engine::Engine;
use forebay_proto::{
    convert::status,
    v1::{
        CopyEvent, CopyTask,
        copies_server::{Copies, CopiesServer},
    },
};
use forebay_types::Code;
use futures::{StreamExt as _, stream, stream::BoxStream};
use leader::Leader;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct CopyService(Arc<Engine>);

pub(crate) fn service(engine: Arc<Engine>) -> CopiesServer<CopyService> {
    CopiesServer::new(CopyService(engine))
}

#[tonic::async_trait]
impl Copies for CopyService {
    type CopyStream = BoxStream<'static, Result<CopyEvent, Status>>;

    async fn copy(
        &self,
        request: Request<Streaming<CopyTask>>,
    ) -> Result<Response<Self::CopyStream>, Status> {
        let engine = self.0.clone();
        let mut messages = request.into_inner();
        let task = messages.message().await?;
        let task = task.ok_or_else(|| status(Code::InvalidArgument, "the call has no task"))?;
        let (events, mut sent) = mpsc::channel(1);
        // Part of the response, so that the copy ends when the leader does.
        let last = stream::once(async move {
            let copied = task::run(&engine, task, &Leader::new(events, messages)).await;
            copied.map_err(|error| status(error.code, error.message))
        });
        let others = stream::poll_fn(move |context| sent.poll_recv(context)).map(Ok);
        Ok(Response::new(stream::select(others, last).boxed()))
    }
}
