//! What calls do with an open file whose name has been replaced, moved or removed.

use super::{program::Program, *};
use crate::model::processes::Processes;
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};

/// Two nodes in a directory of their own. Contents are numbers: 1 is written here, 2 there, and 3 was in the store.
struct Pair {
    here: Processes,
    there: Processes,
}

fn start(mode: &str) -> (Node, [PathBuf; 2]) {
    let node = Node::in_cluster(1, 2);
    let volumes = node.two_volumes(mode);
    (node, volumes)
}

impl Pair {
    fn start(volumes: &[PathBuf; 2]) -> Pair {
        let [here, there] = volumes.each_ref().map(|at| Processes::start(at));
        Pair { here, there }
    }

    /// Makes the calls, which `;` separates. Those that start with `>` are made there. Returns the outcomes that are no `None`.
    fn run(&mut self, calls: &str) -> String {
        let outcomes = calls.split("; ").map(|call| {
            let (side, call) = match call.strip_prefix('>') {
                Some(call) => (&mut self.there, call),
                None => (&mut self.here, call),
            };
            side.call(0, "catch_up()").unwrap();
            side.call(0, call).unwrap_or_else(|errno| errno)
        });
        let shown: Vec<_> = outcomes.filter(|outcome| outcome != "None").collect();
        shown.join(" ")
    }
}

/// Requests that fail in a short outage.
const OUTAGE: u64 = 20;
const OLD: &str = ">save('f', 'wb', b'3')";
const OPEN: &str = "open_as(0, 'f', os.O_RDWR | os.O_CREAT)";
const WRITE: &str = "os.pwrite(fds[0], b'1', 0) and None";
const REPLACE: &str = ">save('f', 'wb', b'2')";
/// The files that the other node sees, with `c` for the name of a conflict copy.
const FILES: &str =
    ">','.join(re.sub('.[.]conflict-.*', 'c', it[0][2:]) + '=' + it[2] for it in walk()) or '-'";

#[test]
fn each_call_does_what_the_tie_of_its_file_says() {
    let ties: [&[&str]; 5] = [
        // New, current, superseded, conflict copy, unlinked.
        &[OPEN, WRITE],
        &[OLD, OPEN, WRITE],
        &[OLD, OPEN, REPLACE, "os.stat('f')", WRITE],
        &[OLD, OPEN, WRITE, REPLACE, "os.fsync(fds[0])"],
        &[OLD, OPEN, WRITE, "os.unlink('f')"],
    ];
    let close = format!("close(0); {FILES}");
    let table: [(&str, [&str; 5]); 10] = [
        ("cat('f')", ["1", "1", "2", "2", "ENOENT"]),
        ("len(os.listdir())", ["1", "1", "1", "2", "0"]),
        ("read(0, 0, 9)", ["1"; 5]),
        ("os.fstat(fds[0]).st_nlink", ["1", "1", "1", "1", "0"]),
        (
            "os.fchmod(fds[0], 0o7); os.fstat(fds[0]).st_mode % 512",
            ["7"; 5],
        ),
        (
            &format!("os.fsync(fds[0]); {FILES}"),
            ["f=1", "f=1", "ESTALE f=2,c=1", "ESTALE f=2,c=1", "-"],
        ),
        (
            "duplicate(0, 1); close(1)",
            ["", "", "ESTALE", "ESTALE", ""],
        ),
        (
            &close,
            ["f=1", "f=1", "ESTALE f=2,c=1", "ESTALE f=2,c=1", "-"],
        ),
        (
            &format!("os.unlink('f'); {close}"),
            ["-", "-", "ESTALE c=1", "ESTALE c=1", "ENOENT -"],
        ),
        (
            &format!("os.rename('f', 'g'); {close}"),
            ["g=1", "g=1", "ESTALE g=2,c=1", "ESTALE c=1,g=2", "ENOENT -"],
        ),
    ];
    let (_node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    for (row, (calls, expected)) in table.into_iter().enumerate() {
        let found = (0..ties.len()).map(|column| {
            let dir = format!("'{}/{row}-{column}'", volumes[0].display());
            let there = dir.replace(volumes[0].to_str().unwrap(), volumes[1].to_str().unwrap());
            pair.run(&format!(
                "os.mkdir({dir}); os.chdir({dir}); >os.chdir({there})"
            ));
            pair.run(&ties[column].join("; "));
            let found = pair.run(calls);
            pair.run("end()");
            found
        });
        assert_eq!(found.collect::<Vec<_>>(), expected, "{calls}");
    }
}

#[test]
fn an_idle_writer_leaves_the_name_to_the_new_version_also_after_a_kill() {
    let (mut node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    pair.run(&[OLD, OPEN, REPLACE].join("; "));
    let by_path = "os.chmod('f', 0o600); os.utime('f'); save('f', 'ab', b'4'); cat('f')";
    assert_eq!(pair.run(by_path), "24");
    assert_eq!(
        pair.run("os.fchmod(fds[0], 0o7); >os.stat('f').st_mode % 512"),
        "7"
    );
    pair.run(WRITE);
    node.replace_host(true);
    assert_eq!(
        pair.run(&format!("cat('f'); close(0); {FILES}")),
        "24 ESTALE f=24,c=1"
    );
}

#[test]
fn a_renamed_file_is_not_taken_for_the_unlinked_one_that_a_reader_keeps() {
    let (_node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    let reader = "open_as(1, 'f', os.O_RDONLY)";
    let part = ">os.rename('f', 'g'); os.unlink('f'); close(0)";
    pair.run(&[OLD, reader, OPEN, WRITE, part].join("; "));
    // The kernel reports the end of the writer in the background, ahead of these calls.
    pair.run("save('h', 'wb', b''); os.unlink('h')");
    let calls = format!("cat('g'); save('g', 'ab', b'4'); read(1, 0, 9); {FILES}");
    assert_eq!(pair.run(&calls), "3 1 g=34");
}

#[test]
fn a_superseded_file_follows_its_name_into_a_directory_that_another_node_renames() {
    let (_node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    let moves = "os.rename('f', 'd/f'); >os.rename('d', 'e')";
    pair.run(
        &[
            "os.mkdir('d')",
            OLD,
            OPEN,
            REPLACE,
            "os.stat('f')",
            moves,
            WRITE,
        ]
        .join("; "),
    );
    let calls = "close(0); >len(os.listdir('e')); >os.listdir()";
    assert_eq!(pair.run(calls), "ESTALE 2 ['e']");
}

#[test]
fn close_reports_a_known_conflict_also_when_writing_back() {
    let (node, volumes) = start("back");
    let mut pair = Pair::start(&volumes);
    for calls in [OLD, &format!("{OPEN}; {REPLACE}")] {
        pair.run(calls);
        node.await_clean();
    }
    let calls = format!("cat('f'); {WRITE}; close(0); {FILES}");
    assert_eq!(pair.run(&calls), "2 ESTALE f=2,c=1");
}

#[test]
fn close_stores_its_file_although_the_process_writes_an_older_version_too() {
    let (node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    let second = "open_as(1, 'f', os.O_WRONLY); os.fstat(fds[0]); os.write(fds[1], b'4')";
    pair.run(&[OLD, OPEN, REPLACE, second].join("; "));
    let _refusal = node.refuse_uploads("f");
    assert_eq!(pair.run("close(1)"), "EACCES");
}

#[test]
fn the_next_close_returns_the_error_that_a_truncation_could_not() {
    let (node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    pair.run(&[OLD, OPEN, "duplicate(0, 1); duplicate(0, 2)"].join("; "));
    let refusal = node.refuse_uploads("f");
    assert_eq!(
        pair.run(&format!("os.truncate('f', 2); {WRITE}; close(1)")),
        "EACCES"
    );
    refusal.lift();
    assert_eq!(pair.run(&format!("close(2); close(0); {FILES}")), "f=1.");
}

#[test]
fn a_reader_keeps_the_attributes_of_a_replaced_file_also_after_a_kill() {
    let (mut node, volumes) = start("through");
    let mut pair = Pair::start(&volumes);
    pair.run("save('f', 'wb', b'3'); save('g', 'wb', b'11'); os.chmod('g', 0o640)");
    pair.run("open_as(0, 'f', os.O_RDONLY); os.rename('g', 'f')");
    let look = "summary(os.fstat(fds[0])); read(0, 0, 9); summary(os.stat('f'))";
    assert_eq!(pair.run(look), "1 100644 0 3 2 100640 1");
    assert_eq!(pair.run("os.fchmod(fds[0], 0o666)"), "");
    node.replace_host(true);
    assert_eq!(pair.run(look), "1 100666 0 3 2 100640 1");
}

const RACING: &str = "
from contextlib import suppress
def rename_until(stop, own):
    while not os.path.exists(stop):
        with suppress(OSError):
            write(own, b'x')
        for names in [(own, 'f'), ('f', own)] * 9:
            with suppress(OSError):
                os.rename(*names)
def open_often():
    for more in [0, os.O_APPEND, os.O_TRUNC] * 150:
        fd = os.open('f', os.O_WRONLY | os.O_CREAT | more)
        with suppress(OSError):
            os.close(fd)
";

#[test]
fn opens_that_may_create_never_fail_while_both_nodes_rename_their_file() {
    let (node, volumes) = start("through");
    let stop = node.world.dir.path().join("stop");
    let mut renamers = volumes.each_ref().map(|at| Program::start(at));
    for (number, renamer) in renamers.iter_mut().enumerate() {
        renamer.run(&format!("exec({RACING:?})"));
        renamer.send(&format!("rename_until('{}', '{number}')", stop.display()));
    }
    let mut opener = Program::start(&volumes[0]);
    opener.run(&format!("exec({RACING:?})"));
    opener.run("open_often()");
    fs::write(stop, "").unwrap();
    for renamer in renamers {
        assert_eq!(renamer.answer().as_deref(), Some("ok"));
    }
}

#[test]
fn calls_wait_through_a_short_outage_and_a_removed_file_stays_readable() {
    let (node, volumes) = start("through");
    let content = Content::from(bytes::Bytes::from(vec![b'3'; 2 << 20]));
    for name in ["cut", "removed"] {
        node.world
            .store
            .put(BUCKET, &format!("x/{name}"), content.clone())
            .unwrap();
    }
    let cases = [
        (Op::Put, "write('closed', b'1')"),
        (
            Op::Put,
            "file = open('new', 'wb', 0); file.write(b'1'); os.rename('new', 'renamed')",
        ),
        (Op::Get, "os.truncate('cut', 1)"),
        (
            Op::Get,
            "file = open('removed', 'rb'); os.unlink('removed'); assert file.read() == b'3' * 2**21",
        ),
    ];
    let mut program = Program::start(&volumes[0]);
    for (op, calls) in cases {
        // More than one call of a worker tries.
        let outage = Fault::new(Effect::InternalError).on(op).times(OUTAGE);
        let outage = node.world.server.inject(outage);
        program.run(calls);
        assert!(outage.wait_for_hits(OUTAGE, Duration::ZERO), "{calls}");
    }
    let stored = ["closed", "renamed", "cut"].map(|name| node.object(name).unwrap());
    assert_eq!(stored, [b"1", b"1", b"3"]);
}
