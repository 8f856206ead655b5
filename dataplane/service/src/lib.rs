//! What every daemon needs: configuration, logs, metrics, health checks, its data directory, limits
//! and orderly shutdown. It knows nothing about the daemon itself.

pub mod audit;
pub mod bandwidth;
pub mod config;
pub mod data_dir;
pub mod http;
pub mod limits;
pub mod listen;
pub mod mount_table;
pub mod panic;
pub mod shutdown;
pub mod telemetry;
pub mod webhook;

pub use shutdown::Shutdown;
