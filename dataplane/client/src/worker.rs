use crate::lanes::{IDLE, Lanes};
use bytes::Bytes;
use forebay_proto::v1::{
    ReadRequest, copies_client::CopiesClient, replication_client::ReplicationClient,
    unsent_client::UnsentClient, worker_data_client::WorkerDataClient,
    worker_insight_client::WorkerInsightClient,
};
use forebay_rpc::{Dialer, MAX_MESSAGE, frames};
use forebay_types::Address;
use futures::{StreamExt as _, future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use prost::Message as _;
use quick_cache::sync::Cache;
use std::{convert::Infallible, sync::Arc, time::Instant};
use tonic::{Request, Status, transport::Channel};

/// The path of `WorkerData.Read`.
pub const READ: &str = "/forebay.v1.WorkerData/Read";

/// Workers to which connections are kept; those of the least recently used are closed.
const MAX_WORKERS: usize = 1024;

type Pieces = BoxStream<'static, Result<Bytes, Status>>;

/// Connections to workers by address, opened on first use and shared.
#[derive(Debug)]
pub struct WorkerPool {
    dialer: Dialer,
    channels: Cache<Address, Channel>,
    lanes: Cache<Address, Arc<Mutex<Lanes<Channel>>>>,
    /// When idle lanes were closed last.
    swept: Mutex<Instant>,
}

impl WorkerPool {
    pub fn new(dialer: &Dialer) -> WorkerPool {
        WorkerPool {
            dialer: dialer.clone(),
            channels: Cache::new(MAX_WORKERS),
            lanes: Cache::new(MAX_WORKERS),
            swept: Mutex::new(Instant::now()),
        }
    }

    /// The client for the worker at `address`. Must be called within a tokio runtime.
    pub fn get(&self, address: &Address) -> WorkerDataClient<Channel> {
        WorkerDataClient::new(self.channel(address)).max_decoding_message_size(MAX_MESSAGE)
    }

    /// The same for replicas of dirty files.
    pub fn replication(&self, address: &Address) -> ReplicationClient<Channel> {
        ReplicationClient::new(self.channel(address))
    }

    /// The same for files that could not be uploaded.
    pub fn unsent(&self, address: &Address) -> UnsentClient<Channel> {
        UnsentClient::new(self.channel(address))
    }

    /// The same for copies between under stores.
    pub fn copies(&self, address: &Address) -> CopiesClient<Channel> {
        CopiesClient::new(self.channel(address))
    }

    /// The same for what the console shows.
    pub fn insight(&self, address: &Address) -> WorkerInsightClient<Channel> {
        WorkerInsightClient::new(self.channel(address))
    }

    /// The bytes of a range, as they arrive.
    pub fn read(
        &self,
        address: &Address,
        request: &ReadRequest,
    ) -> BoxFuture<'static, Result<Pieces, Status>> {
        self.transfer(
            address,
            READ,
            Request::new(frames::with_message(&request.encode_to_vec())),
            request.length,
        )
    }

    /// Makes a call that moves `bytes` in either direction, apart from the connection for other calls.
    pub fn transfer(
        &self,
        address: &Address,
        path: &'static str,
        request: Request<frames::Body>,
        bytes: u64,
    ) -> BoxFuture<'static, Result<Pieces, Status>> {
        let now = Instant::now();
        if let Some(mut swept) = self.swept.try_lock()
            && now.saturating_duration_since(*swept) > IDLE
        {
            *swept = now;
            self.lanes
                .iter()
                .for_each(|(_, lanes)| lanes.lock().close_idle(now));
        }
        let Ok(lanes) = self.lanes.get_or_insert_with(address, || {
            Ok::<_, Infallible>(Arc::new(Mutex::new(Lanes::new())))
        });
        let (channel, load) = lanes
            .lock()
            .choose(bytes, now, || self.dialer.channel_to_named(address));
        Box::pin(async move {
            let pieces = frames::pieces(frames::call(channel, path, request).await?);
            Ok(pieces
                .inspect(move |_| {
                    let _counted = &load;
                })
                .boxed())
        })
    }

    fn channel(&self, address: &Address) -> Channel {
        self.channels.get(address).unwrap_or_else(|| {
            let channel = self.dialer.channel_to_named(address);
            self.channels.insert(address.clone(), channel.clone());
            channel
        })
    }
}
