//! The FUSE host: the file system of a node. It speaks to the kernel; where names and bytes come from is decided in
//! `forebay-vfs`.
//!
//! [`fs`] defines the meaning of every request, without a kernel; [`inodes`] fixes the mode of
//! every open inode (kernel passthrough, cached, streamed); `kernel` mounts, answers requests and sends notifications;
//! [`node`] serves many volumes in one process, [`keeper`] keeps their mounts while it is replaced, and [`mounter`] has
//! the privileges that it lacks. The promises to programs are in `SEMANTICS.md`.

pub mod fs;
mod host;
pub mod inodes;
pub mod keeper;
mod kernel;
pub mod metrics;
pub mod mounter;
pub mod node;
mod slot_file;

pub use host::FuseHost;
pub use kernel::{mount, read_ahead};
pub use node::NodeHost;
