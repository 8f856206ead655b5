//! Programs write to mounts with `write=through` and `write=back`, while the under store is compared every 100 ms.

mod kills;

use crate::{store::Store, world::eventually};
use forebay_testkit::s3::{Effect, Fault, Op};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, RenameFlags, StatxFlags, renameat_with, statx};
use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Read, Write},
    os::unix::fs::{FileExt, MetadataExt, PermissionsExt},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, SystemTime},
};

pub(crate) const THROUGH: [&str; 4] = ["--option", "write=through", "--option", "sync=100ms"];
pub(crate) const BACK: [&str; 4] = ["--option", "write=back", "--option", "sync=100ms"];
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
const ESTALE: i32 = 116;

pub(crate) fn noise(seed: u64, size: usize) -> Vec<u8> {
    let mut bytes = vec![0; size];
    StdRng::seed_from_u64(seed).fill(&mut bytes[..]);
    bytes
}

/// Waits until the FUSE host has finished with a file that was written. The kernel reports the last `close` after it has
/// returned.
pub(crate) fn await_closed(path: &Path) {
    eventually("the file is closed", PATIENCE, || {
        // Without a request for the attributes, a draft shows its node id, which has the top bit set.
        let found = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO);
        found.map_or(true, |found| found.stx_ino < 1 << 63)
    });
}

#[test]
fn a_file_that_is_created_for_reading_is_closed_like_any_other() {
    for store in Store::all() {
        let _local = store.mount();
        let path = store.world.at("lock");
        // As flock(1) opens it.
        drop(rustix::fs::open(&path, OFlags::RDONLY | OFlags::CREATE, Mode::RWXU).unwrap());
        store.assert_has("lock", "");
        await_closed(&path);
    }
}

#[test]
fn the_store_has_a_file_when_close_returns() {
    for store in Store::both(THROUGH) {
        let local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::write(at("new"), "first").unwrap();
        store.assert_has("new", "first");
        assert_eq!(fs::read(at("new")).unwrap(), b"first");

        let mut append = OpenOptions::new().append(true).open(at("new")).unwrap();
        append.write_all(b", second").unwrap();
        assert_eq!(
            fs::read(at("new")).unwrap(),
            b"first, second",
            "before close"
        );
        drop(append);
        store.assert_has("new", "first, second");

        let change = OpenOptions::new().write(true).open(at("new")).unwrap();
        let mut text = [0; 5];
        let reader = File::open(at("new")).unwrap();
        reader.read_exact_at(&mut text, 0).unwrap();
        assert_eq!(&text, b"first");
        change.write_all_at(b"FIRST", 0).unwrap();
        // The kernel had cached what was there.
        reader.read_exact_at(&mut text, 0).unwrap();
        assert_eq!(&text, b"FIRST");
        change.sync_all().unwrap();
        store.assert_has("new", "FIRST, second");
        change.set_len(3).unwrap();
        drop(change);
        store.assert_has("new", "FIR");
        fs::write(at("new"), "").unwrap();
        store.assert_has("new", "");

        // In parts, with a hole.
        let large = noise(1, 35 << 20);
        let mut file = File::create(at("large")).unwrap();
        file.write_all(&large).unwrap();
        file.set_len(40 << 20).unwrap();
        drop(file);
        let zeros = vec![0; 5 << 20];
        store.assert_has("large", [&large[..], &zeros].concat());
        assert_eq!(fs::metadata(at("large")).unwrap().len(), 40 << 20);
        // It is in the cache already.
        await_closed(&at("large"));
        let before = store.world.server.stats();
        assert!(fs::read(at("large")).unwrap()[..large.len()] == large);
        assert_eq!((store.world.server.stats() - before).get, 0);
        assert!(local.stop().unwrap().success());
    }
}

#[test]
fn a_rename_sees_targets_that_the_store_does_not_have_yet() {
    for store in Store::all() {
        let local = store.mount();
        let at = |path: &str| store.world.at(path);
        for dir in ["empty", "used"] {
            fs::create_dir(at(dir)).unwrap();
        }
        let mut open = File::create(at("used/file")).unwrap();
        let refused = fs::rename(at("empty"), at("used")).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::DirectoryNotEmpty);

        std::os::unix::fs::symlink("target", at("link")).unwrap();
        fs::rename(at("link"), at("used/file")).unwrap();
        open.write_all(b"replaced").unwrap();
        drop(open);
        assert!(at("used/file").is_symlink());
        assert!(local.stop().unwrap().success());
        assert_eq!(store.get("used/file"), None);
    }
}

#[test]
fn a_file_can_be_changed_right_after_it_was_renamed() {
    for store in Store::all() {
        for n in 0..20 {
            store.put(&format!("old{n}"), b"x");
        }
        let _local = store.mount();
        for n in 0..20 {
            let new = store.world.at(&format!("new{n}"));
            fs::rename(store.world.at(&format!("old{n}")), &new).unwrap();
            if n % 2 == 0 {
                fs::set_permissions(&new, PermissionsExt::from_mode(0o600)).unwrap();
                assert_eq!(fs::metadata(&new).unwrap().mode() & 0o777, 0o600);
            } else {
                let mut file = OpenOptions::new().append(true).open(&new).unwrap();
                file.write_all(b"y").unwrap();
                drop(file);
                assert_eq!(fs::read(&new).unwrap(), b"xy");
            }
        }
    }
}

#[test]
fn a_comparison_during_the_rename_of_a_directory_does_not_reset_modes() {
    let [store, _] = Store::both(THROUGH);
    for key in ["old/private", "old/slow"] {
        store.put(key, b"x");
    }
    let _local = store.mount();
    let world = &store.world;
    fs::set_permissions(world.at("old/private"), PermissionsExt::from_mode(0o600)).unwrap();
    let slow = world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Delete).below("old/slow"));
    thread::scope(|scope| {
        scope.spawn(|| fs::rename(world.at("old"), world.at("new")).unwrap());
        eventually("one file has moved", PATIENCE, || {
            store.get("old/private").is_none()
        });
        world.fs_at_master(&["sync", "/old"]).output().unwrap();
        slow.lift();
    });
    assert_eq!(
        fs::metadata(world.at("new/private")).unwrap().mode() & 0o777,
        0o600
    );
}

#[test]
fn names_and_directories_change_in_the_store_too() {
    for store in Store::all() {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::create_dir_all(at("a/b")).unwrap();
        fs::write(at("a/b/tmp"), "content").unwrap();
        fs::write(at("a/final"), "old").unwrap();
        fs::rename(at("a/b/tmp"), at("a/final")).unwrap();
        store.assert_has("a/final", "content");
        store.flush();
        assert_eq!(store.get("a/b/tmp"), None);
        assert_eq!(fs::read(at("a/final")).unwrap(), b"content");
        fs::write(at("a/other"), "other").unwrap();
        let dir = File::open(at("a")).unwrap();
        let name = "final";
        let taken = renameat_with(&dir, "other", &dir, name, RenameFlags::NOREPLACE);
        assert_eq!(taken, Err(rustix::io::Errno::EXIST));
        // The directory stays without its last file, also after it was compared.
        thread::sleep(Duration::from_millis(250));
        assert!(at("a/b").is_dir());
        let not_empty = fs::remove_dir(at("a")).unwrap_err();
        assert_eq!(not_empty.kind(), ErrorKind::DirectoryNotEmpty);
        fs::remove_dir(at("a/b")).unwrap();
        assert!(!at("a/b").exists());

        let mut open = OpenOptions::new();
        let mut open = open.read(true).append(true).open(at("a/other")).unwrap();
        fs::remove_file(at("a/other")).unwrap();
        store.flush();
        assert!(!at("a/other").exists() && store.get("a/other").is_none());
        open.write_all(b" bytes").unwrap();
        let mut text = [0; 11];
        open.read_exact_at(&mut text, 0).unwrap();
        assert_eq!(&text, b"other bytes");
        drop(open);
        fs::remove_dir_all(at("a")).unwrap();
        assert_eq!(fs::read_dir(at("")).unwrap().count(), 0);
        store.flush();
        assert_eq!(store.keys(), [""; 0]);
    }
}

#[test]
fn directories_are_renamed_with_everything_below() {
    for store in Store::all() {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::create_dir_all(at("tmp/in/empty")).unwrap();
        fs::write(at("tmp/model"), noise(1, 20 << 20)).unwrap();
        let mut log = File::create(at("tmp/in/log")).unwrap();
        log.write_all(b"before").unwrap();
        fs::create_dir(at("final")).unwrap();
        fs::write(at("other"), "").unwrap();
        let attributes = |dir| {
            ["model", "in/empty"].map(|path| {
                let file = fs::metadata(at(dir).join(path)).unwrap();
                (
                    file.mode(),
                    file.is_file().then(|| file.modified().unwrap()),
                )
            })
        };
        for path in ["tmp/model", "tmp/in/empty"] {
            fs::set_permissions(at(path), fs::Permissions::from_mode(0o700)).unwrap();
        }
        let before = attributes("tmp");
        fs::rename(at("tmp"), at("final")).unwrap();
        assert_eq!(attributes("final"), before);
        assert!(!at("tmp").exists() && at("final/in/empty").is_dir());
        store.assert_has("final/model", noise(1, 20 << 20));
        assert!(fs::read(at("final/model")).unwrap() == noise(1, 20 << 20));
        store.flush();
        assert_eq!(store.get("tmp/model"), None);
        // It is still written.
        log.write_all(b", after").unwrap();
        drop(log);
        store.assert_has("final/in/log", "before, after");
        assert_eq!(store.get("tmp/in/log"), None);

        let refused = |from: &str, to: &str| fs::rename(at(from), at(to)).unwrap_err().kind();
        fs::create_dir(at("new")).unwrap();
        assert_eq!(refused("new", "final"), ErrorKind::DirectoryNotEmpty);
        assert_eq!(refused("new", "other"), ErrorKind::NotADirectory);
        assert_eq!(refused("final", "final/in/x"), ErrorKind::InvalidInput);
        fs::rename(at("new"), at("final/in/new")).unwrap();
        thread::sleep(Duration::from_millis(250));
        assert!(at("final/in/new").is_dir() && !at("new").exists());
    }
}

#[test]
fn programs_write_as_to_a_disk() {
    for store in Store::all() {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        let shell = |script: &str| {
            let mut shell = Command::new("sh");
            let shell = shell.args(["-euc", script]).current_dir(at(""));
            let output = shell.output().unwrap();
            let told = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{script}: {told}");
            String::from_utf8(output.stdout).unwrap()
        };
        shell(
            "echo one > log; (sleep 0.01; echo two) >> log; { echo three; sh -c 'echo four'; } >> log",
        );
        store.assert_has("log", "one\ntwo\nthree\nfour\n");
        // Attributes stay although the store does not have them, and the directory is compared.
        shell("cp -p /bin/true program; touch -d 2001-02-03T04:05:06Z log; chmod 600 log");
        thread::sleep(Duration::from_millis(250));
        let log = fs::metadata(at("log")).unwrap();
        assert_eq!(
            (log.mtime(), log.permissions().mode() & 0o777),
            (981_173_106, 0o600)
        );
        shell(
            "./program; ls -l; mkdir x; tar cf x/archive log program; cd x; tar xf archive; cmp program ../program",
        );
        assert_eq!(shell("stat -c %Y x/log"), "981173106\n");
        shell("sed -i s/two/2/ log; truncate -s 5 x/log");
        shell(
            "ln -s log link; ln -s x/log other; mv other link2; ls -l link | grep -F 'link -> log'",
        );
        store.assert_has("link.rclonelink", "log");
        assert_eq!(
            shell("cat link2; readlink link2; rm link link2; ls"),
            "one\ntx/log\nlog\nprogram\nx\n"
        );
        store.assert_has("log", "one\n2\nthree\nfour\n");
        store.assert_has("x/log", "one\nt");
        let exclusive = || File::create_new(at("lock"));
        exclusive().unwrap();
        assert_eq!(exclusive().unwrap_err().kind(), ErrorKind::AlreadyExists);
        let map = "import mmap; f = open('log', 'r+b'); m = mmap.mmap(f.fileno(), 0); m[:3] = b'ONE'; m.flush(); m.close(); f.close()";
        shell(&format!("python3 -c \"{map}\""));
        store.assert_has("log", "ONE\n2\nthree\nfour\n");
        shell("df . | grep forebay; rm -r x log lock program");
        assert_eq!(fs::read_dir(at("")).unwrap().count(), 0);
    }
}

#[test]
fn what_others_store_is_seen_and_never_overwritten() {
    for store in Store::both(THROUGH) {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::write(at("shared"), "ours").unwrap();
        let reader = File::open(at("shared")).unwrap();
        store.put("shared", b"theirs, from outside");
        store.put("new", b"outside");
        eventually("changes from outside are seen", PATIENCE, || {
            fs::read(at("new")).is_ok_and(|bytes| bytes == b"outside")
                && fs::read(at("shared")).is_ok_and(|bytes| bytes == b"theirs, from outside")
        });
        drop(reader);
        let mut file = OpenOptions::new().append(true).open(at("shared")).unwrap();
        file.write_all(b", and ours").unwrap();
        let number = file.metadata().unwrap().ino();
        store.put("shared", b"theirs again");
        assert_eq!(file.sync_all().unwrap_err().raw_os_error(), Some(ESTALE));
        drop(file);
        store.assert_has("shared", "theirs again");
        let kept = || {
            let mut names = fs::read_dir(at("")).unwrap().map(|e| e.unwrap());
            names.find(|e| {
                e.file_name()
                    .to_string_lossy()
                    .starts_with("shared.conflict-")
            })
        };
        let kept = kept().unwrap().file_name().into_string().unwrap();
        store.assert_has(&kept, "theirs, from outside, and ours");
        eventually("the name leads to what the store has", PATIENCE, || {
            fs::read(at("shared")).is_ok_and(|bytes| bytes == b"theirs again")
        });
        await_closed(&at(&kept));
        assert_ne!(fs::metadata(at(&kept)).unwrap().ino(), number);
    }
}

#[test]
fn a_file_can_be_read_while_it_is_truncated() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let writer = File::create(store.world.at("log")).unwrap();
    let reader = File::open(store.world.at("log")).unwrap();
    thread::scope(|scope| {
        let truncating = scope.spawn(|| (0..5_000).try_for_each(|n| writer.set_len((n % 2) << 18)));
        let zeros = vec![0; 1 << 18];
        let mut buffer = zeros.clone();
        while !truncating.is_finished() {
            buffer.fill(0xff);
            let length = reader.read_at(&mut buffer, 0).unwrap();
            assert!(buffer[..length] == zeros[..length], "{length} bytes");
        }
        truncating.join().unwrap().unwrap();
    });
}

/// The kernel releases a file after `close` has returned, so nothing may rely on a release that is still to come.
#[test]
fn a_truncation_by_path_is_stored_without_a_later_close() {
    for store in Store::both(THROUGH) {
        let _local = store.mount();
        let path = store.world.at("file");
        fs::write(&path, b"whole").unwrap();
        // Another process holds it open, since each child of this one would flush an inherited descriptor.
        let mut holder = Command::new("python3")
            .args([
                "-c",
                "import sys; f = open(sys.argv[1], 'r+'); print(flush=True); sys.stdin.read()",
            ])
            .arg(&path)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        holder
            .stdout
            .as_mut()
            .unwrap()
            .read_exact(&mut [0])
            .unwrap();
        let mut python = Command::new("python3");
        python.args(["-c", "import os, sys; os.truncate(sys.argv[1], 2)"]);
        assert!(python.arg(&path).status().unwrap().success());
        store.assert_has("file", b"wh");
        assert!(holder.wait().unwrap().success());
    }
}

#[test]
fn a_late_close_does_not_store_what_another_writer_has_emptied() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let path = store.world.at("file");
    let mut first = File::create(&path).unwrap();
    first.write_all(b"first").unwrap();
    first.sync_all().unwrap();
    first.lock().unwrap();
    let mut second = File::create(&path).unwrap();
    let uploads = store.world.server.inject(
        Fault::new(Effect::Delay(Duration::ZERO))
            .on(Op::Put)
            .below("file"),
    );
    drop(first);
    // The FUSE host has heard of the close then, and an upload that it caused has ended before a later one.
    second.lock().unwrap();
    fs::write(store.world.at("later"), "later").unwrap();
    second.write_all(b"second").unwrap();
    second.sync_all().unwrap();
    assert_eq!(uploads.hits(), 1);
}

#[test]
fn a_stopped_mount_stores_what_is_still_open() {
    let [_, store] = Store::both(THROUGH);
    let local = store.mount();
    let mut file = File::create(store.world.at("open")).unwrap();
    file.write_all(b"not closed").unwrap();
    assert_eq!(store.get("open"), None);
    let now = SystemTime::now();
    assert!(local.stop().unwrap().success());
    assert!(now.elapsed().unwrap() < PATIENCE);
    store.assert_has("open", "not closed");
}

#[test]
fn what_the_store_refuses_is_kept_on_this_node() {
    let [store, _] = Store::both(THROUGH);
    let local = store.mount();
    let at = |name: &str| store.world.at(name);
    let denied = store
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    let mut closed = File::create(at("closed")).unwrap();
    closed.write_all(b"closed").unwrap();
    let refused = closed.sync_all().unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
    drop(closed);
    await_closed(&at("closed"));
    assert_eq!(fs::read(at("closed")).unwrap(), b"closed");

    let mut open = File::create(at("open")).unwrap();
    open.write_all(b"open").unwrap();
    assert!(!local.stop().unwrap().success(), "the store lacks files");
    drop(open);
    denied.lift();
    assert!(store.mount().stop().unwrap().success());
    store.assert_has("closed", "closed");
    store.assert_has("open", "open");
}

#[test]
fn rotating_a_log_beside_its_writer_makes_no_conflict_copy() {
    for store in [THROUGH, BACK].map(Store::bucket) {
        let _local = store.mount();
        let log = store.world.at("log");
        let append = || {
            let file = OpenOptions::new().create(true).append(true).open(&log);
            file.unwrap().write_all(b"line\n").unwrap();
        };
        let rotate = || {
            for turn in 0..20 {
                eventually("the log has some lines", PATIENCE, || {
                    fs::metadata(&log).is_ok_and(|log| log.len() > 10)
                });
                if turn % 2 == 0 {
                    fs::rename(&log, store.world.at(&format!("log.{turn}"))).unwrap();
                } else {
                    fs::remove_file(&log).unwrap();
                }
            }
        };
        thread::scope(|scope| {
            let rotator = scope.spawn(rotate);
            while !rotator.is_finished() {
                append();
            }
        });
        store.flush();
        let mut copies = store.keys();
        copies.retain(|key| key.contains(".conflict-"));
        assert_eq!(copies, [""; 0], "{store}");
    }
}
