//! The store fails, stalls and comes back under the reader.

use crate::{
    store::Store,
    world::{BUCKET, World, assert_same, eventually, read_range},
};
use forebay_client::Master;
use forebay_proto::v1::PathRequest;
use forebay_rpc::Dialer;
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use forebay_types::Address;
use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

#[test]
fn slow_down_and_broken_bodies_are_retried() {
    let world = World::new();
    let content = world.put("big", 1, 24 << 20);
    let _local = world.local("128MiB", &[]);
    let slow = world.server.inject(Fault::new(Effect::SlowDown).times(5));
    let cut = world
        .server
        .inject(Fault::new(Effect::CutBody(300_000)).on(Op::Get).times(3));
    assert_same(&world.at("big"), &content);
    assert!(slow.hits() > 0 && cut.hits() > 0);
}

#[test]
fn bytes_arrive_before_their_page_is_complete() {
    let world = World::new();
    let content = world.put("big", 1, 8 << 20);
    let _local = world.local("128MiB", &[]);
    fs::metadata(world.at("big")).unwrap();
    let held = world
        .server
        .inject(Fault::new(Effect::HoldBody(600_000)).on(Op::Get));
    let got = read_range(&world.at("big"), 0, 4096).unwrap();
    assert!(got == content.bytes(0..4096).unwrap());
    assert!(held.hits() > 0, "the body is still held");
    held.lift();
    assert_same(&world.at("big"), &content);
}

#[test]
fn what_is_cached_is_served_while_the_store_is_silent() {
    let world = World::new();
    let cached = world.put("cached", 1, 5 << 20);
    let fresh = world.put("fresh", 2, 5 << 20);
    let _local = world.local("128MiB", &["--option", "sync=never"]);
    assert_same(&world.at("cached"), &cached);
    let hold = world.server.inject(Fault::new(Effect::Hold));
    thread::scope(|scope| {
        let waiting = scope.spawn(|| read_range(&world.at("fresh"), 0, 1000));
        assert!(hold.wait_for_hits(1, Duration::from_secs(10)));
        assert_same(&world.at("cached"), &cached);
        assert_eq!(fs::read_dir(world.mount_point()).unwrap().count(), 2);
        hold.lift();
        assert!(waiting.join().unwrap().unwrap() == fresh.bytes(0..1000).unwrap());
    });
}

#[test]
fn a_refusing_store_is_an_error_of_the_file_alone() {
    let world = World::new();
    let good = world.put("good", 1, 100_000);
    let bad = world.put("bad", 2, 100_000);
    let _local = world.local("128MiB", &[]);
    let denied = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get).below("bad"));
    let error = read_range(&world.at("bad"), 0, 1000).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied);
    assert_same(&world.at("good"), &good);
    denied.lift();
    // The failure is not remembered for long.
    eventually(
        "the file can be read again",
        Duration::from_secs(10),
        || read_range(&world.at("bad"), 0, 1000).is_ok(),
    );
    assert_same(&world.at("bad"), &bad);
}

/// The names in a directory, in order.
fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let names = entries.map(|e| e.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn a_gateway_that_answers_404_takes_no_names_away() {
    let world = World::new();
    let content = world.put("dir/a", 1, 2 << 20);
    world.put("dir/b", 2, 1000);
    let _local = world.local("128MiB", &["--option", "sync=100ms"]);
    let dir = world.at("dir");
    assert_eq!(names(&dir), ["a", "b"]);
    assert_same(&dir.join("a"), &content);
    let ino = fs::metadata(dir.join("a")).unwrap().ino();
    let fetched = world.server.stats().bytes;
    let gone = world.server.inject(Fault::new(Effect::NoSuchBucket));
    let listed = world
        .server
        .inject(Fault::new(Effect::NoSuchBucket).on(Op::List).below("dir/"));
    eventually("dir is compared", Duration::from_secs(20), || {
        assert_eq!(names(&dir), ["a", "b"]);
        listed.hits() > 0
    });
    // A comparison that failed is not repeated at once.
    thread::sleep(Duration::from_millis(200));
    assert_eq!(names(&dir), ["a", "b"]);
    assert_same(&dir.join("a"), &content);
    gone.lift();
    listed.lift();
    world.put("dir/c", 3, 1000);
    eventually("the new file is seen", Duration::from_secs(20), || {
        names(&dir) == ["a", "b", "c"]
    });
    assert_eq!(fs::metadata(dir.join("a")).unwrap().ino(), ino);
    assert_same(&dir.join("a"), &content);
    let more = world.server.stats().bytes - fetched;
    assert!(
        more < 1 << 20,
        "the cache is still that of the file: {more}"
    );
}

/// A directory on a file system of its own that comes and goes, as a share does.
struct Share {
    disk: PathBuf,
    at: PathBuf,
}

impl Share {
    fn new(dir: &Path) -> Share {
        let [disk, at] = ["disk", "share"].map(|name| dir.join(name));
        fs::create_dir(&disk).unwrap();
        fs::create_dir(&at).unwrap();
        let share = Share { disk, at };
        mount(&["-t", "tmpfs", "tmpfs"], &share.disk);
        share
    }

    fn mount(&self) {
        mount(&["--bind", self.disk.to_str().unwrap()], &self.at);
    }

    fn unmount(&self) {
        assert!(unmount(&self.at));
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        unmount(&self.at);
        unmount(&self.disk);
    }
}

fn mount(what: &[&str], at: &Path) {
    let status = Command::new("mount").args(what).arg(at).status();
    assert!(status.unwrap().success());
}

fn unmount(at: &Path) -> bool {
    // Readers of the former state may still be there.
    let status = Command::new("umount")
        .args(["--quiet", "--lazy"])
        .arg(at)
        .status();
    status.is_ok_and(|status| status.success())
}

#[test]
fn a_share_that_is_not_mounted_takes_no_names_away() {
    let world = World::new();
    let share = Share::new(world.dir.path());
    share.mount();
    fs::create_dir(share.at.join("d")).unwrap();
    fs::write(share.at.join("d/f"), "content").unwrap();
    fs::write(share.at.join("top"), "x").unwrap();
    let uri = format!("file://{}", share.at.display());
    let start = || world.local_of_files("128MiB", &["--option", "sync=100ms"], &[&uri]);
    let local = start();
    let read = || fs::read_to_string(world.at("d/f")).ok();
    let all = || [names(&world.mount_point()), names(&world.at("d"))];
    let expected = || [vec!["d".to_owned(), "top".to_owned()], vec!["f".to_owned()]];
    assert_eq!(all(), expected());
    assert_eq!(read().as_deref(), Some("content"));
    let ino = fs::metadata(world.at("d/f")).unwrap().ino();
    share.unmount();
    assert!(names(&share.at).is_empty());
    // Compared at once, whatever the interval says, and tried once.
    let socket = world.dir.path().join("state/run/master.sock");
    let master: Address = format!("unix:{}", socket.display()).parse().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sync = || {
        let request = PathRequest {
            path: "/".into(),
            recursive: true,
        };
        let sync = async {
            Master::new(&Dialer::new(), &master)
                .admin()
                .sync(request)
                .await
                .is_ok()
        };
        runtime.block_on(sync)
    };
    assert!(!sync());
    assert_eq!(all(), expected());
    assert_eq!(read().as_deref(), Some("content"), "it is cached");
    assert!(local.stop().unwrap().success());
    // The next process knows it, too.
    let _local = start();
    assert!(!sync());
    assert_eq!(all(), expected());
    share.mount();
    eventually("the share is back", Duration::from_secs(20), sync);
    assert_eq!(all(), expected());
    assert_eq!(fs::metadata(world.at("d/f")).unwrap().ino(), ino);
    // What is really deleted goes.
    fs::remove_dir_all(share.at.join("d")).unwrap();
    fs::remove_file(share.at.join("top")).unwrap();
    assert!(sync());
    eventually("the names go", Duration::from_secs(20), || {
        names(&world.mount_point()).is_empty()
    });
}

#[test]
fn a_page_damaged_on_disk_is_fetched_again() {
    let world = World::new();
    let content = world.put("file", 3, 3 << 20);
    let local = world.local("128MiB", &[]);
    assert_same(&world.at("file"), &content);
    assert!(local.stop().unwrap().success());
    // Flip bytes in the middle of every cached file.
    let mut damaged = 0;
    let mut dirs = vec![world.dir.path().join("cache")];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap().map(|e| e.unwrap().path()) {
            if entry.is_dir() {
                dirs.push(entry);
            } else if entry.metadata().unwrap().len() == 3 << 20 {
                use std::os::unix::fs::FileExt;
                let file = fs::OpenOptions::new().write(true).open(&entry).unwrap();
                file.write_all_at(b"damage", (1 << 20) + 77).unwrap();
                damaged += 1;
            }
        }
    }
    assert_eq!(damaged, 1);
    let before = world.server.stats();
    let _local = world.local("128MiB", &[]);
    assert_same(&world.at("file"), &content);
    let fetched = world.server.stats() - before;
    assert!(
        (1..=2 << 20).contains(&fetched.bytes),
        "only the damaged page: {fetched:?}"
    );
    eventually("the damage is counted", Duration::from_secs(10), || {
        let report = forebay_testkit::process::Forebay::new("report").unwrap();
        let json = report
            .arg("--json")
            .arg(world.mount_point())
            .output()
            .unwrap();
        let json: serde_json::Value = serde_json::from_str(&json).unwrap();
        json["total"]["corrupt_pages"].as_u64() >= Some(1)
    });
}

#[test]
fn a_cache_directory_that_vanishes_costs_time_and_no_error() {
    let world = World::new();
    let content = world.put("file", 4, 6 << 20);
    let _local = world.local("128MiB", &[]);
    assert_same(&world.at("file"), &content);
    fs::remove_dir_all(world.dir.path().join("cache")).unwrap();
    let other = world.put("other", 5, 6 << 20);
    assert_same(&world.at("file"), &content);
    world.fs(&["sync"], "");
    eventually("the new file is seen", Duration::from_secs(10), || {
        world.at("other").exists()
    });
    assert_same(&world.at("other"), &other);
}

#[test]
fn a_gateway_that_answers_404_causes_no_conflict_and_fakes_no_deletion() {
    let [store, _] = Store::both(["--option", "write=through", "--option", "sync=never"]);
    store.put("file", b"old");
    let (_local, world) = (store.mount(), &store.world);
    let gateway = || Fault::new(Effect::NoSuchBucket).on(Op::Head);
    let file = fs::File::create(world.at("file")).unwrap();
    let once = world.server.inject(gateway().times(1));
    file.sync_all().unwrap();
    assert_eq!((once.hits(), store.keys()), (1, vec!["file".to_owned()]));
    store.assert_has("file", "");
    drop(file);

    let _twice = world.server.inject(gateway().times(2));
    fs::remove_file(world.at("file")).unwrap();
    assert_eq!(store.get("file"), None);
}

/// MinIO keeps an object in a directory, which it lists as a prefix between the removal of the two.
#[test]
fn a_removal_succeeds_although_a_listing_shows_its_object_as_a_directory() {
    let world = World::new();
    world.put_bytes("file", b"old");
    let _local = world.local("64MiB", &["--option", "write=through"]);
    assert!(world.at("file").is_file());
    let deletion = world.server.inject(Fault::new(Effect::Hold).on(Op::Delete));
    std::thread::scope(|scope| {
        let removal = scope.spawn(|| fs::remove_file(world.at("file")));
        assert!(deletion.wait_for_hits(1, std::time::Duration::from_secs(20)));
        world.store.delete(BUCKET, "file").unwrap();
        world.put_bytes("file/", b"");
        world.fs(&["sync"], "");
        world.store.delete(BUCKET, "file/").unwrap();
        deletion.lift();
        removal.join().unwrap().unwrap();
    });
    assert!(!world.at("file").exists());
}
