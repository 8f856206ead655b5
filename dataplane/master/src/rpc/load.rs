//! Starts the loads that clients ask for and watch.

use crate::{
    jobs::{dispatch::Copies, load::Load},
    leader::term::LeaderTerm,
};
use forebay_namespace::{
    error::{Error, Result},
    jobs::{
        file_list::FileList,
        walk::{Filter, Unlisted},
    },
    sync::Call,
};
use forebay_proto::{convert::code_of, v1};
use forebay_types::Code;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

type Progress = ReceiverStream<std::result::Result<v1::JobProgress, Status>>;

pub(super) async fn start(
    term: &LeaderTerm,
    request: v1::LoadRequest,
    list: Option<FileList>,
    call: Call,
) -> Result<Progress> {
    let mut filter = Filter::new(&request.include)?;
    filter.list = list.map(Arc::new);
    let load = Load {
        filter,
        start: term.namespace.resolve_strictly(&request.path).await?,
        unlisted: Unlisted::Relist(call),
        metadata_only: request.metadata_only,
        copies: Copies::Some(1),
        pin: false,
        bandwidth: 0,
        context: term.context.clone(),
    };
    let (listener, progress) = mpsc::channel(2);
    load.start_for(request.path, listener);
    Ok(ReceiverStream::new(progress))
}

pub(super) async fn start_listed(
    term: &LeaderTerm,
    messages: Streaming<v1::LoadListRequest>,
) -> Result<Progress> {
    let mut messages = messages.map_err(|status| Error::new(code_of(&status), status.message()));
    let first = messages.try_next().await?.unwrap_or_default();
    let incomplete = || Error::new(Code::InvalidArgument, "the request names no directory");
    let request = first.load.ok_or_else(incomplete)?;
    let call = Call::now();
    let list = if first.list.is_empty() {
        let text = stream::iter([Ok(first.text)]).chain(messages.map_ok(|message| message.text));
        FileList::parse(&term.namespace, &request.path, text).await?
    } else {
        let file = FileList::find(&term.namespace, &first.list).await?;
        FileList::read(&term.namespace, &request.path, &file).await?
    };
    start(term, request, Some(list), call).await
}
