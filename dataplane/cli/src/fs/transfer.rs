//! What `cp`, `mv` and `move` share: following their job, and its price.

use crate::{failure::Failure, output, progress::View, signal::StopSignals};
use forebay_console::Rates;
use forebay_proto::v1::{Job, JobProgress, Traffic, job::State};
use forebay_ufs::PART_SIZE;
use std::time::Instant;

/// Shows the progress of a job until it ends or rests. After an interrupt, the job is returned as it runs.
pub(super) async fn follow(
    json: bool,
    mut ask: impl AsyncFnMut() -> Result<Job, Failure>,
) -> Result<Job, Failure> {
    let mut stop = StopSignals::for_command()?;
    let started = Instant::now();
    let mut view = View::new(json);
    let (mut job, mut shown) = (ask().await?, 0);
    loop {
        let mut progress = job.progress.clone().unwrap_or_default();
        let old = std::mem::replace(&mut shown, progress.failures.len());
        progress.failures.drain(..old.min(shown));
        view.show(&progress, started.elapsed());
        if !is_running(&job) {
            break;
        }
        tokio::select! {
            next = ask() => job = next.inspect_err(|_| view.finish())?,
            () = stop.wait() => break,
        }
    }
    view.finish();
    Ok(job)
}

pub(super) fn is_running(job: &Job) -> bool {
    matches!(job.state(), State::Waiting | State::Running)
}

/// About what the requests for verified copies cost at Amazon S3, in dollars.
pub(super) fn price(files: u64, bytes: u64) -> f64 {
    let parts = files + bytes / PART_SIZE;
    Rates::AMAZON_S3.spent(&Traffic {
        gets: 2 * parts,
        heads: 2 * files,
        writes: parts,
        ..Traffic::default()
    })
}

/// The line of a dry run about the price.
pub(super) fn price_line(files: u64, bytes: u64) -> String {
    format!(
        "requests cost about ${:.2} at the prices of Amazon S3; {} leave each store, which may cost egress",
        price(files, bytes),
        output::size(bytes)
    )
}

/// Says which properties the target cannot keep.
pub(super) fn report_dropped(done: &JobProgress, is_dry: bool) {
    let verb = if is_dry {
        "would not keep"
    } else {
        "does not keep"
    };
    for (property, files) in &done.dropped {
        eprintln!("warning: the target {verb} the {property} of {files} files");
    }
}
