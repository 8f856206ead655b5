//! The arguments of the commands for mounts on this machine.

use super::MountArgs;
use crate::store_help;
use clap::{Args, Subcommand};
use forebay_types::ByteSize;
use std::{net::SocketAddr, path::PathBuf};

/// The end of the help of `local` or `mount`.
pub(super) fn local_help(command: &str) -> String {
    format!(
        "\
Examples:
  forebay {command} /tmp/data s3://bucket/prefix --option region=eu-central-1
  forebay {command} /tmp/data s3://bucket models=gs://models --tier SSD=/mnt/nvme/forebay:500GiB
  forebay {command} events=s3://bucket/events --s3 127.0.0.1:9000

{}",
        store_help::options()
    )
}

#[derive(Args)]
pub(crate) struct LocalArgs {
    /// Empty directory to mount on; optional with --s3
    #[arg(value_name = "MOUNTPOINT", required_unless_present = "config")]
    pub(crate) mount_point: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) mounts: MountArgs,
    /// Directory for metadata and cache [default: below ~/.cache/forebay, or ~/.local/state/forebay if a mount is writable]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Cache tier: MEM, SSD or HDD. Repeatable [default: half of the free disk, at most 64GiB]
    #[arg(long = "tier", value_name = "MEDIUM=DIR:SIZE")]
    pub(crate) tiers: Vec<String>,
    /// Memory budget for metadata and read-ahead [default: 512MiB]
    #[arg(long, value_name = "SIZE")]
    pub(crate) memory: Option<ByteSize>,
    /// Address to serve /metrics, /healthz and /readyz on [default: none]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http: Option<SocketAddr>,
    /// Address to serve the S3 protocol on; top-level directories are buckets [default: none]
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(crate) s3: Option<SocketAddr>,
    /// Address on which mounts with events=webhook receive events [default: none]
    #[arg(long, value_name = "HOST:PORT", value_parser = listen_address)]
    pub(crate) webhook_listen: Option<SocketAddr>,
    /// File with the token that senders of events must show [default: $FOREBAY_WEBHOOK_TOKEN]
    #[arg(long, value_name = "FILE")]
    pub(crate) webhook_token_file: Option<PathBuf>,
    /// Allow other users to read the mount
    #[arg(long)]
    pub(crate) allow_other: bool,
    /// In a virtual machine, keep idle cores from halting while many requests arrive; needs root
    #[arg(long)]
    pub(crate) keep_cores_awake: bool,
    /// TOML file with the same settings; the command line overrides it
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

/// Also takes a URL, `localhost`, and a port alone, which is one of the loopback interface.
fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim_start_matches("http://").trim_end_matches('/');
    let port = text
        .trim_start_matches("localhost")
        .trim_start_matches(':')
        .parse::<u16>();
    let address = port
        .map(|port| ([127, 0, 0, 1], port).into())
        .or_else(|_| text.parse());
    address.map_err(|_| "use an IP address and a port, such as 127.0.0.1:9000".to_owned())
}

#[derive(Args)]
pub(crate) struct UmountArgs {
    /// Directory that was mounted
    #[arg(value_name = "MOUNTPOINT")]
    pub(crate) mount_point: PathBuf,
}

#[derive(Subcommand)]
pub(crate) enum CacheCommand {
    /// Show each cache with its mount point, size and dirty files
    #[command(alias = "ls")]
    List {
        /// Print JSON, one object per line
        #[arg(long, help_heading = "Common options")]
        json: bool,
    },
    /// Delete a cache with its metadata, unless it is in use or has files that exist nowhere else
    #[command(alias = "remove")]
    Rm {
        /// Mount point or directory of the cache, see 'forebay cache list'
        path: PathBuf,
    },
}
