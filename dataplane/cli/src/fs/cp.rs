//! `forebay fs cp`, and `fs mv` to another mount.

use super::{
    editor::{Editor, Entry},
    transfer::{follow, is_running, price, price_line, report_dropped},
};
use crate::{
    args::CopyArgs,
    cluster::{Target, shown},
    failure::Failure,
    output,
};
use forebay_proto::v1::{CancelJobRequest, CopyRequest, JobProgress, job::State};
use forebay_types::Name;
use std::{
    ffi::{OsStr, OsString},
    hash::{BuildHasher as _, RandomState},
    os::unix::ffi::OsStrExt as _,
    path::Path,
    time::Instant,
};

/// Source and target in the tree of one cluster.
pub(super) struct Ends {
    pub(super) editor: Editor,
    pub(super) from: Entry,
    /// It ends with a slash if it was typed so.
    pub(super) target: OsString,
}

impl Ends {
    /// `is_link`: the source is a symbolic link, which is meant itself.
    pub(super) async fn find(
        at: impl Fn(&OsStr) -> Result<Target, Failure>,
        args: &CopyArgs,
        is_link: bool,
    ) -> Result<Ends, Failure> {
        let suffix = OsStr::from_bytes(Name::LINK_SUFFIX);
        let source = if is_link {
            [
                Path::new(&args.source).components().as_path().as_os_str(),
                suffix,
            ]
            .into_iter()
            .collect()
        } else {
            args.source.clone()
        };
        let source = at(&source)?;
        let to = at(&args.target)?;
        if source.master.addresses() != to.master.addresses() {
            return Err(Failure::usage(
                "source and target belong to different clusters: mount both stores in one",
            ));
        }
        let mut target = OsStr::from_bytes(&to.path).to_owned();
        if args.target.as_bytes().ends_with(b"/") && !to.path.ends_with(b"/") {
            target.push("/");
        }
        let editor = Editor::of(source.master).await?;
        let from = editor
            .entry(Path::new(OsStr::from_bytes(&source.path)))
            .await?;
        if is_link
            && !target.as_bytes().ends_with(b"/")
            && !editor.entry(Path::new(&target)).await?.is_directory()
        {
            target.push(suffix);
        }
        Ok(Ends {
            editor,
            from,
            target,
        })
    }

    /// The path that the copy gets. It must be the same when the command is repeated, although the target exists then.
    async fn destination(&self, merge: bool) -> Result<Entry, Failure> {
        let Ends {
            editor,
            from,
            target,
        } = self;
        if !from.is_directory() || target.as_bytes().ends_with(b"/") && !merge {
            return editor
                .destination(target, Some(OsStr::from_bytes(from.name.as_bytes())))
                .await;
        }
        let to = editor.entry(Path::new(target)).await?;
        if to.is_directory() && to.name != from.name && !merge {
            return Err(to.failure(format!(
                "the directory exists: end it with '/' to put '{}' into it, or use --merge to add the files to it",
                shown(from.name.as_bytes())
            )));
        }
        Ok(to)
    }
}

pub(super) async fn run(
    ends: &Ends,
    args: &CopyArgs,
    delete_source: bool,
    json: bool,
) -> Result<(), Failure> {
    ends.from.existing()?;
    let to = ends.destination(args.merge).await?;
    let master = &ends.editor.master;
    let started = Instant::now();
    let request = CopyRequest {
        run: format!("{:016x}", RandomState::new().hash_one(0)),
        source: ends.from.path.clone(),
        target: to.path.clone(),
        delete_source,
        bandwidth: args.bandwidth.unwrap_or(0),
        dry_run: args.dry_run,
    };
    let ask = || {
        let mut admin = master.admin();
        let request = request.clone();
        async move { admin.copy(request).await }
    };
    let job = follow(json, async || {
        Ok(master.retrying("copy", ask).await?.into_inner())
    })
    .await?;
    let again = if ends.from.is_directory() && to.name != ends.from.name && !args.merge {
        "run the command again with --merge to continue"
    } else {
        "run the same command again to continue"
    };
    let done = job.progress.clone().unwrap_or_default();
    if is_running(&job) {
        // Otherwise it ends half a minute later.
        let _ = master
            .admin()
            .cancel_job(CancelJobRequest { id: job.id })
            .await;
    }
    match job.state() {
        State::Done => summary(&request, &done, started.elapsed().as_secs_f64(), json),
        State::Failed => return Err(Failure::run(shown(job.error.as_bytes()))),
        _ => {
            return Err(Failure::run(format!(
                "interrupted after {} files; {again}",
                done.files_done
            )));
        }
    }
    report_dropped(&done, request.dry_run);
    match done.files_failed {
        0 => Ok(()),
        failed => Err(Failure::run(format!("{failed} files have failed; {again}"))),
    }
}

fn summary(request: &CopyRequest, done: &JobProgress, seconds: f64, json: bool) {
    let source = shown(&request.source);
    let target = shown(&request.target);
    let skipped = done.files_skipped;
    let (files, bytes) = if request.dry_run {
        (done.files_total, done.bytes_total)
    } else {
        (done.files_done, done.bytes_done)
    };
    let (verb, past) = if request.delete_source {
        ("move", "moved")
    } else {
        ("copy", "copied")
    };
    let what = format!("{files} files, {} to {target}", output::size(bytes));
    if json {
        let line = serde_json::json!({
            "source": source, "target": target, "dry_run": request.dry_run, "files": files, "bytes": bytes,
            "files_skipped": skipped, "dropped": done.dropped, "files_failed": done.files_failed, "seconds": seconds, "dollars": price(files, bytes),
        });
        println!("{line}");
    } else if request.dry_run {
        println!(
            "would {verb} {what}; {skipped} are there already\n{}",
            price_line(files, bytes)
        );
    } else {
        let rate = output::size((bytes as f64 / seconds) as u64);
        println!(
            "{past} {what} in {seconds:.1} s ({rate}/s); {skipped} were there already, {} failed",
            done.files_failed
        );
    }
}
