//! Warns before the metadata fills its disk, and then refuses names while there is room to go on.
//!
//! The measure is what the master takes of the space that it could have, so others on a shared disk count only by what
//! they leave.

use forebay_meta::{Command, Meta};
use forebay_namespace::error::{Error, Result};
use forebay_proto::v1::{call::What, operation::Op};
use forebay_types::{Code, Name};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashSet},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{task::spawn_blocking, time::sleep};

const WARNING_PERCENT: u32 = 70;
/// The rest is for the journal, compactions and removals.
const FULL_PERCENT: u32 = 85;
/// The disk is measured again before it could be full at this many bytes a second, within these limits.
const FASTEST_GROWTH: f64 = 1e9;
const INTERVAL: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(5)];
/// Mounts in the warning.
const NAMED: usize = 3;

#[derive(Default)]
pub(crate) struct Disk {
    percent: AtomicU32,
    /// Of the other masters by their numbers, while this one leads.
    others: Mutex<BTreeMap<u64, u32>>,
}

impl Disk {
    pub(crate) fn percent(&self) -> u32 {
        self.percent.load(Relaxed)
    }

    /// Never ends.
    pub(crate) async fn measure(self: Arc<Self>, dir: PathBuf) {
        loop {
            let dir = dir.clone();
            let measured = spawn_blocking(move || {
                rustix::fs::statvfs(&dir).map(|it| {
                    (
                        size_of_tree(&dir, &mut HashSet::new()),
                        it.f_bavail.saturating_mul(it.f_frsize),
                    )
                })
            })
            .await;
            let Ok(Ok((taken, free))) = measured else {
                sleep(INTERVAL[1]).await;
                continue;
            };
            let percent = (taken * 100 / taken.saturating_add(free).max(1)) as u32;
            if self.percent.swap(percent, Relaxed) < WARNING_PERCENT && percent >= WARNING_PERCENT {
                tracing::warn!(
                    percent,
                    "the metadata is filling its disk: see 'forebay report'"
                );
            }
            sleep(
                Duration::from_secs_f64(free as f64 / FASTEST_GROWTH)
                    .clamp(INTERVAL[0], INTERVAL[1]),
            )
            .await;
        }
    }

    /// Fails if no names may be added.
    pub(crate) fn require_room(&self) -> Result<()> {
        match self.percent() {
            ..FULL_PERCENT => Ok(()),
            percent => Err(Error::new(
                Code::NoSpace,
                format!(
                    "no space for further names: the master takes {percent} % of its disk; enlarge that, or remove a mount"
                ),
            )),
        }
    }

    /// Fails if the result of a comparison adds names while no names may be added.
    pub(crate) fn admit(&self, meta: &Meta, command: &Command) -> Result<()> {
        let Err(full) = self.require_room() else {
            return Ok(());
        };
        match command {
            Command::AsOf { command, .. } => self.admit(meta, command),
            Command::UpsertEntries {
                parent: dir,
                entries,
            }
            | Command::FinishSync { dir, entries, .. } => {
                for entry in entries {
                    meta.lookup(*dir, &entry.name)?
                        .ok_or_else(|| full.clone())?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The percentages of the other masters, by their numbers.
    pub(crate) fn set_others(&self, others: BTreeMap<u64, u32>) {
        *self.others.lock() = others;
    }

    /// About the fullest master; `own` is the number of this one.
    pub(crate) fn warning(&self, own: u64, meta: &Meta) -> Option<String> {
        let all = self
            .others
            .lock()
            .clone()
            .into_iter()
            .chain([(own, self.percent())]);
        let (master, percent) = all
            .max_by_key(|(_, percent)| *percent)
            .filter(|(_, percent)| *percent >= WARNING_PERCENT)?;
        let mut mounts: Vec<_> = meta
            .mounts()
            .into_iter()
            .filter_map(|(id, mount)| {
                meta.usage(id)
                    .map(|it| (it.files + it.directories, mount.spec))
            })
            .collect();
        mounts.sort_by_key(|(names, _)| std::cmp::Reverse(*names));
        let total = mounts.iter().map(|(names, _)| names).sum::<u64>().max(1);
        let largest: Vec<_> = mounts
            .iter()
            .take(NAMED)
            .map(|(names, spec)| {
                format!("; {} has {} % of the names", spec.path, names * 100 / total)
            })
            .collect();
        Some(format!(
            "master {master} takes {percent} % of its disk, and refuses new names from {FULL_PERCENT} % on{}",
            largest.concat()
        ))
    }
}

/// Whether a call begins a new name. One that the store has already is never refused.
pub(crate) fn adds_name(call: &What) -> bool {
    match call {
        What::OpenFile(asked) => !asked.new_name.is_empty() && asked.new_name != Name::PROBE,
        What::Operation(operation) => {
            !operation.repeated
                && matches!(
                    operation.op,
                    Some(Op::Create(_) | Op::Link(_) | Op::Mkdir(_))
                )
        }
        _ => false,
    }
}

/// Snapshots share files with the tables, which count once.
fn size_of_tree(dir: &Path, seen: &mut HashSet<u64>) -> u64 {
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(found) if found.is_dir() => size_of_tree(&entry.path(), seen),
            Ok(found) if seen.insert(found.ino()) => found.len(),
            _ => 0,
        })
        .sum()
}
