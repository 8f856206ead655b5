//! Checks what a mount on this machine needs.

use super::{Finding, Verdict, finding, has_passthrough, mounts};
use crate::{args::DoctorArgs, default_dir, failure::Failure, mount_arg, output, quorum};
use forebay_client::Master;
use forebay_rpc::Dialer;
use forebay_types::Code;
use forebay_types::MountSpec;
use forebay_ufs::Depth;
use futures::{TryStreamExt, future::ready};
use rustix::{
    fs::{statfs, statvfs},
    process::geteuid,
};
use std::{env, fs, path::Path, time::Duration};
use tokio::time::timeout;

/// What the kernel calls overlayfs (`OVERLAYFS_SUPER_MAGIC`).
const OVERLAYFS: i64 = 0x794c_7630;

/// Less free space than this makes a poor cache.
const LITTLE_SPACE: u64 = 10 << 30;

/// With less free space than this, masters soon refuse changes.
const NO_SPACE: u64 = 64 << 20;

/// How long a store or the masters may take to respond.
const PATIENCE: Duration = Duration::from_secs(20);

/// Checks this machine, the under stores of `args`, and the masters if they are given.
pub(super) async fn check(dialer: &Dialer, args: &DoctorArgs) -> Result<Vec<Finding>, Failure> {
    let mounts = mount_arg::mounts(&args.mounts)?;
    let release = rustix::system::uname();
    let mut findings = vec![kernel(&release.release().to_string_lossy()), fuse()];
    findings.push(cache(&default_dir::cache_root()?));
    let pruned = fs::read_to_string("/etc/updatedb.conf");
    findings.extend(pruned.ok().and_then(|config| updatedb(&config)));
    for mount in &mounts {
        if mount.options.get("listing").is_some_and(|it| it == "false") {
            let text = "cannot be checked with listing=false: mount it, and read a file";
            findings.push(finding(&mount.uri, Verdict::Warning, text));
            continue;
        }
        let reading = store(mount).await;
        let is_reachable = reading.verdict != Verdict::Problem;
        findings.push(reading);
        if args.write && is_reachable {
            findings.extend(super::store::check(mount).await);
        }
    }
    if let Some(addresses) = &args.cluster.master {
        let master = Master::new(dialer, addresses);
        let quorum = masters(&master).await;
        let has_leader = quorum.verdict == Verdict::Ok;
        findings.push(quorum);
        if has_leader {
            findings.extend(mounts::problems(&master, "cluster").await);
        }
    }
    findings.extend(mounts::check(dialer).await);
    Ok(findings)
}

/// Judges a kernel by its release.
fn kernel(release: &str) -> Finding {
    if has_passthrough(release) {
        let caveat = if geteuid().is_root() {
            ""
        } else {
            ", but only if root runs Forebay"
        };
        let text = format!("Linux {release} reads cached files directly from the disk{caveat}");
        return finding("kernel", Verdict::Ok, text);
    }
    let text = format!(
        "Linux {release} has no FUSE passthrough, so reads are slower: use Linux 6.9 or newer"
    );
    finding("kernel", Verdict::Warning, text)
}

fn fuse() -> Finding {
    let is_root = geteuid().is_root();
    let helper = env::var_os("PATH")
        .is_some_and(|path| env::split_paths(&path).any(|dir| dir.join("fusermount3").exists()));
    match forebay_fuse::mount::check_device() {
        Err(error) => finding("fuse", Verdict::Problem, error.to_string()),
        Ok(()) if !is_root && !helper => {
            let text = "only root can mount: install the package fuse3";
            finding("fuse", Verdict::Problem, text)
        }
        Ok(()) if !is_root => {
            let text =
                "you can mount; only root can use FUSE passthrough, which makes reads faster";
            finding("fuse", Verdict::Warning, text)
        }
        Ok(()) => finding("fuse", Verdict::Ok, "/dev/fuse can be used"),
    }
}

/// Checks the disk of the directory `root`, which may not exist yet.
fn cache(root: &Path) -> Finding {
    let existing = root.ancestors().find(|dir| dir.exists());
    let dir = existing.unwrap_or(Path::new("/"));
    let shown = dir.display();
    let looked = statfs(dir).and_then(|kind| Ok((kind.f_type, statvfs(dir)?)));
    let (kind, disk) = match looked {
        Ok(looked) => looked,
        Err(error) => {
            let text = format!("cannot inspect {shown}: {error}; choose a directory with --tier");
            return finding("cache", Verdict::Problem, text);
        }
    };
    let free = disk.f_bavail * disk.f_frsize;
    if free < NO_SPACE {
        let text = format!(
            "the disk of {shown} is full: free space, or choose another disk with --data-dir"
        );
        return finding("cache", Verdict::Problem, text);
    }
    if kind == OVERLAYFS {
        let text = format!(
            "{shown} is on overlayfs, so reads are slower: choose a volume with --tier SSD=DIR:SIZE"
        );
        return finding("cache", Verdict::Warning, text);
    }
    let text = format!("{} are free in {shown}", output::size(free));
    if free < LITTLE_SPACE {
        let text = format!("only {text}: choose another disk with --tier SSD=DIR:SIZE");
        return finding("cache", Verdict::Warning, text);
    }
    finding("cache", Verdict::Ok, text)
}

/// Whether `updatedb` would list every mounted bucket.
fn updatedb(config: &str) -> Option<Finding> {
    let mut lines = config.lines().map(str::trim_start);
    let pruned = lines.find(|line| line.starts_with("PRUNEFS"))?;
    let is_pruned = pruned.contains("fuse.forebay");
    (!is_pruned).then(|| {
        let text =
            "it will list every mounted bucket: add fuse.forebay to PRUNEFS in /etc/updatedb.conf";
        finding("updatedb", Verdict::Warning, text)
    })
}

async fn store(mount: &MountSpec) -> Finding {
    let probe = async {
        let store = forebay_ufs::UnderStores::default().open(mount)?;
        store.probe().await?;
        store.alive().await?;
        let listing = store.list(b"", Depth::Directory);
        listing.try_any(|page| ready(!page.is_empty())).await
    };
    match timeout(PATIENCE, probe).await {
        Ok(Ok(true)) => finding(&mount.uri, Verdict::Ok, "can be listed and read"),
        Ok(Ok(false)) => {
            let text = "can be listed, but is empty: check the path, unless it is new";
            finding(&mount.uri, Verdict::Warning, text)
        }
        Ok(Err(error)) => {
            let text = forebay_types::error::chain(&error);
            finding(&mount.uri, Verdict::Problem, text)
        }
        Err(_) => {
            let text = "does not respond: check the option endpoint, DNS, proxies and firewalls";
            finding(&mount.uri, Verdict::Problem, text)
        }
    }
}

async fn masters(master: &Master) -> Finding {
    let addresses = master.addresses();
    match timeout(PATIENCE, quorum::leader_view(master)).await {
        Ok(Ok(quorum)) => {
            let leader = quorum.members.iter().find(|m| m.node == quorum.leader);
            let leader = leader.map_or("unknown", |member| member.address.as_str());
            let text = format!("{} masters, the leader is {leader}", quorum.members.len());
            finding("masters", Verdict::Ok, text)
        }
        Ok(Err(error)) if error.code != Code::NotLeader => {
            finding("masters", Verdict::Problem, error.to_string())
        }
        _ => {
            let text = format!("{} (at {addresses})", crate::report::no_leader());
            finding("masters", Verdict::Problem, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updatedb_is_fine_once_it_skips_the_mounts() {
        assert!(updatedb("PRUNEPATHS=\"/tmp\"\nPRUNEFS=\"NFS fuse.sshfs\"\n").is_some());
        assert!(updatedb("PRUNEFS=\"NFS fuse.forebay\"\n").is_none());
        assert!(updatedb("").is_none());
    }
}
