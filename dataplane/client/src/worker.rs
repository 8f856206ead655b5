use crate::{
    lanes::{IDLE, Lanes, Load},
    read_streams::{Pieces, ReadStreams},
};
use forebay_proto::v1::{
    ReadRequest, copies_client::CopiesClient, replication_client::ReplicationClient,
    unsent_client::UnsentClient, worker_data_client::WorkerDataClient,
    worker_insight_client::WorkerInsightClient,
};
use forebay_rpc::{Dialer, MAX_MESSAGE, frames};
use forebay_types::Address;
use futures::{StreamExt as _, future::BoxFuture};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{convert::Infallible, sync::Arc, time::Instant};
use tonic::{Request, Status, transport::Channel};

/// Workers to which connections are kept; those of the least recently used are closed.
const MAX_WORKERS: usize = 1024;

/// Connections to workers by address, opened on first use and shared.
#[derive(Debug)]
pub struct WorkerPool {
    dialer: Dialer,
    channels: Cache<Address, Channel>,
    peers: Cache<Address, Arc<Peer>>,
    /// When idle lanes were closed last.
    swept: Mutex<Instant>,
}

/// What carries bytes to and from one worker.
type Peer = Mutex<Lanes<ReadStreams>>;

impl WorkerPool {
    pub fn new(dialer: &Dialer) -> WorkerPool {
        WorkerPool {
            dialer: dialer.clone(),
            channels: Cache::new(MAX_WORKERS),
            peers: Cache::new(MAX_WORKERS),
            swept: Mutex::new(Instant::now()),
        }
    }

    /// The client for the worker at `address`. Must be called within a tokio runtime.
    pub fn get(&self, address: &Address) -> WorkerDataClient<Channel> {
        WorkerDataClient::new(self.channel(address)).max_decoding_message_size(MAX_MESSAGE)
    }

    /// The client for replicas of dirty files on the worker at `address`.
    pub fn replication(&self, address: &Address) -> ReplicationClient<Channel> {
        ReplicationClient::new(self.channel(address))
    }

    /// The client for files that the worker at `address` could not upload.
    pub fn unsent(&self, address: &Address) -> UnsentClient<Channel> {
        UnsentClient::new(self.channel(address))
    }

    /// The client that has the worker at `address` copy between under stores.
    pub fn copies(&self, address: &Address) -> CopiesClient<Channel> {
        CopiesClient::new(self.channel(address))
    }

    /// The client that asks the worker at `address` for what the console shows.
    pub fn insight(&self, address: &Address) -> WorkerInsightClient<Channel> {
        WorkerInsightClient::new(self.channel(address))
    }

    /// The bytes of a range, as they arrive.
    pub fn read(
        &self,
        address: &Address,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<Pieces, Status>> {
        let peer = self.peer(address);
        let (lane, load) = self.lane(&peer, address, request.length);
        Box::pin(async move { Ok(counted(lane.read(&request).await?, load)) })
    }

    /// Makes a call that moves `bytes` in either direction, apart from the connection for other calls.
    pub fn transfer(
        &self,
        address: &Address,
        path: &'static str,
        request: Request<frames::Body>,
        bytes: u64,
    ) -> BoxFuture<'static, Result<Pieces, Status>> {
        let (lane, load) = self.lane(&self.peer(address), address, bytes);
        Box::pin(async move {
            let response = frames::call(lane.channel, path, request).await?;
            Ok(counted(frames::pieces(response).boxed(), load))
        })
    }

    fn peer(&self, address: &Address) -> Arc<Peer> {
        let Ok(peer) = self.peers.get_or_insert_with(address, || {
            Ok::<_, Infallible>(Arc::new(Mutex::new(Lanes::new())))
        });
        peer
    }

    fn lane(&self, peer: &Peer, address: &Address, bytes: u64) -> (ReadStreams, Load) {
        let now = Instant::now();
        if let Some(mut swept) = self.swept.try_lock()
            && now.saturating_duration_since(*swept) > IDLE
        {
            *swept = now;
            for (_, peer) in self.peers.iter() {
                peer.lock().close_idle(now);
            }
        }
        let connect = || ReadStreams::new(self.dialer.channel_to_named(address));
        peer.lock().choose(bytes, now, connect)
    }

    fn channel(&self, address: &Address) -> Channel {
        self.channels.get(address).unwrap_or_else(|| {
            let channel = self.dialer.channel_to_named(address);
            self.channels.insert(address.clone(), channel.clone());
            channel
        })
    }
}

/// Keeps the load on the lane for as long as the pieces live.
fn counted(pieces: Pieces, load: Load) -> Pieces {
    let counted = pieces.inspect(move |_| {
        let _load = &load;
    });
    counted.boxed()
}
