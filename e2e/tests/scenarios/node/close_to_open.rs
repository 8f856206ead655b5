//! When a change has returned on one node, the next `open` or `opendir` on another one sees it.

use super::{
    one_winner::two_programs,
    program::Program,
    scratch,
    writing::{volume_at, writable_volume},
    *,
};
use forebay_testkit::{
    process::Local,
    s3::{Effect, Fault, Op},
};
use std::io::ErrorKind;

/// Without notices, one of the first five sees an old state.
const ROUNDS: usize = 20;

/// The whole tree, in a FUSE host of its own on the second worker.
fn other_node(node: &Node, writable: bool) -> Local {
    let dir = node.world.dir.path();
    let at = dir.join(format!("other-{writable}"));
    fs::create_dir(&at).unwrap();
    let master = node.master.addresses();
    let socket = volume_at(node, 1).worker_socket;
    let mount_point = at.display();
    let config = at.with_extension("toml");
    let text = format!(
        "mount_point = '{mount_point}'\nmaster = '{master}'\nworker_socket = '{socket}'\nwritable = {writable}"
    );
    fs::write(&config, text).unwrap();
    let command = Forebay::new("fuse").unwrap().arg("--config").arg(config);
    Local::configured(command, &at).unwrap()
}

/// Calls `check` with the volume that writes, and with each kind of reader, in each mode.
fn for_each_reader(check: impl Fn(&Path, &Path)) {
    for mode in ["through", "back", "scratch"] {
        let node = Node::in_cluster(1, 2);
        let writer = if mode == "scratch" {
            let [writer] = scratch::volumes(&node);
            writer
        } else {
            writable_volume(&node, mode)
        };
        let others = [true, false].map(|writable| other_node(&node, writable));
        let readers = [
            others[0].mount_point.join("ns/x"),
            others[1].mount_point.join("ns/x"),
            node.attach(&volume_at(&node, 1)).unwrap(),
        ];
        node.await_workers();
        for (dir, reader) in ["a", "b", "c"].into_iter().zip(readers) {
            println!("{mode}, {}", reader.display());
            fs::create_dir(writer.join(dir)).unwrap();
            check(&writer.join(dir), &reader.join(dir));
        }
    }
}

#[track_caller]
fn assert_missing(path: &Path) {
    assert_eq!(fs::read(path).unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn files_show_their_last_change() {
    for_each_reader(|writer, reader| {
        for round in 0..ROUNDS {
            let text = "x".repeat(round % 7) + &round.to_string();
            fs::write(writer.join("file"), &text).unwrap();
            assert_eq!(fs::read_to_string(reader.join("file")).unwrap(), text);

            assert_missing(&reader.join("rotated"));
            fs::rename(writer.join("file"), writer.join("rotated")).unwrap();
            assert_missing(&reader.join("file"));
            assert_eq!(fs::read_to_string(reader.join("rotated")).unwrap(), text);

            fs::write(writer.join("file"), "next").unwrap();
            fs::remove_file(writer.join("rotated")).unwrap();
            assert_eq!(names(reader), ["file"]);
            assert_eq!(fs::read(reader.join("file")).unwrap(), b"next");
        }
    });
}

#[test]
fn a_path_leads_into_the_directory_that_has_taken_its_name() {
    for_each_reader(|writer, reader| {
        fs::create_dir(writer.join("latest")).unwrap();
        for round in (0..ROUNDS / 4).map(|round| round.to_string()) {
            fs::create_dir(writer.join("new")).unwrap();
            for name in ["step", &round] {
                fs::write(writer.join("new").join(name), &round).unwrap();
            }
            fs::rename(writer.join("latest"), writer.join(&round)).unwrap();
            fs::rename(writer.join("new"), writer.join("latest")).unwrap();
            for name in ["step", &round] {
                let found = fs::read_to_string(reader.join("latest").join(name));
                assert_eq!(found.unwrap(), round);
            }
        }
    });
}

#[test]
fn reading_beside_a_directory_that_is_written_costs_no_call() {
    let node = Node::in_cluster(1, 2);
    node.world.put_bytes("x/samples/1", b"sample");
    let writer = writable_volume(&node, "back");
    fs::create_dir(writer.join("checkpoints")).unwrap();
    let reader = other_node(&node, true);
    let read = || fs::read(reader.mount_point.join("ns/x/samples/1")).unwrap();
    read();
    fs::write(writer.join("checkpoints/1"), "weights").unwrap();

    let before = node.calls("CatchUp");
    for _ in 0..100 {
        read();
    }
    // The confirmation of the notice is one, and a loaded machine may seem silent.
    assert!(node.calls("CatchUp") - before <= 3);
}

#[test]
fn a_node_that_was_stopped_sees_what_has_returned_without_it() {
    let node = Node::in_cluster(1, 2);
    let mut reader = Program::start(&writable_volume(&node, "through"));
    reader.run("write('file', b'old'); file = open('file'); assert file.read() == 'old'");
    node.process.signal(Signal::STOP);
    crate::releases::run(&node.master.addresses().to_string(), "fs rm /ns/x/file");
    reader.send("open('file')");
    node.process.signal(Signal::CONT);
    assert_eq!(reader.answer().unwrap(), "ENOENT");
    reader.end();
}

/// A file that a node has open for writing, and the path by which another node has read its old content.
fn being_rewritten(node: &Node, reader: &Local) -> (fs::File, PathBuf) {
    let writer = writable_volume(node, "back");
    let there = reader.mount_point.join("ns/x/file");
    node.await_workers();
    eventually("the reader has the old content", PATIENCE, || {
        fs::read(&there).is_ok_and(|it| it == b"old")
    });
    let file = fs::File::create(writer.join("file")).unwrap();
    file.write_all_at(b"new", 0).unwrap();
    assert_eq!(fs::read(&there).unwrap(), b"old");
    (file, there)
}

/// What another node reads after a `close` that meets a stopped leader.
fn read_after_a_close_with_a_silent_leader(masters: u8) -> String {
    /// Longer than a node waits before it shows what it has last known of a read-only Dataset.
    const SILENCE: Duration = Duration::from_secs(6);
    let node = Node::in_cluster(masters, 2);
    node.world.put_bytes("x/file", b"old");
    let reader = other_node(&node, true);
    let (file, there) = being_rewritten(&node, &reader);
    let leader = node.playground.leader().unwrap();

    node.playground.signal(leader, Signal::STOP).unwrap();
    let (seen, result) = mpsc::channel();
    thread::spawn(move || {
        drop(file);
        seen.send(fs::read_to_string(there).unwrap())
    });
    let during_the_silence = result.recv_timeout(SILENCE);
    node.playground.signal(leader, Signal::CONT).unwrap();
    during_the_silence.or_else(|_| result.recv()).unwrap()
}

#[test]
fn a_close_is_seen_although_the_only_master_stalls() {
    assert_eq!(read_after_a_close_with_a_silent_leader(1), "new");
}

#[test]
fn a_close_under_a_new_leader_is_seen_by_a_node_that_watches_the_old_one() {
    assert_eq!(read_after_a_close_with_a_silent_leader(3), "new");
}

#[test]
fn a_directory_stays_usable_if_it_has_moved_away_just_before_its_name_was_replaced() {
    let node = Node::in_cluster(1, 2);
    let [mut one, mut other] = two_programs(&node, "through", &[]);
    one.run("for name in 'current', 'staging': os.mkdir(name); write(name + '/model', b'x')");
    one.run("file = open('current/model')");
    let slow = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("x/previous"));
    other.send("os.rename('current', 'previous')");
    assert!(slow.wait_for_hits(1, PATIENCE));
    one.send("os.rename('staging', 'current')");
    eventually("the second rename waits", PATIENCE, || {
        node.calls("Rename") >= 2
    });
    slow.lift();
    assert_eq!([&one, &other].map(|it| it.answer().unwrap()), ["ok"; 2]);
    one.run("assert os.listdir('previous') == ['model']; write('previous/new', b'')");
    one.end();
    other.end();
}

#[test]
fn moves_of_another_node_make_no_call_fail() {
    for_each_reader(|writer, reader| {
        for round in (0..ROUNDS / 4).map(|round| round.to_string()) {
            fs::create_dir(writer.join("new")).unwrap();
            fs::remove_dir(writer.join("new")).unwrap();
            let made = fs::create_dir(reader.join(round));
            assert!(made.is_ok() || made.unwrap_err().kind() == ErrorKind::ReadOnlyFilesystem);
        }
    });
}
