//! The lists of `forebay fs load --files-from` and `forebay fs ahead`.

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
use forebay_types::path_list::PathList;
use siphasher::sip::SipHasher13;
use std::{
    ffi::OsStr,
    fs::File,
    hash::Hasher as _,
    io::{self, Read},
    os::unix::ffi::OsStringExt as _,
    path::{self, Path},
    time::Duration,
};
use tokio::time::sleep;

/// Bytes of a local list at most. It stays in memory, so that it can be sent to another leader.
const MAX_TEXT: usize = 1 << 30;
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
            _ if name == "-" => List::Text(relative(io::stdin(), top)?),
            Ok(file) => List::Text(relative(file, top)?),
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

/// Passes the paths of a list to `each`, as they arrive.
pub(super) fn read(
    mut from: impl Read,
    mut each: impl FnMut(&[Vec<u8>]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut list = PathList::default();
    let mut part = vec![0; PART];
    loop {
        let length = from
            .read(&mut part)
            .map_err(|error| Failure::run(format!("cannot read the list: {error}")))?;
        if length == 0 {
            return each(list.end_line().as_slice());
        }
        let paths = list.push(&part[..length]);
        each(&paths.map_err(|bad| Failure::usage(bad.to_string()))?)?;
    }
}

/// Reads a list, and removes the local path of a directory from the lines that start with it, as those of `find` do.
fn relative(from: impl Read, directory: &Path) -> Result<Bytes, Failure> {
    let top = path::absolute(directory).ok();
    let top = top.filter(|it| it.is_dir() && it.parent().is_some());
    let top = top.map_or_else(Vec::new, |it| it.join("").into_os_string().into_vec());
    let mut text = Vec::new();
    read(from, |paths| {
        for path in paths {
            text.extend_from_slice(path.strip_prefix(&top[..]).unwrap_or(path));
            text.push(b'\n');
        }
        if text.len() > MAX_TEXT {
            return Err(Failure::usage("the list has more than 1 GiB: split it"));
        }
        Ok(())
    })?;
    Ok(text.into())
}

/// Has the masters follow the list at a path of the tree, until this process is stopped.
pub(super) async fn follow(
    target: &Target,
    args: &LoadArgs,
    list: &Bytes,
    json: bool,
) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let name = warmup_name(&target.path, list);
    let request = StartWarmupRequest {
        wait_for: bytes::Bytes::new(),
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

/// The masters store this name. It must never change, because the same command takes over what a killed one has left.
fn warmup_name(directory: &[u8], list: &[u8]) -> String {
    let mut hasher = SipHasher13::new();
    for path in [directory, list] {
        hasher.write(&(path.len() as u64).to_le_bytes());
        hasher.write(path);
    }
    format!("load-{:016x}", hasher.finish())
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

#[cfg(test)]
mod tests {
    #[test]
    fn a_followed_list_keeps_its_stored_name() {
        let name = super::warmup_name(b"/sales", b"/sales/hot.txt");
        assert_eq!(name, "load-57b32a11b6d91897");
    }
}
