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
mod home;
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

use args::{Cli, Command, ConsoleCommand, JournalCommand, Plugin, groups, mistakes};
use clap::{Parser, error::ErrorKind};
use failure::Failure;
use local::{
    background::{self, Background},
    fstab,
};
use std::{env, ffi::OsStr, path::PathBuf, process::ExitCode, time::Duration};

/// How long blocking work may delay the exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// With many threads, the allocator of the C library does not return freed memory to the system.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    forebay_service::panic::install();
    let program = PathBuf::from(env::args_os().next().unwrap_or_default());
    match program.file_name().and_then(OsStr::to_str) {
        Some("kubectl-forebay") => start(|plugin: Plugin| block_on(console::plugin(plugin))),
        Some("mount.forebay" | "mount.fuse.forebay") => {
            start(|entry| block_on(fstab::mount(entry)))
        }
        Some("umount.forebay" | "umount.fuse.forebay") => {
            start(|entry| block_on(fstab::umount(entry)))
        }
        _ => start(run),
    }
}

fn start<T: Parser>(run: fn(T) -> Result<(), Failure>) -> ExitCode {
    let cli = match T::try_parse() {
        Ok(cli) => cli,
        Err(error) => return help_or_refuse(&T::command(), error),
    };
    let code = run(cli).map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS);
    signal::die_if_interrupted();
    code
}

fn help_or_refuse(program: &clap::Command, mut error: clap::Error) -> ExitCode {
    // Without a subcommand, the help is the message.
    if error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return Failure::usage(mistakes::line(program, &error)).report();
    }
    if program.get_name() == "forebay" && mistakes::called(program).is_empty() {
        error = groups::grouped(program.clone())
            .try_get_matches()
            .err()
            .unwrap_or(error);
    }
    // A closed pipe is not an error.
    let _ = error.print();
    ExitCode::from(if error.use_stderr() { 2 } else { 0 })
}

fn run(cli: Cli) -> Result<(), Failure> {
    let dialer = || certificate::of_command(cli.certificates.clone());
    block_on(async {
        match cli.command {
            Command::Mount(args) => match Background::enter() {
                None => background::start(background::command(env::args_os().skip(1))?).await,
                background => local::run(&dialer()?, args, background).await,
            },
            Command::Umount(args) => local::umount::run(&args.mount_point).await,
            Command::Local(args) => local::run(&dialer()?, args, None).await,
            Command::Cache(command) => local::cache_command::run(&command),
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
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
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
    result.unwrap_or_else(|| Err(Failure::silent(1)))
}
