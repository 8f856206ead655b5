//! Connections between processes: a [`Dialer`] opens them, a [`Server`] accepts them. A process creates
//! one dialer in `main` and hands it down.
//!
//! Connections over the network are protected by TLS, with certificates on both sides ([`Identity`]): a client
//! believes a server whose certificate is for the host that it wanted, and that is of the cluster that it talks to
//! ([`Dialer::for_one_cluster`]); a server allows what its [`Rule`] says about the [`caller`].
//!
//! This crate knows no service and no message.

pub mod accept;
mod connection;
mod dialer;
pub mod frames;
mod guard;
mod identity;
mod loopback;
mod per_address;
mod read_buffer;
mod server;
mod transport;
pub mod unix;

pub use connection::{caller, caller_name};
pub use dialer::Dialer;
pub use guard::Rule;
pub use identity::{Certificate, CertificateError, Identity};
pub use server::Server;
pub use transport::Transport;

/// Largest gRPC message that clients and servers accept, in bytes. Data travels in chunks of 1 MiB
/// and directories in batches, so this only stops runaway messages. Applies to a service or client when
/// set with `max_decoding_message_size`.
pub const MAX_MESSAGE: usize = 16 << 20;

/// Flow-control window of one HTTP/2 stream, in bytes: several data chunks in flight.
pub const STREAM_WINDOW: u32 = 4 << 20;

/// Flow-control window of a connection, in bytes.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// Largest HTTP/2 frame, in bytes: a data chunk or a batch of raft messages needs only a few.
const MAX_FRAME: u32 = 1 << 20;
