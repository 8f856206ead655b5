//! All programs of a mount see one file, and it behaves as on a disk.

use crate::{
    node::program::Program,
    store::Store,
    world::{BUCKET, World, eventually},
    writing::{BACK, PATIENCE, THROUGH},
};
use std::fs;

#[test]
fn a_reader_that_came_first_sees_every_write() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let mut program = Program::start(&store.world.mount_point());
        program.run(
            "write('log', b'one'); fd = os.open('log', os.O_RDONLY); os.fsync(fd); os.close(fd)",
        );
        store.assert_has("log", "one");
        program.run("import mmap; r = os.open('log', os.O_RDONLY); number = os.fstat(r).st_ino");
        program.run(
            "m = mmap.mmap(r, 3, prot=mmap.PROT_READ); assert os.read(r, 9) == m[:] == b'one'",
        );
        program.run("w = os.open('log', os.O_WRONLY); os.write(w, b'One, two')");
        program.run("assert os.read(r, 9) == b', two' and m[:] == b'One'; os.close(w)");
        store.assert_has("log", "One, two");
        program.run("os.rename('log', 'moved'); write('moved', b'three')");
        program.run("assert os.pread(r, 9, 0) == b'three' and os.fstat(r).st_size == 5");
        program.run("assert os.fstat(r).st_ino == os.stat('moved').st_ino == number");
        store.assert_has("moved", "three");
        program.run("os.remove('moved'); assert os.pread(r, 9, 0) == b'three'");
        program.end();
    }
}

#[test]
fn sqlite_readers_see_each_commit() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let [mut reader, mut writer] = [(); 2].map(|()| Program::start(&store.world.mount_point()));
        let commit = |sql| {
            format!(
                "import sqlite3; db = sqlite3.connect('db'); db.executescript('{sql}'); db.close()"
            )
        };
        writer.run(&commit("create table t (v)"));
        reader.run("import sqlite3; db = sqlite3.connect('file:db?mode=ro', uri=True, timeout=0)");
        for rows in 0..3 {
            reader.run(&format!(
                "assert db.execute('select count(*) from t').fetchall() == [({rows},)]"
            ));
            writer.run(&commit("insert into t values (zeroblob(9000))"));
        }
        // Its read lock keeps the writer out.
        reader.run("db.execute('begin'); db.execute('select * from t').fetchall()");
        writer.run("import fcntl; fd = os.open('db', os.O_RDWR)");
        writer.send("fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)");
        assert_eq!(writer.answer().as_deref(), Some("EAGAIN"), "{store}");
        reader.end();
        writer.end();
    }
}

#[test]
fn a_file_can_be_written_after_its_object_was_deleted() {
    for mode in ["write=through", "write=back"] {
        let world = World::new();
        world.put_bytes("a", b"old");
        world.put_bytes("b", b"old");
        let local = world.local("1GiB", &["--option", mode, "--option", "sync=1h"]);
        let mut program = Program::start(&world.mount_point());
        program.run("assert open('a').read() == open('b').read() == 'old'");
        world.store.delete_all(BUCKET, "").unwrap();
        program.run("write('a', b'new')");
        program.run("with open('b', 'ab') as file: file.write(b'new')");
        program.end();
        assert!(local.stop().unwrap().success());
        assert_eq!(
            ["a", "b"].map(|key| world.stored(key).unwrap()),
            [b"new"; 2]
        );
    }
}

#[test]
fn touch_transfers_nothing() {
    for options in [THROUGH, BACK] {
        let world = World::new();
        world.put("large", 1, 32 << 20);
        world.put("small", 2, 100);
        let local = world.local("1GiB", &options);
        let mut program = Program::start(&world.mount_point());
        program.run("assert os.system('touch -d @1700000000 large small') == 0");
        program.run("assert os.stat('large').st_mtime == os.stat('small').st_mtime == 1700000000");
        program.end();
        assert!(local.stop().unwrap().success());
        let stats = world.server.stats();
        assert_eq!((stats.bytes, stats.put), (0, 0));
    }
}

#[test]
fn an_upload_changes_no_time() {
    let world = World::new();
    let options = ["--option", "write=back", "--option", "sync=1h"];
    let local = world.local("1GiB", &options);
    let mut program = Program::start(&world.mount_point());
    program.run("for dir in 'new', 'unpacked': os.mkdir(dir); write(dir + '/file', b'x')");
    program.run(
        "os.utime('unpacked', (7, 7)); names = 'new', 'new/file', 'unpacked', 'unpacked/file'",
    );
    let times = "[(it.st_mtime_ns, it.st_ctime_ns) for it in map(os.stat, names)]";
    program.run(&format!("before = {times}"));
    for path in ["/new/file", "/unpacked/file"] {
        eventually("the file is published", PATIENCE, || {
            world.fs_at_master(&["cat", path]).output().is_ok()
        });
    }
    program.run(&format!("assert before == {times}"));
    program.end();
    assert!(local.stop().unwrap().success());

    let _local = world.local("1GiB", &options);
    Program::start(&world.mount_point()).run("assert os.stat('unpacked').st_mtime == 7");
}

#[test]
fn temporary_files_can_be_named_later() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let mut program = Program::start(&store.world.mount_point());
        program.run("spill, kept = (os.open('.', os.O_TMPFILE | os.O_RDWR) for _ in 'ab')");
        program.run("os.write(spill, b'spill'); os.fsync(spill); os.write(kept, b'kept')");
        program
            .run("assert os.pread(spill, 9, 0) == b'spill' and not os.listdir(); os.close(spill)");
        program.run("here = os.open('.', os.O_RDONLY); assert os.fstat(kept).st_nlink == 0");
        program.run(
            "os.link(f'/proc/self/fd/{kept}', 'named', dst_dir_fd=here, follow_symlinks=True)",
        );
        program.run("os.write(kept, b' on'); os.close(kept); assert os.listdir() == ['named']");
        program.end();
        store.assert_has("named", "kept on");
    }
}

#[test]
fn space_can_be_asked_for_beyond_the_end() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let mut program = Program::start(&store.world.mount_point());
        program.run(
            "write('log', b'start'); assert os.system('fallocate --keep-size -l 1M log') == 0",
        );
        program.run("assert os.system('fallocate --keep-size --zero-range -o 2 -l 1M log') == 0");
        program.end();
        store.assert_has("log", "st\0\0\0");
    }
}

#[test]
fn put_respects_quotas() {
    let world = World::new();
    let _local = world.local(
        "1GiB",
        &["--option", "write=back", "--option", "quota=1MiB"],
    );
    let source = world.dir.path().join("source");
    let put = |size, target| {
        fs::write(&source, vec![b'x'; size]).unwrap();
        world
            .fs_at_master(&["put", source.to_str().unwrap(), target])
            .output()
    };
    put(600 << 10, "/first").unwrap();
    let refused = put(600 << 10, "/second").unwrap_err().to_string();
    assert!(refused.contains("quota exceeded"), "{refused}");
    assert_eq!(world.stored("second"), None);
    put(900 << 10, "/first").unwrap();
    assert_eq!(world.stored("first").unwrap().len(), 900 << 10);
}
