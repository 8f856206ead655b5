//! `ui`, `top`, `explain`, `find` and `usage`, in `forebay` and in `kubectl forebay`. All are clients of the console's API.

mod client;
mod direct;
mod kubectl;
mod print;
mod top;
mod ui;

use crate::{
    args::{ClusterArgs, ConsoleCommand, Plugin},
    cluster::Target,
    failure::Failure,
    signal::StopSignals,
};
use client::Client;
use forebay_console::encode;
use forebay_rpc::Dialer;
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, sync::Arc};

/// Runs the console in this process.
pub(crate) async fn direct(
    dialer: &Dialer,
    cluster: &ClusterArgs,
    command: ConsoleCommand,
) -> Result<(), Failure> {
    let target = Target::find(
        dialer,
        cluster.master.as_ref(),
        command.path().map_or(OsStr::new("."), |path| path),
    )?;
    let subject = format!(
        "path={}",
        command
            .path()
            .map_or_else(String::new, |_| encode(&target.path))
    );
    let whole = direct::Whole::new(target.master, matches!(command, ConsoleCommand::Ui(_)));
    let client = async { Ok(Client::Direct(whole)) };
    until_stopped(client, &command, &subject, cluster.json).await
}

/// Asks the console of the operator.
pub(crate) async fn plugin(
    Plugin {
        kube,
        json,
        command,
    }: Plugin,
) -> Result<(), Failure> {
    let path = command.path().map_or(&b""[..], |path| path.as_bytes());
    let subject = match path.strip_prefix(b"pod/").or(path.strip_prefix(b"pods/")) {
        Some(pod) if matches!(command, ConsoleCommand::Explain(_)) => {
            format!("pod={}", encode(pod))
        }
        _ => format!("path={}", encode(path)),
    };
    let client = async {
        Ok(Client::Kubectl(Box::new(
            kubectl::Proxy::start(kube).await?,
        )))
    };
    until_stopped(client, &command, &subject, json).await
}

/// A signal must not leave `kubectl` running.
async fn until_stopped(
    client: impl Future<Output = Result<Client, Failure>>,
    command: &ConsoleCommand,
    subject: &str,
    json: bool,
) -> Result<(), Failure> {
    let is_endless = matches!(command, ConsoleCommand::Ui(_) | ConsoleCommand::Top(_));
    let mut stop = if is_endless {
        StopSignals::install()?
    } else {
        StopSignals::for_command()?
    };
    tokio::select! {
        done = Box::pin(async { run(client.await?, command, subject, json).await }) => done,
        () = stop.wait() => if is_endless { Ok(()) } else { Err(Failure::run("interrupted")) },
    }
}

/// `subject`: the parameter that says what the command is about.
async fn run(
    client: Client,
    command: &ConsoleCommand,
    subject: &str,
    json: bool,
) -> Result<(), Failure> {
    match command {
        ConsoleCommand::Ui(args) => ui::run(Arc::new(client), subject, args, json).await,
        ConsoleCommand::Top(args) => top::run(&client, subject, args.count, json).await,
        ConsoleCommand::Explain(_) => print::explain(&client, subject, json).await,
        ConsoleCommand::Find(args) => print::find(&client, subject, &args.filter, json).await,
        ConsoleCommand::Usage(args) => print::usage(&client, subject, args, json).await,
        ConsoleCommand::Sync(_) => print::action(&client, &format!("sync?{subject}"), json).await,
        ConsoleCommand::Free(_) => print::action(&client, &format!("free?{subject}"), json).await,
        ConsoleCommand::Load { metadata_only, .. } => {
            print::action(
                &client,
                &format!("load?{subject}&metadata_only={metadata_only}"),
                json,
            )
            .await
        }
    }
}
