use forebay_proto::v1::{
    copies_client::CopiesClient, replication_client::ReplicationClient,
    unsent_client::UnsentClient, worker_data_client::WorkerDataClient,
    worker_insight_client::WorkerInsightClient,
};
use forebay_rpc::{Dialer, MAX_MESSAGE};
use forebay_types::Address;
use quick_cache::sync::Cache;
use tonic::transport::Channel;

/// Connections kept at most; the least recently used are closed.
const MAX_CONNECTIONS: usize = 1024;

/// Connections to workers by address, opened on first use and shared.
#[derive(Debug)]
pub struct WorkerPool {
    dialer: Dialer,
    channels: Cache<Address, Channel>,
}

impl WorkerPool {
    pub fn new(dialer: &Dialer) -> WorkerPool {
        WorkerPool {
            dialer: dialer.clone(),
            channels: Cache::new(MAX_CONNECTIONS),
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

    fn channel(&self, address: &Address) -> Channel {
        self.channels.get(address).unwrap_or_else(|| {
            let channel = self.dialer.channel_to_named(address);
            self.channels.insert(address.clone(), channel.clone());
            channel
        })
    }
}
