//! `forebay mount`, `forebay umount`, and what `forebay doctor` says about mounts.

use super::{Machine, refused, stderr};
use crate::{world::eventually, writing::PATIENCE};
use forebay_testkit::{
    process::{Local, forebay},
    s3::{Effect, Fault, Op},
};
use rustix::process::Signal;
use std::{
    fs::{self, File},
    io::{BufRead as _, BufReader},
    os::unix::process::ExitStatusExt as _,
    process::{Command, Stdio},
};

#[test]
fn mount_returns_with_a_summary_and_umount_ends_its_process() {
    let machine = Machine::new();
    machine.world.put_bytes("a", b"content");
    let point = machine.world.mount_point().display().to_string();
    // It returns only when both pipes are closed.
    let output = machine.mount(&[]).run().unwrap();
    assert_eq!(output.stdout, format!("ready {point}\n").as_bytes());
    assert!(output.status.success());
    let said = stderr(&output);
    let lines: Vec<_> = said
        .lines()
        .filter(|line| !line.contains("passthrough"))
        .collect();
    let [source, cache, log, stop] = lines[..] else {
        panic!("{said}");
    };
    assert_eq!(source, "source  s3://data, read-only");
    assert!(
        cache.starts_with("cache   /") && cache.contains(", up to "),
        "{said}"
    );
    assert_eq!(stop, format!("stop    forebay umount {point}"));
    assert_eq!(fs::read(machine.world.at("a")).unwrap(), b"content");

    let open = File::open(machine.world.at("a")).unwrap();
    refused(machine.umount(), 1, "is busy");
    drop(open);
    // A process that another test starts has the descriptor until it executes its program.
    eventually("it is unmounted", PATIENCE, || {
        machine.umount().output().is_ok()
    });
    assert!(!machine.is_mounted());
    assert_eq!(machine.caches()[0]["in_use"], false);
    let log = fs::read_to_string(log.strip_prefix("log     ").unwrap()).unwrap();
    assert!(!log.contains("forebay: "), "{log}");
    refused(
        machine.umount(),
        1,
        "is not the mount point of a Forebay mount",
    );
}

#[test]
fn a_mount_that_fails_or_is_interrupted_leaves_nothing() {
    let machine = Machine::new();
    refused(
        machine.mount(&["-o", "regoin=x"]),
        2,
        "did you mean 'region'?",
    );
    let denied = machine
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied));
    refused(machine.mount(&[]), 1, "cannot mount s3://data");
    denied.lift();

    let held = machine.world.server.inject(Fault::new(Effect::Hold));
    let mut mount = machine.mount(&[]).spawn().unwrap();
    assert!(held.wait_for_hits(1, PATIENCE));
    mount.signal(Signal::INT);
    assert_eq!(
        mount.wait(PATIENCE).unwrap().signal(),
        Some(Signal::INT.as_raw())
    );
    assert!(!machine.is_mounted());
    assert_eq!(machine.caches()[0]["in_use"], false);
}

#[test]
fn umount_waits_for_dirty_files_even_after_an_interrupt() {
    let machine = Machine::new();
    machine.mount(&["-o", "write=back"]).output().unwrap();
    let held = Fault::new(Effect::Hold).on(Op::Put).below("result");
    let held = machine.world.server.inject(held);
    fs::write(machine.world.at("result"), "done").unwrap();
    let start_waiting = || {
        let umount = machine.umount().spawn().unwrap();
        eventually("it waits", PATIENCE, || {
            umount.stderr().contains("upload of 1 files")
        });
        umount
    };
    let mut first = start_waiting();
    first.signal(Signal::INT);
    assert_eq!(
        first.wait(PATIENCE).unwrap().signal(),
        Some(Signal::INT.as_raw())
    );
    let mut second = start_waiting();
    held.lift();
    assert!(
        second.wait(PATIENCE).unwrap().success(),
        "{}",
        second.stderr()
    );
    assert_eq!(machine.world.stored("result").unwrap(), b"done");
}

#[test]
fn umount_stops_a_mount_in_the_foreground_that_another_namespace_has_copied() {
    let machine = Machine::new();
    // Its cache is in another home directory.
    let local = machine
        .world
        .with_store("local")
        .env("XDG_CACHE_HOME", machine.path("other").to_str().unwrap());
    let mut local = Local::start(local, &machine.world.mount_point(), ["s3://data"]).unwrap();
    let mut container = Command::new("unshare")
        .args([
            "--user",
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            "echo; read end",
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    BufReader::new(container.stdout.take().unwrap())
        .read_line(&mut String::new())
        .unwrap();
    machine.umount().output().unwrap();
    assert!(
        local
            .process
            .wait(std::time::Duration::ZERO)
            .unwrap()
            .success()
    );
    container.wait().unwrap();
}

#[test]
fn the_doctor_names_a_dead_mount_and_umount_removes_it() {
    let machine = Machine::new();
    machine.mount(&[]).output().unwrap();
    let point = machine.world.mount_point().display().to_string();
    let said = machine.forebay("doctor").output().unwrap();
    assert!(said.contains(&format!("{point}: responds")), "{said}");
    machine.kill();
    let output = machine.forebay("doctor").run().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let line = said
        .lines()
        .find(|line| line.contains(&format!("{point} is dead")));
    assert!(
        line.is_some_and(|line| line.starts_with("PROBLEM")),
        "{said}"
    );
    assert_eq!(output.status.code(), Some(1));
    machine.umount().output().unwrap();
    assert!(!machine.is_mounted());
}

#[test]
fn the_doctor_names_a_full_disk() {
    let machine = Machine::new();
    fs::create_dir(machine.path("disk")).unwrap();
    fs::create_dir(machine.path("store")).unwrap();
    let script = r#"set -e; mount -t tmpfs -o size=96m disk disk; export XDG_CACHE_HOME=$PWD/disk
        "$0" mount mnt ./store; trap 'rm disk/fill; "$0" umount mnt' EXIT
        cat /dev/zero > disk/fill || true
        timeout 60 sh -c 'until "$0" report mnt | grep -q MasterDiskFilling; do sleep 0.1; done' "$0"
        master=unix:$(echo "$PWD"/disk/forebay/local/*/run/master.sock)
        ! "$0" doctor --json --master "$master""#;
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", script])
        .arg(forebay().unwrap())
        .current_dir(machine.world.dir.path())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}{}", stderr(&output));
    for check in ["cache", "cluster", "mount"] {
        let start = format!(r#""check":"{check}""#);
        let is_named = |line: &str| line.contains(&start) && line.contains(r#""problem""#);
        assert!(said.lines().any(is_named), "{check}: {said}");
    }
}

#[test]
fn a_user_without_privileges_mounts_and_unmounts() {
    let machine = Machine::new();
    // A mount namespace in which everybody may run the program and open the device, as on a desktop.
    let script = r#"set -e; mkdir dev store; touch forebay; chown -R 65534 .
        mount --bind "$0" forebay; mount -t tmpfs dev dev
        mknod -m 666 dev/fuse c 10 229; mount --bind dev/fuse /dev/fuse
        exec setpriv --reuid 65534 --regid 65534 --clear-groups sh -ec '
            ./forebay mount mnt ./store -o write=back
            echo done > mnt/result
            (cd mnt; ../forebay umount ../mnt 2>&1 | grep "is busy")
            ./forebay umount mnt
            cat store/result .cache/forebay/local/*/forebay.log'"#;
    let output = Command::new("unshare")
        .args(["--mount", "sh", "-c", script])
        .arg(forebay().unwrap())
        .current_dir(machine.world.dir.path())
        .env("XDG_CACHE_HOME", machine.path(".cache"))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "this test needs root: {}",
        stderr(&output)
    );
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(
        said.contains("\ndone\n") && !said.contains("cannot unmount"),
        "{said}"
    );
}

#[test]
fn one_of_racing_mounts_succeeds() {
    for _ in 0..10 {
        race_mounts(&Machine::new());
    }
}

fn race_mounts(machine: &Machine) {
    let starts = (0..4).map(|number| {
        let data_dir = machine.path(&format!("cache-{number}"));
        let mount = machine
            .mount(&["--option=write=back", "--data-dir"])
            .arg(data_dir);
        std::thread::spawn(move || mount.run().unwrap())
    });
    let starts: Vec<_> = starts.collect();
    let ends = starts.into_iter().map(|start| start.join().unwrap());
    let (won, lost): (Vec<_>, Vec<_>) = ends.partition(|end| end.status.success());
    for _ in &won {
        machine.umount().run().unwrap();
    }
    assert_eq!(won.len(), 1);
    for end in lost {
        assert!(
            String::from_utf8_lossy(&end.stderr).contains("is busy"),
            "{end:?}"
        );
    }
    assert!(!machine.is_mounted());
}
