//! Disks of a master that are really full: small ones in memory, filled up.

use crate::world::eventually;
use forebay_testkit::{
    http::get,
    playground::{Member, Playground},
    process::Forebay,
};
use rustix::io::Errno;
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};
use tempfile::TempDir;

/// RocksDB looks for space every five seconds. Using up what it has reserved takes much longer on a busy machine.
const PATIENCE: Duration = Duration::from_mins(2);

/// A master alone, of whose directory one part is a disk of 64 MiB.
struct Small {
    dir: TempDir,
    playground: Playground,
    member: Member,
    /// The part, as this process sees it.
    disk: PathBuf,
}

impl Small {
    fn start(part: &str) -> Small {
        let dir = tempfile::tempdir().unwrap();
        let home = dir.path().join("pg");
        let command = || {
            let command = Forebay::new("playground").unwrap().arg(&home);
            command.args(["--masters", "1", "--workers", "0", "--mounts", "0"])
        };
        Playground::start(command()).unwrap().stop().unwrap();
        let mount_point = home
            .join("master-0")
            .join(part)
            .components()
            .collect::<PathBuf>();
        let playground = Playground::start(command().with_disk(&mount_point, 64)).unwrap();
        let member = playground.role("master").next().unwrap().clone();
        let root = format!("/proc/{}/root", member.pid);
        let disk = Path::new(&root).join(mount_point.strip_prefix("/").unwrap());
        Small {
            dir,
            playground,
            member,
            disk,
        }
    }

    fn run(&self, args: &[&str]) -> Result<String, String> {
        let master = self.member.address.as_ref().unwrap();
        let (command, rest) = args.split_first().unwrap();
        let command = Forebay::new(command).unwrap().args(rest);
        let output = command.args(["--master", master]).run().unwrap();
        if output.status.success() {
            return Ok(String::from_utf8(output.stdout).unwrap());
        }
        Err(String::from_utf8(output.stderr).unwrap())
    }

    /// Makes files; those that were refused are only counted.
    fn create(&self, count: u32) -> Result<String, String> {
        let operations = format!("create:{count}");
        self.run(&["bench", "meta", "--operations", &operations, "--path", "/s"])
    }

    /// A change, the n-th of its kind.
    fn change(&self, n: u32) -> Result<String, String> {
        self.run(&["fs", "mount", &format!("/m{n}"), "scratch:"])
    }

    fn names(&self) -> usize {
        self.run(&["fs", "find", "/s"]).unwrap().lines().count()
    }

    fn ballast(&self) -> PathBuf {
        self.disk.join("ballast")
    }

    fn fill(&self) {
        let mut ballast = File::create(self.ballast()).unwrap();
        let mut size = 1 << 20;
        while size > 0 {
            match ballast.write_all(&vec![0; size]) {
                Ok(()) => {}
                Err(error) if is_full(&error) => size /= 2,
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Refuses changes, says why, goes on to read; and all is well again when there is space.
    fn refuses_changes_until_there_is_space(self) {
        let before = self.names();
        let mut tried = 0;
        let mut refused = String::new();
        eventually("changes are refused", PATIENCE, || {
            // RocksDB has taken some of the disk in advance.
            let _ = self.create(5_000);
            tried += 1;
            refused = self.change(tried).err().unwrap_or_default();
            !refused.is_empty()
        });
        assert!(refused.contains("no space left"), "{refused}");
        let (status, why) = get(&self.member.http, "/readyz").unwrap();
        assert!(status.contains("503"), "{status}");
        assert!(why.contains("the disk is full"), "{why}");
        eventually("the metrics tell", PATIENCE, || {
            let (_, metrics) = get(&self.member.http, "/metrics").unwrap();
            metrics.contains("forebay_master_raft_disk_full 1")
        });
        // What was refused may be there or not, and what was there is.
        assert!(self.names() >= before);
        fs::remove_file(self.ballast()).unwrap();
        eventually("changes are made again", PATIENCE, || {
            tried += 1;
            self.change(tried).is_ok()
        });
        self.create(20).unwrap();
        assert!(self.names() >= before + 21);
        let (status, why) = get(&self.member.http, "/readyz").unwrap();
        assert!(status.contains("200"), "{status} {why}");
        self.playground.stop().unwrap();
    }
}

fn is_full(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::NOSPC)
}

#[test]
fn a_master_whose_journal_has_no_space_is_read_only_until_there_is() {
    let small = Small::start("journal");
    small.run(&["fs", "mount", "/s", "scratch:"]).unwrap();
    small.create(20).unwrap();
    small.fill();
    small.refuses_changes_until_there_is_space();
}

#[test]
fn a_master_whose_metadata_has_no_space_is_read_only_until_there_is() {
    let small = Small::start("meta");
    small.run(&["fs", "mount", "/s", "scratch:"]).unwrap();
    small.create(20).unwrap();
    small.fill();
    // Wants all of it on disk.
    let copy = small.dir.path().join("copy");
    small.run(&["backup", copy.to_str().unwrap()]).unwrap_err();
    small.refuses_changes_until_there_is_space();
}

#[test]
fn a_master_warns_and_then_refuses_names_while_it_can_still_remove_them() {
    let small = Small::start("");
    small.run(&["fs", "mount", "/s", "scratch:"]).unwrap();
    small.run(&["fs", "mkdir", "/s/old"]).unwrap();
    // In place of millions of names. It has no blocks, so RocksDB keeps its room.
    let grow_to = |percent: u64| {
        let disk = rustix::fs::statvfs(&small.disk).unwrap();
        File::create(small.ballast())
            .unwrap()
            .set_len(disk.f_bavail * disk.f_frsize * percent / (100 - percent))
            .unwrap();
    };
    let warns = |text| small.run(&["report"]).unwrap().contains(text);
    assert!(!warns("of its disk"));
    grow_to(75);
    eventually("the warning", PATIENCE, || {
        warns("/s has 100 % of the names")
    });
    small.run(&["fs", "mkdir", "/s/new"]).unwrap();
    grow_to(95);
    eventually("it is nearly full", PATIENCE, || warns("takes 9"));
    let store = small.dir.path().join("store");
    fs::create_dir_all(store.join("a")).unwrap();
    small
        .run(&["fs", "mount", "/f", store.to_str().unwrap()])
        .unwrap();
    for refused in [["fs", "mkdir", "/s/more"], ["fs", "ls", "/f"]] {
        let why = small.run(&refused).unwrap_err();
        assert!(why.contains("no space for further names"), "{why}");
    }
    small.run(&["fs", "rm", "-r", "/s/old"]).unwrap();
    assert_eq!(small.run(&["fs", "ls", "/s"]).unwrap().lines().count(), 1);
    small.run(&["fs", "unmount", "/f"]).unwrap();
}
