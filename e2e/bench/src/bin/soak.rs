//! `make soak`: readers of two clusters while everything around them fails.

use clap::Parser;
use forebay_bench::soak::{self, Kind, Plan};
use forebay_testkit::{disk::Scratch, interrupt::clean_up_on_signals};
use std::{process::ExitCode, time::Instant};

/// Reads two clusters on two nodes while processes are killed, stores fail, disks fill and objects change;
/// compares every byte and every listing with what the stores had. Needs root and /dev/fuse.
/// $FOREBAY_BENCH_DIR says where (default: the target directory); $FOREBAY_BIN which forebay (default:
/// the one beside this executable).
#[derive(Parser)]
#[command(name = "forebay-soak")]
struct Args {
    /// How long readers run
    #[arg(long, default_value_t = 3_600, value_parser = clap::value_parser!(u64).range(30..))]
    seconds: u64,
    /// Decides the faults, and what readers and writers try [default: another one each time]
    #[arg(long)]
    seed: Option<u64>,
    /// Only these faults, separated by commas
    #[arg(long, value_name = "FAULT", value_delimiter = ',')]
    only: Vec<Kind>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    match run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("forebay-soak: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<ExitCode> {
    if soak::map_if_asked()? {
        return Ok(ExitCode::SUCCESS);
    }
    let args = Args::parse();
    clean_up_on_signals()?;
    let scratch = Scratch::new("soak")?;
    let seed = args
        .seed
        .unwrap_or_else(|| rand::random_range(0..1_000_000));
    let begun = Instant::now();
    let say = |what: &str| eprintln!("{:>6.1} s  {what}", begun.elapsed().as_secs_f64());
    say(&format!("seed {seed}"));
    let plan = Plan {
        seconds: args.seconds,
        seed,
        only: args.only,
    };
    let report = soak::run(scratch.path(), &plan, &say);
    if !report.as_ref().is_ok_and(soak::Report::is_clean) {
        eprintln!("configurations and logs: {}", scratch.keep().display());
    }
    let report = report?;
    if args.json {
        println!("{}", report.json());
    } else {
        report.print();
    }
    Ok(if report.is_clean() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
