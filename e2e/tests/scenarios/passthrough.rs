//! Files that the kernel reads by itself, when the processes that arranged it are replaced and the disk below fails.

use crate::{
    node::Node,
    world::{assert_same, eventually},
};
use forebay_testkit::{
    http::{get, metric},
    playground::Playground,
    process::Forebay,
};
use rustix::{
    fs::{Advice, fadvise},
    io::Errno,
    mount::{UnmountFlags, unmount},
};
use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(1);
const MIB: usize = 1 << 20;

/// A directory as the under store, with one worker and one mount over it.
struct One {
    playground: Playground,
    /// Of the cache, if it is not that of everything.
    disk: Option<BadDisk>,
    _dir: TempDir,
}

/// Noise that differs from file to file.
fn noise(seed: u64, len: usize) -> Vec<u8> {
    let content = forebay_testkit::s3::synthetic(seed, len as u64);
    content.bytes(0..len as u64).unwrap()
}

impl One {
    /// Over files of these sizes, named by their place.
    fn start(dir: TempDir, disk: Option<BadDisk>, sizes: &[usize]) -> One {
        let data = dir.path().join("data");
        fs::create_dir(&data).unwrap();
        for (n, size) in sizes.iter().enumerate() {
            fs::write(data.join(n.to_string()), noise(n as u64, *size)).unwrap();
        }
        let command = Forebay::new("playground").unwrap();
        let command = command
            .arg(dir.path().join("pg"))
            .args(["--masters", "1", "--workers", "1", "--mounts", "1"])
            .args(["--tier-size", "64MiB"])
            .arg(format!("file://{}", data.display()));
        let playground = Playground::start(command).unwrap();
        One {
            playground,
            disk,
            _dir: dir,
        }
    }

    fn path(&self, n: usize) -> PathBuf {
        self.playground.mount_points()[0].join(n.to_string())
    }

    /// Reads a file until the kernel reads it by itself; returns it open.
    fn passthrough(&self, n: usize) -> File {
        let opens = "forebay_fuse_opens_total{mode=\"passthrough\"}";
        let count = || self.metric("fuse", opens);
        let mut open = None;
        eventually("it is open in passthrough", PATIENCE, || {
            drop(open.take());
            fs::read(self.path(n)).unwrap();
            let before = count();
            open = Some(File::open(self.path(n)).unwrap());
            count() > before
        });
        open.unwrap()
    }

    fn metric(&self, role: &str, name: &str) -> f64 {
        let member = self.playground.role(role).next().unwrap();
        let (_, metrics) = get(&member.http, "/metrics").unwrap();
        metric(&metrics, name)
    }

    /// SIGKILL for the worker, and a successor.
    fn replace_worker(&self) {
        let worker = self.playground.first("worker");
        self.playground.kill(worker).unwrap();
        self.playground.restart(worker).unwrap();
    }
}

#[track_caller]
fn assert_reads(open: &File, want: &[u8]) {
    let mut got = vec![0; want.len()];
    open.read_exact_at(&mut got, 0).unwrap();
    let pages = got.chunks(MIB).zip(want.chunks(MIB));
    let wrong = pages.filter(|(got, want)| got != want).count();
    assert_eq!(wrong, 0, "wrong pages of {}", want.len() / MIB);
}

#[test]
fn an_open_file_keeps_its_bytes_when_a_new_worker_evicts() {
    let mut sizes = vec![40 * MIB];
    sizes.extend([8 * MIB; 8]);
    let one = One::start(tempfile::tempdir().unwrap(), None, &sizes);
    let big = noise(0, 40 * MIB);
    let open = one.passthrough(0);
    assert_reads(&open, &big);
    one.replace_worker();
    let evicted = || one.metric("worker", "forebay_worker_evicted_pages_total");
    for (n, size) in sizes.iter().enumerate().skip(1) {
        assert!(fs::read(one.path(n)).unwrap() == noise(n as u64, *size));
        assert_reads(&open, &big);
    }
    eventually("something is evicted", PATIENCE, || {
        fs::read(one.path(1)).unwrap();
        fs::read(one.path(2)).unwrap();
        evicted() > 0.0
    });
    assert_reads(&open, &big);
    drop(open);
    assert!(fs::read(one.path(0)).unwrap() == big);
}

/// A file system on a file. What lies behind the end of that file cannot be read.
struct BadDisk {
    image: PathBuf,
    device: String,
    at: PathBuf,
}

fn run(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

impl BadDisk {
    fn mount(image: PathBuf, at: PathBuf) -> BadDisk {
        const NEEDS: &str = "this test needs root, e2fsprogs and loop devices";
        // Small enough for one group of blocks: what the file system itself needs lies at its start.
        File::create(&image).unwrap().set_len(120 << 20).unwrap();
        let name = image.to_str().unwrap();
        let format = ["-q", "-F", "-b", "4096", "-O", "^has_journal", name];
        run("mkfs.ext4", &format).expect(NEEDS);
        let device = run("losetup", &["--direct-io=on", "-f", "--show", name]).expect(NEEDS);
        fs::create_dir_all(&at).unwrap();
        let disk = BadDisk { image, device, at };
        run("mount", &[&disk.device, disk.at.to_str().unwrap()]).expect(NEEDS);
        disk
    }

    /// Nothing can be read from the middle of a file on.
    fn damage(&self, file: &Path) {
        let open = File::open(file).unwrap();
        open.sync_all().unwrap();
        let extents = run("filefrag", &["-v", "-b4096", file.to_str().unwrap()]).unwrap();
        // "0: 0.. 2047: 10240.. 12287: 2048: last,eof"
        let rows = extents.lines().filter(|row| row.contains(".."));
        let starts = rows.map(|row| row.split(':').nth(2).unwrap().trim());
        let first = starts.map(|run| run.split("..").next().unwrap().parse::<u64>().unwrap());
        let middle = first.min().unwrap() * 4096 + open.metadata().unwrap().len() / 2;
        let image = File::options().write(true).open(&self.image).unwrap();
        image.set_len(middle).unwrap();
        fadvise(&open, 0, None, Advice::DontNeed).unwrap();
    }
}

impl Drop for BadDisk {
    fn drop(&mut self) {
        let _ = unmount(&self.at, UnmountFlags::DETACH);
        run("losetup", &["-d", &self.device]);
    }
}

#[test]
fn a_file_on_a_bad_sector_can_be_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let tier = dir.path().join("pg/worker-0/cache");
    let disk = BadDisk::mount(dir.path().join("image"), tier.clone());
    let one = One::start(dir, Some(disk), &[8 * MIB]);
    let open = one.passthrough(0);
    let ino = open.metadata().unwrap().ino();
    let shard = fs::read_dir(tier.join(format!("files/{:02x}", ino & 0xff))).unwrap();
    let cached: Vec<_> = shard.map(|entry| entry.unwrap().path()).collect();
    one.disk.as_ref().unwrap().damage(&cached[0]);
    let mut bytes = vec![0; 8 * MIB];
    let error = open.read_exact_at(&mut bytes, 0).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(Errno::IO.raw_os_error()));
    // The reader that got the error still has it open.
    eventually("it can be read again", PATIENCE, || {
        fs::read(one.path(0)).is_ok_and(|bytes| bytes == noise(0, 8 * MIB))
    });
}

/// Files that are open on this machine, in processes and in the kernel.
fn open_files() -> i64 {
    let text = fs::read_to_string("/proc/sys/fs/file-nr").unwrap();
    text.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn replaced_fuse_hosts_leave_no_files_open() {
    const FILES: i64 = 3_000;
    let mut node = Node::start();
    let files: Vec<_> = (0..FILES as u64)
        .map(|n| node.world.put(&format!("set/{n}"), n, 1_000))
        .collect();
    node.mount_well("/ns/set", "set");
    let at = node.attach(&node.volume("1", "/ns/set")).unwrap();
    let read_all = || {
        for (n, content) in files.iter().enumerate() {
            assert_same(&at.join(n.to_string()), content);
        }
    };
    // The second time the kernel reads them by itself, and keeps them open for the next.
    read_all();
    read_all();
    let before = open_files();
    for kill in [true, false, true] {
        node.replace_host(kill);
        read_all();
    }
    // Other tests open files, too, but not thousands.
    eventually("the files of dead hosts are closed", PATIENCE, || {
        open_files() < before + FILES / 2
    });
    node.detach("1");
}
