//! A whole master over under stores in memory, asked over gRPC.

#![expect(clippy::unwrap_used, reason = "what a test does not expect fails it")]

mod fixture;
mod following;
mod jobs;
mod locks;
mod lookup;
mod quorum;
mod refresh_ahead;
mod registry;
mod scale;
mod scratch;
mod start;
mod stores;
mod strict;
mod usage;
mod warmups;
mod worker;
mod writing;
