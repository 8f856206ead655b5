//! What POSIX says of attributes, special files and synchronous writes, in mounts that can be written.

use crate::{
    node::program::Program,
    store::Store,
    world::eventually,
    writing::{BACK, PATIENCE, THROUGH, await_closed},
};
use forebay_testkit::{
    http::{get, metric},
    port,
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use rustix::{
    fs::{CWD, FileType, Mode, XattrFlags, getxattr, listxattr, mknodat, removexattr, setxattr},
    io::Errno,
};
use std::{
    fs::{self, File, OpenOptions},
    io::{Read, Write},
    os::unix::{
        fs::{DirEntryExt, FileTypeExt, MetadataExt, PermissionsExt},
        net::{UnixListener, UnixStream},
    },
    path::Path,
    process::Command,
    thread,
};

fn set(path: &Path, name: &str, value: &str) {
    setxattr(path, name, value.as_bytes(), XattrFlags::empty()).unwrap();
}

/// All extended attributes, as `name=value`.
fn xattrs(path: &Path) -> Vec<String> {
    let mut names = [0; 256];
    let length = listxattr(path, &mut names).unwrap();
    let names = str::from_utf8(&names[..length]).unwrap();
    let pair = |name: &str| {
        let mut value = [0; 256];
        let length = getxattr(path, name, &mut value).unwrap();
        format!("{name}={}", value[..length].escape_ascii())
    };
    names.split_terminator('\0').map(pair).collect()
}

fn append(path: &Path, text: &str) {
    let mut file = OpenOptions::new().append(true).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

fn ino(path: &Path) -> u64 {
    fs::metadata(path).unwrap().ino()
}

#[test]
fn attributes_set_between_two_writers_stay_while_a_reader_has_the_file_open() {
    for store in Store::all() {
        let _local = store.mount();
        let log = store.world.at("log");
        let mut writer = File::create(&log).unwrap();
        let reader = File::open(&log).unwrap();
        writer.write_all(b"1").unwrap();
        set(&log, "user.old", "1");
        drop(writer);
        await_closed(&log);
        fs::set_permissions(&log, fs::Permissions::from_mode(0o600)).unwrap();
        set(&log, "user.new", "2");
        removexattr(&log, "user.old").unwrap();
        append(&log, "2");
        drop(reader);
        store.assert_has("log", "12");
        await_closed(&log);
        assert_eq!(fs::metadata(&log).unwrap().mode() & 0o777, 0o600);
        assert_eq!(xattrs(&log), ["user.new=2"]);
    }
}

#[test]
fn numbers_and_extended_attributes_stay_with_a_file() {
    for store in Store::all() {
        store.put("dir/found", b"1");
        store.put("dir/untouched", b"1");
        let local = store.mount();
        let at = |path: &str| store.world.at(path);
        let mut open = File::create(at("dir/new")).unwrap();
        let numbers = |paths: [&str; 4]| paths.map(|path| ino(&at(path)));
        let before = numbers(["dir", "dir/found", "dir/new", "dir/untouched"]);
        for path in ["dir", "dir/found", "dir/new"] {
            set(&at(path), "user.a", path);
        }
        assert_eq!(store.get("dir/new"), None, "it is still written");
        open.write_all(b"1").unwrap();
        drop(open);
        append(&at("dir/found"), "2");
        fs::rename(at("dir/new"), at("dir/moved")).unwrap();
        store.assert_has("dir/found", "12");
        store.assert_has("dir/moved", "1");
        fs::rename(at("dir"), at("other")).unwrap();
        assert!(local.stop().unwrap().success());

        let _local = store.mount();
        let paths = ["other", "other/found", "other/moved", "other/untouched"];
        assert_eq!(numbers(paths), before);
        let listed = fs::read_dir(at("other")).unwrap();
        let listed: Vec<_> = listed.map(|entry| entry.unwrap().ino()).collect();
        assert_eq!(listed, before[1..]);
        let found = paths.map(|path| xattrs(&at(path)).concat());
        assert_eq!(
            found,
            ["user.a=dir", "user.a=dir/found", "user.a=dir/new", ""]
        );

        // Another file, although it has the name.
        fs::write(at("other/temporary"), "3").unwrap();
        let temporary = ino(&at("other/temporary"));
        fs::rename(at("other/temporary"), at("other/found")).unwrap();
        store.assert_has("other/found", "3");
        await_closed(&at("other/found"));
        assert_eq!(ino(&at("other/found")), temporary);
        assert!(xattrs(&at("other/found")).is_empty());
    }
}

#[test]
fn extended_attributes_have_the_errors_of_a_disk() {
    let [store, _] = Store::both(THROUGH);
    store.put("closed", b"");
    let _local = store.mount();
    let _open = File::create(store.world.at("open")).unwrap();
    for path in ["closed", "open"].map(|name| store.world.at(name)) {
        let refused = |name, length, flags| setxattr(&path, name, &vec![0; length], flags).err();
        let any = XattrFlags::empty();
        let large = 2_000;
        assert_eq!(
            refused("user.a", 1, XattrFlags::REPLACE),
            Some(Errno::NODATA)
        );
        assert_eq!(refused("user.a", large, XattrFlags::CREATE), None);
        assert_eq!(refused("user.a", 1, XattrFlags::CREATE), Some(Errno::EXIST));
        assert_eq!(refused("user.b", large, any), Some(Errno::NOSPC));
        assert_eq!(refused("user.b", 1 << 16, any), Some(Errno::NOSPC));
        assert_eq!(refused("trusted.a", 1, any), Some(Errno::OPNOTSUPP));
        assert_eq!(
            refused("user.forebay.master", 1, any),
            Some(Errno::OPNOTSUPP)
        );
        assert_eq!(getxattr(&path, "user.a", &mut [0; 9]), Err(Errno::RANGE));
        removexattr(&path, "user.a").unwrap();
        assert_eq!(removexattr(&path, "user.a"), Err(Errno::NODATA));
        assert_eq!(getxattr(&path, "user.a", &mut [0; 9]), Err(Errno::NODATA));
    }
}

#[test]
fn extended_attributes_of_a_dirty_file_survive_its_upload_and_a_kill() {
    let [store, _] = Store::both(BACK);
    let mut local = store.mount();
    let world = &store.world;
    let at = |path: &str| store.world.at(path);
    let slow = world.server.inject(Fault::new(Effect::Hold).on(Op::Put));
    fs::write(at("uploaded"), "1").unwrap();
    set(&at("uploaded"), "user.old", "1");
    eventually("the upload has started", PATIENCE, || slow.hits() > 0);
    set(&at("uploaded"), "user.new", "2");
    removexattr(at("uploaded"), "user.old").unwrap();
    slow.lift();
    await_closed(&at("uploaded"));

    let denied = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    let mut dirty = File::create(at("dirty")).unwrap();
    dirty.write_all(b"1").unwrap();
    set(&at("dirty"), "user.a", "1");
    drop(dirty);
    set(&at("dirty"), "user.b", "2");
    let number = ino(&at("dirty"));
    local.process.kill();
    drop(local);
    denied.lift();
    let _local = store.mount();
    store.assert_has("dirty", "1");
    await_closed(&at("dirty"));
    assert_eq!(xattrs(&at("uploaded")), ["user.new=2"]);
    assert_eq!(xattrs(&at("dirty")), ["user.a=1", "user.b=2"]);
    assert_eq!(ino(&at("dirty")), number);
}

#[test]
fn a_reader_keeps_its_number_when_the_store_gets_another_file() {
    let [store, _] = Store::both(THROUGH);
    store.put("log", b"1");
    let _local = store.mount();
    let path = store.world.at("log");
    let reader = File::open(&path).unwrap();
    let number = reader.metadata().unwrap().ino();
    store.put("log", b"12");
    // The reader asks before anybody has looked the new file up.
    let master = format!(
        "unix:{}",
        store
            .world
            .dir
            .path()
            .join("state/run/master.sock")
            .display()
    );
    let sync = Forebay::new("fs")
        .unwrap()
        .args(["sync", "/", "--master", &master]);
    sync.output().unwrap();
    rustix::fs::fgetxattr(&reader, "user.forebay.current", &mut [0; 8]).unwrap();
    assert_eq!(reader.metadata().unwrap().ino(), number);
    eventually("the new file shows", PATIENCE, || ino(&path) != number);
    assert_eq!(reader.metadata().unwrap().ino(), number);
}

#[test]
fn a_lookup_suffices_for_stat_of_a_file_that_was_written() {
    let store = Store::scratch();
    let address = port::reserve().unwrap().to_string();
    let _local = store.mount_with(&["--http", &address]);
    let path = store.world.at("new");
    let number = File::create(&path).unwrap().metadata().unwrap().ino();
    await_closed(&path);
    let before = getattr_requests(&address);
    assert!((0..100).all(|_| ino(&path) == number));
    assert!(before > 0.0 && getattr_requests(&address) < before + 50.0);
}

#[test]
fn a_new_file_needs_no_request_for_its_attributes_and_shows_each_change() {
    let store = Store::scratch();
    let address = port::reserve().unwrap().to_string();
    let _local = store.mount_with(&["--http", &address]);
    let at = |n: u32| store.world.at(&format!("dir/{n}"));
    fs::create_dir(store.world.at("dir")).unwrap();
    let before = getattr_requests(&address);
    for n in 0..100 {
        fs::write(at(n), "new").unwrap();
    }
    // After each change of the directory, the kernel asks for the attributes of that.
    assert!(getattr_requests(&address) < before + 150.0);
    for n in 100..120 {
        let mut file = File::create(at(n)).unwrap();
        let number = file.metadata().unwrap().ino();
        file.write_all(b"new").unwrap();
        assert_eq!((file.metadata().unwrap().len(), ino(&at(n))), (3, number));
        let removed = File::create(at(0).with_extension("tmp")).unwrap();
        fs::remove_file(at(0).with_extension("tmp")).unwrap();
        assert_eq!(removed.metadata().unwrap().nlink(), 0);
    }
}

fn getattr_requests(address: &str) -> f64 {
    let (_, metrics) = get(address, "/metrics").unwrap();
    metric(
        &metrics,
        r#"forebay_fuse_request_seconds_count{op="getattr"}"#,
    )
}

#[test]
fn closing_a_duplicate_after_fstat_does_not_store_a_part() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let mut file = File::create(store.world.at("new")).unwrap();
    file.write_all(b"part").unwrap();
    file.metadata().unwrap();
    drop(file.try_clone().unwrap());
    assert_eq!(store.get("new"), None);
    drop(file);
    store.assert_has("new", "part");
}

#[test]
fn fifos_and_sockets_connect_programs() {
    for store in Store::all() {
        let local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::create_dir(at("run")).unwrap();
        let mknod = |path, kind| mknodat(CWD, at(path), kind, Mode::RWXU, 0);
        mknod("run/fifo", FileType::Fifo).unwrap();
        mknod("run/file", FileType::RegularFile).unwrap();
        assert_eq!(
            mknod("run/device", FileType::CharacterDevice),
            Err(Errno::PERM)
        );
        let listener = UnixListener::bind(at("run/socket")).unwrap();
        let client = UnixStream::connect(at("run/socket")).unwrap();
        (&client).write_all(b"x").unwrap();
        listener.accept().unwrap().0.read_exact(&mut [0]).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| fs::write(at("run/fifo"), "through").unwrap());
            assert_eq!(fs::read(at("run/fifo")).unwrap(), b"through");
        });
        drop((listener, client));
        store.assert_has("run/fifo", "");
        fs::rename(at("run"), at("moved")).unwrap();
        assert!(local.stop().unwrap().success());

        let _local = store.mount();
        let entries = fs::read_dir(at("moved")).unwrap();
        let kinds: Vec<_> = entries
            .map(|entry| entry.unwrap().file_type().unwrap())
            .collect();
        assert!(kinds[0].is_fifo() && kinds[1].is_file() && kinds[2].is_socket());
        fs::remove_dir_all(at("moved")).unwrap();
        store.flush();
        assert_eq!(store.keys(), [""; 0]);
    }
}

/// The users exist on every Debian system.
const PJDFSTEST: &str = r#"
[features]
posix_fallocate = {}
rename_ctime = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.002
allow_remount = false
expected_failures = []
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
"#;

/// Cases of other system calls that create a hard link.
const LINKING: [&str; 4] = [
    "rename::preserve_metadata::",
    "rename::to_multiply_linked::",
    "unlink::update_ctime_success::",
    "unlink::unchanged_ctime_failed::",
];

/// Whether a case of pjdfstest needs a hard link or a device, which no under store can hold.
fn needs_link_or_device(case: &str) -> bool {
    case.starts_with("link::")
        || LINKING.iter().any(|name| case.starts_with(name))
        || ["::block", "::char"]
            .iter()
            .any(|kind| case.ends_with(kind))
}

/// The POSIX test suite: `make pjdfstest`.
#[test]
#[ignore = "needs pjdfstest and root"]
fn pjdfstest_passes() {
    for store in Store::with_scratch() {
        let dir = store.world.dir.path();
        fs::set_permissions(dir, PermissionsExt::from_mode(0o755)).unwrap();
        fs::write(dir.join("pjdfstest.toml"), PJDFSTEST).unwrap();
        let local = store.mount_with(&["--allow-other"]);
        let output = Command::new("pjdfstest")
            .env("NO_COLOR", "1")
            .env("RUST_BACKTRACE", "0")
            .arg("--configuration-file")
            .arg(dir.join("pjdfstest.toml"))
            .arg("--path")
            .arg(store.world.at(""))
            .arg("--secondary-fs")
            .arg(dir)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let mut passed = 0;
        let mut skipped = 0;
        let mut excused = 0;
        let mut failed = Vec::new();
        // These cases create a path of 4 KiB, and a key of S3 has at most 1 KiB.
        let is_bucket = !store.is_directory && !store.is_scratch();
        let mut too_long = 0;
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [_, "ok"] => passed += 1,
                [_, "skipped"] => skipped += 1,
                [case, "FAILED"] if !store.is_scratch() && needs_link_or_device(case) => {
                    excused += 1;
                }
                [case, "FAILED"] if is_bucket && case.ends_with("::enametoolong_path") => {
                    too_long += 1;
                }
                [case, "FAILED"] => failed.push(format!("{case}{}", lines.peek().unwrap_or(&""))),
                _ => {}
            }
        }
        println!(
            "{store}: {passed} passed, {excused} need hard links or devices, {too_long} long keys, {skipped} skipped"
        );
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("Summary: "), "{store}: {text}{errors}");
        assert!(failed.is_empty(), "{store}:\n{}", failed.join("\n"));
        assert!(passed > 250, "{store}: {text}");
        assert!(local.stop().unwrap().success());
    }
}

#[test]
fn unprivileged_changes_clear_the_set_id_bits() {
    let store = Store::scratch();
    let _local = store.mount_with(&["--allow-other"]);
    let mut program = Program::start(&store.world.mount_point());
    program.run("os.chmod('.', 0o777); opened = lambda flags: os.open(name, flags)");
    let changes = [
        "os.write(opened(os.O_WRONLY), b'x')",
        "os.write(opened(os.O_RDWR), b'x')",
        "os.posix_fallocate(opened(os.O_WRONLY), 0, 9)",
        "opened(os.O_WRONLY | os.O_TRUNC)",
        "os.truncate(name, 1)",
    ];
    // The kernel writes the larger one in passthrough.
    for size in [2, 16 << 20] {
        for (n, change) in changes.into_iter().enumerate() {
            for user in [0, 1000] {
                let mode = if user == 0 { "0o6777" } else { "0o777" };
                let name = format!("{size}-{n}-{user}");
                program.run(&format!(
                    "name = '{name}'; write(name, bytes({size})); os.chmod(name, 0o6777)"
                ));
                await_closed(&store.world.at(&name));
                program.run(&format!("os.seteuid({user}); {change}; os.seteuid(0)"));
                program.run(&format!(
                    "assert os.stat(name).st_mode & 0o7777 == {mode}, name"
                ));
            }
        }
    }
}

#[test]
fn a_synchronous_write_survives_a_kill() {
    let writes = [
        "os.write(os.open('0', os.O_CREAT | os.O_WRONLY | os.O_SYNC), b'x')",
        "os.write(os.open('1', os.O_CREAT | os.O_RDWR | os.O_DSYNC), b'x')",
        // Not every build of Python has `pwritev2`.
        "import ctypes as c; RWF_DSYNC = 2; data = c.create_string_buffer(b'x'); \
         vector = (c.c_size_t * 2)(c.addressof(data), 1); fd = os.open('2', os.O_CREAT | os.O_WRONLY); \
         assert c.CDLL(None).pwritev2(fd, vector, 1, c.c_long(0), RWF_DSYNC) == 1",
    ];
    for store in Store::with_scratch() {
        let mut local = store.mount();
        let mut program = Program::start(&store.world.mount_point());
        for write in writes {
            program.run(write);
        }
        local.process.kill();
        drop(local);
        let _local = store.mount();
        for name in ["0", "1", "2"] {
            store.assert_has(name, "x");
        }
    }
}
