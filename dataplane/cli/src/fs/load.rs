//! `forebay fs load`.

use super::file_list::{List, follow};
use crate::{
    args::LoadArgs, cluster::Target, failure::Failure, output, progress::View, signal::StopSignals,
};
use forebay_client::call::error_of;
use forebay_proto::{
    convert::code_of,
    v1::{JobProgress, LoadRequest},
};
use futures::stream;
use globset::Glob;
use std::{
    convert::Infallible,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use tonic::{Status, Streaming};

/// A job ends when its master loses leadership; it is restarted on the next leader. This many
/// restarts in a row without progress fail the command.
const MAX_RESTARTS: u32 = 3;
const RESTART_DELAY: Duration = Duration::from_millis(300);
const LOOKUPS_SHOWN: Duration = Duration::from_secs(5);

pub(super) async fn run(
    target: &Target,
    args: &LoadArgs,
    list: Option<List>,
    json: bool,
) -> Result<(), Failure> {
    match &list {
        Some(List::InTree(path)) if args.follow => follow(target, args, path, json).await,
        list => load(target, args, list.as_ref(), json).await,
    }
}

/// Loads a path and shows the progress. An interrupt cancels the job; running the command again
/// continues it, because cached files are not fetched again.
async fn load(
    target: &Target,
    args: &LoadArgs,
    list: Option<&List>,
    json: bool,
) -> Result<(), Failure> {
    for glob in &args.include {
        Glob::new(glob)
            .map_err(|error| Failure::usage(format!("invalid glob '{glob}': {}", error.kind())))?;
    }
    let mut stop = StopSignals::for_command()?;
    let started = Instant::now();
    let mut progress = tokio::select! {
        progress = start(target, args, list) => progress?,
        never = show_lookups(started), if list.is_some() && !json => match never {},
        () = stop.wait() => return Err(Failure::run("interrupted before any file was loaded")),
    };
    let mut view = View::new(json);
    let mut last = JobProgress::default();
    let mut restarts = 0;
    loop {
        let message = tokio::select! {
            message = progress.message() => message,
            () = stop.wait() => {
                view.finish();
                return Err(Failure::run(format!(
                    "interrupted after {} files, {}; run the same command again to continue",
                    last.files_done, output::size(last.bytes_done)
                )));
            }
        };
        match message {
            Ok(Some(update)) => {
                view.show(&update, started.elapsed());
                restarts = 0;
                let finished = update.finished;
                last = update;
                if finished {
                    break;
                }
            }
            ended if restarts < MAX_RESTARTS && is_transient(&ended) => {
                restarts += 1;
                sleep(RESTART_DELAY).await;
                progress = start(target, args, list).await?;
            }
            Ok(None) => break,
            Err(status) => {
                return Err(error_of(&target.master.address(), "load", &status).into());
            }
        }
    }
    view.finish();
    summary(&last, started.elapsed(), args.metadata_only, json);
    if !last.finished {
        return Err(Failure::run(
            "the master ended the job early; run the same command again to continue",
        ));
    }
    if last.files_failed > 0 {
        return Err(Failure::run(format!(
            "{} files could not be loaded",
            last.files_failed
        )));
    }
    Ok(())
}

async fn start(
    target: &Target,
    args: &LoadArgs,
    list: Option<&List>,
) -> Result<Streaming<JobProgress>, Failure> {
    let start = || {
        let mut admin = target.master.admin();
        let request = LoadRequest {
            path: target.path.clone(),
            include: args.include.clone(),
            metadata_only: args.metadata_only,
        };
        async move {
            match list {
                Some(list) => admin.load_list(stream::iter(list.messages(request))).await,
                None => admin.load(request).await,
            }
        }
    };
    Ok(target.master.retrying("load", start).await?.into_inner())
}

/// The leader starts the job once it has found all files of the list, which takes minutes for millions.
async fn show_lookups(started: Instant) -> Infallible {
    loop {
        sleep(LOOKUPS_SHOWN).await;
        let seconds = started.elapsed().as_secs();
        eprintln!("looking up the files of the list, {seconds} s");
    }
}

/// Whether the job ended because its master stopped or lost leadership.
fn is_transient(ended: &Result<Option<JobProgress>, Status>) -> bool {
    match ended {
        Ok(_) => true,
        Err(status) => code_of(status).is_transient(),
    }
}

fn summary(done: &JobProgress, took: Duration, metadata_only: bool, json: bool) {
    let seconds = took.as_secs_f64().max(1e-3);
    let fetched = done.files_done - done.files_cached_before.min(done.files_done);
    let bytes = if metadata_only {
        done.bytes_total
    } else {
        done.bytes_done
    };
    if json {
        let line = serde_json::json!({
            "finished": done.finished, "files": done.files_done, "bytes": bytes,
            "files_cached_before": done.files_cached_before, "files_failed": done.files_failed,
            "seconds": seconds,
        });
        println!("{line}");
    } else if metadata_only {
        let size = output::size(bytes);
        println!(
            "listed {} files, {size} in {seconds:.1} s; {} failed",
            done.files_done, done.files_failed
        );
    } else {
        println!(
            "{} files, {} in {seconds:.1} s ({:.0} files/s, {}/s); \
             {} fetched, {} already cached, {} failed",
            done.files_done,
            output::size(done.bytes_done),
            done.files_done as f64 / seconds,
            output::size((done.bytes_done as f64 / seconds) as u64),
            fetched,
            done.files_cached_before,
            done.files_failed,
        );
    }
}
