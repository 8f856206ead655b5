//! The master that answers a query.

use crate::Calls;
use forebay_proto::{
    convert::to_any_voter,
    v1::{self, metadata_client::MetadataClient},
};
use forebay_rpc::{Dialer, MAX_MESSAGE};
use forebay_types::Address;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::{Request, Status, Streaming, transport::Channel};

/// How long the leader answers after another voter failed.
const REST: Duration = Duration::from_secs(1);

/// A master, queried as the leader or as any voter.
#[derive(Clone, Debug)]
pub struct Voter {
    pub(crate) calls: Calls,
    /// Shared, because every query has a `Voter`, and cloning a channel is slow.
    pub(crate) channel: Arc<Channel>,
    pub(crate) any: bool,
}

impl Voter {
    /// The master at `address`, whether or not it is the leader. Must be called within a tokio
    /// runtime.
    pub fn at(dialer: &Dialer, address: &Address) -> Voter {
        let channel = dialer.channel(address);
        Voter {
            calls: Calls::to_any_voter(channel.clone()),
            channel: Arc::new(channel),
            any: true,
        }
    }

    /// Queries about single inodes.
    pub fn calls(&self) -> &Calls {
        &self.calls
    }

    /// Lists a directory.
    pub async fn read_dir(
        &self,
        request: v1::ReadDirRequest,
    ) -> Result<Streaming<v1::ReadDirResponse>, Status> {
        let channel = Channel::clone(&self.channel);
        let mut client = MetadataClient::new(channel).max_decoding_message_size(MAX_MESSAGE);
        let request = if self.any {
            to_any_voter(request)
        } else {
            Request::new(request)
        };
        Ok(client.read_dir(request).await?.into_inner())
    }
}

/// Chooses the voter for queries. Each client starts with a random one, which spreads the load.
#[derive(Debug)]
pub(crate) struct VoterChoice {
    chosen: usize,
    leader_until: Option<Instant>,
}

impl VoterChoice {
    pub(crate) fn new(lot: u64, voters: usize) -> VoterChoice {
        VoterChoice {
            chosen: (lot % voters as u64) as usize,
            leader_until: None,
        }
    }

    /// The chosen voter; `None`: the leader.
    pub(crate) fn now(&self, now: Instant) -> Option<usize> {
        let leader_only = self.leader_until.is_some_and(|until| now < until);
        (!leader_only).then_some(self.chosen)
    }

    /// Records that the voter `failed` of `voters` is unreachable.
    pub(crate) fn fail(&mut self, failed: usize, voters: usize, now: Instant) {
        if failed == self.chosen {
            self.chosen = (self.chosen + 1) % voters;
            self.leader_until = Some(now + REST);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_is_away_is_left_after_a_rest_for_the_next() {
        let start = Instant::now();
        let mut choice = VoterChoice::new(5, 3);
        assert_eq!(choice.now(start), Some(2));
        choice.fail(2, 3, start);
        assert_eq!(choice.now(start), None);
        // From a query that was in progress.
        choice.fail(2, 3, start + REST / 2);
        assert_eq!(choice.now(start + REST), Some(0));
    }
}
