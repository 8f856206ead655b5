//! The list of `forebay fs load --files-from`.

use crate::{
    args::LoadArgs,
    cluster::{Target, shown},
    failure::Failure,
    output,
    signal::StopSignals,
};
use bytes::Bytes;
use forebay_proto::v1::{
    LoadListRequest, LoadRequest, RemoveWarmupRequest, StartWarmupRequest, WarmupSpec,
    WarmupsRequest,
};
use std::{
    ffi::OsStr,
    fs::File,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    io::{self, Read},
    os::unix::ffi::OsStringExt as _,
    path::{self, Path},
    time::Duration,
};
use tokio::time::sleep;

/// Bytes of a local list at most. It stays in memory, so that it can be sent to another leader.
const MAX_TEXT: u64 = 1 << 30;
/// Bytes of it in one message.
const PART: usize = 1 << 20;
/// How often the masters are asked whether they have loaded another version.
const POLL: Duration = Duration::from_millis(500);

pub(super) enum List {
    /// The masters read it at this path of the tree.
    InTree(Bytes),
    Text(Bytes),
}

impl List {
    /// A list that is followed, or is no local file, is looked for with `at`.
    pub(super) fn of(
        args: &LoadArgs,
        at: impl FnOnce(&OsStr) -> Result<Target, Failure>,
    ) -> Result<Option<List>, Failure> {
        let Some(name) = args.files_from.as_deref() else {
            return Ok(None);
        };
        let path = Path::new(name);
        let top = Path::new(&args.path);
        let failed = |error| Failure::run(format!("cannot read {}: {error}", path.display()));
        let list = match File::open(path) {
            _ if args.follow => List::InTree(at(name)?.path),
            _ if name == "-" => List::Text(relative(&read(io::stdin()).map_err(failed)?, top)),
            Ok(file) => List::Text(relative(&read(file).map_err(failed)?, top)),
            Err(error) => List::InTree(at(name).map_err(|_| failed(error))?.path),
        };
        Ok(Some(list))
    }

    pub(super) fn messages(&self, load: LoadRequest) -> Vec<LoadListRequest> {
        let mut messages = vec![LoadListRequest {
            load: Some(load),
            ..LoadListRequest::default()
        }];
        match self {
            List::InTree(path) => messages[0].list = path.clone(),
            List::Text(text) => messages.extend(text.chunks(PART).map(|part| LoadListRequest {
                text: text.slice_ref(part),
                ..LoadListRequest::default()
            })),
        }
        messages
    }
}

fn read(from: impl Read) -> io::Result<Bytes> {
    let mut text = Vec::new();
    if from.take(MAX_TEXT + 1).read_to_end(&mut text)? as u64 > MAX_TEXT {
        return Err(io::Error::other("it has more than 1 GiB: split it"));
    }
    Ok(text.into())
}

/// Removes the local path of a directory from the lines that start with it, as those of `find` do.
fn relative(text: &Bytes, directory: &Path) -> Bytes {
    let Some(top) = path::absolute(directory)
        .ok()
        .filter(|it| it.is_dir() && it.parent().is_some())
    else {
        return text.clone();
    };
    let top = top.join("").into_os_string().into_vec();
    let lines = text.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
    let lines = lines.map(|line| line.strip_prefix(&top[..]).unwrap_or(line));
    lines.collect::<Vec<_>>().concat().into()
}

/// Has the masters follow the list at a path of the tree, until this process is stopped.
pub(super) async fn follow(
    target: &Target,
    args: &LoadArgs,
    list: &Bytes,
    json: bool,
) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    // The same command takes over what a killed one has left.
    let name = BuildHasherDefault::<DefaultHasher>::new().hash_one((&target.path, list));
    let name = format!("load-{name:016x}");
    let request = StartWarmupRequest {
        name: name.clone(),
        run: forebay_vfs::now_ns().to_string(),
        spec: Some(WarmupSpec {
            path: target.path.clone(),
            include: args.include.clone(),
            copies: 1,
            pin: args.pin,
            follow: true,
            file_list: list.clone(),
            ..WarmupSpec::default()
        }),
    };
    let master = &target.master;
    let start = || async { master.admin().start_warmup(request.clone()).await };
    master.retrying("follow the list", start).await?;
    eprintln!("following {}; Ctrl-C stops", shown(list));
    let ended = tokio::select! {
        () = stop.wait() => Ok(()),
        failure = report_runs(target, &name, json) => Err(failure),
    };
    let request = RemoveWarmupRequest { name };
    let remove = || async { master.admin().remove_warmup(request.clone()).await };
    master.retrying("stop following the list", remove).await?;
    ended
}

/// Prints the result of each run of a warm-up.
async fn report_runs(target: &Target, name: &str, json: bool) -> Failure {
    let mut reported_ns = 0;
    loop {
        sleep(POLL).await;
        // The next leader goes on following.
        let Ok(all) = target.master.admin().warmups(WarmupsRequest {}).await else {
            continue;
        };
        let Some(own) = all
            .into_inner()
            .warmups
            .into_iter()
            .find(|it| it.name == name)
        else {
            return Failure::run("the masters no longer follow the list: run the command again");
        };
        if own.ended_ns == std::mem::replace(&mut reported_ns, own.ended_ns) {
            continue;
        }
        let done = own.progress.unwrap_or_default();
        for failure in &done.failures {
            eprintln!("{}: {}", shown(&failure.path), failure.reason);
        }
        if json {
            let line = serde_json::json!({
                "files": done.files_done, "bytes": done.bytes_done, "files_failed": done.files_failed,
            });
            println!("{line}");
        } else {
            let size = output::size(done.bytes_done);
            println!(
                "{} files, {size} cached; {} failed",
                done.files_done, done.files_failed
            );
        }
    }
}
