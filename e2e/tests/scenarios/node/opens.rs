//! Volumes whose files the kernel opens without asking the FUSE host.

use super::*;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use std::{ffi::CString, fs::File, io::ErrorKind, os::unix::fs::FileExt as _};

const FROZEN: (&str, &str) = ("frozen", "v1");

fn attach(node: &Node, id: &str, options: &[(&str, &str)]) -> PathBuf {
    let path = format!("/ns/{id}");
    let secret = &node.world.credentials.secret_key;
    node.mount_with(&path, id, secret, "off", options).unwrap();
    let list = Forebay::new("fs").unwrap().args(["ls", &path]);
    let masters = node.master.addresses().to_string();
    list.env("FOREBAY_MASTER", &masters).output().unwrap();
    node.attach(&node.volume(id, &path)).unwrap()
}

/// Whether a file that the kernel has cached can be read while the FUSE host stands still.
fn is_read_without_the_host(node: &Node, path: &Path) -> bool {
    let expected = fs::read(path).unwrap();
    // The kernel has kept the attributes of the second read.
    fs::read(path).unwrap();
    node.process.signal(Signal::STOP);
    let is_stopped = || {
        forebay_testkit::proc::thread_states(node.process.pid())
            .iter()
            .all(|it| *it == 'T')
    };
    eventually("it stands still", PATIENCE, is_stopped);
    thread::scope(|scope| {
        let (sender, thread) = std::sync::mpsc::channel();
        let reader = scope.spawn(move || {
            sender
                .send(rustix::thread::gettid().as_raw_nonzero())
                .unwrap();
            fs::read(path).unwrap()
        });
        let place = format!("/proc/self/task/{}/wchan", thread.recv().unwrap());
        let waits = || fs::read_to_string(&place).is_ok_and(|it| it.contains("request"));
        eventually("it ends or waits", PATIENCE, || {
            reader.is_finished() || waits()
        });
        let is_finished = reader.is_finished();
        node.process.signal(Signal::CONT);
        assert!(reader.join().unwrap() == expected);
        is_finished
    })
}

#[test]
fn small_frozen_files_are_opened_without_a_request() {
    let node = Node::start();
    for (id, options, large, is_skipped) in [
        ("small", &[FROZEN][..], 0, true),
        ("large", &[FROZEN], 2 << 20, false),
        ("changing", &[], 0, false),
        ("checked", &[FROZEN, ("opens", "check")], 0, false),
        ("chosen", &[("opens", "skip")], 2 << 20, true),
    ] {
        node.world.put(&format!("{id}/file"), 1, 100_000);
        node.world.put(&format!("{id}/large"), 2, large);
        let file = attach(&node, id, options).join("file");
        assert_eq!(is_read_without_the_host(&node, &file), is_skipped, "{id}");
    }
    let secret = &node.world.credentials.secret_key;
    let refused = node.mount_with("/ns/w", "w", secret, "back", &[("opens", "skip")]);
    assert!(refused.unwrap_err().message.contains("remove opens=skip"));
}

#[test]
fn readers_outlive_a_kill_and_never_get_another_version() {
    let mut node = Node::start();
    let sizes = [("kept", 9 << 20), ("shrinks", 9 << 20), ("small", 50_000)];
    let old = sizes.map(|(name, size)| node.world.put(&format!("set/{name}"), 1, size));
    let at = attach(&node, "set", &[("opens", "skip")]);
    let [kept, shrinks, small] = sizes.map(|(name, _)| File::open(at.join(name)).unwrap());
    let read = |file: &File, offset: u64| {
        let mut bytes = vec![0; 10_000];
        file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    };
    // In the order of their names, these reads would load the third file.
    read(&shrinks, 4 << 20).unwrap();
    read(&kept, 4 << 20).unwrap();
    // The kernel asks about the first `close` of a mount, which starting the next FUSE host would be.
    File::open(at.join("kept")).unwrap();
    node.replace_host(true);
    let far = 7 << 20;
    assert!(read(&kept, far).unwrap() == old[0].bytes(far..far + 10_000).unwrap());

    let new = ["shrinks", "small"].map(|name| node.world.put(&format!("set/{name}"), 2, 20_000));
    for (file, offset) in [
        (&shrinks, far),
        (&small, 0),
        (&small, 30_000),
        (&shrinks, far),
    ] {
        let error = read(file, offset).err().map(|it| it.kind());
        assert_eq!(error, Some(ErrorKind::StaleNetworkFileHandle), "{offset}");
    }
    for (name, content) in ["shrinks", "small"].iter().zip(&new) {
        eventually("the name shows the new version", PATIENCE, || {
            fs::metadata(at.join(name)).is_ok_and(|it| it.len() == 20_000)
        });
        assert_same(&at.join(name), content);
    }
    let size = shrinks.metadata().map(|it| it.len());
    assert_eq!(size.unwrap_err().kind(), ErrorKind::StaleNetworkFileHandle);
}

#[test]
fn a_writable_volume_leaves_both_levels_of_stacking_to_others() {
    let node = Node::start();
    let content = node.world.put("set/file", 1, 1_000);
    let secret = &node.world.credentials.secret_key;
    node.mount("/ns/set", "set", secret, "through").unwrap();
    let volume = Volume {
        writable: true,
        ..node.volume("1", "/ns/set")
    };
    let mut lower = node.attach(&volume).unwrap();
    let mut overlays = Vec::new();
    for level in 0..2 {
        let [empty, merged] =
            ["empty", "merged"].map(|it| node.world.dir.path().join(format!("{it}{level}")));
        fs::create_dir(&empty).unwrap();
        fs::create_dir(&merged).unwrap();
        let options = format!("lowerdir={}:{}", lower.display(), empty.display());
        let options = CString::new(options).unwrap();
        if mount(
            "overlay",
            &merged,
            "overlay",
            MountFlags::RDONLY,
            options.as_c_str(),
        )
        .is_ok()
        {
            overlays.push(merged.clone());
        }
        lower = merged;
    }
    let read = fs::read(lower.join("file"));
    for overlay in overlays.iter().rev() {
        unmount(overlay, UnmountFlags::DETACH).unwrap();
    }
    assert!(read.unwrap() == content.bytes(0..1_000).unwrap());
}
