//! What a mount shows while no master answers, and what one mount feels of another one's trouble.

use crate::world::{BUCKET, World, assert_same, eventually, read_range};
use forebay_testkit::{
    playground::Playground,
    process::Forebay,
    s3::{Content, Effect, Fault, Op},
};
use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

const PATIENCE: Duration = Duration::from_secs(30);

/// One master, one worker and one mount, all separate processes.
fn start(world: &World, mounts: &[&str]) -> (Playground, PathBuf) {
    let command = world
        .with_store("playground")
        .arg(world.dir.path().join("pg"))
        .args(["--masters", "1", "--workers", "1", "--mounts", "1"])
        .args(["--tier-size", "512MiB"])
        .args(mounts);
    let playground = Playground::start(command).unwrap();
    let mount = playground.mount_points()[0].to_owned();
    (playground, mount)
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<String> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

#[test]
fn known_files_stay_readable_while_the_only_master_is_down() {
    let world = World::new();
    let contents: Vec<Content> = (0..5)
        .map(|n| world.put(&format!("d/f{n}"), n, (3 << 20) + n))
        .collect();
    let late = world.put("d/late", 10, 2 << 20);
    world.put("other/f", 11, 10);
    let (playground, mount) = start(&world, &[&format!("s3://{BUCKET}")]);
    let master = playground.first("master");
    let at = playground.masters();
    let fs = |args: &[&str]| {
        let command = Forebay::new("fs").unwrap().args(args);
        command.args(["--master", &at, "/"]).output().unwrap()
    };
    fs(&["load"]);
    let dir = mount.join("d");
    assert_eq!(names(&dir).len(), 6);
    assert_same(&dir.join("f0"), &contents[0]);
    let mut open = File::open(dir.join("f1")).unwrap();

    playground.kill(master).unwrap();
    let killed = Instant::now();
    // Most were never opened here: the node's worker has them whole.
    for (n, content) in contents.iter().enumerate() {
        assert_same(&dir.join(format!("f{n}")), content);
    }
    assert!(
        killed.elapsed() < Duration::from_secs(30),
        "it takes a moment, once"
    );
    // Also when the worker starts again meanwhile.
    let worker = playground.first("worker");
    playground.kill(worker).unwrap();
    playground
        .spawn(worker, playground.command(worker).unwrap())
        .unwrap();
    assert_same(&dir.join("late"), &late);
    assert_eq!(names(&dir).len(), 6);
    let mut bytes = Vec::new();
    open.read_to_end(&mut bytes).unwrap();
    assert!(bytes == contents[1].bytes(0..contents[1].size()).unwrap());
    // Whoever waits for what only a master knows can be killed.
    let mut waits = Command::new("cat")
        .arg(mount.join("other/f"))
        .spawn()
        .unwrap();
    let call = format!("/proc/{}/syscall", waits.id());
    eventually("it waits for the file to be opened", PATIENCE, || {
        let call = fs::read_to_string(&call).unwrap_or_default();
        // openat of x86-64 and arm64.
        ["257 ", "56 "]
            .iter()
            .any(|number| call.starts_with(number))
    });
    waits.kill().unwrap();
    let killed = Instant::now();
    waits.wait().unwrap();
    assert!(killed.elapsed() < Duration::from_secs(10));

    let new = world.put("d/f0", 99, 1000);
    playground.restart(master).unwrap();
    fs(&["sync", "--recursive"]);
    eventually("the change shows", PATIENCE, || {
        fs::metadata(dir.join("f0")).is_ok_and(|found| found.len() == 1000)
    });
    assert_same(&dir.join("f0"), &new);
}

#[test]
fn a_bucket_that_hangs_slows_no_other_mount_down() {
    let world = World::new();
    for n in 0..100 {
        world.put(&format!("sick/f{n}"), n, 20_000);
    }
    let well: Vec<Content> = (0..4)
        .map(|n| world.put(&format!("well/f{n}"), 1000 + n, 5 << 20))
        .collect();
    let mounts = ["sick", "well"].map(|name| format!("/{name}=s3://{BUCKET}/{name}"));
    let (_playground, mount) = start(&world, &[&mounts[0], &mounts[1]]);
    assert_eq!(names(&mount.join("sick")).len(), 100);
    assert_eq!(names(&mount.join("well")).len(), 4);
    let hangs = Fault::new(Effect::Hold).on(Op::Get).below("sick");
    let hangs = world.server.inject(hangs);
    thread::scope(|scope| {
        let readers: Vec<_> = (0..100)
            .map(|n| {
                let path = mount.join(format!("sick/f{n}"));
                scope.spawn(move || read_range(&path, 0, 20_000))
            })
            .collect();
        assert!(hangs.wait_for_hits(60, PATIENCE));
        let begun = Instant::now();
        for (n, content) in well.iter().enumerate() {
            assert_same(&mount.join(format!("well/f{n}")), content);
        }
        let took = begun.elapsed();
        hangs.lift();
        for reader in readers {
            reader.join().unwrap().unwrap();
        }
        assert!(took < Duration::from_secs(20), "{took:?}");
    });
}
