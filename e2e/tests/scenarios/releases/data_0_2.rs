//! Data directories and backups of version 0.2, with what exists nowhere else.

use super::{
    PATIENCE,
    archive::{pack, revive},
    assert_level, assert_stored, command, crash, local_master, run, start_playground,
    tree::{self, SHOWN},
};
use crate::{
    node::{
        in_place::{CREATE, content},
        mappings::mapping,
        program::Program,
    },
    renames::exchange,
    world::{BUCKET, World, eventually},
    write_faults::fail_to_write,
    writing::BACK,
};
use forebay_testkit::{
    playground::Playground,
    process::{Forebay, Local, Running},
    s3::{Backend as _, Effect, Fault, Op},
};
use forebay_types::Level;
use rustix::{
    fs::{AtFlags, CWD, StatxFlags, XattrFlags, getxattr, setxattr, statx},
    process::Signal,
};
use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

const CLUSTER: &str = "--masters 3 --workers 2 --mounts 0 -o write=back";

pub(super) fn local(world: &World) -> Local {
    let uris = ["back", "through"].map(|mode| format!("/{mode}=s3://{BUCKET}/{mode}"));
    let options = ["-o", "/back:write=back", "-o", "/through:write=through"];
    world.local_of("64MiB", &options, &[&uris[0], &uris[1]])
}

/// Waits until a FUSE host has finished with a file that was written.
fn await_closed(path: &Path) {
    eventually("the file is closed", PATIENCE, || {
        // Without a request for the attributes, a draft shows its node id, which has the top bit set.
        let found = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO);
        found.unwrap().stx_ino < 1 << 63
    });
}

/// Stops a FUSE host, and runs a line that the kernel has to serve by itself. The host stays stopped.
fn run_in_passthrough(host: &Running, program: &mut Program, line: &str) {
    host.signal(Signal::STOP);
    program.send(line);
    eventually(&format!("{line} needs no FUSE host"), PATIENCE, || {
        program.try_answer().is_some_and(|answer| answer == "ok")
    });
}

fn files_below(dir: &Path) -> usize {
    let entries = walkdir::WalkDir::new(dir).into_iter().flatten();
    entries.filter(|entry| entry.file_type().is_file()).count()
}

/// The recorded journal has every operation on scratch files, and a rename that the store follows in the background.
fn change_names(world: &World) {
    let at = |path: &str| world.at(path);
    fs::create_dir(at("scratch/dir")).unwrap();
    for (name, text) in [("dir/one", "2"), ("dir/two", "1"), ("removed", "garbage")] {
        Program::start(&at("scratch")).run(&format!("write('{name}', b'{text}')"));
    }
    exchange(&at("scratch/dir/one"), &at("scratch/dir/two")).unwrap();
    fs::hard_link(at("scratch/dir/one"), at("scratch/link")).unwrap();
    std::os::unix::fs::symlink("dir/two", at("scratch/symlink")).unwrap();
    setxattr(
        at("scratch/link"),
        "user.colour",
        b"blue",
        XattrFlags::empty(),
    )
    .unwrap();
    let contents = || files_below(&world.dir.path().join("cache/scratch"));
    let before = contents();
    fs::remove_file(at("scratch/removed")).unwrap();
    eventually("the content is deleted", 3 * PATIENCE, || {
        contents() < before
    });
    fs::rename(at("through/large"), at("through/moved")).unwrap();
    eventually("the store has followed", PATIENCE, || {
        !run(&local_master(world), "report").contains("large")
    });
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.2"]
fn record_local() {
    let world = World::new();
    for number in 0..1_100 {
        world.put_bytes(&format!("through/large/{number}"), b"");
    }
    let mut local = local(&world);
    run(&local_master(&world), "fs mount /scratch scratch:");
    change_names(&world);
    let _denied = world.server.inject(
        Fault::new(Effect::AccessDenied)
            .on(Op::Put)
            .below("through/"),
    );
    fail_to_write(&world, "through/unsent", "refused by the store");
    let _down = world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("back/"));
    Program::start(&world.at("back"))
        .run("write('dirty', b'closed, and not uploaded'); os.fsync(os.open('dirty', 0))");
    Program::start(&world.at("scratch")).run(CREATE);
    await_closed(&world.at("scratch/file"));
    let mut program = mapping(&world.at("scratch"));
    // The FUSE host never learns of this change, and only the guard leads to it.
    run_in_passthrough(&local.process, &mut program, "m[:2] = b'ab'; m.flush()");
    local.process.kill();
    program.end();
    pack(&world, "local", &["state", "cache"]);
}

#[test]
fn dirty_guarded_unsent_and_scratch_files_of_a_killed_mount_are_whole() {
    let world = revive("0.2", "local");
    let dump = command("", "journal dump").arg(world.dir.path().join("state/master"));
    let dump = dump.output().unwrap();
    for name in [
        "ForgetContents",
        "BeginRename",
        "AdvanceRename",
        "Exchange",
        "Link",
        "SetXattr",
        "Publish",
    ] {
        assert!(
            dump.contains(&format!("{name} {{")),
            "no {name} in the journal"
        );
    }
    let local = local(&world);
    assert_stored(&world, "back/dirty", b"closed, and not uploaded");
    assert!(fs::read(world.at("scratch/file")).unwrap() == content("ab"));
    for (name, text) in [
        ("dir/one", "1"),
        ("dir/two", "2"),
        ("link", "1"),
        ("symlink", "2"),
    ] {
        assert_eq!(
            fs::read_to_string(world.at("scratch").join(name)).unwrap(),
            text,
            "{name}"
        );
    }
    assert_eq!(fs::metadata(world.at("scratch/link")).unwrap().nlink(), 2);
    let mut colour = [0; 4];
    getxattr(world.at("scratch/dir/one"), "user.colour", &mut colour).unwrap();
    assert_eq!(&colour, b"blue");
    assert!(!world.at("scratch/removed").exists());
    assert!(world.fs(&["problems"], "").contains("unsent"));
    world.fs(&["retry"], "through");
    assert_stored(&world, "through/unsent", b"refused by the store");

    assert_level(&local_master(&world), Level::OUTBOX);
    assert!(local.stop().unwrap().success());
}

/// A mount with one copy of a bucket with two large files.
fn local_with_large_files(world: &World) -> Local {
    for name in ["changed/file", "unchanged/file"] {
        let bytes = bytes::Bytes::from(content(""));
        world.store.put(BUCKET, name, bytes.into()).unwrap();
    }
    world.local("256MiB", &BACK)
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.2"]
fn record_guards() {
    let world = World::new();
    let mut local = local_with_large_files(&world);
    let [mut changed, unchanged] = ["changed", "unchanged"].map(|dir| mapping(&world.at(dir)));
    changed.run("os.fchmod(fd, 0o600)");
    run_in_passthrough(&local.process, &mut changed, "m[:2] = b'ab'; m.flush()");
    local.process.kill();
    changed.end();
    unchanged.end();
    pack(&world, "guards", &["state", "cache"]);
}

#[test]
fn what_a_mapping_has_synced_under_a_guard_is_uploaded() {
    let world = revive("0.2", "guards");
    let local = local_with_large_files(&world);
    let changed = world.at("changed/file");
    assert!(fs::read(&changed).unwrap() == content("ab"));
    assert_stored(&world, "changed/file", &content("ab"));
    eventually("no guard is left", PATIENCE, || {
        files_below(&world.dir.path().join("cache/pending")) == 0
    });
    assert_eq!(fs::metadata(changed).unwrap().mode() & 0o777, 0o600);
    assert_eq!(files_below(&world.mount_point()), 2, "a conflict copy");
    assert!(local.stop().unwrap().success());
    assert!(world.stored("unchanged/file") == Some(content("")));
}

/// A FUSE host that can write, beside the first worker.
fn mount(world: &World, masters: &str) -> Local {
    let config = world.dir.path().join("fuse.toml");
    let at = world.mount_point();
    let socket = world.dir.path().join("cluster/w0.sock");
    let text = format!(
        "mount_point = {:?}\nmaster = {masters:?}\nworker_socket = {:?}\nwritable = true\n",
        at.display(),
        socket.display()
    );
    fs::write(&config, text).unwrap();
    Local::configured(
        Forebay::new("fuse").unwrap().arg("--config").arg(config),
        &at,
    )
    .unwrap()
}

/// Makes the third master lose its disk, and fail in the middle of installing the snapshot that it then gets.
fn interrupt_snapshot(world: &World, playground: &Playground) {
    let third = playground.role("master").last().unwrap();
    playground.kill(third).unwrap();
    let dir = world.dir.path().join("cluster/master-2");
    fs::remove_dir_all(&dir).unwrap();
    let obstacle = dir.join("meta/current~");
    fs::create_dir_all(&obstacle).unwrap();
    fs::write(dir.join("meta/current"), "0\n").unwrap();
    fs::write(
        dir.join("forebay.json"),
        r#"{"format":1,"role":"master","cluster":null}"#,
    )
    .unwrap();
    let mut master = playground.command(third).unwrap().spawn().unwrap();
    master.wait(PATIENCE).unwrap();
    assert!(
        master.stderr().contains("cannot install a snapshot"),
        "{}",
        master.stderr()
    );
    fs::remove_dir(obstacle).unwrap();
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.2"]
fn record_cluster() {
    let world = World::new();
    world.put_bytes("dir/old", b"old");
    let at = |path: &str| world.dir.path().join("cluster").join(path);

    // A worker uploads this file for a FUSE host that has died, and gives the masters its attributes.
    let playground = start_playground(&world, "cluster", CLUSTER);
    let down = world.server.inject(Fault::new(Effect::Hold).on(Op::Put));
    let write = "write('orphan', b'o'); os.setxattr('orphan', 'user.colour', b'red'); os.fsync(os.open('orphan', 0))";
    let host = mount(&world, &playground.masters());
    Program::start(&world.at("bucket")).run(write);
    crash(playground);
    drop(host);
    down.lift();
    let playground = start_playground(&world, "cluster", CLUSTER);
    assert_stored(&world, "orphan", b"o");
    eventually("no dirty file is left", PATIENCE, || {
        files_below(&at("worker-0/cache/pending")) == 0
    });

    let masters = playground.masters();
    run(&masters, "fs mount /scratch scratch:");
    run(&masters, "fs mkdir /scratch/dir");
    tree::record(&world, &masters);
    command(&masters, "backup")
        .arg(world.dir.path().join("backup"))
        .output()
        .unwrap();
    run(&masters, "quorum transfer 1");
    interrupt_snapshot(&world, &playground);
    let _down = world.server.inject(Fault::new(Effect::Hold).on(Op::Put));
    let _host = mount(&world, &masters);
    Program::start(&world.at("bucket"))
        .run("write('replica', b'its origin is lost'); os.fsync(os.open('replica', 0))");
    crash(playground);
    fs::remove_dir_all(at("worker-0")).unwrap();
    pack(&world, "cluster", &["cluster", "backup", SHOWN]);
}

#[test]
fn a_replica_is_persisted_and_an_interrupted_snapshot_is_installed() {
    let world = revive("0.2", "cluster");
    let dump = command("", "journal dump").arg(world.dir.path().join("cluster/master-0"));
    assert!(dump.output().unwrap().contains("SetDetails {"));
    let down = world.server.inject(Fault::new(Effect::Hold).on(Op::Put));
    let playground = start_playground(
        &world,
        "cluster",
        &format!("{CLUSTER} --takeover-seconds 1"),
    );
    let masters = playground.masters();
    let third = playground.role("master").last().unwrap();
    assert!(
        fs::read_to_string(&third.log)
            .unwrap()
            .contains("finishing the installation of a snapshot")
    );
    eventually("that master can lead", PATIENCE, || {
        command(&masters, "quorum transfer 3").output().is_ok()
    });
    tree::assert_as_recorded(&world, &masters);
    down.lift();
    assert_stored(&world, "replica", b"its origin is lost");
}

#[test]
fn a_backup_is_restored() {
    tree::assert_backup_as_recorded(&revive("0.2", "cluster"), " -o write=back");
}
