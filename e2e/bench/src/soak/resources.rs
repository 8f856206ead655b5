//! What the processes hold: descriptors, memory, and files on their disks.

use super::stage::Stage;
use forebay_testkit::proc;
use rustix::fs::statvfs;
use std::{collections::BTreeMap, fs, path::Path};
use walkdir::{DirEntry, WalkDir, os::unix::MetadataExt as _};

/// How many more descriptors the processes of one kind may have at the end, each: connections come and go.
const DESCRIPTORS: u64 = 64;
/// How much more memory, each: allocators keep some, and the caches of metadata fill.
const MEMORY: u64 = 96 << 20;
/// How much more the disks of all workers may hold, and those of all masters: journals grow until they are cut.
const DISK: u64 = 64 << 20;

/// What the processes of one kind hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) processes: u64,
    pub(super) descriptors: u64,
    pub(super) memory: u64,
}

/// Everything that is held.
#[derive(Clone, Debug, Default)]
pub(super) struct Resources {
    pub(super) processes: BTreeMap<&'static str, Held>,
    /// Bytes on the disks of the workers.
    pub(super) workers_disk: u64,
    /// Bytes in the directories of the masters.
    pub(super) masters_disk: u64,
    /// Files of the workers that have no name any more, but are open: only the kernel sees what the FUSE hosts
    /// hold through `/dev/fuse`.
    pub(super) unnamed: u64,
}

impl Resources {
    pub(super) fn of(stage: &Stage) -> Resources {
        let mut all = Resources::default();
        for (name, pid) in stage.processes() {
            let held = all.processes.entry(name).or_default();
            let open = fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            held.processes += 1;
            held.descriptors += open as u64;
            held.memory += proc::bytes(&status, "VmRSS");
        }
        for disk in stage.disks() {
            if let Ok(usage) = statvfs(disk) {
                all.workers_disk += (usage.f_blocks - usage.f_bfree) * usage.f_frsize;
                let used = usage.f_files - usage.f_ffree;
                all.unnamed += used.saturating_sub(files(disk).count() as u64);
            }
        }
        all.unnamed = all.unnamed.saturating_sub(stage.bases());
        for directory in stage.master_directories() {
            let sizes = files(&directory).filter_map(|file| Some(file.metadata().ok()?.blocks()));
            all.masters_disk += sizes.sum::<u64>() * 512;
        }
        all
    }

    /// What has grown beyond what comes and goes.
    pub(super) fn growth(&self, start: &Resources) -> Vec<String> {
        let mut wrong = Vec::new();
        for (name, end) in &self.processes {
            let start = start.processes.get(name).copied().unwrap_or_default();
            let before = start.descriptors;
            let now = end.descriptors;
            if now > before + DESCRIPTORS * end.processes {
                wrong.push(format!(
                    "{name} have {now} descriptors, {before} at the start"
                ));
            }
            let before = start.memory >> 20;
            let now = end.memory >> 20;
            if end.memory > start.memory + MEMORY * end.processes {
                wrong.push(format!("{name} use {now} MiB, {before} MiB at the start"));
            }
        }
        let disks = [
            ("workers", start.workers_disk, self.workers_disk),
            ("masters", start.masters_disk, self.masters_disk),
        ];
        for (name, before, now) in disks {
            if now > before + DISK {
                let before = before >> 20;
                let now = now >> 20;
                wrong.push(format!(
                    "disks of {name} hold {now} MiB, {before} MiB at the start"
                ));
            }
        }
        wrong
    }

    /// Removed files that are open although no volume is mounted.
    pub(super) fn left_open(&self) -> Vec<String> {
        let unnamed = self.unnamed;
        let text = format!("{unnamed} removed files of the workers are still open");
        if unnamed > 0 { vec![text] } else { Vec::new() }
    }
}

/// Files and directories that have a name.
fn files(directory: &Path) -> impl Iterator<Item = DirEntry> {
    WalkDir::new(directory).into_iter().filter_map(Result::ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_more_is_no_leak() {
        let with = |descriptors, memory, disk| {
            let held = Held {
                processes: 2,
                descriptors,
                memory,
            };
            Resources {
                processes: [("workers", held)].into(),
                workers_disk: disk,
                ..Resources::default()
            }
        };
        let start = with(100, 100 << 20, 0);
        assert!(with(200, 200 << 20, 1 << 20).growth(&start).is_empty());
        assert_eq!(with(300, 500 << 20, 1 << 30).growth(&start).len(), 3);
    }
}
