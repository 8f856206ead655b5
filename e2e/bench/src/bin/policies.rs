//! `make bench WHAT=policies`: hit ratios of the eviction policies beside the optimum.

use clap::Parser;
use forebay_bench::policies;
use forebay_testkit::disk::target_directory;
use std::{path::PathBuf, process::ExitCode};

/// Replays generated workloads through each eviction policy, and prints and plots the share of the bytes that were cached.
#[derive(Parser)]
#[command(name = "forebay-policies")]
struct Args {
    /// Also replay these: one key per line, and optionally its size in bytes after a comma or a blank
    #[arg(value_name = "TRACE")]
    traces: Vec<PathBuf>,
    /// Where the plot goes [default: policies.svg in the target directory]
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

fn main() -> ExitCode {
    if let Err(error) = run(Args::parse()) {
        eprintln!("forebay-policies: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(args: Args) -> anyhow::Result<()> {
    let plot = match args.plot {
        Some(path) => path,
        None => target_directory()?.join("policies.svg"),
    };
    policies::run(&args.traces, &plot)?;
    eprintln!("\nplotted in {}", plot.display());
    Ok(())
}
