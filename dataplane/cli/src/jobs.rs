//! `forebay jobs`: the long work of the leader.

use crate::{
    args::{JobsArgs, JobsCommand},
    cluster::{Target, shown},
    failure::Failure,
    output,
};
use forebay_proto::v1::{CancelJobRequest, Job, JobsRequest, job::State};
use forebay_rpc::Dialer;
use indicatif::HumanDuration;
use serde_json::json;
use std::time::Duration;

pub(crate) async fn run(dialer: &Dialer, args: &JobsArgs) -> Result<(), Failure> {
    let (JobsCommand::List { path } | JobsCommand::Cancel { path, .. }) = &args.command;
    let master = Target::find(dialer, args.cluster.master.as_ref(), path)?.master;
    match args.command {
        JobsCommand::List { .. } => {
            let ask = || {
                let mut admin = master.admin();
                async move { admin.jobs(JobsRequest {}).await }
            };
            let listed = master.retrying("jobs", ask).await?;
            let jobs = listed.into_inner().jobs;
            if args.cluster.json {
                for job in &jobs {
                    println!("{}", to_json(job));
                }
            } else {
                show(&jobs);
            }
        }
        JobsCommand::Cancel { id, .. } => {
            let ask = || {
                let mut admin = master.admin();
                async move { admin.cancel_job(CancelJobRequest { id }).await }
            };
            master.retrying("cancel", ask).await?;
            if args.cluster.json {
                println!("{}", json!({ "cancelled": id }));
            } else {
                println!("job {id} is cancelled");
            }
        }
    }
    Ok(())
}

fn state(job: &Job) -> String {
    job.state().as_str_name().to_ascii_lowercase()
}

pub(crate) fn to_json(job: &Job) -> serde_json::Value {
    let progress = job.progress.clone().unwrap_or_default();
    let failures = progress.failures.iter();
    let failures = failures.map(|it| json!({ "path": shown(&it.path), "reason": it.reason }));
    json!({
        "id": job.id, "kind": job.kind, "subject": shown(&job.subject), "state": state(job),
        "started_ns": job.started_ns, "eta_seconds": job.eta_s, "error": job.error,
        "listed": progress.listed, "files_total": progress.files_total, "files_done": progress.files_done,
        "files_failed": progress.files_failed, "bytes_total": progress.bytes_total,
        "bytes_done": progress.bytes_done, "failures": failures.collect::<Vec<_>>(),
    })
}

fn show(jobs: &[Job]) {
    if jobs.is_empty() {
        println!("no jobs");
        return;
    }
    let header = [
        "ID", "KIND", "STATE", "FILES", "FAILED", "SIZE", "ETA", "STARTED", "SUBJECT",
    ];
    let mut table = output::table(&header, &[3, 4, 5]);
    for job in jobs {
        let progress = job.progress.clone().unwrap_or_default();
        // The total grows while files are still being found.
        let is_known = progress.listed || job.state() == State::Done;
        let more = if is_known { "" } else { "+" };
        table.add_row([
            job.id.to_string(),
            job.kind.clone(),
            state(job),
            format!("{}/{}{more}", progress.files_done, progress.files_total),
            progress.files_failed.to_string(),
            output::size(progress.bytes_done),
            match job.eta_s {
                0 => "-".to_owned(),
                seconds => format!("{:#}", HumanDuration(Duration::from_secs(seconds))),
            },
            output::time(job.started_ns),
            shown(&job.subject),
        ]);
    }
    output::print(&table);
    for job in jobs {
        let first = job.progress.as_ref().and_then(|it| it.failures.first());
        if !job.error.is_empty() {
            println!("job {}: {}", job.id, shown(job.error.as_bytes()));
        } else if let Some(failure) = first {
            let reason = shown(failure.reason.as_bytes());
            println!("job {}: {}: {reason}", job.id, shown(&failure.path));
        }
    }
}
