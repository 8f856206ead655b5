//! The command line.

mod bench;
mod console;
mod fs;
pub(crate) mod groups;
mod local;
pub(crate) mod mistakes;

pub(crate) use {bench::*, console::*, fs::*, local::*};

use crate::{
    manual::{CompletionsArgs, ManArgs},
    store_help,
};
use clap::{Args, Parser, Subcommand};
use forebay_types::{Addresses, ByteSize};
use std::{ffi::OsString, path::PathBuf};

/// Distributed cache that serves remote data as a local directory
#[derive(Parser)]
#[command(name = "forebay", version)]
pub(crate) struct Cli {
    /// Directory with tls.crt, tls.key and ca.crt, for clusters whose connections are encrypted
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "FOREBAY_CERTIFICATES",
        hide_env_values = true,
        hide_short_help = true,
        help_heading = "Common options"
    )]
    pub(crate) certificates: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: Command,
}

// `groups` orders them for `forebay --help`.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Mount buckets or directories on this machine, and go on in the background
    #[command(after_help = local_help("mount"))]
    Mount(LocalArgs),
    /// Unmount a directory, and wait until its dirty files are uploaded
    #[command(alias = "unmount")]
    Umount(UmountArgs),
    /// Mount buckets or directories on this machine, and stay in the foreground
    #[command(after_help = local_help("local"))]
    Local(LocalArgs),
    /// List or remove the caches of this machine's mounts
    #[command(subcommand)]
    Cache(CacheCommand),
    /// Check this machine, buckets and masters, or a Kubernetes cluster, and name remedies
    Doctor(DoctorArgs),
    /// Inspect files and manage the cache
    Fs(FsArgs),
    /// Show cache usage, hit ratio and data sources
    Report(ReportArgs),
    /// Open a web page with the problems, files, workers, jobs and usage of a cluster
    Ui(Direct<UiArgs>),
    /// Show mounts, workers and files by their present traffic
    Top(Direct<TopArgs>),
    /// Explain where a file is cached and why
    Explain(Direct<SubjectArgs>),
    /// Search the known names of all mounts, without requests to their stores
    Find(Direct<SearchArgs>),
    /// Show what mounts have used, spent and saved
    Usage(Direct<UsageArgs>),
    /// List or cancel loads, warm-ups, renames and other long work
    Jobs(JobsArgs),
    /// Copy the cached files of a worker to the others, before it is removed
    ///
    /// The worker keeps serving, and nothing is deleted. For an hour, the files that it caches later
    /// are copied, too. On Kubernetes, a cordon or the taint of an autoscaler does the same.
    Drain(DrainArgs),
    /// Run a test cluster of separate processes on this machine
    Playground(PlaygroundArgs),
    /// Show or change the members of the masters' Raft group
    Quorum(QuorumArgs),
    /// Show the feature level of a cluster, or raise it after an upgrade
    Upgrade(UpgradeArgs),
    /// Back up the metadata of a running cluster, incrementally
    Backup(BackupArgs),
    /// Create the data directory of a master, or of a mount on this machine, from a backup
    Restore(RestoreArgs),
    /// Create a master's data directory for a cluster that has lost its metadata and has no backup
    Recover(RecoverArgs),
    /// Give up what is kept from before the masters lost their metadata
    ///
    /// Scratch files without a name are deleted, dirty files without a mount become unsent files,
    /// earlier backups expire, and restored moves delete their sources again.
    ReleaseLost(ReportArgs),
    /// Inspect the journal of a stopped master
    Journal(JournalArgs),
    /// Benchmark a running cluster
    Bench(BenchArgs),
    /// Print the completions of this command for a shell
    Completions(CompletionsArgs),
    /// Write the man pages of this command into a directory
    #[command(hide = true)]
    Man(ManArgs),
    /// Run a master
    Master(DaemonArgs),
    /// Run a worker
    Worker(DaemonArgs),
    /// Run a FUSE host that serves one mount
    Fuse(DaemonArgs),
    /// Run an S3 gateway
    Gateway(DaemonArgs),
    /// Run the FUSE host of a Kubernetes node, which serves the volumes of the CSI driver
    Node(DaemonArgs),
    /// Run the keeper of a Kubernetes node, which preserves mounts while the FUSE host restarts
    Keeper(DaemonArgs),
    /// Run the mounter of a Kubernetes node, which has the privileges that the FUSE host lacks
    Mounter(MounterArgs),
    /// Give the directories of a worker to the user that it runs as
    Chown(ChownArgs),
    /// Delete the files of a stopped worker from a disk
    Erase(EraseArgs),
}

#[derive(Args)]
pub(crate) struct DoctorArgs {
    /// Check the Kubernetes cluster of kubectl's context instead of this machine
    #[arg(long, conflicts_with_all = ["uris", "options"])]
    pub(crate) kubernetes: bool,
    /// Also try all that Forebay needs of each store, below a temporary prefix; uploads about 1,300 objects and 100 MiB
    #[arg(long, requires = "uris")]
    pub(crate) write: bool,
    #[command(flatten)]
    pub(crate) mounts: MountArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    /// Directory of the backup, created if missing; an existing backup is updated
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) mount: InMount,
}

#[derive(Args)]
pub(crate) struct MounterArgs {
    /// Unix socket on which to accept requests of the FUSE host
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: PathBuf,
    /// Directory in which the kubelet stages the volumes of the driver; nothing is mounted elsewhere
    #[arg(long, value_name = "DIR")]
    pub(crate) staging: PathBuf,
}

#[derive(Args)]
pub(crate) struct ChownArgs {
    /// Number of the user, and of its group
    #[arg(long, value_name = "ID")]
    pub(crate) user: u32,
    /// Directories of a worker that is not running
    #[arg(value_name = "DIR", required = true)]
    pub(crate) dirs: Vec<PathBuf>,
}

#[derive(Args)]
pub(crate) struct EraseArgs {
    /// Directories that a worker used; refused if they contain other files
    #[arg(value_name = "DIR", required = true)]
    pub(crate) dirs: Vec<PathBuf>,
    /// Also delete files that no worker created
    #[arg(long)]
    pub(crate) all: bool,
    /// Keep running until SIGTERM after deleting, for use in a DaemonSet
    #[arg(long)]
    pub(crate) wait: bool,
}

#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// Directory of the backup
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Mount point of the 'forebay mount' or 'forebay local' to restore
    #[arg(value_name = "MOUNTPOINT")]
    pub(crate) mount_point: Option<PathBuf>,
    /// Its data directory, if it is not the default one
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Configuration of the master or of the mount to restore, a TOML file; it must have no metadata yet
    #[arg(long, value_name = "FILE", required_unless_present_any = ["mount_point", "data_dir"])]
    pub(crate) config: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct RecoverArgs {
    /// ID of the cluster, from the log of a worker or from forebay.json in its data directory
    #[arg(value_name = "CLUSTER")]
    pub(crate) cluster: String,
    /// Configuration of one master, a TOML file; its data directory must be empty
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
}

#[derive(Args)]
pub(crate) struct JournalArgs {
    #[command(subcommand)]
    pub(crate) command: JournalCommand,
}

#[derive(Subcommand)]
pub(crate) enum JournalCommand {
    /// Print index, term and content of each entry that has not been compacted yet
    Dump(JournalDumpArgs),
}

#[derive(Args)]
pub(crate) struct JournalDumpArgs {
    /// Data directory of a stopped master
    #[arg(value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Index of the first entry to print
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    pub(crate) from: u64,
    /// Maximum number of entries to print [default: all]
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    pub(crate) limit: u64,
    /// Print one JSON object per line
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args)]
pub(crate) struct QuorumArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) command: QuorumCommand,
}

#[derive(Subcommand)]
pub(crate) enum QuorumCommand {
    /// Show the leader, the followers and how far they lag behind
    Status(InMount),
    /// Add a master and wait until it is a voter
    ///
    /// Needed only for a master whose configuration has 'join'. Masters that are configured with
    /// 'peers' join by themselves when their data directory is empty.
    Add {
        /// Address of the new master: host:port or unix:/path
        #[arg(value_name = "ADDRESS")]
        address: forebay_types::Address,
        #[command(flatten)]
        mount: InMount,
    },
    /// Remove a master permanently; a leader hands over first
    Remove {
        /// ID of the master, see 'forebay quorum status'
        #[arg(value_name = "ID")]
        id: u64,
        #[command(flatten)]
        mount: InMount,
    },
    /// Go on from the only master that has kept its disk
    ///
    /// Give the address of that master alone. All others must run with empty data directories, and
    /// then join it. Changes that had not reached it are lost.
    Force(InMount),
    /// Transfer leadership to a master
    Transfer {
        /// ID of the master, see 'forebay quorum status'
        #[arg(value_name = "ID")]
        id: u64,
        #[command(flatten)]
        mount: InMount,
    },
}

impl QuorumCommand {
    pub(crate) fn mount(&self) -> &InMount {
        match self {
            QuorumCommand::Status(mount)
            | QuorumCommand::Force(mount)
            | QuorumCommand::Add { mount, .. }
            | QuorumCommand::Remove { mount, .. }
            | QuorumCommand::Transfer { mount, .. } => mount,
        }
    }
}

#[derive(Args)]
pub(crate) struct UpgradeArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) command: UpgradeCommand,
}

#[derive(Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the feature level of the cluster, and the highest one that each process knows
    Status(InMount),
    /// Raise the feature level to the highest one; a rollback is then no longer possible
    ///
    /// Fails while a master, a live worker or a FUSE host does not know that level.
    Finish(InMount),
}

#[derive(Args)]
pub(crate) struct DaemonArgs {
    /// Configuration, a TOML file; environment variables FOREBAY_KEY override its keys
    #[arg(long, value_name = "FILE")]
    pub(crate) config: PathBuf,
}

#[derive(Args)]
pub(crate) struct MountArgs {
    #[arg(value_name = "[PATH=]URI", help = store_help::local_uri())]
    pub(crate) uris: Vec<String>,
    /// Option such as region=eu-central-1, for all mounts or the one at PATH. Repeatable
    #[arg(long = "option", short = 'o', value_name = "[PATH:]KEY=VALUE")]
    pub(crate) options: Vec<String>,
}

#[derive(Args)]
pub(crate) struct PlaygroundArgs {
    /// Directory for data, configuration, logs and mount points
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Number of masters: 1, 3 or 5
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) masters: u16,
    /// Number of workers
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) workers: u16,
    /// Number of FUSE hosts; the N-th uses the N-th worker
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) mounts: u16,
    /// Cache size of each worker
    #[arg(long, default_value = "4GiB", value_name = "SIZE")]
    pub(crate) tier_size: ByteSize,
    /// Seconds for which a worker may be unreachable before others persist its dirty files [default: 20]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) takeover_seconds: Option<u64>,
    #[command(flatten)]
    pub(crate) uris: MountArgs,
}

#[derive(Args, Clone)]
pub(crate) struct ClusterArgs {
    /// Master addresses, comma-separated [default: those of the mount at PATH]
    #[arg(
        long,
        global = true,
        value_name = "ADDRESS",
        env = "FOREBAY_MASTER",
        hide_env_values = true,
        help_heading = "Common options"
    )]
    pub(crate) master: Option<Addresses>,
    /// Print JSON, one object per line
    #[arg(long, global = true, help_heading = "Common options")]
    pub(crate) json: bool,
}

#[derive(Args)]
pub(crate) struct InMount {
    /// Any path inside a mount of the cluster
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
}

#[derive(Args)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    /// Any path inside a mount of the cluster
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
}

#[derive(Args)]
pub(crate) struct JobsArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) command: JobsCommand,
}

#[derive(Subcommand)]
pub(crate) enum JobsCommand {
    /// Show the jobs of the leader with their progress, and the last 100 that have ended
    List {
        /// Any path inside a mount of the cluster
        #[arg(default_value = ".")]
        path: OsString,
    },
    /// Stop a job; a rename that is still copying is undone
    Cancel {
        /// ID of the job, see 'forebay jobs list'
        id: u32,
        /// Any path inside a mount of the cluster
        #[arg(default_value = ".")]
        path: OsString,
    },
}

#[derive(Args)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    /// Node of the worker, or its ID or address as in 'forebay report'
    #[arg(value_name = "NODE")]
    pub(crate) worker: String,
    #[command(flatten)]
    pub(crate) mount: InMount,
}
