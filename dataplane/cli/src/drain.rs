//! `forebay drain`: copies the cached files of a worker to the others.

use crate::{
    args::DrainArgs, cluster::shown, failure::Failure, jobs::to_json, output, progress::View,
    signal::StopSignals,
};
use forebay_proto::v1::{DrainRequest, Job, job::State};
use forebay_rpc::Dialer;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Seconds for which the drain goes on after the command has ended.
const LEASE_S: u32 = 3600;

pub(crate) async fn run(dialer: &Dialer, args: &DrainArgs) -> Result<(), Failure> {
    let master = args.cluster.master_at(dialer, &args.mount.path)?;
    let mut stop = StopSignals::for_command()?;
    let started = Instant::now();
    let mut view = View::new(args.cluster.json);
    let mut starts_pass = true;
    let job = loop {
        let ask = || {
            let mut admin = master.admin();
            let request = DrainRequest {
                worker: args.worker.clone(),
                lease_s: LEASE_S,
                starts_pass,
            };
            async move { admin.drain(request).await }
        };
        let job = master.retrying("drain", ask).await?.into_inner();
        starts_pass = false;
        if !matches!(job.state(), State::Waiting | State::Running) {
            break job;
        }
        let mut progress = job.progress.unwrap_or_default();
        // Files that have failed are tried again.
        progress.failures.clear();
        view.show(&progress, started.elapsed());
        tokio::select! {
            () = sleep(POLL_INTERVAL) => {}
            () = stop.wait() => {
                view.finish();
                return Err(Failure::run(format!(
                    "interrupted; the drain goes on unless you run 'forebay jobs cancel {}'", job.id
                )));
            }
        }
    };
    view.finish();
    if args.cluster.json {
        println!("{}", to_json(&job));
    }
    let summary = summary(&job).map_err(Failure::run)?;
    if !args.cluster.json {
        println!("{summary}");
    }
    Ok(())
}

fn summary(job: &Job) -> Result<String, String> {
    let worker = shown(&job.subject);
    let progress = job.progress.clone().unwrap_or_default();
    match (job.state(), progress.failures.first()) {
        (State::Watching, None) => Ok(format!(
            "{worker} is drained: other workers have its {} files, {}",
            progress.files_done,
            output::size(progress.bytes_done)
        )),
        (State::Watching, Some(first)) => Err(format!(
            "{} of {} files of {worker} were not copied, such as {}: {}",
            progress.files_failed,
            progress.files_total,
            shown(&first.path),
            shown(first.reason.as_bytes())
        )),
        (State::Cancelled, _) => Err(format!(
            "the drain of {worker} was cancelled: it can be started again ten minutes after that"
        )),
        _ => Err(format!(
            "cannot drain {worker}: {}",
            shown(job.error.as_bytes())
        )),
    }
}
