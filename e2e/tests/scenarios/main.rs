//! The built `forebay` against a real S3 server, through real mounts. Needs `/dev/fuse` and the
//! right to mount.

#![expect(
    clippy::unwrap_used,
    reason = "a scenario that cannot go on has failed; the lint spares test functions, not what they share"
)]

mod access;
mod as_typed;
mod backup;
mod bad_input;
mod command_line;
mod console;
mod editing;
mod events;
mod first_touch;
mod fsx;
mod full_disk;
mod gateway;
mod health;
mod installed;
mod killed;
mod links;
mod listings;
mod locks;
mod model;
mod moving;
mod node;
mod odd_keys;
mod old_kernel;
mod one_cache;
mod one_file;
mod one_machine;
mod other_service;
mod outage;
mod overwritten;
mod passthrough;
mod playground;
mod posix;
mod programs;
mod quorum;
mod quota;
mod reading;
mod releases;
mod renames;
mod revoked;
mod scratch;
mod snapshots;
mod sources;
mod store;
mod store_faults;
mod streaming;
mod tables;
mod training;
mod trees;
mod two_machines;
mod unseen;
mod world;
mod write_back;
mod write_disk;
mod write_faults;
mod writing;
