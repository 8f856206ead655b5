//! The arguments of the commands that use the console, in `forebay` and in `kubectl forebay`.

use super::ClusterArgs;
use clap::{Args, Parser, Subcommand};
use std::ffi::OsString;

/// Show the health, files, traffic and cost of Forebay's Datasets
#[derive(Parser)]
#[command(name = "kubectl-forebay", bin_name = "kubectl forebay", version)]
pub(crate) struct Plugin {
    #[command(flatten)]
    pub(crate) kube: KubeArgs,
    /// Print JSON, one object per line
    #[arg(long, global = true, help_heading = "Common options")]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: ConsoleCommand,
}

#[derive(Args, Clone)]
#[command(next_help_heading = "Common options")]
pub(crate) struct KubeArgs {
    /// Namespace of Datasets; that of a CacheCluster shows the whole cluster [default: that of the context]
    #[arg(long, short, global = true)]
    pub(crate) namespace: Option<OsString>,
    /// Context of the kubeconfig
    #[arg(long, global = true)]
    pub(crate) context: Option<OsString>,
    /// Path of the kubeconfig
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) kubeconfig: Option<OsString>,
}

#[derive(Subcommand)]
pub(crate) enum ConsoleCommand {
    /// Open the web page in a browser
    Ui(UiArgs),
    /// Show Datasets, workers and files by their present traffic
    Top(TopArgs),
    /// Explain where a file is cached and why, or how pod/NAME gets its data
    Explain(SubjectArgs),
    /// Search the known names of all Datasets, without requests to their stores
    Find(SearchArgs),
    /// Show what Datasets have used, spent and saved
    Usage(UsageArgs),
    /// Compare names with the store now
    Sync(SubjectArgs),
    /// Load files into the cache
    Load {
        #[command(flatten)]
        subject: SubjectArgs,
        /// Load names and attributes only
        #[arg(long)]
        metadata_only: bool,
    },
    /// Drop files from the cache; the store keeps them
    Free(SubjectArgs),
}

impl ConsoleCommand {
    pub(crate) fn path(&self) -> Option<&OsString> {
        match self {
            Self::Ui(UiArgs { place, .. })
            | Self::Top(TopArgs { place, .. })
            | Self::Find(SearchArgs { place, .. })
            | Self::Usage(UsageArgs { place, .. }) => place.path.as_ref(),
            Self::Explain(subject)
            | Self::Sync(subject)
            | Self::Load { subject, .. }
            | Self::Free(subject) => Some(&subject.path),
        }
    }
}

/// Such a command without Kubernetes.
#[derive(Args)]
pub(crate) struct Direct<T: Args> {
    #[command(flatten)]
    pub(crate) args: T,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args)]
pub(crate) struct PlaceArgs {
    /// Path inside a mount, in the cluster's tree with --master, or DATASET/PATH with kubectl [default: everything]
    pub(crate) path: Option<OsString>,
}

#[derive(Args)]
pub(crate) struct SubjectArgs {
    /// Path inside a mount, in the cluster's tree with --master, or DATASET/PATH with kubectl
    pub(crate) path: OsString,
}

#[derive(Args)]
pub(crate) struct UiArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// Port on 127.0.0.1 [default: any free one]
    #[arg(long)]
    pub(crate) port: Option<u16>,
    /// Only print the address
    #[arg(long)]
    pub(crate) no_browser: bool,
}

#[derive(Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// Number of updates, one every 2 s [default: no end on a terminal, otherwise 1]
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u64>,
}

#[derive(Args)]
pub(crate) struct SearchArgs {
    #[command(flatten)]
    place: PlaceArgs,
    #[command(flatten)]
    pub(crate) filter: super::FilterArgs,
}

#[derive(Args)]
pub(crate) struct UsageArgs {
    #[command(flatten)]
    place: PlaceArgs,
    /// Period in days of UTC, today included; 400d at most
    #[arg(long, value_name = "AGE", default_value = "30d")]
    pub(crate) since: String,
    /// Print CSV, one line for each Dataset and day
    #[arg(long)]
    pub(crate) csv: bool,
    /// Page of 50 Datasets
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "csv")]
    pub(crate) page: usize,
}
