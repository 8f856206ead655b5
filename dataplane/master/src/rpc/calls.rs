//! A stream of calls: many in a message, answered in any order, without a task for each.
//!
//! The stream of answers does all the work when it is polled: it accepts calls up to a limit, answers those that need
//! not wait, and batches the answers that are ready. It is polled only while the client reads answers, which gives
//! back-pressure.

use super::millis;
use crate::{
    access::Authorizer,
    disk::adds_name,
    leader::source::Source,
    metrics::Metrics,
    raft::{proposer::Proposer, watch::Hub},
};
use forebay_client::first_release;
use forebay_meta::{Command, DirEntry, Reply};
use forebay_namespace::{
    change::Origin,
    error::{Error, Result},
    ports::Journal as _,
    tree::{Namespace, Resolved, SmallDir},
};
use forebay_proto::{
    MAX_BATCH,
    convert::refusal,
    operation::operation_from_wire,
    v1::{self, answer::What as Response, call::What as Request},
};
use forebay_types::{Attr, Code, Ino, Name, Op, SessionId, Tag};
use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::{
    pin::Pin,
    sync::{Arc, Once},
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::sleep;
use tonic::{Status, Streaming};

/// Most unanswered calls of a stream.
const MAX_IN_FLIGHT: usize = 8_192;

/// Of callers of version 0.1. Its FUSE hosts do not log the answer, and call again and again.
static WARNING: Once = Once::new();

/// A read with the id of its call.
type Read = (u32, Request);

pub(super) struct Calls {
    /// `None` once the client has finished.
    incoming: Option<Streaming<v1::CallBatch>>,
    source: Source,
    authorizer: Arc<Authorizer>,
    /// The caller, if it is a FUSE host with a certificate.
    node: Option<String>,
    proposer: Arc<Proposer>,
    hub: Arc<Hub>,
    metrics: Arc<Metrics>,
    in_flight: usize,
    /// Calls that wait because their tenant has reached its request limit.
    delayed: FuturesUnordered<BoxFuture<'static, v1::Call>>,
    /// Reads that wait until everything that was acknowledged before them is applied here.
    early: FuturesUnordered<BoxFuture<'static, (Result<Namespace>, Vec<Read>)>>,
    /// Calls that wait for an under store.
    slow: FuturesUnordered<BoxFuture<'static, v1::Answer>>,
    /// Operations, those of a message together.
    operations: FuturesUnordered<BoxFuture<'static, Vec<v1::Answer>>>,
}

impl Calls {
    pub(super) fn new(
        incoming: Streaming<v1::CallBatch>,
        source: Source,
        authorizer: Arc<Authorizer>,
        node: Option<String>,
        proposer: Arc<Proposer>,
        hub: Arc<Hub>,
        metrics: Arc<Metrics>,
    ) -> Calls {
        Calls {
            incoming: Some(incoming),
            source,
            authorizer,
            node,
            proposer,
            hub,
            metrics,
            in_flight: 0,
            delayed: FuturesUnordered::new(),
            early: FuturesUnordered::new(),
            slow: FuturesUnordered::new(),
            operations: FuturesUnordered::new(),
        }
    }

    /// Refuses, delays or starts each call of a message.
    fn accept(&mut self, mut calls: Vec<v1::Call>, answers: &mut Vec<v1::Answer>) {
        self.in_flight += calls.len();
        if let Some(node) = self.authorizer.restrict(self.node.as_deref()) {
            calls.retain_mut(|call| {
                match call.what.as_mut().map(|what| node.admit_call(what)) {
                    None | Some(Ok(Duration::ZERO)) => return true,
                    Some(Ok(turn)) => {
                        let call = std::mem::take(call);
                        self.delayed.push(sleep(turn).map(|()| call).boxed());
                    }
                    Some(Err(error)) => answers.push(to_answer(call.id, Err(error))),
                }
                false
            });
        }
        self.start(calls, answers);
    }

    fn start(&mut self, calls: Vec<v1::Call>, answers: &mut Vec<v1::Answer>) {
        let mut reads = Vec::new();
        let (mut ids, mut commands) = (Vec::new(), Vec::new());
        for call in calls {
            let Some(what) = call.what else {
                let error = Error::new(
                    Code::Unsupported,
                    "this master does not know the call: upgrade the masters first",
                );
                answers.push(to_answer(call.id, Err(error)));
                continue;
            };
            if adds_name(&what)
                && let Err(error) = self.proposer.disk().require_room()
            {
                answers.push(to_answer(call.id, Err(error)));
                continue;
            }
            let operation = match what {
                Request::Operation(operation) => *operation,
                read => {
                    self.metrics.call(method(&read));
                    reads.push((call.id, read));
                    continue;
                }
            };
            let origin = Origin {
                is_repeated: operation.repeated,
                since: operation.since,
                holder: operation.holder,
                extends: (operation.extends != 0).then_some(Ino(operation.extends)),
            };
            let with_directory = operation.with_directory;
            match operation_from_wire(operation) {
                Ok((request, op)) => {
                    self.metrics.call(op.kind());
                    let dir = directory_of(&op).filter(|_| with_directory);
                    if let Some(through) = self.source.through(&op, origin) {
                        let (source, hub) = (self.source.clone(), self.hub.clone());
                        let may_rekey = with_directory && matches!(op, Op::Rename { .. });
                        let answer = async move {
                            let answer = match through.apply(request, op, origin).await {
                                Ok(Reply::Done) if may_rekey => {
                                    Ok(Response::Applied(Box::new(v1::Applied {
                                        rekeyed: hub.catch_up(request.session),
                                        ..v1::Applied::default()
                                    })))
                                }
                                reply => reply.and_then(|reply| outcome(reply, dir, &source)),
                            };
                            to_answer(call.id, answer)
                        };
                        self.slow.push(answer.boxed());
                        continue;
                    }
                    ids.push((call.id, dir));
                    commands.push((Some(request), Command::Op(op)));
                }
                Err(status) => answers.push(refused(call.id, &status)),
            }
        }
        if !reads.is_empty() {
            let source = self.source.clone();
            let mut ready = async move { source.ready().await }.boxed();
            match (&mut ready).now_or_never() {
                Some(tree) => self.answer(&tree, reads, answers),
                None => self.early.push(ready.map(|tree| (tree, reads)).boxed()),
            }
        }
        if !commands.is_empty() {
            let (proposer, source) = (self.proposer.clone(), self.source.clone());
            let outcomes = async move {
                let replies = proposer.propose_all(commands).await;
                let answer = |(at, (id, dir))| match &replies {
                    Ok(replies) => {
                        let lost = || Error::new(Code::Internal, "an operation without an outcome");
                        let reply = replies.get::<usize>(at).cloned().ok_or_else(lost);
                        to_answer(id, reply.and_then(|reply| outcome(reply, dir, &source)))
                    }
                    Err(error) => to_answer(id, Err(error.clone())),
                };
                ids.into_iter().enumerate().map(answer).collect()
            };
            self.operations.push(outcomes.boxed());
        }
    }

    /// Answers reads, now that the namespace shows everything that was acknowledged before them.
    fn answer(
        &mut self,
        tree: &Result<Namespace>,
        reads: Vec<Read>,
        answers: &mut Vec<v1::Answer>,
    ) {
        for (id, what) in reads {
            let tree = match tree {
                Ok(tree) => tree,
                Err(error) => {
                    answers.push(to_answer(id, Err(error.clone())));
                    continue;
                }
            };
            if let Request::CatchUp(asked) = &what {
                let answer = v1::CatchUpResponse {
                    index: self.hub.catch_up(SessionId(asked.session)),
                    level: tree.meta().level().0,
                };
                answers.push(to_answer(id, Ok(Response::CatchUp(answer))));
                continue;
            }
            let granted = match &what {
                Request::OpenFile(asked) => self.source.grant(asked),
                _ => Ok(()),
            };
            match granted.and_then(|()| at_once(tree, &what)) {
                Ok(Some(what)) => answers.push(to_answer(id, Ok(what))),
                Err(error) => answers.push(to_answer(id, Err(error))),
                Ok(None) => {
                    let tree = tree.clone();
                    let mut answer = async move { to_answer(id, later(&tree, what).await) }.boxed();
                    match (&mut answer).now_or_never() {
                        Some(answer) => answers.push(answer),
                        None => self.slow.push(answer),
                    }
                }
            }
        }
    }
}

impl Stream for Calls {
    type Item = std::result::Result<v1::AnswerBatch, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        let mut answers = Vec::new();
        let mut accepted = true;
        while accepted && answers.is_empty() {
            accepted = false;
            if this.in_flight < MAX_IN_FLIGHT
                && let Some(incoming) = &mut this.incoming
                && let Poll::Ready(message) = incoming.poll_next_unpin(context)
            {
                match message {
                    Some(Ok(batch)) if batch.calls.len() > MAX_BATCH => {
                        let text = format!("a message has at most {MAX_BATCH} calls");
                        return Poll::Ready(Some(Err(
                            Error::new(Code::InvalidArgument, text).into()
                        )));
                    }
                    Some(Ok(batch)) => {
                        this.accept(batch.calls, &mut answers);
                        accepted = true;
                    }
                    Some(Err(status)) if first_release::is_undecodable(&status) => {
                        this.incoming = None;
                        let why =
                            first_release::conflict("the caller, whose request cannot be decoded,");
                        WARNING.call_once(|| tracing::warn!(why, "refused a client"));
                        return Poll::Ready(Some(Err(Error::new(Code::Unsupported, why).into())));
                    }
                    // Nobody is left to answer.
                    Some(Err(_)) => return Poll::Ready(None),
                    None => this.incoming = None,
                }
            }
            while let Poll::Ready(Some(call)) = this.delayed.poll_next_unpin(context) {
                this.start(vec![call], &mut answers);
            }
            while let Poll::Ready(Some((tree, reads))) = this.early.poll_next_unpin(context) {
                this.answer(&tree, reads, &mut answers);
            }
            while let Poll::Ready(Some(answer)) = this.slow.poll_next_unpin(context) {
                answers.push(answer);
            }
            while let Poll::Ready(Some(answered)) = this.operations.poll_next_unpin(context) {
                answers.extend(answered);
            }
        }
        if !answers.is_empty() {
            this.in_flight -= answers.len();
            return Poll::Ready(Some(Ok(v1::AnswerBatch { answers })));
        }
        if this.incoming.is_none() && this.in_flight == 0 {
            return Poll::Ready(None);
        }
        Poll::Pending
    }
}

fn to_answer(id: u32, answer: Result<Response>) -> v1::Answer {
    let what = answer.unwrap_or_else(|error| Response::Refusal(refusal(&error.into())));
    v1::Answer {
        id,
        what: Some(what),
    }
}

fn refused(id: u32, status: &Status) -> v1::Answer {
    v1::Answer {
        id,
        what: Some(Response::Refusal(refusal(status))),
    }
}

/// The directory in which an operation adds or removes a single name.
fn directory_of(op: &Op) -> Option<Ino> {
    match op {
        Op::Create { parent, .. }
        | Op::Mkdir { parent, .. }
        | Op::Remove { parent, .. }
        | Op::RemoveDir { parent, .. }
        | Op::Publish { parent, .. }
        | Op::Link { parent, .. } => Some(*parent),
        _ => None,
    }
}

/// The answer to an operation, with the attributes of `dir` if they can be read at once.
fn outcome(reply: Reply, dir: Option<Ino>, source: &Source) -> Result<Response> {
    let attr = match reply {
        Reply::Attr(attr) => Some(attr.into()),
        Reply::Done => None,
        Reply::Refused { code, reason } => return Err(Error::new(code, reason)),
        _ => return Err(Error::new(Code::Internal, "the outcome of another command")),
    };
    // No barrier is needed, because the client's `Watch` stream reports whatever the attributes lack.
    if let Some((dir, namespace)) = dir.zip(source.of_leader())
        // First, so that the attributes are not older.
        && let index = namespace.meta().applied()
        && let Ok(Some(found)) = namespace.attr_now(dir)
    {
        let directory = Some(attributes(found));
        return Ok(Response::Applied(Box::new(v1::Applied {
            attr,
            directory,
            index,
            rekeyed: 0,
        })));
    }
    Ok(attr.map_or(Response::Done(v1::Done {}), Response::Attr))
}

fn method(what: &Request) -> &'static str {
    match what {
        Request::Lookup(_) => "Lookup",
        Request::GetAttr(_) => "GetAttr",
        Request::Resolve(_) => "Resolve",
        Request::OpenFile(_) => "OpenFile",
        Request::Operation(_) => "Operation",
        Request::Renames(_) => "Renames",
        Request::CatchUp(_) => "CatchUp",
    }
}

/// The answer to a read that need not wait.
fn at_once(namespace: &Namespace, what: &Request) -> Result<Option<Response>> {
    Ok(match what {
        Request::Lookup(lookup) => {
            let name = Name::new(lookup.name.clone())?;
            match namespace.lookup_now(Ino(lookup.parent), &name)? {
                Some(found) => Some(looked_up(namespace, lookup, found)?),
                None => None,
            }
        }
        Request::GetAttr(asked) => {
            let found = namespace.attr_now(Ino(asked.ino))?;
            found.map(attributes).map(Response::GetAttr)
        }
        Request::OpenFile(asked) => {
            let ino = Ino(asked.ino);
            let file = if asked.write {
                namespace.file_to_write(ino)?
            } else if asked.new_name.is_empty() {
                namespace.file(ino, asked.open)?
            } else {
                namespace.new_file(ino, &Name::new(asked.new_name.clone())?)?
            };
            Some(Response::OpenFile(Box::new(file.into())))
        }
        Request::Renames(asked) => {
            namespace.require_renamed(Ino(asked.ino))?;
            Some(Response::Done(v1::Done {}))
        }
        _ => None,
    })
}

/// The answer to a read that may have to wait for an under store.
async fn later(namespace: &Namespace, what: Request) -> Result<Response> {
    match what {
        Request::Lookup(lookup) => {
            let name = Name::new(lookup.name.clone())?;
            let found = namespace.lookup(Ino(lookup.parent), &name).await?;
            looked_up(namespace, &lookup, found)
        }
        Request::GetAttr(asked) => {
            let found = namespace.attr(Ino(asked.ino)).await?;
            Ok(Response::GetAttr(attributes(found)))
        }
        Request::Resolve(resolve) => {
            let Resolved { attr, parent, name } = match resolve.ino {
                0 => namespace.resolve(&resolve.path).await?,
                ino => namespace.resolve_inode(Ino(ino))?,
            };
            Ok(Response::Resolve(Box::new(v1::ResolveResponse {
                attr: Some(attr.into()),
                parent: parent.0,
                name: name.map(Name::into_bytes).unwrap_or_default(),
            })))
        }
        _ => Err(Error::new(Code::Internal, "a read that never waits")),
    }
}

fn looked_up(
    namespace: &Namespace,
    lookup: &v1::LookupRequest,
    (attr, lease): (Option<Attr>, Duration),
) -> Result<Response> {
    let directory = if lookup.whole {
        namespace.small_dir(Ino(lookup.parent))?
    } else {
        None
    };
    Ok(Response::Lookup(v1::LookupResponse {
        attr: attr.map(Into::into),
        lease_ms: millis(lease),
        directory: directory.map(whole).map(Box::new),
    }))
}

pub(super) fn with_files(entries: Vec<DirEntry>) -> v1::ReadDirResponse {
    let entry = |DirEntry { name, attr, file }| v1::DirEntry {
        name: name.into_bytes(),
        attr: Some(attr.into()),
        tag: 0,
        file: file.map(Into::into),
    };
    v1::ReadDirResponse {
        entries: entries.into_iter().map(entry).collect(),
        ..v1::ReadDirResponse::default()
    }
}

pub(super) fn whole(directory: SmallDir) -> v1::ReadDirResponse {
    let mut whole = with_files(directory.entries);
    for (entry, tag) in whole.entries.iter_mut().zip(directory.tags) {
        entry.tag = Tag::number(tag);
    }

    v1::ReadDirResponse {
        lease_ms: millis(directory.lease),
        directory: Some(directory.attr.into()),
        parent: directory.parent.0,
        settings: directory.settings,
        ..whole
    }
}

fn attributes((attr, lease): (Attr, Duration)) -> v1::GetAttrResponse {
    v1::GetAttrResponse {
        attr: Some(attr.into()),
        lease_ms: millis(lease),
    }
}
