//! A stream of calls: many in a message, answered in any order, without a task for each.
//!
//! The stream of answers does all the work when it is polled: it accepts calls up to a limit, answers those that need
//! not wait, and batches the answers that are ready. It is polled only while the client reads answers, which gives
//! back-pressure.

use super::reads::{at_once, attributes, later};
use crate::{
    access::Authorizer,
    disk::adds_name,
    leader::source::Source,
    metrics::Metrics,
    raft::{proposer::Proposer, watch::Hub},
};
use forebay_meta::{Command, Reply};
use forebay_namespace::{
    change::{self, Intent, Origin},
    error::{Error, Result},
    ports::Journal as _,
    tree::Namespace,
};
use forebay_proto::{
    MAX_BATCH,
    convert::refusal,
    operation::operation_from_wire,
    v1::{self, answer::What as Response, call::What as Request},
};
use forebay_service::audit::Entry;
use forebay_types::{Attr, Code, Ino, Name, Op, SessionId};
use futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::sleep,
};
use tonic::{Status, Streaming};

/// Most unanswered calls of a stream.
const MAX_IN_FLIGHT: usize = 8_192;

/// How long the reads of a message may take on the task of their stream. Only rows that are not in memory take longer, …
const INLINE_TIME: Duration = Duration::from_micros(250);
/// … and are then read by up to this many threads, which use all cores and the queue of the disk.
const MAX_THREADS: usize = 16;

/// A read with the id of its call.
type Read = (u32, Request);
/// A read with the result of [`at_once`].
type Attempt = (Read, Result<Option<Response>>);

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
    /// Reads on other threads.
    spread: FuturesUnordered<JoinHandle<(Namespace, Vec<Attempt>)>>,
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
            spread: FuturesUnordered::new(),
            slow: FuturesUnordered::new(),
            operations: FuturesUnordered::new(),
        }
    }

    /// Refuses, delays or starts each call of a message.
    fn accept(&mut self, mut calls: Vec<v1::Call>, answers: &mut Vec<v1::Answer>) {
        self.in_flight += calls.len();
        if let Some(node) = self.authorizer.restrict(self.node.as_deref()) {
            calls.retain_mut(|call| {
                let admit = |what: &mut _| {
                    let turn = node.admit_call(what)?;
                    self.source.check_holder(node.name, what).map(|()| turn)
                };
                match call.what.as_mut().map(admit) {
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
        let mut ids = Vec::new();
        let mut commands = Vec::new();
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
                base: operation.base,
                seen: operation.seen,
                seen_source: operation.seen_source,
            };
            let with_directory = operation.with_directory;
            let user = operation.user;
            match operation_from_wire(operation) {
                Ok((request, op)) => {
                    self.metrics.call(op.kind());
                    let node = self.authorizer.restrict(self.node.as_deref());
                    let entry = node
                        .and_then(|node| node.audit(&op, user))
                        .unwrap_or_default();
                    let extras = Extras {
                        dir: directory_of(&op).filter(|_| with_directory),
                        published: match &op {
                            Op::Publish { name, .. } => Some(name.clone()),
                            _ => None,
                        },
                    };
                    if let Some(through) = self.source.through(&op, origin) {
                        let source = self.source.clone();
                        let hub = self.hub.clone();
                        let may_rekey = with_directory && matches!(op, Op::Rename { .. });
                        let answer = async move {
                            let intent = Intent::Request {
                                id: request,
                                op,
                                origin,
                            };
                            let answer =
                                match through.submit(intent).await.map(change::Outcome::reply) {
                                    Ok(Reply::Done) if may_rekey => {
                                        Ok(Response::Applied(Box::new(v1::Applied {
                                            rekeyed: hub.catch_up(request.session),
                                            ..v1::Applied::default()
                                        })))
                                    }
                                    reply => {
                                        reply.and_then(|reply| outcome(reply, extras, &source))
                                    }
                                };
                            entry.close(&answer);
                            to_answer(call.id, answer)
                        };
                        self.slow.push(answer.boxed());
                        continue;
                    }
                    ids.push((call.id, extras, entry));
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
            let proposer = self.proposer.clone();
            let source = self.source.clone();
            let outcomes = async move {
                let replies = proposer.propose_all(commands).await;
                let lost = || Error::new(Code::Internal, "an operation without an outcome");
                let answer = |(at, (id, extras, entry)): (usize, (u32, Extras, Entry))| {
                    let reply = match &replies {
                        Ok(replies) => replies.get(at).cloned().ok_or_else(lost),
                        Err(error) => Err(error.clone()),
                    };
                    let answer = reply.and_then(|reply| outcome(reply, extras, &source));
                    entry.close(&answer);
                    to_answer(id, answer)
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
        let tree = match tree {
            Ok(tree) => tree,
            Err(error) => {
                return answers.extend(
                    reads
                        .iter()
                        .map(|(id, _)| to_answer(*id, Err(error.clone()))),
                );
            }
        };
        let begun = Instant::now();
        let count = reads.len();
        let mut rest = Vec::new();
        let threads = MAX_THREADS.saturating_sub(self.spread.len());
        for (id, what) in reads {
            if matches!(what, Request::Lookup(_) | Request::GetAttr(_))
                && threads > 0
                && begun.elapsed() > INLINE_TIME
            {
                rest.push((id, what));
                continue;
            }
            if let Request::CatchUp(asked) = &what {
                let session = SessionId(asked.session);
                self.hub.confirm(session, &asked.confirmed, true);
                let is_leader = self.source.of_leader().is_some();
                let answer = v1::CatchUpResponse {
                    index: self.hub.catch_up(session),
                    is_unwatched: is_leader && !self.hub.is_watched_by(session),
                    level: tree.meta().level().0,
                    applied: tree.meta().applied(),
                };
                answers.push(to_answer(id, Ok(Response::CatchUp(answer))));
                continue;
            }
            let granted = match &what {
                Request::OpenFile(asked) => self.source.grant(asked),
                Request::Renames(asked) => self.source.urge(asked),
                _ => Ok(()),
            };
            let result = granted.and_then(|()| at_once(tree, &what));
            self.finish(tree, ((id, what), result), answers);
        }
        // Each thread gets at least as much work as was done here, so that waking it pays.
        let share = (count - rest.len()).max(rest.len().div_ceil(threads.max(1)));
        while !rest.is_empty() {
            let tree = tree.clone();
            let reads = rest.split_off(rest.len().saturating_sub(share));
            self.spread.push(spawn_blocking(move || {
                let attempt = |read: Read| {
                    let result = at_once(&tree, &read.1);
                    (read, result)
                };
                let attempts = reads.into_iter().map(attempt).collect();
                (tree, attempts)
            }));
        }
    }

    fn finish(
        &mut self,
        tree: &Namespace,
        ((id, what), result): Attempt,
        answers: &mut Vec<v1::Answer>,
    ) {
        match result {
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
            while let Poll::Ready(Some(done)) = this.spread.poll_next_unpin(context) {
                // Otherwise the master is stopping.
                let Ok((tree, attempts)) = done else {
                    return Poll::Ready(None);
                };
                for attempt in attempts {
                    this.finish(&tree, attempt, &mut answers);
                }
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

/// What a client would ask for after an operation: the attributes of its directory, and the reference of its file.
struct Extras {
    dir: Option<Ino>,
    published: Option<Name>,
}

/// The answer to an operation, with the extras if they can be read at once.
/// What a name leads to, if a client may cache that.
fn leased(namespace: &Namespace, dir: Ino, name: &Name) -> Option<(Attr, Duration)> {
    let found = namespace.meta().lookup(dir, name).ok()??;
    let is_strict = namespace.is_strict(dir, name.as_bytes(), Some(&found));
    let (attr, lease) = namespace.attr_now(found.ino).ok()??;
    (!is_strict.ok()? && attr == found).then_some((attr, lease))
}

fn outcome(reply: Reply, Extras { dir, published }: Extras, source: &Source) -> Result<Response> {
    let attr: Option<v1::Attr> = match reply {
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
            named: published
                .as_ref()
                .and_then(|name| leased(namespace, dir, name))
                .map(attributes),
            file: attr
                .filter(|_| published.is_some())
                .and_then(|attr| namespace.file(Ino(attr.ino), false).ok())
                .map(Into::into),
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
