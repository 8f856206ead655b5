//! The promises of SEMANTICS.md on a real mount. Needs root and `/dev/fuse`.

use crate::fixture::{Fixture, fixture, until};
use crate::local::{Conduct, bytes};
use crate::master::ROOT;
use forebay_client::LeaseEvent;
use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

const MIB: u64 = 1 << 20;
const EROFS: i32 = 30;
const ESTALE: i32 = 116;

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir)
        .unwrap()
        .map(|e| e.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn errno<T>(result: io::Result<T>) -> Option<i32> {
    result.err().and_then(|error| error.raw_os_error())
}

const PASSTHROUGH: &str = "forebay_fuse_opens_total{mode=\"passthrough\"}";
const CACHED: &str = "forebay_fuse_opens_total{mode=\"cached\"}";

fn is_passthrough(f: &Fixture, opens: u64) -> bool {
    f.metric(PASSTHROUGH) == opens
}

#[test]
fn names_and_attributes_are_those_of_the_master() {
    let f = fixture(true);
    let dir = f.master.add_dir(ROOT, "dir");
    for i in 0..2500 {
        f.master.add_file(dir, &format!("f{i:04}"), i);
    }
    assert_eq!(names(&f.mount), ["dir"]);
    let listed = names(&f.mount.join("dir"));
    assert_eq!(listed.len(), 2500);
    assert_eq!(listed[17], "f0017");
    let stat = fs::metadata(f.mount.join("dir/f0017")).unwrap();
    assert_eq!((stat.len(), stat.mode(), stat.nlink()), (17, 0o100_444, 1));
    assert_eq!((stat.mtime(), stat.blksize()), (1_700_000_000, 4096));
    assert_eq!(stat.uid(), 7, "the master names an owner");
    assert!(fs::metadata(f.mount.join("dir")).unwrap().is_dir());
    assert_eq!(errno(fs::metadata(f.mount.join("no"))), Some(2));
    // All from the listing: no lookups of single names but those before it.
    assert!(f.master.calls("lookup") < 5, "{}", f.master.calls("lookup"));
}

#[test]
fn a_listing_again_comes_from_the_kernel_and_a_changed_one_does_not() {
    let f = fixture(true);
    for i in 0..500 {
        f.master.add_file(ROOT, &format!("f{i:04}"), i);
    }
    assert_eq!(names(&f.mount).len(), 500);
    assert_eq!(names(&f.mount).len(), 500);
    let requests = || f.metric("forebay_fuse_request_seconds_count{op=\"readdir\"}");
    let before = requests();
    for _ in 0..10 {
        assert_eq!(names(&f.mount).len(), 500);
    }
    // The last request before may have been counted after its answer.
    assert!(requests() - before <= 1);
    f.master.put(ROOT, "new", 1);
    until("the new name is listed", || names(&f.mount).len() == 501);
    f.master.remove(ROOT, "f0000");
    until("the removed name is not listed", || {
        names(&f.mount).len() == 500
    });
}

#[test]
fn a_whole_file_is_read_in_passthrough_byte_for_byte() {
    let f = fixture(true);
    let size = 3 * MIB + 77;
    let ino = f.master.add_file(ROOT, "a", size);
    let path = f.mount.join("a");
    assert!(fs::read(&path).unwrap() == bytes(ino, 0..size));
    let file = File::open(&path).unwrap();
    let mut at = [0; 1000];
    file.read_exact_at(&mut at, MIB - 500).unwrap();
    assert_eq!(at[..], bytes(ino, MIB - 500..MIB + 500));
    assert!(is_passthrough(&f, 2), "{}", f.metrics());
    assert_eq!(f.metric("forebay_fuse_read_bytes_total"), 0);
}

#[test]
fn opening_a_whole_file_again_asks_neither_worker_nor_master() {
    let f = fixture(true);
    let ino = f.master.add_file(ROOT, "a", 1000);
    for round in 1..=5 {
        assert_eq!(fs::read(f.mount.join("a")).unwrap(), bytes(ino, 0..1000));
        assert!(is_passthrough(&f, round));
    }
    assert_eq!((f.local.calls().open, f.master.calls("open")), (1, 1));
    let lease = f.local.leases()[0];
    let recalled = LeaseEvent::Recalled(lease);
    f.runtime.block_on(f.local.report(recalled));
    until("the lease is given back", || f.local.leases().is_empty());
    assert_eq!(fs::read(f.mount.join("a")).unwrap(), bytes(ino, 0..1000));
    assert_eq!(f.local.calls().open, 2);
}

#[test]
fn a_lease_that_is_lost_with_the_worker_is_replaced_while_the_file_is_open() {
    let f = fixture(true);
    let ino = f.master.add_file(ROOT, "a", 1000);
    let open = File::open(f.mount.join("a")).unwrap();
    let lost = f.local.leases()[0];
    f.runtime.block_on(async {
        f.local.report(LeaseEvent::Lost(lost)).await;
        f.local.report(LeaseEvent::Connected).await;
    });
    let leases = || f.local.leases().into_iter().filter(|lease| *lease != lost);
    until("there is a new lease", || leases().count() == 1);
    // It does what the first one did.
    drop(open);
    assert_eq!(fs::read(f.mount.join("a")).unwrap(), bytes(ino, 0..1000));
    assert_eq!(f.local.calls().open, 2);
    let recalled = LeaseEvent::Recalled(leases().next().unwrap());
    f.runtime.block_on(f.local.report(recalled));
    until("the lease is given back", || leases().count() == 0);
}

#[test]
fn a_file_that_the_worker_cannot_serve_any_more_is_opened_anew_beside_its_readers() {
    let f = fixture(true);
    let ino = f.master.add_file(ROOT, "a", 1000);
    let path = f.mount.join("a");
    let number = || fs::metadata(&path).unwrap().ino();
    let mut open = vec![File::open(&path).unwrap()];
    assert_eq!(number(), ino);
    for round in 2..=3 {
        let newest = f.local.leases().into_iter().max_by_key(|lease| lease.0);
        let revoked = LeaseEvent::Revoked(newest.unwrap());
        f.runtime.block_on(f.local.report(revoked));
        until("the next reader gets another file", || {
            open.push(File::open(&path).unwrap());
            f.local.calls().open == round
        });
        assert_eq!(fs::read(&path).unwrap(), bytes(ino, 0..1000));
        assert_eq!(number(), open.last().unwrap().metadata().unwrap().ino());
        assert_ne!(number(), ino);
    }
    for file in &open {
        let mut all = vec![0; 1000];
        file.read_exact_at(&mut all, 0).unwrap();
        assert_eq!(all, bytes(ino, 0..1000));
    }
    drop(open);
    // What the worker cannot serve is not kept, and the inode has its own number again.
    until("one lease is left", || f.local.leases().len() == 1);
    assert_eq!(fs::read(&path).unwrap(), bytes(ino, 0..1000));
}

#[test]
fn a_partial_file_is_read_byte_for_byte_and_keeps_its_mode_while_it_is_open() {
    let f = fixture(true);
    let size = 5 * MIB + 3;
    let ino = f.master.add_file(ROOT, "a", size);
    f.local.set(ino, Conduct::Partial);
    let path = f.mount.join("a");
    let open = File::open(&path).unwrap();
    let mut at = vec![0; 5000];
    open.read_exact_at(&mut at, 2 * MIB - 2500).unwrap();
    assert_eq!(at, bytes(ino, 2 * MIB - 2500..2 * MIB + 2500));
    // Whole by now, but open in cached mode: passthrough would be refused by the kernel.
    f.local.set(ino, Conduct::Whole);
    assert!(fs::read(&path).unwrap() == bytes(ino, 0..size));
    assert_eq!((f.metric(CACHED), f.metric(PASSTHROUGH)), (2, 0));
    drop(open);
    until("the last release arrives", || f.local.leases().is_empty());
    assert!(fs::read(&path).unwrap() == bytes(ino, 0..size));
    assert_eq!(f.metric(PASSTHROUGH), 1);
}

#[test]
fn a_read_without_bytes_does_not_look_like_one_that_would_block() {
    let f = fixture(false);
    f.local
        .set(f.master.add_file(ROOT, "a", 1000), Conduct::Unreachable);
    let error = fs::read(f.mount.join("a")).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
}

#[test]
fn without_passthrough_and_past_the_cache_the_bytes_are_the_same() {
    let f = fixture(false);
    let size = 2 * MIB + 9;
    let empty = f.master.add_file(ROOT, "empty", 0);
    for conduct in [
        Conduct::Whole,
        Conduct::Partial,
        Conduct::NotCached,
        Conduct::NoSpace,
    ] {
        let name = format!("{conduct:?}");
        let ino = f.master.put(ROOT, &name, size);
        f.local.set(ino, conduct);
        assert!(
            fs::read(f.mount.join(name)).unwrap() == bytes(ino, 0..size),
            "{conduct:?}"
        );
    }
    assert_eq!(fs::read(f.mount.join("empty")).unwrap(), b"", "{empty}");
}

#[test]
fn whatever_writes_gets_erofs() {
    let f = fixture(true);
    f.master.add_file(ROOT, "a", 10);
    let at = |name: &str| f.mount.join(name);
    assert_eq!(errno(fs::write(at("a"), "x")), Some(EROFS));
    assert_eq!(errno(fs::write(at("b"), "x")), Some(EROFS));
    assert_eq!(
        errno(fs::OpenOptions::new().append(true).open(at("a"))),
        Some(EROFS)
    );
    assert_eq!(errno(fs::create_dir(at("d"))), Some(EROFS));
    assert_eq!(errno(fs::remove_file(at("a"))), Some(EROFS));
    assert_eq!(errno(fs::rename(at("a"), at("c"))), Some(EROFS));
    assert_eq!(errno(fs::hard_link(at("a"), at("c"))), Some(EROFS));
    assert_eq!(errno(std::os::unix::fs::symlink("a", at("c"))), Some(EROFS));
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o777);
    assert_eq!(errno(fs::set_permissions(at("a"), mode)), Some(EROFS));
}

#[test]
fn replaced_content_is_estale_for_the_reader_and_new_for_who_opens_again() {
    let f = fixture(true);
    let ino = f.master.add_file(ROOT, "a", 2 * MIB);
    f.local.set(ino, Conduct::Partial);
    let path = f.mount.join("a");
    let mut open = File::open(&path).unwrap();
    let mut start = [0; 100];
    open.read_exact(&mut start).unwrap();
    // Replaced in the under store; the master knows, its invalidation has not arrived.
    f.local.set(ino, Conduct::StaleAtRead);
    let new = f.master.add_file(ROOT, "a", 3 * MIB);
    assert_eq!(
        errno(open.read_exact_at(&mut start, 2 * MIB - 100)),
        Some(ESTALE)
    );
    assert!(fs::read(&path).unwrap() == bytes(new, 0..3 * MIB));
    assert_eq!(fs::metadata(&path).unwrap().ino(), new);
}

#[test]
fn an_open_whole_file_keeps_its_old_content_when_it_is_replaced() {
    let f = fixture(true);
    let old = f.master.add_file(ROOT, "a", 1000);
    let path = f.mount.join("a");
    let open = File::open(&path).unwrap();
    let new = f.master.put(ROOT, "a", 2000);
    until("the name leads to the new inode", || {
        fs::metadata(&path).unwrap().ino() == new
    });
    assert_eq!(fs::read(&path).unwrap(), bytes(new, 0..2000));
    let mut all = vec![0; 1000];
    open.read_exact_at(&mut all, 0).unwrap();
    assert_eq!(all, bytes(old, 0..1000));
}

#[test]
fn a_change_reaches_a_path_that_the_kernel_has_cached() {
    let f = fixture(true);
    let dir = f.master.add_dir(ROOT, "d");
    f.master.add_file(dir, "a", 1);
    assert_eq!(fs::metadata(f.mount.join("d/a")).unwrap().len(), 1);
    assert_eq!(errno(fs::metadata(f.mount.join("d/b"))), Some(2));
    f.master.put(dir, "a", 2);
    f.master.put(dir, "b", 3);
    until("the new size shows", || {
        fs::metadata(f.mount.join("d/a")).unwrap().len() == 2
    });
    until("the new name shows", || {
        fs::metadata(f.mount.join("d/b")).is_ok()
    });
    f.master.remove(dir, "b");
    until("the removed name is gone", || {
        fs::metadata(f.mount.join("d/b")).is_err()
    });
}

#[test]
fn after_the_master_was_lost_nothing_old_is_shown() {
    let f = fixture(true);
    f.master.add_file(ROOT, "a", 1);
    assert_eq!(fs::metadata(f.mount.join("a")).unwrap().len(), 1);
    assert_eq!(names(&f.mount).len(), 1);
    // The change is never told: the stream is broken when it happens.
    f.master.cut_watches();
    f.master.add_file(ROOT, "a", 2);
    f.master.add_file(ROOT, "b", 2);
    until("the new size shows", || {
        fs::metadata(f.mount.join("a")).unwrap().len() == 2
    });
    until("the new name is listed", || names(&f.mount).len() == 2);
}

#[test]
fn a_lost_master_leaves_inner_mounts_alone() {
    let f = fixture(true);
    let home = f.master.add_dir(ROOT, "home");
    f.master.add_dir(home, "inner");
    f.master.add_file(home, "listed", 1);
    let inner = f.mount.join("home/inner");
    assert_eq!(names(&f.mount.join("home")), ["inner", "listed"]);
    assert!(!f.mount.join("home/new").exists());
    fs::write(f.native.join("mine"), "").unwrap();
    rustix::mount::mount_bind(&f.native, &inner).unwrap();

    f.master.cut_watches();
    f.master.add_file(home, "listed", 2);
    f.master.add_file(home, "new", 2);
    for name in ["home/listed", "home/new"] {
        until("the change shows", || {
            fs::metadata(f.mount.join(name)).is_ok_and(|file| file.len() == 2)
        });
    }
    let is_there = inner.join("mine").exists();
    let unmounted = rustix::mount::unmount(&inner, rustix::mount::UnmountFlags::DETACH);
    assert!(is_there && unmounted.is_ok());
}

#[test]
fn while_no_master_answers_known_names_and_whole_files_are_read() {
    const STALE: &str = "forebay_fuse_stale_mounts";
    let f = fixture(true);
    let dir = f.master.add_dir(ROOT, "dir");
    let size = MIB + 5;
    let files: Vec<u64> = (0..3)
        .map(|i| f.master.add_file(dir, &format!("f{i}"), size))
        .collect();
    let at = f.mount.join("dir");
    assert_eq!(names(&at), ["f0", "f1", "f2"]);
    assert!(fs::read(at.join("f0")).unwrap() == bytes(files[0], 0..size));
    f.local.set(files[2], Conduct::Partial);
    f.master.set_away(true);
    // f1 was never opened: the worker has it whole, and the listing says which content it is.
    for (name, ino) in ["f0", "f1"].into_iter().zip(&files) {
        assert!(fs::read(at.join(name)).unwrap() == bytes(*ino, 0..size));
    }
    assert_eq!(names(&at), ["f0", "f1", "f2"]);
    assert_eq!(fs::metadata(at.join("f2")).unwrap().len(), size);
    assert_eq!(f.metric(STALE), 1);
    f.master.add_file(dir, "f1", 7);
    f.master.set_away(false);
    until("the change shows", || {
        fs::metadata(at.join("f1")).unwrap().len() == 7
    });
    until("the mount is up to date", || f.metric(STALE) == 0);
}

#[test]
fn a_program_that_waits_for_a_master_can_be_killed() {
    let f = fixture(true);
    f.master.set_away(true);
    let mut waits = Command::new("cat")
        .arg(f.mount.join("unknown"))
        .spawn()
        .unwrap();
    let deferred = "forebay_fuse_deferred_total";
    until("it waits for an answer", || f.metric(deferred) > 0);
    waits.kill().unwrap();
    let killed = Instant::now();
    waits.wait().unwrap();
    // A minute is how long the question is repeated.
    assert!(killed.elapsed() < Duration::from_secs(10));
}

#[test]
fn the_mount_tells_its_master() {
    let f = fixture(true);
    f.master.add_file(ROOT, "a", 1);
    let mut value = [0; 256];
    let len = rustix::fs::getxattr(f.mount.join("a"), "user.forebay.master", &mut value).unwrap();
    assert_eq!(
        String::from_utf8_lossy(&value[..len]),
        f.master.address().to_string()
    );
}

#[test]
fn concurrent_opens_of_one_file_agree_on_its_mode() {
    let f = fixture(true);
    // Small files are whole before their mode is decided.
    let size = |n: usize| {
        if n.is_multiple_of(4) {
            MIB + 1
        } else {
            64 << 10
        }
    };
    let inodes: Vec<u64> = (0..40)
        .map(|n| f.master.add_file(ROOT, &format!("f{n}"), size(n)))
        .collect();
    f.local.set_usual(Conduct::Partial);
    std::thread::scope(|scope| {
        for thread in 0..8usize {
            let f = &f;
            let inodes = &inodes;
            scope.spawn(move || {
                for round in 0..200usize {
                    let n = (round * 7 + thread) % inodes.len();
                    // Files become whole while others have them open.
                    if round == 100 && thread == 0 {
                        f.local.set_usual(Conduct::Whole);
                    }
                    let got = fs::read(f.mount.join(format!("f{n}"))).unwrap();
                    assert!(got == bytes(inodes[n], 0..size(n)), "f{n}");
                }
            });
        }
    });
    assert!(f.metric(PASSTHROUGH) > 0 && f.metric(CACHED) > 0);
}

#[test]
fn direct_reads_work_in_every_mode() {
    let f = fixture(true);
    for conduct in [Conduct::Whole, Conduct::Partial] {
        let name = format!("{conduct:?}");
        let ino = f.master.add_file(ROOT, &name, MIB);
        f.local.set(ino, conduct);
        let direct = File::options()
            .read(true)
            .custom_flags(0o40000)
            .open(f.mount.join(name))
            .unwrap();
        let mut page = Aligned([0; 4096]);
        direct.read_exact_at(&mut page.0, 8192).unwrap();
        assert_eq!(page.0[..], bytes(ino, 8192..8192 + 4096), "{conduct:?}");
    }
}

#[repr(align(4096))]
struct Aligned([u8; 4096]);

#[test]
fn unmounting_with_a_file_open_detaches_at_once() {
    let mut f = fixture(true);
    f.master.add_file(ROOT, "a", 10);
    let open = File::open(f.mount.join("a")).unwrap();
    let host = f.host.take().unwrap();
    let unmounting = f.runtime.spawn(host.unmount());
    until("the mount is gone", || names(&f.mount).is_empty());
    drop(open);
    f.runtime.block_on(unmounting).unwrap().unwrap();
}

#[test]
fn a_file_that_stays_open_leaves_no_thread_that_needs_the_runtime() {
    let is_notifying = || {
        let threads = fs::read_dir("/proc/self/task").unwrap();
        let mut names = threads.flat_map(|thread| fs::read(thread.unwrap().path().join("comm")));
        names.any(|name| name == b"fuse-notify\n")
    };
    let mut f = fixture(true);
    f.master.add_file(ROOT, "a", 10);
    let _open = File::open(f.mount.join("a")).unwrap();
    until("the thread runs", is_notifying);
    let host = f.host.take().unwrap();
    f.runtime.block_on(host.unmount()).unwrap();
    until("the thread has ended", || !is_notifying());
}

#[test]
fn somebody_elses_unmount_ends_the_session() {
    let f = fixture(true);
    let host = f.host.as_ref().unwrap();
    rustix::mount::unmount(&f.mount, rustix::mount::UnmountFlags::empty()).unwrap();
    let ended =
        async { tokio::time::timeout(std::time::Duration::from_secs(20), host.ended()).await };
    f.runtime.block_on(ended).unwrap();
}

#[test]
fn a_second_mount_on_the_same_directory_is_refused() {
    let f = fixture(true);
    let error = forebay_fuse::mount::check(&f.mount).unwrap_err().0;
    assert!(
        error.contains("is busy") && error.contains("umount"),
        "{error}"
    );
}
