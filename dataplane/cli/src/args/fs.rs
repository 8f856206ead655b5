//! The arguments of `forebay fs`.

use super::ClusterArgs;
use crate::store_help;
use clap::{Args, Subcommand};
use forebay_types::{ByteSize, moving::parse_bandwidth};
use std::{ffi::OsString, path::PathBuf};

#[derive(Args)]
pub(crate) struct FsArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) command: FsCommand,
}

#[derive(Subcommand)]
pub(crate) enum FsCommand {
    /// List a directory
    Ls(PathArgs),
    /// Show the attributes of a file or directory and how much of it is cached
    Stat(PathArgs),
    /// Print the content of a file
    Cat(PathArgs),
    /// Count files, directories and bytes below a path
    Du(PathArgs),
    /// Find files and directories by name, type, size or age
    Find(FindArgs),
    /// Show which workers cache a file, and how much of it
    Location(PathArgs),
    /// Load files into the cache
    Load(LoadArgs),
    /// Name the files that will be read next, so that they are cached ahead of their reader
    Ahead(AheadArgs),
    /// Drop files from the cache; the under store keeps them
    Free(PathArgs),
    /// Protect files from eviction
    Pin(PathArgs),
    /// Allow eviction of pinned files again
    Unpin(PathArgs),
    /// Synchronize metadata with the under store now
    Sync(SyncArgs),
    /// Wait until the under store has all changes at or below a path
    Flush(PathArgs),
    /// List files that could not be uploaded, and keys that cannot be represented as files
    Problems(ProblemsArgs),
    /// Upload the failed and unsent files at or below a path (see 'problems')
    Retry(RetryArgs),
    /// Give up unsent files, and changes that the under store refuses (see 'problems')
    Discard(DiscardArgs),
    /// Upload a local file to a writable mount
    Put(PutArgs),
    /// Create a directory in a writable mount
    Mkdir(MkdirArgs),
    /// Copy a file or directory, also to another mount; the workers copy and verify it
    Cp(CopyArgs),
    /// Rename a file or directory; to another mount, copy it like 'cp' and delete the source
    Mv(CopyArgs),
    /// Move files between the two stores of a mount now, as its options say
    Move(MoveArgs),
    /// Delete a file or directory, in the under store too
    Rm(RmArgs),
    /// List the mount table of the cluster
    Mounts(PathArgs),
    /// Mount an under store in the cluster's tree, or replace the one at PATH
    Mount(FsMountArgs),
    /// Remove a mount that 'forebay fs mount' created
    Unmount(FsUnmountArgs),
}

#[derive(Args)]
pub(crate) struct PathArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
}

#[derive(Args)]
#[command(after_help = store_help::options())]
pub(crate) struct FsMountArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: String,
    #[arg(help = store_help::cluster_uri())]
    pub(crate) uri: String,
    /// Option such as region=eu-central-1. Repeatable
    #[arg(long = "option", short = 'o', value_name = "KEY=VALUE")]
    pub(crate) options: Vec<String>,
}

#[derive(Args)]
pub(crate) struct PutArgs {
    /// Local file, or - for standard input
    pub(crate) source: PathBuf,
    /// File to create or replace, or directory to put it into: inside a mount, or in the cluster's tree with --master
    pub(crate) target: OsString,
}

#[derive(Args)]
pub(crate) struct MkdirArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: OsString,
    /// Create missing directories above it, and accept one that exists
    #[arg(long, short)]
    pub(crate) parents: bool,
}

#[derive(Args)]
pub(crate) struct CopyArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) source: OsString,
    /// The new path, or a directory to put it into
    pub(crate) target: OsString,
    /// Add the files of SOURCE to the existing directory TARGET itself, as when a copy is resumed
    #[arg(long)]
    pub(crate) merge: bool,
    /// Maximum bytes per second of all workers together, such as 200MiB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = parse_bandwidth)]
    pub(crate) bandwidth: Option<u64>,
    /// Show how many files and bytes would be copied, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Has no effect: directories are always copied with everything below
    #[arg(long = "recursive", short = 'r', short_alias = 'R', hide = true)]
    _recursive: bool,
}

#[derive(Args)]
pub(crate) struct MoveArgs {
    /// Any path inside the mount, or in the cluster's tree with --master
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
    /// Show the files, bytes and price of the next run, and start none
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Args)]
pub(crate) struct RmArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: OsString,
    /// Delete everything below a directory, too
    #[arg(long, short)]
    pub(crate) recursive: bool,
}

#[derive(Args)]
pub(crate) struct FsUnmountArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: String,
    /// Give up files that the under store does not have yet; workers keep them as unsent files
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args)]
pub(crate) struct FindArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
    #[command(flatten)]
    pub(crate) filter: FilterArgs,
}

#[derive(Args)]
pub(crate) struct FilterArgs {
    /// Glob that the name must match
    #[arg(long, value_name = "GLOB")]
    pub(crate) name: Option<String>,
    /// Type: f for files, d for directories [default: both]
    #[arg(long = "type", value_name = "TYPE", value_parser = ["f", "d"])]
    pub(crate) kind: Option<String>,
    /// Minimum size, such as 10MiB
    #[arg(long, value_name = "SIZE")]
    pub(crate) min_size: Option<ByteSize>,
    /// Maximum size, such as 1GiB
    #[arg(long, value_name = "SIZE")]
    pub(crate) max_size: Option<ByteSize>,
    /// Maximum time since the last modification, such as 90s, 15m, 6h or 14d
    #[arg(long, value_name = "AGE")]
    pub(crate) newer_than: Option<String>,
}

#[derive(Args)]
pub(crate) struct LoadArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
    /// Glob on the path relative to PATH, such as 'train/**'. Repeatable [default: all files]
    #[arg(long, value_name = "GLOB")]
    pub(crate) include: Vec<String>,
    /// Load names and attributes only
    #[arg(long)]
    pub(crate) metadata_only: bool,
    /// Load only the files in this list: one on each line, relative to PATH or as a URI; '-' reads the standard input
    #[arg(long, value_name = "LIST")]
    pub(crate) files_from: Option<OsString>,
    /// Keep running, and load the list again whenever it changes. It must be in a mount
    #[arg(long, requires = "files_from", conflicts_with = "metadata_only")]
    pub(crate) follow: bool,
    /// Pin the files of the list while it is followed
    #[arg(long, requires = "follow")]
    pub(crate) pin: bool,
}

#[derive(Args)]
pub(crate) struct AheadArgs {
    /// Directory inside a mount
    pub(crate) dir: PathBuf,
    /// Files in the order of reading, relative to DIR [default: lines of the standard input, up to 8 KiB each]
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<OsString>,
}

#[derive(Args)]
pub(crate) struct SyncArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
    /// Include all subdirectories
    #[arg(long, short = 'r')]
    pub(crate) recursive: bool,
}

#[derive(Args)]
pub(crate) struct ProblemsArgs {
    /// Any path inside a mount of the cluster
    #[arg(default_value = ".")]
    pub(crate) path: OsString,
    /// Maximum number of files, and of keys, to print
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub(crate) limit: u64,
}

#[derive(Args)]
pub(crate) struct RetryArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: OsString,
    /// Also upload files that seem damaged, or were written for another endpoint
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Args)]
pub(crate) struct DiscardArgs {
    /// Path inside a mount, or path in the cluster's tree with --master
    pub(crate) path: OsString,
    /// Also delete the unsent files below the path
    #[arg(short, long)]
    pub(crate) recursive: bool,
}
