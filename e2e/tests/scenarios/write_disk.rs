//! Writing while the disk of the cache fails. Needs root and loop devices.

use crate::{
    editing::refusal,
    node::{
        in_place::content,
        mappings::{mapping, with_file},
        program::Program,
    },
    store::Store,
    world::{assert_same, eventually},
    writing::{BACK, PATIENCE, THROUGH, noise},
};
use forebay_testkit::{
    proc::thread_states,
    s3::{Effect, Fault, Op},
};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
    mount::{UnmountFlags, unmount},
    process::{Pid, Resource, Rlimit, prlimit},
};
use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    os::unix::fs::{FileExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
};

const MIB: u64 = 1 << 20;

/// The mount point of an image with ext4.
pub(crate) struct Disk(PathBuf);

fn run(command: &mut Command) {
    let is_done = command.status().is_ok_and(|status| status.success());
    assert!(
        is_done,
        "{command:?} failed: this test needs root, e2fsprogs and loop devices"
    );
}

impl Disk {
    pub(crate) fn new(image: &Path, size: u64, at: PathBuf) -> Disk {
        File::create(image).unwrap().set_len(size).unwrap();
        run(Command::new("mkfs.ext4")
            .args(["-q", "-b4096", "-m0"])
            .arg(image));
        Disk::mount(image, at)
    }

    pub(crate) fn mount(image: &Path, at: PathBuf) -> Disk {
        fs::create_dir_all(&at).unwrap();
        // Only what is synced reaches the image soon.
        run(Command::new("mount")
            .arg("-oloop,commit=300")
            .args([image, &at]));
        Disk(at)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

#[test]
fn cached_files_give_way_before_a_writer_gets_enospc() {
    for [store, _] in [THROUGH, BACK].map(Store::both) {
        let world = &store.world;
        let dir = store.world.dir.path();
        let _disk = Disk::new(&dir.join("image"), 128 * MIB, dir.join("cache"));
        let cached: Vec<_> = (0..18)
            .map(|n| world.put(&format!("in/{n}"), n, 4 * MIB))
            .collect();
        let _local = world.local("90MiB", &store.options);
        let fill_cache = || {
            for (n, content) in cached.iter().enumerate() {
                assert_same(&world.at(&format!("in/{n}")), content);
            }
        };
        fill_cache();
        let bytes = noise(1, 80 << 20);
        fs::write(world.at("checkpoint"), &bytes).unwrap();
        store.assert_has("checkpoint", &bytes);

        fill_cache();
        let mut file = File::create(world.at("large")).unwrap();
        fallocate(&file, FallocateFlags::empty(), 0, 80 * MIB).unwrap();
        assert_eq!(
            fallocate(&file, FallocateFlags::empty(), 0, 999 * MIB),
            Err(Errno::NOSPC)
        );
        file.write_all(&bytes).unwrap();
        assert_eq!(
            file.write_all(&bytes).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
        file.sync_all().unwrap();
        let size = file.metadata().unwrap().len() as usize;
        drop(file);
        store.assert_has("large", &bytes.repeat(2)[..size]);
        fill_cache();
    }
}

/// The worst case: records reach the disk before their contents.
fn sync_records_as_of_another_boot(path: &Path) {
    let boot = fs::read("/proc/sys/kernel/random/boot_id").unwrap();
    let mut log = fs::read(path).unwrap();
    let mut rest = &mut log[..];
    while let Some(length) = rest.get(16..20) {
        let length = u32::from_le_bytes(length.try_into().unwrap()) as usize;
        let entry = rest.split_off_mut(..20 + length).unwrap();
        if let Some(at) = entry.windows(boot.len()).position(|bytes| bytes == boot) {
            entry[at] = b'x';
            let crc = crc32c::crc32c(&entry[8..]);
            entry[4..8].copy_from_slice(&crc.to_le_bytes());
        }
    }
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&log, 0).unwrap();
    file.sync_all().unwrap();
    File::open(path.with_extension(""))
        .unwrap()
        .sync_all()
        .unwrap();
}

/// A copy of the image lacks what was only in the page cache, as a disk does after a power cut.
#[test]
fn what_was_synced_survives_a_power_cut() {
    let [store, _] = Store::both(BACK);
    let world = &store.world;
    let dir = store.world.dir.path();
    let [image, after] = ["image", "after"].map(|name| dir.join(name));
    let disk = Disk::new(&image, 512 * MIB, dir.join("disk"));
    for name in ["cache", "state"] {
        fs::create_dir(disk.0.join(name)).unwrap();
        symlink(disk.0.join(name), dir.join(name)).unwrap();
    }
    store.put("closed", b"old");
    let mut local = world.local("64MiB", &BACK);
    let denied = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    let sync = |name, content: &[u8]| {
        let mut file = File::create(world.at(name)).unwrap();
        file.write_all(content).unwrap();
        file.sync_all().unwrap();
        file
    };
    let bytes = noise(1, 1 << 20);
    fs::write(world.at("closed"), &bytes).unwrap();
    fs::write(world.at("_SUCCESS"), "").unwrap();
    sync("model.tmp", &bytes);
    fs::rename(world.at("model.tmp"), world.at("model")).unwrap();
    sync("replaced", b"first");
    sync("replaced", &bytes);
    let open = sync("open", &bytes);
    fs::write(disk.0.join("witness"), "not synced").unwrap();
    local.process.kill();
    sync_records_as_of_another_boot(&disk.0.join("cache/dirty.log"));
    run(Command::new("cp").args([&image, &after]));
    drop((open, local, disk));

    let disk = Disk::mount(&after, dir.join("disk"));
    assert!(
        fs::read(disk.0.join("witness"))
            .unwrap_or_default()
            .is_empty()
    );
    denied.lift();
    let local = world.local("64MiB", &BACK);
    for path in ["/closed", "/_SUCCESS"] {
        assert!(refusal(world, &["retry", path]).contains("use --force"));
    }
    assert_eq!(store.get("_SUCCESS"), None);
    world.fs(&["retry", "--force"], "_SUCCESS");
    assert!(local.stop().unwrap().success());
    for name in ["model", "replaced", "open"] {
        store.assert_has(name, &bytes);
    }
    store.assert_has("closed", "old");
    assert_eq!(
        store.keys(),
        ["_SUCCESS", "closed", "model", "open", "replaced"]
    );
}

#[test]
fn what_msync_has_synced_survives_a_power_cut() {
    let [[through, _], [back, _]] = [THROUGH, BACK].map(Store::both);
    for store in [through, back, Store::scratch()] {
        let world = &store.world;
        let dir = store.world.dir.path();
        let [image, after] = ["image", "after"].map(|name| dir.join(name));
        let disk = Disk::new(&image, 512 * MIB, dir.join("cache"));
        let mount = || {
            if store.is_scratch() {
                return world.local_of_files("256MiB", &[], &["scratch:"]);
            }
            world.local("256MiB", &store.options)
        };
        let mut local = with_file(&store, mount);
        let denied = Fault::new(Effect::AccessDenied).on(Op::Put);
        let denied = (store.options == BACK).then(|| world.server.inject(denied));
        let mut program = mapping(&world.mount_point());
        // Only one page: the rest of the file must reach the disk, too.
        program.run("m[:2] = b'ab'; m.flush(0, 4096)");
        local.process.kill();
        run(Command::new("cp").args([&image, &after]));
        program.end();
        drop((local, disk, denied));

        let _disk = Disk::mount(&after, dir.join("cache"));
        let _local = mount();
        store.assert_has("file", content("ab"));
        assert_eq!(fs::read_dir(world.mount_point()).unwrap().count(), 1);
    }
}

#[test]
fn what_was_synced_in_scratch_survives_a_power_cut() {
    let store = Store::scratch();
    let world = &store.world;
    let dir = store.world.dir.path();
    let [image, after] = ["image", "after"].map(|name| dir.join(name));
    // Only the cache: the journal of the masters would flush their disk with each change.
    let disk = Disk::new(&image, 512 * MIB, dir.join("cache"));
    let mount = || world.local_of_files("64MiB", &[], &["scratch:"]);
    let mut local = mount();
    let bytes = noise(1, 1 << 20);
    let mut file = File::create(world.at("appended")).unwrap();
    file.write_all(&bytes[1..]).unwrap();
    file.sync_all().unwrap();
    // A new content without `fsync`, which replaces a synced one.
    file.write_all_at(&bytes, 0).unwrap();
    drop(file);
    let mut file = File::create(world.at("synced")).unwrap();
    file.write_all(&bytes).unwrap();
    file.sync_all().unwrap();
    fs::write(world.at("synced later"), &bytes).unwrap();
    crate::writing::await_closed(&world.at("synced later"));
    File::open(world.at("synced later"))
        .unwrap()
        .sync_all()
        .unwrap();
    fs::write(world.at("closed"), &bytes).unwrap();
    local.process.kill();
    run(Command::new("cp").args([&image, &after]));
    drop((file, local, disk));

    let _disk = Disk::mount(&after, dir.join("cache"));
    let _local = mount();
    for name in ["appended", "synced", "synced later"] {
        store.assert_has(name, &bytes);
    }
    assert!(
        fs::read(world.at("closed")).is_err(),
        "it had not reached the disk"
    );
}

#[test]
fn names_in_scratch_survive_a_power_cut_of_the_masters_with_or_without_fsync() {
    let store = Store::scratch();
    let world = &store.world;
    let dir = store.world.dir.path();
    let [image, after] = ["image", "after"].map(|name| dir.join(name));
    let disk = Disk::new(&image, 512 * MIB, dir.join("disk"));
    fs::create_dir(disk.0.join("state")).unwrap();
    symlink(disk.0.join("state"), dir.join("state")).unwrap();
    let mount = || world.local_of_files("64MiB", &[], &["scratch:"]);
    let mut local = mount();
    for name in ["synced", "unsynced"] {
        let at = |file| world.at(name).join(file);
        fs::create_dir(world.at(name)).unwrap();
        for file in ["removed", "renamed"] {
            fs::write(at(file), file).unwrap();
        }
        fs::rename(at("renamed"), at("kept")).unwrap();
        fs::remove_file(at("removed")).unwrap();
        if name == "synced" {
            File::open(world.at(name)).unwrap().sync_all().unwrap();
        }
    }
    local.process.kill();
    run(Command::new("cp").args([&image, &after]));
    drop((local, disk));

    let _disk = Disk::mount(&after, dir.join("disk"));
    let _local = mount();
    for name in ["synced", "unsynced"] {
        assert_eq!(fs::read_dir(world.at(name)).unwrap().count(), 1);
        store.assert_has(&format!("{name}/kept"), "renamed");
    }
}

/// A disk that takes no write until this is dropped.
struct Frozen<'a>(&'a Path);

impl Frozen<'_> {
    fn new(disk: &Disk) -> Frozen<'_> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&disk.0));
        Frozen(&disk.0)
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let _ = Command::new("fsfreeze")
            .arg("--unfreeze")
            .arg(self.0)
            .status();
    }
}

#[test]
fn a_stalled_disk_stops_only_the_programs_that_need_it() {
    let store = Store::bucket(["--option", "write=through", "--option", "sync=never"]);
    let world = &store.world;
    let dir = store.world.dir.path();
    let disk = Disk::new(&dir.join("image"), 128 * MIB, dir.join("cache"));
    store.put("cached", b"cached");
    store.put("unlisted/file", b"");
    let local = world.local("64MiB", &store.options);
    let start = |line: &str| {
        let mut program = Program::start(&local.mount_point);
        program.run(line);
        program
    };
    let mut reader = start("fd = os.open('cached', os.O_DIRECT); os.pread(fd, 6, 0)");
    let changes = [
        "write(fd, b'x')",
        "ftruncate(fd, 9)",
        "posix_fallocate(fd, 0, 9)",
    ];
    let open = |n| start(&format!("fd = os.open('{n}', os.O_WRONLY | os.O_CREAT)"));
    let mut writers: Vec<_> = (0..4 * changes.len()).map(open).collect();

    let frozen = Frozen::new(&disk);
    for (writer, change) in writers.iter_mut().zip(changes.iter().cycle()) {
        writer.send(&format!("os.{change}"));
    }
    eventually("all changes wait for the disk", PATIENCE, || {
        let threads = thread_states(local.process.pid());
        threads.iter().filter(|state| **state == 'D').count() >= writers.len()
    });
    reader.run("assert os.pread(fd, 6, 0) == b'cached' and os.listdir('unlisted') == ['file']");
    assert!(writers.iter().all(|writer| writer.try_answer().is_none()));
    drop(frozen);
    for writer in writers {
        assert_eq!(writer.answer().as_deref(), Some("ok"));
        writer.end();
    }
    reader.end();
}

#[test]
fn at_its_limit_of_descriptors_a_mount_refuses_files_and_stores_those_that_it_took() {
    let store = Store::bucket(BACK);
    let local = store.mount();
    let pid = Pid::from_raw(local.process.pid().cast_signed());
    let limit = Rlimit {
        current: Some(400),
        maximum: Some(400),
    };
    prlimit(pid, Resource::Nofile, limit).unwrap();
    let create = |index: usize| fs::File::create(store.world.at(&format!("f{index}")));
    let open: Vec<_> = (0..400).map_while(|index| create(index).ok()).collect();
    let refusal = create(open.len()).unwrap_err();
    assert_eq!(refusal.raw_os_error(), Some(Errno::MFILE.raw_os_error()));
    let accepted = open.len();
    for mut file in open {
        file.write_all(b"kept").unwrap();
    }
    // Closed files do not count.
    for index in accepted..600 {
        create(index).unwrap().write_all(b"kept").unwrap();
    }
    for index in 0..600 {
        store.assert_has(&format!("f{index}"), "kept");
    }
}
