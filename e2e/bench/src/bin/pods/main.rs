//! `make bench WHAT=pods`: Forebay in a pod of the test cluster, against an `emptyDir` of the same pod.
//!
//! This program is also the image of that pod, so no interpreter and no process start is measured.

mod rows;
mod stage;
mod table;
mod workload;

use clap::{Parser, Subcommand};
use forebay_testkit::{interrupt::clean_up_on_signals, kubernetes::ThrowAway};
use rows::{Plan, Row};
use stage::Stage;
use std::{path::PathBuf, process::ExitCode};
use table::Table;
use workload::Workload;

/// Starts a Kubernetes cluster of two nodes on this machine (needs root), and compares a Dataset
/// with an emptyDir in one pod. Measures the `forebay` that FOREBAY_BIN names, or else the one beside
/// this program. Run it from the root of the repository.
#[derive(Parser)]
#[command(name = "forebay-bench-pods")]
struct Args {
    /// Measure only these rows [default: all except many]
    #[arg(long, value_name = "ROW", value_delimiter = ',')]
    only: Vec<Row>,
    /// Also measure the row many, which uploads 200,000 files first
    #[arg(long, conflicts_with = "only")]
    all: bool,
    /// Use small sizes and one round, to check that the benchmark works
    #[arg(long)]
    quick: bool,
    /// Rounds of each row [default: 3, or 1 with --quick]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: Option<u8>,
    /// Directory of the cluster [default: ~/.cache/forebay/cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Runs in the pod
    #[command(subcommand, hide = true)]
    Workload(Workload),
}

fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("forebay-bench-pods: error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: Args) -> anyhow::Result<()> {
    if let Some(Command::Workload(workload)) = args.command {
        return workload.run();
    }
    clean_up_on_signals()?;
    let mut plan = Plan::new(args.quick);
    if let Some(rounds) = args.rounds {
        plan.rounds = rounds.into();
    }
    if !args.only.is_empty() {
        plan.rows = args.only;
    } else if !args.all {
        plan.rows.retain(|row| *row != Row::Many);
    }
    let dir = args.dir.map_or_else(ThrowAway::default_dir, Ok)?;
    let stage = Stage::start(&dir, &plan.inputs())?;
    let mut table = Table::default();
    let result = plan.measure(&stage, &mut table);
    if result.is_err() {
        eprintln!("{}", stage.describe());
    }
    // The rows before a failure are still valid.
    println!("{table}");
    result
}
