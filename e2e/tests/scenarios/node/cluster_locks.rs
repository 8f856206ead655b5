//! Locks across nodes, with the default options.

use super::{
    one_winner::{in_each_mode, two_programs},
    program::Program,
    write_back::RECOVERY,
    writing::volume_at,
    *,
};

const OPEN: &str = "from fcntl import *; fd = os.open('file', os.O_RDWR | os.O_CREAT)";

fn answer(program: &mut Program, line: &str) -> String {
    program.send(line);
    program.answer().unwrap()
}

#[test]
fn a_lock_excludes_other_nodes_and_shows_their_writes() {
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        let [mut one, mut other] = two_programs(&node, mode, &[]);
        one.run(OPEN);
        other.run(OPEN);
        for (lock, first, second) in [("flock", "a", "bb"), ("lockf", "ccc", "dddd")] {
            one.run(&format!(
                "{lock}(fd, LOCK_EX); os.pwrite(fd, b'{first}', 0)"
            ));
            let refused = answer(&mut other, &format!("{lock}(fd, LOCK_SH | LOCK_NB)"));
            assert_eq!(refused, "EAGAIN", "{mode} {lock}");
            other.send(&format!("{lock}(fd, LOCK_EX)"));
            one.run(&format!("{lock}(fd, LOCK_UN)"));
            if mode == "through" {
                assert_eq!(node.object("file").unwrap(), first.as_bytes());
            }
            assert_eq!(other.answer().unwrap(), "ok");
            other.run(&format!("assert os.pread(fd, 9, 0) == b'{first}'"));
            // Closing the file gives the lock up.
            other.run(&format!("os.pwrite(fd, b'{second}', 0); os.close(fd)"));
            one.run(&format!(
                "{lock}(fd, LOCK_SH); assert os.pread(fd, 9, 0) == b'{second}'"
            ));
            one.run(&format!("{lock}(fd, LOCK_UN)"));
            other.run(OPEN);
        }
        // A descriptor for reading moves on, too, and ranges are independent.
        other.run("os.close(fd); fd = os.open('file', os.O_RDONLY); os.read(fd, 9)");
        one.run("lockf(fd, LOCK_EX, 1, 9); lockf(fd, LOCK_EX, 5); os.pwrite(fd, b'later', 0); lockf(fd, LOCK_UN, 5)");
        other.run("lockf(fd, LOCK_SH, 5); assert os.pread(fd, 9, 0) == b'later'");
        assert_eq!(answer(&mut other, "lockf(fd, LOCK_SH | LOCK_NB)"), "EAGAIN");
        one.end();
        other.run("lockf(fd, LOCK_SH); assert os.listdir() == ['file']");
        other.end();
    }
}

#[test]
fn nodes_that_create_and_empty_a_lock_file_and_append_under_it_lose_nothing() {
    const TURNS: &str = "for turn in range(10): \
        lock = open('lock', 'w'); flock(lock, LOCK_EX); \
        write('count', b'%d' % (int(open('count').read()) + 1)); lock.close(); \
        flock(log, LOCK_EX); log.write(b'line'); flock(log, LOCK_UN)";
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        let mut programs = two_programs(&node, mode, &[]);
        programs[0].run("write('count', b'0')");
        for line in [
            "from fcntl import *; log = open('log', 'ab', 0)",
            TURNS,
            "log.close()",
            "assert (open('count').read(), open('log').read()) == ('20', 'line' * 20)",
            "assert sorted(os.listdir()) == ['count', 'lock', 'log'], os.listdir()",
        ] {
            for program in &mut programs {
                program.send(line);
            }
            let answers = programs.each_ref().map(|it| it.answer().unwrap());
            assert_eq!(answers, ["ok"; 2], "{mode}: {line}");
        }
        programs.into_iter().for_each(Program::end);
        node.await_clean();
    }
}

#[test]
fn nodes_that_save_a_new_lock_file_at_the_same_time_lock_the_same_file() {
    // As a shell does for `exec 9>file`.
    const SAVE: &str = "os.close(os.dup(fd))";
    const LOCK: &str = "flock(fd, LOCK_EX | LOCK_NB)";
    let orders = [
        [(0, SAVE), (0, LOCK), (1, SAVE)],
        [(0, SAVE), (1, SAVE), (0, LOCK)],
        [(1, SAVE), (0, SAVE), (0, LOCK)],
        [(0, LOCK), (1, SAVE), (0, SAVE)],
    ];
    in_each_mode(|_, mut programs| {
        for (n, order) in orders.iter().enumerate() {
            for program in &mut programs {
                program.run(&OPEN.replace("file", &n.to_string()));
            }
            for (node, line) in order {
                programs[*node].run(line);
            }
            assert_eq!(answer(&mut programs[1], LOCK), "EAGAIN", "{order:?}");
            programs[0].run("os.close(fd)");
            programs[1].run("flock(fd, LOCK_EX); assert os.fstat(fd).st_nlink == 1; os.close(fd)");
        }
        programs[0].run("assert sorted(os.listdir()) == list('0123'), os.listdir()");
        programs.into_iter().for_each(Program::end);
    });
}

#[test]
fn a_removed_lock_file_does_not_replace_a_new_one_with_the_same_bytes() {
    in_each_mode(|node, [mut one, mut other]| {
        for bytes in ["", "1"] {
            let name = format!("from fcntl import *; name = 'file{bytes}'");
            one.run(&format!("{name}; write(name, b'{bytes}')"));
            node.await_clean();
            other.run(&format!("{name}; fd = os.open(name, os.O_RDWR)"));
            one.run(&format!("os.unlink(name); write(name, b'{bytes}')"));
            node.await_clean();
            other.run("flock(fd, LOCK_EX); os.write(fd, b'late')");
            assert_eq!(answer(&mut other, "os.close(fd)"), "ESTALE", "{bytes:?}");
            one.run(&format!("assert open(name).read() == '{bytes}'"));
        }
        one.end();
        other.end();
    });
}

#[test]
fn a_lock_file_guards_another_file_that_is_open_for_writing() {
    const COUNT: &str = "flock(fd, LOCK_EX); os.pwrite(data, b'%d' % (int(os.pread(data, 9, 0)) + 1), 0); flock(fd, LOCK_UN)";
    in_each_mode(|_, mut programs| {
        programs[0].run("write('count', b'0')");
        for program in &mut programs {
            program.run(&format!("{OPEN}; data = os.open('count', os.O_RDWR)"));
        }
        for turn in 0..6 {
            programs[turn % 2].run(COUNT);
        }
        programs[0].run("flock(fd, LOCK_EX); assert open('count').read() == '6'");
        programs.into_iter().for_each(Program::end);
    });
}

#[test]
fn the_next_holder_sees_what_a_mapping_has_written() {
    const COUNT: &str = "flock(fd, LOCK_EX); mapped[0] += 1; flock(fd, LOCK_UN)";
    in_each_mode(|_, mut programs| {
        programs[0].run("write('file', bytes(1))");
        for program in &mut programs {
            program.run(&format!("{OPEN}; import mmap; mapped = mmap.mmap(fd, 1)"));
        }
        for turn in 0..6 {
            programs[turn % 2].run(COUNT);
        }
        programs[0].run("flock(fd, LOCK_EX); assert mapped[0] == 6, mapped[0]");
        programs.into_iter().for_each(Program::end);
    });
}

#[test]
fn the_holder_of_a_lock_file_that_another_node_has_removed_sees_that() {
    in_each_mode(|_, [mut one, mut other]| {
        one.run("write('file', b''); write('kept', b'')");
        other.run(&format!("{OPEN}; kept = os.open('kept', os.O_RDWR)"));
        one.run("os.unlink('file'); os.rename('kept', 'renamed')");
        other.run("flock(fd, LOCK_EX); assert os.fstat(fd).st_nlink == 0");
        other.run("flock(kept, LOCK_EX); assert os.fstat(kept).st_nlink == 1");
        one.end();
        other.end();
    });
}

#[test]
fn the_holder_of_a_lock_file_sees_that_another_file_has_its_name() {
    in_each_mode(|_, [mut one, mut other]| {
        for replace in [
            "write('new', b'new'); os.rename('new', name)",
            "os.unlink(name); write(name, b'new')",
        ] {
            for access in ["O_RDWR", "O_RDONLY"] {
                let name = format!("from fcntl import *; name = '{access}{}'", replace.len());
                one.run(&format!("{name}; write(name, b'old')"));
                other.run(&format!("{name}; fd = os.open(name, os.{access})"));
                one.run(replace);
                one.run("flock(os.open(name, os.O_RDWR), LOCK_EX)");
                other.run("flock(fd, LOCK_EX | LOCK_NB)");
                other.run("assert not os.path.samestat(os.fstat(fd), os.stat(name)), name");
                other.run("assert os.pread(fd, 9, 0) == b'old', name");
            }
        }
        one.end();
        other.end();
    });
}

#[test]
fn a_stored_file_that_is_renamed_over_a_locked_one_is_free() {
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        for key in ["x/file", "x/next", "x/third", "x/last"] {
            node.world.put_bytes(key, b"stored");
        }
        let [mut one, mut other] = two_programs(&node, mode, &[]);
        one.run(&format!(
            "{OPEN}; flock(fd, LOCK_EX); os.rename('next', 'file')"
        ));
        one.run("fd = os.open('file', os.O_RDONLY); flock(fd, LOCK_EX | LOCK_NB)");
        one.run("os.rename('third', 'file')");
        other.run(&format!("{OPEN}; flock(fd, LOCK_EX | LOCK_NB)"));
        one.run(&format!(
            "os.rename('last', 'file'); {OPEN}; flock(fd, LOCK_EX | LOCK_NB)"
        ));
        one.end();
        other.end();
    }
}

#[test]
fn a_new_lock_file_excludes_a_node_that_has_written_to_its_name() {
    in_each_mode(|_, [mut one, mut other]| {
        one.run(&format!("{OPEN}; flock(fd, LOCK_EX); os.write(fd, b'1')"));
        other.run(&format!("write('file', b'2'); {OPEN}"));
        for _ in 0..2 {
            other.send("flock(fd, LOCK_EX | LOCK_NB)");
            assert_eq!(other.answer().unwrap(), "EAGAIN");
        }
        one.run("flock(fd, LOCK_UN)");
        other.run("flock(fd, LOCK_EX | LOCK_NB)");
    });
}

#[test]
fn a_file_that_replaces_a_locked_one_with_unsaved_writes_is_free() {
    in_each_mode(|_, [mut one, mut other]| {
        one.run("write('file', b'old')");
        one.run(&format!("{OPEN}; flock(fd, LOCK_EX); os.write(fd, b'1')"));
        other.run("os.remove('file'); write('file', b'new')");
        other.run(&format!("{OPEN}; flock(fd, LOCK_EX | LOCK_NB)"));
    });
}

#[test]
fn a_file_that_has_taken_the_name_of_a_locked_one_is_free() {
    let node = Node::in_cluster(1, 2);
    let [mut one, mut other] = two_programs(&node, "back", &[]);
    one.run(&format!(
        "{OPEN}; flock(fd, LOCK_EX); os.rename('file', 'first')"
    ));
    one.run(&format!(
        "{OPEN}; flock(fd, LOCK_EX | LOCK_NB); os.rename('file', 'second')"
    ));
    other.run(&format!("{OPEN}; flock(fd, LOCK_EX | LOCK_NB)"));
    for name in ["first", "second"] {
        let lock = format!("flock(open('{name}'), LOCK_SH | LOCK_NB)");
        assert_eq!(answer(&mut other, &lock), "EAGAIN");
    }
    one.end();
    other.end();
    node.await_clean();
}

#[test]
fn the_first_lock_of_a_reader_counts_although_another_node_has_written_the_file() {
    in_each_mode(|_, [mut one, mut other]| {
        one.run("from fcntl import *; write('file', b'old')");
        other.run("from fcntl import *; fd = os.open('file', os.O_RDONLY)");
        one.run("write('file', b'new'); fd = os.open('file', os.O_RDWR); flock(fd, LOCK_EX)");
        other.run("assert open('file').read() == 'new'");
        assert_eq!(answer(&mut other, "flock(fd, LOCK_SH | LOCK_NB)"), "EAGAIN");
        one.run("os.close(fd)");
        other.run("flock(fd, LOCK_SH); assert os.pread(fd, 9, 0) == b'new'");
        one.end();
        other.end();
    });
}

#[test]
fn flock_excludes_snapshot_readers_and_local_locks_exclude_no_other_node() {
    for (option, expected) in [
        (("readers", "snapshot"), "EAGAIN"),
        (("locks", "local"), "ok"),
    ] {
        let node = Node::in_cluster(1, 2);
        node.world.put_bytes("x/file", b"old");
        let [mut one, mut other] = two_programs(&node, "through", &[option]);
        let lock = "from fcntl import *; file = open('file'); flock(file, LOCK_EX | LOCK_NB)";
        one.run(lock);
        assert_eq!(answer(&mut other, lock), expected);
        one.run("file.close()");
        other.run("flock(file, LOCK_EX)");
        one.end();
        other.end();
    }
}

#[test]
fn a_volume_says_that_it_has_kept_local_locks() {
    let node = Node::in_cluster(1, 2);
    let programs = two_programs(&node, "through", &[("locks", "local")]);
    assert_eq!(node.volumes()[0].1, "");
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, "through", &[])
        .unwrap();
    eventually("the volume has a fault", RECOVERY, || {
        node.volumes()[0].1.contains("do not exclude other nodes")
    });
    programs.into_iter().for_each(Program::end);
}

#[test]
fn the_next_fuse_host_keeps_the_locks() {
    let mut node = Node::in_cluster(1, 2);
    let [mut one, mut other] = two_programs(&node, "back", &[]);
    one.run(&format!("{OPEN}; lockf(fd, LOCK_EX); os.write(fd, b'a')"));
    other.run(OPEN);
    // First the node has taken the file, and then the masters have the lock of the program.
    for _ in 0..2 {
        node.replace_host(true);
        assert_eq!(answer(&mut other, "lockf(fd, LOCK_SH | LOCK_NB)"), "EAGAIN");
    }
    one.run("os.write(fd, b'b'); lockf(fd, LOCK_UN)");
    other.run("lockf(fd, LOCK_SH); assert os.read(fd, 9) == b'ab'");
    one.end();
    other.end();
}

#[test]
fn a_silent_node_loses_its_locks_and_cannot_write() {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, "back", &[]).unwrap();
    node.await_workers();
    let mut silent = Program::start(&node.attach(&volume_at(&node, 0)).unwrap());
    // The other node has a FUSE host of its own.
    let dir = node.world.dir.path().join("other");
    fs::create_dir(&dir).unwrap();
    let _daemons = (start_keeper(&dir), start_host(&dir));
    let volume = volume_at(&node, 1);
    let mut other = Program::start(&node.runtime.block_on(async {
        let socket = Address::Unix(node::configure(&dir).unwrap().socket);
        let at = PathBuf::from(&volume.mount_point);
        let volume = Some(volume);
        let mut host = FuseHostClient::new(Dialer::new().channel(&socket));
        host.attach(AttachRequest { volume }).await.unwrap();
        at
    }));

    silent.run(&format!(
        "{OPEN}; lockf(fd, LOCK_EX); os.write(fd, b'synced'); os.fsync(fd)"
    ));
    other.run(OPEN);
    // Stops the FUSE host once the file is uploaded, since it would stay its owner.
    node.await_object("file", b"synced");
    node.await_clean();
    silent.run("os.pwrite(fd, b'unsaved', 0)");
    node.process.signal(Signal::STOP);
    let stopped = Instant::now();
    let locked = answer(&mut other, "lockf(fd, LOCK_EX)");
    let waited = stopped.elapsed();
    node.process.signal(Signal::CONT);
    assert_eq!(locked, "ok");
    assert!(
        (Duration::from_secs(20)..RECOVERY).contains(&waited),
        "{waited:?}"
    );
    for line in [
        "os.write(fd, b'late')",
        "os.fsync(fd)",
        "write('file-journal', b'late')",
    ] {
        assert_eq!(answer(&mut silent, line), "EIO", "{line}");
    }
    other.run("assert os.read(fd, 9) == b'synced'; os.write(fd, b'!'); lockf(fd, LOCK_UN)");
    eventually("the lost lock is given up", PATIENCE, || {
        answer(&mut silent, "lockf(fd, LOCK_UN)") == "ok"
    });
    silent.run("lockf(fd, LOCK_EX); assert os.pread(fd, 9, 0) == b'synced!'");
    silent.run("assert os.listdir() == ['file']");
    silent.end();
    other.end();
}

#[test]
fn a_lock_outlasts_an_outage_of_the_masters_and_changes_under_it_wait() {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    for key in [
        "a/old",
        "a/new",
        "b/old",
        "c/old",
        "locked/file",
        "locked/journal",
    ] {
        node.world.put_bytes(&format!("x/{key}"), b"old");
    }
    node.mount_with("/ns/x", "x", secret, "through", &[])
        .unwrap();
    node.await_workers();
    let at = node.attach(&volume_at(&node, 0)).unwrap();
    let [mut holder, mut others @ ..] =
        ["locked", "a", "b", "c"].map(|dir| Program::start(&at.join(dir)));
    others[2].run("file = open('old', 'wb', 0); file.write(b'new')");
    holder.run(&format!("{OPEN}; lockf(fd, LOCK_EX)"));
    for program in others.iter_mut().chain([&mut holder]) {
        // So that the changes wait, and not their lookups.
        program.run("for name in os.listdir() + ['.']: os.stat(name)");
    }

    node.playground.kill(node.first_master()).unwrap();
    let changes = [
        "os.rename('old', 'new')",
        "os.remove('old')",
        "file.close()",
    ];
    for (program, change) in others.iter_mut().zip(changes) {
        program.send(change);
    }
    holder.send("os.remove('journal'); os.write(fd, b'new'); os.fsync(fd); lockf(fd, LOCK_UN)");
    // The lock counts for about 20 s more.
    assert_eq!(holder.answer_within(Duration::from_secs(22)), None);
    node.playground.restart(node.first_master()).unwrap();

    assert_eq!(
        others.map(|program| program.answer().unwrap()),
        ["ok"; 3],
        "{}",
        node.process.stderr()
    );
    assert_eq!(holder.answer().unwrap(), "ok");
    let removed = ["a/old", "b/old", "locked/journal"];
    assert_eq!(removed.map(|key| node.object(key)), [None, None, None]);
    for (key, content) in [
        ("a/new", b"old"),
        ("c/old", b"new"),
        ("locked/file", b"new"),
    ] {
        node.await_object(key, content);
    }
    holder.end();
}
