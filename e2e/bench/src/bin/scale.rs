//! `make bench WHAT=scale`: the metadata of very many files on this machine.

use clap::Parser;
use forebay_bench::scale::{Builder, Plan, Tree, measure};
use forebay_testkit::{disk::Scratch, interrupt::clean_up_on_signals, report::markdown_table};
use indicatif::{ProgressBar, ProgressStyle};
use std::{process::ExitCode, time::Duration};

/// Bytes of disk for each file, to plan with.
const FILE_BYTES: u64 = 75;
const MILLION: u64 = 1_000_000;

/// Builds the metadata of so many files, starts a master on it, and prints what that does. $FOREBAY_BENCH_DIR says where
/// (default: the target directory).
#[derive(Parser)]
#[command(name = "forebay-scale")]
struct Args {
    /// Sizes of the tree, in whole millions; at most what three quarters of the free disk hold
    #[arg(long, value_delimiter = ',', default_value = "1000000")]
    files: Vec<u64>,
    /// Memory budget of the master, in MiB
    #[arg(long, default_value_t = 512)]
    budget_mib: u64,
    /// Seconds of each rate
    #[arg(long, default_value_t = 6)]
    seconds: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("forebay-scale: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(mut args: Args) -> anyhow::Result<()> {
    clean_up_on_signals()?;
    let scratch = Scratch::new("scale")?;
    let most = scratch.free()? / 4 * 3 / FILE_BYTES;
    let mut builder = Builder::new(scratch.make("tables")?)?;
    let mut directories = Vec::new();
    args.files.sort_unstable();
    for files in args.files {
        let tree = Tree::of((files.min(most) / MILLION).max(1) * MILLION);
        builder.grow(tree, &mut directories, &progress(tree))?;
        let plan = Plan {
            tree,
            directories: &directories,
            budget_mib: args.budget_mib,
            time: Duration::from_secs(args.seconds),
            has_follower: 2 * tree.files() <= most,
        };
        let dir = scratch.make("masters")?;
        let figures = measure(&builder, &plan, &dir).await?;
        std::fs::remove_dir_all(dir)?;
        let title = format!(
            "{} million files, budget {} MiB",
            tree.files() / MILLION,
            args.budget_mib
        );
        let mut table = markdown_table([title.as_str(), "MEASURED"]);
        for (what, figure) in figures {
            table.add_row([what.to_owned(), figure]);
        }
        println!("{table}\n");
    }
    Ok(())
}

fn progress(tree: Tree) -> impl Fn(u64) {
    let style = "{bar:40} {human_pos} of {human_len} inodes  {per_sec}  ETA {eta}";
    let style = ProgressStyle::with_template(style).expect("the template is right");
    let bar = ProgressBar::new(tree.files()).with_style(style);
    move |inodes| bar.set_position(inodes)
}
