//! `forebay fs mv`.

use super::{
    cp::{self, Ends},
    editing::until_shown,
};
use crate::{args::CopyArgs, cluster::shown, failure::Failure};
use forebay_client::TopologyCache;
use forebay_types::{Code, Op, policy::is_within};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, path::Path};

/// Whether a local path names a symbolic link, also with the slash that a shell adds.
pub(super) fn is_link(path: &OsStr) -> bool {
    Path::new(path).components().as_path().is_symlink()
}

/// `is_in_mount`: the paths are local ones.
pub(super) async fn run(
    ends: &Ends,
    args: &CopyArgs,
    is_in_mount: bool,
    json: bool,
) -> Result<(), Failure> {
    let Ends {
        editor,
        from,
        target,
    } = ends;
    editor.check_movable(from).await?;
    from.existing()?;
    let to = editor
        .destination(target, Some(OsStr::from_bytes(from.name.as_bytes())))
        .await?;
    let topology = TopologyCache::new(editor.master.clone()).get().await?;
    let mount_of = |path: &[u8]| {
        let paths = topology.mounts.iter().map(|(_, mount)| &mount.path);
        paths
            .filter(|mount| is_within(path, mount.as_bytes()))
            .max()
    };
    if args.merge || mount_of(&from.path) != mount_of(&to.path) {
        return cp::run(ends, args, true, json).await;
    }
    if to.found.is_some() {
        editor.check_movable(&to).await?;
    }
    if args.dry_run {
        let (source, target) = (shown(&from.path), shown(&to.path));
        if json {
            println!(
                "{}",
                serde_json::json!({ "source": source, "target": target, "dry_run": true, "files": 0, "bytes": 0 })
            );
        } else {
            println!("would rename {source} to {target}");
        }
        return Ok(());
    }
    let local = (is_in_mount && from.path != to.path).then_some(Path::new(&args.source));
    let rename = Op::Rename {
        parent: from.parent.ino,
        name: from.name.clone(),
        new_parent: to.parent.ino,
        new_name: to.name,
        no_replace: false,
    };
    let renamed = async {
        match editor.namespace.apply(rename).await {
            // The store cannot rename it.
            Err(error) if error.code == Code::CrossMount && !from.is_directory() => {
                cp::run(ends, args, true, json).await
            }
            renamed => renamed.map(drop).map_err(|error| from.failure(error)),
        }
    };
    until_shown(local, renamed).await
}
