//! `forebay fs move`.

use super::transfer::{follow, is_running, price, price_line, report_dropped};
use crate::{
    cluster::{Target, shown},
    failure::Failure,
    output,
};
use forebay_proto::v1::{MoveRequest, MoveStatus, job::State};

pub(super) async fn run(target: &Target, dry_run: bool, json: bool) -> Result<(), Failure> {
    let mut status = None;
    let job = follow(json, async || {
        let ask = || {
            let mut admin = target.master.admin();
            let request = MoveRequest {
                path: target.path.clone(),
                start: status.is_none(),
                dry_run,
            };
            async move { admin.r#move(request).await }
        };
        let answer = target.master.retrying("move", ask).await?.into_inner();
        status = Some(answer.status.unwrap_or_default());
        Ok(answer.job.unwrap_or_default())
    })
    .await?;
    match job.state() {
        State::Done | State::Watching => {}
        _ if is_running(&job) => {
            return Err(Failure::run(format!("interrupted; job {} goes on", job.id)));
        }
        State::Cancelled => return Err(Failure::run(format!("job {} was cancelled", job.id))),
        _ => return Err(Failure::run(shown(job.error.as_bytes()))),
    }
    let MoveStatus {
        to,
        files_left,
        bytes_left,
        sources_kept,
        sources_due,
        files_hidden,
        hidden_paths,
        ..
    } = status.unwrap_or_default();
    let done = job.progress.unwrap_or_default();
    let hidden: Vec<_> = hidden_paths.iter().map(|path| shown(path)).collect();
    if json {
        let line = serde_json::json!({
            "to": to, "dry_run": dry_run, "files": done.files_done, "bytes": done.bytes_done, "files_failed": done.files_failed,
            "files_left": files_left, "bytes_left": bytes_left, "dollars_left": price(files_left, bytes_left),
            "sources_kept": sources_kept, "sources_due": sources_due, "files_hidden": files_hidden, "hidden": hidden,
            "dropped": done.dropped,
        });
        println!("{line}");
    } else if dry_run {
        let size = output::size(bytes_left);
        println!(
            "the next run copies {files_left} files, {size} to the {to} store, and deletes {sources_due} sources of earlier copies"
        );
        println!("{}", price_line(files_left, bytes_left));
    } else {
        let files = done.files_done;
        let size = output::size(done.bytes_done);
        println!(
            "moved {files} files, {size} to the {to} store; {files_left} left, {sources_kept} sources kept, {files_hidden} hidden"
        );
    }
    if !json {
        report_hidden(files_hidden, &hidden);
    }
    report_dropped(&done, dry_run);
    match done.files_failed {
        0 => Ok(()),
        failed => Err(Failure::run(format!(
            "{failed} files could not be moved; the next run tries them again"
        ))),
    }
}

/// Names the objects whose content would be lost with the secondary store.
fn report_hidden(count: u64, paths: &[String]) {
    if count == 0 {
        return;
    }
    println!(
        "{count} files of the secondary store are hidden by different files in the primary store, and are not copied; \
         rename or delete them in the secondary store before you switch it off:"
    );
    for path in paths {
        println!("  {path}");
    }
    let unnamed = count.saturating_sub(paths.len() as u64);
    if unnamed > 0 {
        println!("  and {unnamed} more");
    }
}
