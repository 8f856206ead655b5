//! The arguments of `forebay bench`.

use super::ClusterArgs;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(subcommand)]
    pub(crate) command: BenchCommand,
}

#[derive(Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure rate and latency of metadata operations; needs --master
    Meta(MetaBenchArgs),
}

#[derive(Args)]
#[command(after_help = "\
Operations:
  create, mkdir, lookup, getattr, rename, remove
  mix         50 % lookup, 30 % getattr, 10 % create, 5 % rename, 5 % remove
  list        list a whole directory
  rename-dir  rename a directory with all its files, and back

COUNT overrides --count. With FILES, lookup and getattr access only that many of the files.
Files that an operation needs are created before it, outside of the measurement.")]
pub(crate) struct MetaBenchArgs {
    /// Operations to measure, one after the other
    #[arg(long, value_name = "OPERATION[:COUNT[:FILES]]", value_delimiter = ',',
        value_parser = parse_planned, default_value = "create,lookup,getattr,rename,remove")]
    pub(crate) operations: Vec<Planned>,
    /// Number of concurrent operations; they share one connection
    #[arg(long, value_name = "N", visible_alias = "threads", default_value_t = 32,
        value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) in_flight: u16,
    /// Number of times to run each operation [default: 100000, unlimited with --duration]
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u64>,
    /// Maximum time per operation, such as 500ms, 10s or 5m [default: unlimited]
    #[arg(long, value_name = "TIME")]
    pub(crate) duration: Option<String>,
    /// Send lookup and getattr to all masters instead of the leader only
    #[arg(long)]
    pub(crate) spread_reads: bool,
    /// Number of directory levels above the working directories
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) depth: u16,
    /// Number of working directories; files are distributed evenly
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) directories: u16,
    /// Directory of a scratch mount to work in [default: a new scratch mount]
    #[arg(long, value_name = "PATH")]
    pub(crate) path: Option<String>,
    /// Keep the new scratch mount
    #[arg(long)]
    pub(crate) keep: bool,
    /// Log each acknowledged change to FILE: '+PATH' created, '-PATH' removed. Implies --keep
    #[arg(long, value_name = "FILE")]
    pub(crate) acked: Option<PathBuf>,
}

/// One entry of `--operations`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Planned {
    pub(crate) operation: Operation,
    pub(crate) count: Option<u64>,
    /// How many of the files `lookup` and `getattr` access; `None`: all.
    pub(crate) files: Option<u64>,
}

fn parse_planned(text: &str) -> Result<Planned, String> {
    let mut parts = text.splitn(3, ':');
    let name = parts.next().unwrap_or_default();
    let mut number = || {
        let number = |text: &str| text.parse().map_err(|_| format!("invalid count '{text}'"));
        parts.next().map(number).transpose()
    };
    Ok(Planned {
        operation: <Operation as clap::ValueEnum>::from_str(name, false)?,
        count: number()?,
        files: number()?,
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Operation {
    Create,
    Mkdir,
    Lookup,
    Getattr,
    Rename,
    Remove,
    List,
    RenameDir,
    Mix,
}
