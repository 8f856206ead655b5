//! Shell completions and man pages, derived from the command line.

use crate::{args::Cli, failure::Failure};
use clap::{Args, CommandFactory};
use clap_complete::Shell;
use std::{
    fs,
    io::{ErrorKind, Write, stdout},
    path::PathBuf,
};

#[derive(Args)]
pub(crate) struct CompletionsArgs {
    /// The shell; in Bash, load them with: source <(forebay completions bash)
    shell: Shell,
}

#[derive(Args)]
pub(crate) struct ManArgs {
    /// Directory for the pages, created if missing
    dir: PathBuf,
}

pub(crate) fn completions(args: &CompletionsArgs) -> Result<(), Failure> {
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "forebay", &mut script);
    match stdout().write_all(&script) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(Failure::run(format!(
            "cannot print the completions: {error}"
        ))),
        _ => Ok(()),
    }
}

pub(crate) fn man(ManArgs { dir }: &ManArgs) -> Result<(), Failure> {
    fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .map_err(|error| {
            Failure::run(format!(
                "cannot write man pages to {}: {error}",
                dir.display()
            ))
        })
}
