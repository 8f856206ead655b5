//! The `forebay` command: the daemons, a whole cluster in one process (`local`) or in several
//! (`playground`), and the administration commands.
//!
//! Exit codes: 0 success, 1 failure, 2 invalid command line or configuration. An error is one line
//! on standard error that says what failed, on which object, and what to do.

mod args;
mod backup;
mod bench;
mod certificate;
mod chown;
mod closed_pipe;
mod cluster;
mod console;
mod daemon;
mod default_dir;
mod doctor;
mod drain;
mod duration_arg;
mod erase;
mod failure;
mod freezing;
mod fs;
mod jobs;
mod local;
mod manual;
mod mount_arg;
mod output;
mod playground;
mod process;
mod progress;
mod quorum;
mod recovery;
mod report;
mod signal;
mod store_help;
mod succession;
mod tier_arg;
mod upgrade;
mod webhook;

use args::{Cli, Command, ConsoleCommand, JournalCommand, Plugin};
use clap::{Parser, error::ErrorKind};
use failure::Failure;
use std::{path::Path, process::ExitCode, time::Duration};

/// How long blocking work may delay the exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// With many threads, the allocator of the C library does not return freed memory to the system.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    forebay_service::panic::install();
    if std::env::args_os()
        .next()
        .is_some_and(|name| Path::new(&name).ends_with("kubectl-forebay"))
    {
        return start("kubectl forebay", |plugin: Plugin| {
            block_on(console::plugin(plugin))
        });
    }
    start("forebay", run)
}

fn start<T: Parser>(name: &str, run: fn(T) -> Result<(), Failure>) -> ExitCode {
    let cli = match T::try_parse() {
        Ok(cli) => cli,
        // A command without subcommand: the help is the message.
        Err(error) if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = error.print();
            return ExitCode::from(2);
        }
        Err(error) if error.use_stderr() => return usage(name, &error),
        Err(help) => {
            // A closed pipe is not an error.
            let _ = help.print();
            return ExitCode::SUCCESS;
        }
    };
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("forebay: {failure}");
            failure.exit_code()
        }
    }
}

/// Prints the first lines of clap's message as one; the others are usage and help.
fn usage(name: &str, error: &clap::Error) -> ExitCode {
    let text = error.to_string();
    let lines: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|l| !l.is_empty())
        .collect();
    let what = lines
        .iter()
        .take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"))
        .map(|line| line.trim_start_matches("error: "))
        .collect::<Vec<_>>()
        .join(" ");
    eprintln!("forebay: {what} (see '{name} --help')");
    ExitCode::from(2)
}

fn run(cli: Cli) -> Result<(), Failure> {
    let dialer = || certificate::of_command(cli.certificates.clone());
    block_on(async {
        match cli.command {
            Command::Local(args) => local::run(&dialer()?, args).await,
            Command::Master(args) => daemon::master(&args.config).await,
            Command::Worker(args) => daemon::worker(&args.config).await,
            Command::Fuse(args) => daemon::fuse(&args.config).await,
            Command::Gateway(args) => daemon::gateway(&args.config).await,
            Command::Node(args) => daemon::node(&args.config).await,
            Command::Keeper(args) => daemon::keeper(&args.config).await,
            Command::Mounter(args) => daemon::mounter(&args).await,
            Command::Chown(args) => chown::run(&args),
            Command::Playground(args) => playground::run(&dialer()?, args).await,
            Command::Doctor(args) => doctor::run(&dialer()?, args).await,
            Command::Fs(args) => fs::run(&dialer()?, args).await,
            Command::Report(args) => report::run(&dialer()?, args).await,
            Command::Ui(it) => {
                console::direct(&dialer()?, &it.cluster, ConsoleCommand::Ui(it.args)).await
            }
            Command::Top(it) => {
                console::direct(&dialer()?, &it.cluster, ConsoleCommand::Top(it.args)).await
            }
            Command::Explain(it) => {
                console::direct(&dialer()?, &it.cluster, ConsoleCommand::Explain(it.args)).await
            }
            Command::Find(it) => {
                console::direct(&dialer()?, &it.cluster, ConsoleCommand::Find(it.args)).await
            }
            Command::Usage(it) => {
                console::direct(&dialer()?, &it.cluster, ConsoleCommand::Usage(it.args)).await
            }
            Command::Jobs(args) => jobs::run(&dialer()?, &args).await,
            Command::Drain(args) => drain::run(&dialer()?, &args).await,
            Command::Backup(args) => backup::take(&dialer()?, &args).await,
            Command::Restore(args) => backup::restore(&args),
            Command::Recover(args) => recovery::recover(&args),
            Command::ReleaseLost(args) => recovery::release_lost(&dialer()?, &args).await,
            Command::Journal(args) => match &args.command {
                JournalCommand::Dump(args) => backup::dump(args),
            },
            Command::Erase(args) => erase::run(args).await,
            Command::Quorum(args) => quorum::run(&dialer()?, &args).await,
            Command::Upgrade(args) => upgrade::run(&dialer()?, &args).await,
            Command::Bench(args) => bench::run(&dialer()?, args).await,
            Command::Completions(args) => manual::completions(&args),
            Command::Man(args) => manual::man(&args),
        }
    })
}

fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    // Needed by every client; fails only if it is already installed.
    rustls::crypto::ring::default_provider()
        .install_default()
        .ok();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::run(format!("cannot start threads: {error}")))?;
    let result = closed_pipe::catch(|| runtime.block_on(command));
    // RocksDB must be closed before the process exits. The timeout covers threads that are stuck in
    // a read from a failed disk.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result.unwrap_or_else(|| std::process::exit(1))
}
