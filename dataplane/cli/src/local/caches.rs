//! The data directories of `forebay local` on this machine, and what each records about its last start.

use super::{ROLE, overlap::real_path, plan::Plan};
use crate::default_dir;
use forebay_service::data_dir::DataDir;
use forebay_types::{Medium, input};
use forebay_worker::tier_layout::{self, OnlyCopies};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::unix::ffi::{OsStrExt as _, OsStringExt as _},
    path::{Path, PathBuf},
};

/// The `XDG_CACHE_HOME` of the systemd unit and of mounts in `/etc/fstab`.
pub(super) const SYSTEM_CACHE_HOME: &str = "/var/lib/forebay-local";
/// The tier in the data directory, unless others are given.
pub(super) const DEFAULT_TIER: &str = "cache";
/// The file with the [`Record`], in JSON.
pub(super) const RECORD: &str = "last-start";
pub(super) const NEXT_RECORD: &str = "last-start.tmp";
/// Beside the default data directories: a file with the path of each other one.
const ELSEWHERE: &str = "local-elsewhere";

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Without symbolic links.
    pub(crate) mount_point: Option<PathBuf>,
    pub(super) sources: Vec<String>,
    /// Of the master.
    pub(crate) socket: PathBuf,
    /// Also those of earlier starts, which may still have dirty files.
    tiers: Vec<Tier>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Tier {
    dir: PathBuf,
    medium: Medium,
}

pub(crate) struct Cache {
    pub(crate) data_dir: PathBuf,
    /// `None`: it has never started, or only with a version before 0.5.
    pub(crate) record: Option<Record>,
}

impl Cache {
    /// `None` unless `dir` is a data directory of `forebay local`.
    pub(super) fn at(dir: &Path) -> Option<Cache> {
        DataDir::belongs_to(dir, ROLE).then(|| Cache {
            data_dir: real_path(dir),
            record: read_record(dir),
        })
    }

    /// Those that this user can read.
    pub(crate) fn all() -> Vec<Cache> {
        let system = Path::new(SYSTEM_CACHE_HOME).join(default_dir::BELOW_HOME);
        let mut dirs = BTreeSet::new();
        for root in default_dir::roots().into_iter().flatten().chain([system]) {
            dirs.extend(entries(&root).map(|dir| real_path(&dir)));
            dirs.extend(entries(&root.with_file_name(ELSEWHERE)).filter_map(|it| follow(&it)));
        }
        dirs.iter().filter_map(|dir| Cache::at(dir)).collect()
    }

    pub(crate) fn mount_point(&self) -> Option<&Path> {
        self.record.as_ref()?.mount_point.as_deref()
    }

    pub(crate) fn is_in_use(&self) -> bool {
        DataDir::is_in_use(&self.data_dir)
    }

    /// The directories of its tiers that exist.
    pub(super) fn tiers(&self) -> Vec<PathBuf> {
        let recorded = self.record.iter().flat_map(|record| &record.tiers);
        let mut dirs: BTreeSet<_> = recorded.map(|tier| tier.dir.clone()).collect();
        dirs.insert(real_path(&self.data_dir.join(DEFAULT_TIER)));
        dirs.into_iter()
            .filter(|dir| tier_layout::is_tier(dir))
            .collect()
    }

    /// Its dirty and scratch files. An error says why they cannot be counted.
    pub(super) fn only_copies(&self) -> Result<OnlyCopies, String> {
        let tiers = self.tiers();
        if self.record.is_none() && tiers.is_empty() && self.data_dir.join("worker").exists() {
            return Err("it does not record its tiers: mount it once with this version".to_owned());
        }
        let mut recorded = self.record.iter().flat_map(|record| &record.tiers);
        if let Some(lost) = recorded.find(|it| it.medium != Medium::Mem && !tiers.contains(&it.dir))
        {
            return Err(format!(
                "its tier {} is missing: mount that disk",
                lost.dir.display()
            ));
        }
        let mut sum = OnlyCopies::default();
        for dir in tiers {
            let found = tier_layout::only_copies(&dir)
                .map_err(|error| format!("cannot read {}: {error}", dir.display()))?;
            sum.dirty += found.dirty;
            sum.scratch += found.scratch;
        }
        Ok(sum)
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// The data directory that a file in [`ELSEWHERE`] names. Deletes the file if that is gone.
fn follow(pointer: &Path) -> Option<PathBuf> {
    let dir = PathBuf::from(OsString::from_vec(input::read(pointer).ok()?));
    if dir.is_absolute() && matches!(dir.try_exists(), Ok(false)) {
        // Its next start writes the file again.
        let _ = fs::remove_file(pointer);
    }
    Some(dir).filter(|dir| dir.is_absolute())
}

fn read_record(data_dir: &Path) -> Option<Record> {
    serde_json::from_slice(&input::read(data_dir.join(RECORD)).ok()?).ok()
}

/// Makes a start known to other commands. The mount works without that.
pub(super) fn record(plan: &Plan, socket: PathBuf) {
    if let Err(error) = write_record(plan, socket) {
        tracing::warn!(%error, "cannot write {RECORD}: 'forebay cache' may not know all tiers");
    }
    if let Err(error) = point_to(&real_path(&plan.data_dir)) {
        tracing::debug!(%error, "'forebay cache list' will not show this data directory");
    }
}

fn write_record(plan: &Plan, socket: PathBuf) -> io::Result<()> {
    let present = plan.tiers.iter().map(|tier| Tier {
        dir: real_path(&tier.dir),
        medium: tier.medium,
    });
    let mut tiers: Vec<_> = present.collect();
    for former in read_record(&plan.data_dir).unwrap_or_default().tiers {
        if tier_layout::is_tier(&former.dir) && tiers.iter().all(|it| it.dir != former.dir) {
            tiers.push(former);
        }
    }
    let record = Record {
        mount_point: plan.mount_point.as_deref().map(real_path),
        sources: plan.mounts.iter().map(|mount| mount.uri.clone()).collect(),
        socket,
        tiers,
    };
    if read_record(&plan.data_dir).as_ref() == Some(&record) {
        return Ok(());
    }
    let next = plan.data_dir.join(NEXT_RECORD);
    let mut file = fs::File::create(&next)?;
    file.write_all(&serde_json::to_vec(&record)?)?;
    file.sync_all()?;
    fs::rename(next, plan.data_dir.join(RECORD))
}

fn point_to(data_dir: &Path) -> io::Result<()> {
    let roots = default_dir::roots().map_err(|it| io::Error::other(it.to_string()))?;
    if roots
        .iter()
        .any(|root| data_dir.parent() == Some(&real_path(root)))
    {
        return Ok(());
    }
    let pointers = roots[0].with_file_name(ELSEWHERE);
    fs::create_dir_all(&pointers)?;
    fs::write(
        pointers.join(default_dir::name(data_dir)),
        data_dir.as_os_str().as_bytes(),
    )
}
