//! Renames of a file that one node is writing while another one uses it, as in the rotation of a log.

use super::{
    program::Program,
    write_back::{RECOVERY, SOON},
    writing::writable_volume,
    *,
};
use crate::store::Store;
use forebay_testkit::s3::{Effect, Fault, Op};

pub(super) fn contents(dir: &Path) -> Vec<String> {
    let read = |name| fs::read_to_string(dir.join(name)).unwrap_or_default();
    names(dir).into_iter().map(read).collect()
}

fn rotate(node: &Node, volumes: &[PathBuf; 2]) {
    node.await_workers();
    // What the writer does between two appends, and what the renamed file has in the end.
    let cases = [
        ("pass", "1"),
        ("os.stat('rotated')", "1"),
        ("write('rotated', b'new')", "new"),
    ];
    for (number, (step, rotated)) in cases.into_iter().enumerate() {
        let [here, there] = volumes.each_ref().map(|at| at.join(number.to_string()));
        fs::create_dir(&there).unwrap();
        let mut rotator = Program::start(&there);
        rotator.run("write('log', b'1')");
        eventually("the log is seen", PATIENCE, || here.join("log").exists());
        let mut writer = Program::start(&here);
        writer.run("log = open('log', 'ab', 0); log.write(b'22')");
        writer.run("head = open('log', 'r+b', 0); head.write(b'0')");
        rotator.run("os.rename('log', 'rotated')");
        eventually("the rename is seen", PATIENCE, || {
            names(&here) == ["log", "rotated"]
        });
        writer.run(step);
        writer.run("log.write(b'3'); head.close()");
        // With `back`, only the log of the FUSE host reports the conflict.
        writer.send("log.close()");
        assert!(matches!(writer.answer().as_deref(), Some("ESTALE" | "ok")));
        for at in [&there, &here] {
            let what = format!("after {step}, {} has both files", at.display());
            eventually(&what, PATIENCE, || {
                names(at)[0].starts_with("log.conflict-") && contents(at) == ["0223", rotated]
            });
        }
        writer.end();
        rotator.end();
    }
}

#[test]
fn each_name_has_its_own_bytes_in_a_bucket() {
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        rotate(&node, &node.two_volumes(mode));
    }
}

#[test]
fn each_name_has_its_own_bytes_in_scratch() {
    let node = Node::in_cluster(1, 2);
    rotate(&node, &scratch::volumes(&node));
}

pub(super) const RENAME_FILE: &str = "os.mkdir('new'); os.rename('old/log', 'new/log')";
pub(super) const RENAME_DIRECTORY: &str = "os.rename('old', 'new')";
pub(super) const FSYNC: &str = "os.fsync(log.fileno())";

/// Node 1 writes `old/log`, which node 0 has open, and keeps its size. Then the node `renamer` renames the file or its
/// directory.
pub(super) fn rename_after_overwrite(node: &Node, save: &str, renamer: usize, rename: &str) {
    let [here, there] = node.two_volumes("through");
    let mut writer = Program::start(&here);
    let mut other = Program::start(&there);
    writer.run("os.mkdir('old'); log = open('old/log', 'ab', 0); log.write(b'1')");
    writer.run(save);
    other.run("os.getxattr('.', 'user.forebay.current'); write('old/log', b'X')");
    [&mut writer, &mut other][renamer].run(rename);
    writer.send("log.write(b'2'); log.close()");
    assert!(matches!(writer.answer().as_deref(), Some("ESTALE" | "ok")));
    for at in [there.join("new"), here.join("new")] {
        eventually("both versions are there", PATIENCE, || {
            at.exists() && contents(&at) == ["X", "12"]
        });
    }
}

/// Like `rename_after_overwrite`, but a tool writes to the under store, of which the masters know nothing.
pub(super) fn rename_after_overwrite_in_store(node: &Node, rename: &str) {
    let at = writable_volume(node, "through");
    let mut writer = Program::start(&at);
    writer.run("os.mkdir('old'); log = open('old/log', 'ab', 0); log.write(b'1')");
    writer.run(FSYNC);
    node.world.put_bytes("x/old/log", b"X");
    writer.run(rename);
    writer.send("log.write(b'2'); log.close()");
    assert_eq!(writer.answer().as_deref(), Some("ESTALE"));
    eventually("both versions are there", PATIENCE, || {
        contents(&at.join("new")) == ["X", "12"]
    });
}

#[test]
fn a_rename_does_not_let_a_writer_replace_the_version_of_another_node() {
    rename_after_overwrite(&Node::in_cluster(1, 2), FSYNC, 0, RENAME_FILE);
}

#[test]
fn nor_does_the_rename_of_its_directory() {
    for save in [FSYNC, "pass"] {
        rename_after_overwrite(&Node::in_cluster(1, 2), save, 1, RENAME_DIRECTORY);
    }
}

#[test]
fn nor_is_the_version_of_another_tool_replaced() {
    for rename in [RENAME_DIRECTORY, RENAME_FILE] {
        rename_after_overwrite_in_store(&Node::start(), rename);
    }
}

/// A tool overwrites `old`, whose name the kernel remembers. After the `steps` of its writer, `name` has one of `allowed`.
fn overwrite_known_name(steps: &str, name: &str, allowed: &[&str]) {
    for store in Store::both(["--option", "write=through", "--option", "sync=1h"]) {
        store.put("old", b"0");
        let _local = store.mount();
        let mut writer = Program::start(&store.world.at(""));
        writer.run("os.stat('old'); log = open('old', 'ab', 0); log.write(b'1')");
        writer.run(FSYNC);
        store.put("old", b"XY");
        writer.send(steps);
        assert!(matches!(writer.answer().as_deref(), Some("ESTALE" | "ok")));
        eventually(&format!("{name} has its own bytes"), PATIENCE, || {
            fs::read_to_string(store.world.at(name)).is_ok_and(|it| allowed.contains(&&*it))
        });
        store.assert_has(name, "XY");
    }
}

#[test]
fn a_name_does_not_lead_to_its_conflict_copy() {
    // The masters need not know of the tool before the next sync.
    overwrite_known_name("log.write(b'2'); log.close()", "old", &["XY", "01"]);
}

#[test]
fn a_new_name_leads_to_the_version_that_was_renamed() {
    for rest in ["log.close()", "log.write(b'2'); log.close()"] {
        overwrite_known_name(&format!("os.rename('old', 'new'); {rest}"), "new", &["XY"]);
    }
}

/// Two nodes with a FUSE host each.
fn scratch_playground(dir: &Path) -> Playground {
    let command = Forebay::new("playground").unwrap().arg(dir);
    Playground::start(command.args(["--masters=1", "--workers=2", "--mounts=2", "/=scratch:"]))
        .unwrap()
}

#[test]
fn so_it_does_in_scratch_with_a_hard_link_or_an_exchange() {
    let world = World::new();
    let cluster = world.dir.path().join("pg");
    let _playground = scratch_playground(&cluster);
    let exchange =
        "import ctypes; assert ctypes.CDLL(None).renameat2(-100, b'old', -100, b'new', 2) == 0";
    let cases = [
        ("os.link('old', 'other')", "os.rename('old', 'new')", "XY"),
        ("write('new', b'N')", exchange, "N"),
    ];
    for (number, (prepare, rename, third)) in cases.into_iter().enumerate() {
        let [here, there] = [0, 1].map(|node| cluster.join(format!("mount-{node}/{number}")));
        fs::create_dir(&here).unwrap();
        let mut writer = Program::start(&here);
        writer.run(&format!("write('old', b'0'); {prepare}"));
        let theirs = there.join("old");
        eventually("the file is seen", PATIENCE, || {
            names(&here).iter().all(|name| there.join(name).exists())
        });
        writer.run("os.stat('old'); log = open('old', 'ab', 0)");
        writer.run(&format!("write('{}', b'XY'); {rename}", theirs.display()));
        writer.send("log.write(b'1'); log.close()");
        assert_eq!(writer.answer().as_deref(), Some("ESTALE"));
        for at in [&here, &there] {
            eventually("each name has its own bytes", PATIENCE, || {
                contents(at) == ["XY", "01", third] && names(at)[1].starts_with("new.conflict-")
            });
        }
    }
}

#[test]
fn a_hard_link_does_not_lead_to_the_conflict_copy_of_another_name() {
    let world = World::new();
    let cluster = world.dir.path().join("pg");
    let _playground = scratch_playground(&cluster);
    let [here, there] = ["mount-0", "mount-1"].map(|name| cluster.join(name));
    let mut writer = Program::start(&here);
    let mut other = Program::start(&there);
    writer.run("write('old', b'0'); os.link('old', 'other')");
    writer.run("os.getxattr('.', 'user.forebay.current'); os.stat('other')");
    writer.run("log = open('old', 'ab', 0); log.write(b'1')");
    other.run("os.getxattr('.', 'user.forebay.current'); os.rename('old', 'new')");
    writer.send("log.close()");
    assert_eq!(writer.answer().as_deref(), Some("ESTALE"));
    for at in [&here, &there] {
        eventually("each name has its own bytes", PATIENCE, || {
            fs::read(at.join("other")).unwrap() == b"0" && contents(at) == ["0", "01", "0"]
        });
    }
}

#[test]
fn a_scratch_writer_follows_its_file_after_an_attempt_to_exchange_it() {
    let world = World::new();
    let cluster = world.dir.path().join("pg");
    let _playground = scratch_playground(&cluster);
    let [here, there] = ["mount-0", "mount-1"].map(|name| cluster.join(name));
    let mut writer = Program::start(&here);
    let mut other = Program::start(&there);
    writer.run("log = open('old', 'ab', 0); os.fsync(log.fileno()); log.write(b'1')");
    other.run("os.getxattr('.', 'user.forebay.current'); os.rename('old', 'new')");
    writer.run("os.getxattr('.', 'user.forebay.current'); import ctypes");
    writer.run("assert ctypes.CDLL(None).renameat2(-100, b'new', -100, b'old', 2) == -1");
    writer.run("log.write(b'2'); log.close()");
    for at in [&here, &there] {
        eventually("the file has its new name", PATIENCE, || {
            names(at) == ["new"] && contents(at) == ["12"]
        });
    }
}

#[test]
fn the_next_fuse_host_follows_the_rename_of_a_directory() {
    let mut node = Node::in_cluster(1, 2);
    node.world.put_bytes("x/d/file", b"old");
    let mut program = Program::start(&writable_volume(&node, "through"));
    program.run("file = open('d/file', 'wb', 0); file.write(b'new')");
    node.process.signal(Signal::STOP);
    let masters = node.master.addresses().to_string();
    crate::releases::run(&masters, "fs mv /ns/x/d /ns/x/e");
    program.send("file.close()");
    node.replace_host(true);
    assert_eq!(program.answer().unwrap(), "ok");
    program.end();
    assert_eq!(node.object("e/file").unwrap(), b"new");
    assert_eq!(node.object("d/file"), None);
}

#[test]
fn a_node_that_wakes_from_a_hang_spares_what_was_written_in_the_renamed_directory() {
    let world = World::new();
    let cluster = world.dir.path().join("pg");
    let command = world.with_store("playground").arg(&cluster);
    let command = command.args(["--masters=1", "--workers=2", "--mounts=2", "s3://data"]);
    let playground = Playground::start(command.args(SOON).arg("--option=write=back")).unwrap();
    let [here, there] = ["mount-0", "mount-1"].map(|name| cluster.join(name));
    let signal_first_node = |signal| {
        for role in ["fuse", "worker"] {
            playground.signal(playground.first(role), signal).unwrap();
        }
    };
    fs::create_dir(here.join("d")).unwrap();
    let refusal = Fault::new(Effect::AccessDenied).on(Op::Put).below("d/f");
    let refusal = world.server.inject(refusal);
    fs::write(here.join("d/f"), "first").unwrap();
    signal_first_node(Signal::STOP);
    refusal.lift();
    eventually("the holder stores it", RECOVERY, || {
        there.join("d/f").exists()
    });
    fs::rename(there.join("d"), there.join("e")).unwrap();
    fs::write(there.join("e/f"), "newer").unwrap();
    let is_newer = || world.stored("e/f").is_some_and(|it| it == b"newer");
    eventually("the newer version is stored", RECOVERY, is_newer);
    signal_first_node(Signal::CONT);
    eventually("the first node has given its version up", RECOVERY, || {
        let kept = ["pending", "dirty"].map(|it| cluster.join("worker-0/cache").join(it));
        kept.iter()
            .all(|dir| !dir.exists() || names(dir).is_empty())
    });
    assert!(is_newer());
    assert_eq!(contents(&there.join("e")), ["newer"]);
}
