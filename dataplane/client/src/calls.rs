//! Multiplexes calls over one stream. Everything requested while a message is being sent goes into
//! the next one, so a call needs neither a task nor a message of its own.
//!
//! The stream is opened by the first call, and reopened by the first call after it broke. Calls in
//! flight then fail with `Unavailable`, and the caller may repeat them.

use forebay_concurrency::waiting_for;
use forebay_proto::{
    MAX_BATCH, MAX_BATCH_BYTES,
    convert::{code_of, status, to_any_voter},
    v1::{
        self, answer::What as AnswerKind, call::What as CallKind, metadata_client::MetadataClient,
    },
};
use forebay_rpc::MAX_MESSAGE;
use forebay_types::Code;
use futures::Stream;
use parking_lot::Mutex;
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};
use tokio::sync::{Semaphore, oneshot};
use tonic::{Request, Status, Streaming, transport::Channel};

/// Total size of the calls in flight, in bytes; further calls wait.
const ROOM: u32 = 8 << 20;

/// What a call costs in addition to its message.
const OVERHEAD: u32 = 256;

type Answered = Result<AnswerKind, Status>;

/// Where a stream is opened.
#[derive(Clone, Debug)]
enum Route {
    Leader(Channel),
    AnyVoter(Channel),
}

impl Route {
    async fn open(self, outgoing: Outgoing) -> Result<Streaming<v1::AnswerBatch>, Status> {
        let (channel, request) = match self {
            Route::Leader(channel) => (channel, Request::new(outgoing)),
            Route::AnyVoter(channel) => (channel, to_any_voter(outgoing)),
        };
        let mut client = MetadataClient::new(channel).max_decoding_message_size(MAX_MESSAGE);
        Ok(client.calls(request).await?.into_inner())
    }
}

/// Calls to one master. Clones share the stream.
#[derive(Clone, Debug)]
pub struct Calls {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    route: Route,
    room: Semaphore,
    /// The current stream.
    stream: Mutex<Option<Arc<CallStream>>>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.get_mut() {
            stream.close(&broken("the client was dropped"));
        }
    }
}

#[derive(Debug, Default)]
struct CallStream {
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Calls to be sent.
    calls: Vec<v1::Call>,
    /// The callers, by call ID.
    waiting: Vec<Option<oneshot::Sender<Answered>>>,
    /// Unused call IDs.
    free: Vec<u32>,
    /// The waker of the task that sends.
    waker: Option<Waker>,
    /// Why the stream ended.
    closed: Option<Status>,
}

/// A `*` after the type of the answer unboxes it.
macro_rules! queries {
    ($($(#[$doc:meta])* $name:ident, $what:ident: $request:ty => $answer:ty $(, $unbox:tt)?;)*) => {
        $($(#[$doc])*
        pub async fn $name(&self, request: $request) -> Result<$answer, Status> {
            match self.call(CallKind::$what(request.into())).await? {
                AnswerKind::$what(answer) => Ok($($unbox)? answer),
                _ => Err(garbled()),
            }
        })*
    };
}

impl Calls {
    /// Calls to the leader. Connects on the first call.
    pub fn new(channel: Channel) -> Calls {
        Calls::to(Route::Leader(channel))
    }

    /// Queries that the voter at the other end may answer even if it is not the leader.
    pub fn to_any_voter(channel: Channel) -> Calls {
        Calls::to(Route::AnyVoter(channel))
    }

    fn to(route: Route) -> Calls {
        Calls {
            shared: Arc::new(Shared {
                route,
                room: Semaphore::new(ROOM as usize),
                stream: Mutex::new(None),
            }),
        }
    }

    queries! {
        /// Looks up a name in a directory.
        lookup, Lookup: v1::LookupRequest => v1::LookupResponse;
        /// Reads the attributes of an inode.
        get_attr, GetAttr: v1::GetAttrRequest => v1::GetAttrResponse;
        /// Resolves an absolute path.
        resolve, Resolve: v1::ResolveRequest => v1::ResolveResponse, *;
        /// Returns what a worker needs to fetch a file.
        open_file, OpenFile: v1::OpenFileRequest => v1::FileRef, *;
        /// Returns the index by which a `Watch` stream has reported everything that was committed before.
        catch_up, CatchUp: v1::CatchUpRequest => v1::CatchUpResponse;
    }

    /// Applies an operation, or repeats its first answer.
    pub async fn apply(&self, operation: v1::Operation) -> Result<v1::Applied, Status> {
        let attr = match self.call(CallKind::Operation(Box::new(operation))).await? {
            AnswerKind::Applied(applied) => return Ok(*applied),
            AnswerKind::Attr(attr) => Some(attr),
            AnswerKind::Done(_) => None,
            _ => return Err(garbled()),
        };
        Ok(v1::Applied {
            attr,
            ..v1::Applied::default()
        })
    }

    /// Fails with `Renaming` while the under store is following a rename of a directory, or of one above or below it.
    pub async fn renames(&self, request: v1::RenamesRequest) -> Result<(), Status> {
        self.call(CallKind::Renames(request)).await.map(drop)
    }

    async fn call(&self, what: CallKind) -> Answered {
        let _room = self.shared.room.acquire_many(cost(Some(&what))).await;
        let call = v1::Call {
            id: 0,
            what: Some(what),
        };
        let (waiter, answer) = oneshot::channel();
        self.send(call, waiter);
        match waiting_for("the masters", answer)
            .await
            .map_err(|_| ended())??
        {
            AnswerKind::Refusal(refusal) => Err(refusal.into()),
            answer => Ok(answer),
        }
    }

    fn send(&self, call: v1::Call, waiter: oneshot::Sender<Answered>) {
        let mut current = self.shared.stream.lock();
        let unsent = match &*current {
            Some(stream) => stream.send(call, waiter),
            None => Some((call, waiter)),
        };
        if let Some((call, waiter)) = unsent {
            let stream = Arc::new(CallStream::default());
            // Queue the call before the stream is opened, because the master may refuse it at once.
            stream.send(call, waiter);
            tokio::spawn(run(self.shared.route.clone(), stream.clone()));
            *current = Some(stream);
        }
    }
}

impl CallStream {
    /// Queues a call. Returns it if the stream is closed.
    fn send(
        &self,
        mut call: v1::Call,
        waiter: oneshot::Sender<Answered>,
    ) -> Option<(v1::Call, oneshot::Sender<Answered>)> {
        let waker = {
            let mut queue = self.queue.lock();
            if queue.closed.is_some() {
                return Some((call, waiter));
            }
            call.id = if let Some(id) = queue.free.pop() {
                queue.waiting[id as usize] = Some(waiter);
                id
            } else {
                queue.waiting.push(Some(waiter));
                queue.waiting.len() as u32 - 1
            };
            queue.calls.push(call);
            queue.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        None
    }

    fn answer(&self, answers: Vec<v1::Answer>) {
        let mut delivered = Vec::with_capacity(answers.len());
        {
            let mut queue = self.queue.lock();
            for answer in answers {
                let waiter = queue.waiting.get_mut(answer.id as usize);
                if let Some(waiter) = waiter.and_then(Option::take) {
                    queue.free.push(answer.id);
                    delivered.push((waiter, answer.what.ok_or_else(garbled)));
                }
            }
        }
        for (waiter, answer) in delivered {
            // The caller may have given up.
            let _ = waiter.send(answer);
        }
    }

    /// Closes the stream and fails the calls in flight.
    fn close(&self, why: &Status) {
        let (waiting, waker) = {
            let mut queue = self.queue.lock();
            queue.closed.get_or_insert_with(|| why.clone());
            queue.calls.clear();
            (std::mem::take(&mut queue.waiting), queue.waker.take())
        };
        for waiter in waiting.into_iter().flatten() {
            let _ = waiter.send(Err(why.clone()));
        }
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// The outgoing messages, assembled when the connection can take one.
struct Outgoing(Arc<CallStream>);

impl Stream for Outgoing {
    type Item = v1::CallBatch;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<v1::CallBatch>> {
        let mut queue = self.0.queue.lock();
        if queue.closed.is_some() {
            return Poll::Ready(None);
        }
        if queue.calls.is_empty() {
            queue.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut room = MAX_BATCH_BYTES;
        let fits = |call: &&v1::Call| {
            let left = room.checked_sub(cost(call.what.as_ref()));
            room = left.unwrap_or_default();
            left.is_some()
        };
        let fitting = queue.calls.iter().take(MAX_BATCH).take_while(fits).count();
        let later = queue.calls.split_off(fitting.max(1));
        let calls = std::mem::replace(&mut queue.calls, later);
        Poll::Ready(Some(v1::CallBatch { calls }))
    }
}

/// Runs the stream: delivers responses until it ends.
async fn run(route: Route, stream: Arc<CallStream>) {
    let why = match route.open(Outgoing(stream.clone())).await {
        Err(status) => status,
        Ok(mut answers) => loop {
            match answers.message().await {
                Ok(Some(batch)) => stream.answer(batch.answers),
                Err(status) => break status,
                Ok(None) => break broken("the master closed the call stream"),
            }
        },
    };
    stream.close(&transient(why));
}

/// The error of a call whose stream broke: transient, unless the master refused the stream.
fn transient(why: Status) -> Status {
    match code_of(&why) {
        Code::Internal => status(Code::Unavailable, why.message()),
        _ => why,
    }
}

fn broken(why: &str) -> Status {
    status(Code::Unavailable, why)
}

fn ended() -> Status {
    broken("the call stream has ended")
}

fn garbled() -> Status {
    status(Code::Internal, "the answer is none to the call")
}

/// Bytes that a call takes.
fn cost(what: Option<&CallKind>) -> u32 {
    let bytes = what.map_or(0, CallKind::encoded_len);
    u32::try_from(bytes)
        .unwrap_or(ROOM)
        .saturating_add(OVERHEAD)
        .min(ROOM)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, StreamExt as _};

    fn getattr(ino: u64) -> v1::Call {
        v1::Call {
            what: Some(CallKind::GetAttr(v1::GetAttrRequest { ino })),
            ..v1::Call::default()
        }
    }

    fn ask(stream: &CallStream, call: v1::Call) -> oneshot::Receiver<Answered> {
        let (waiter, answer) = oneshot::channel();
        assert!(stream.send(call, waiter).is_none());
        answer
    }

    fn done(id: u32) -> v1::Answer {
        v1::Answer {
            id,
            what: Some(AnswerKind::Done(v1::Done {})),
        }
    }

    #[test]
    fn what_waits_goes_in_one_message_and_answers_come_in_any_order() {
        let stream = Arc::new(CallStream::default());
        let mut outgoing = Outgoing(stream.clone());
        assert!(outgoing.next().now_or_never().is_none());
        let mut answers: Vec<_> = (0..3).map(|ino| ask(&stream, getattr(ino))).collect();
        let batch = outgoing.next().now_or_never().flatten().unwrap();
        let ids: Vec<u32> = batch.calls.iter().map(|call| call.id).collect();
        assert_eq!(batch.calls.len(), 3);
        stream.answer(vec![done(ids[2]), done(ids[0]), done(999)]);
        assert!(answers[2].try_recv().unwrap().is_ok());
        assert!(answers[0].try_recv().unwrap().is_ok());
        assert!(answers[1].try_recv().is_err(), "not answered yet");
        // An ID is reused only after it was freed.
        drop(ask(&stream, getattr(3)));
        let batch = outgoing.next().now_or_never().flatten().unwrap();
        assert_ne!(batch.calls[0].id, ids[1]);
        assert!(ids.contains(&batch.calls[0].id));
    }

    #[test]
    fn messages_are_bounded() {
        let stream = Arc::new(CallStream::default());
        let mut outgoing = Outgoing(stream.clone());
        let resolve = || v1::Call {
            what: Some(CallKind::Resolve(v1::ResolveRequest {
                path: vec![b'x'; 300 << 10].into(),
                ..Default::default()
            })),
            ..v1::Call::default()
        };
        let mut answers: Vec<_> = (0..5).map(|_| ask(&stream, resolve())).collect();
        answers.extend((0..3000).map(|ino| ask(&stream, getattr(ino))));
        let mut sizes = Vec::new();
        while let Some(Some(batch)) = outgoing.next().now_or_never() {
            sizes.push(batch.calls.len());
        }
        assert_eq!(sizes.iter().sum::<usize>(), answers.len());
        assert_eq!(sizes[..1], [3]);
        assert!(sizes.iter().all(|size| *size <= MAX_BATCH));
    }

    #[test]
    fn a_broken_stream_fails_what_is_in_flight_and_takes_no_more() {
        let stream = Arc::new(CallStream::default());
        let mut outgoing = Outgoing(stream.clone());
        let mut sent = ask(&stream, getattr(1));
        assert!(outgoing.next().now_or_never().is_some());
        let mut queued = ask(&stream, getattr(2));
        stream.close(&transient(Status::internal("h2 broke")));
        for answer in [&mut sent, &mut queued] {
            let status = answer.try_recv().unwrap().unwrap_err();
            assert!(code_of(&status).is_transient());
        }
        assert_eq!(outgoing.next().now_or_never(), Some(None));
        assert!(stream.send(getattr(3), oneshot::channel().0).is_some());
        stream.answer(vec![done(0)]);
        let unknown = transient(Status::unimplemented("an old master"));
        assert_eq!(code_of(&unknown), Code::Unsupported);
    }

    /// Calls and answers are moved many times. If one grows, box its large part in `proto/build.rs`.
    #[test]
    fn calls_and_answers_stay_small() {
        assert!(size_of::<v1::Call>() <= 64 && size_of::<v1::Answer>() <= 144);
    }
}
