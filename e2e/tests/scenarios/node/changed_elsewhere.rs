//! Calls by path on a file that is open for writing, while another node or the under store keeps it from being saved.

use super::{program::Program, renamed_elsewhere::contents, *};
use forebay_testkit::s3::{Effect, Fault, Op};

const CATCH_UP: &str = "os.getxattr('.', 'user.forebay.current')";
const APPEND: &str = "log = open('log', 'ab', 0); log.write(b'+mine')";
const REPLACE: &str = "write('log', b'theirs')";
const RENAME: &str = "os.rename('log', 'rotated')";

/// Programs of two nodes in a directory that has the file `log`.
struct Pair {
    here: Program,
    there: Program,
    dirs: [PathBuf; 2],
    node: Node,
}

impl Pair {
    fn start(mode: &str) -> Pair {
        let node = Node::in_cluster(1, 2);
        let volumes = node.two_volumes(mode);
        let [mut here, mut there] = volumes.each_ref().map(|at| Program::start(at));
        here.run("os.mkdir('d'); os.chdir('d'); write('log', b'old')");
        there.run(&format!("{CATCH_UP}; os.chdir('d')"));
        let dirs = volumes.map(|at| at.join("d"));
        let pair = Pair {
            here,
            there,
            dirs,
            node,
        };
        pair.await_contents(&["old"]);
        pair.node.await_clean();
        pair
    }

    /// In the order of their names.
    fn await_contents(&self, expected: &[&str]) {
        let what = format!("both nodes have {expected:?}");
        eventually(&what, PATIENCE, || {
            self.dirs.iter().all(|at| contents(at) == expected)
        });
    }

    fn answer(&mut self, line: &str) -> String {
        self.here.send(line);
        self.here.answer().unwrap()
    }
}

#[test]
fn a_truncation_cuts_only_the_version_that_the_mount_shows() {
    for mode in ["through", "scratch"] {
        for (change, left) in [
            (REPLACE, ["theirs", "ol+tail"]),
            (RENAME, ["ol+tail", "old"]),
        ] {
            let mut pair = Pair::start(mode);
            pair.here.run(APPEND);
            pair.there.run(change);
            pair.here.run("os.truncate('log', 2); log.write(b'+tail')");
            assert_eq!(pair.answer("log.close()"), "ESTALE");
            pair.await_contents(&left);
        }
    }
}

#[test]
fn appends_follow_a_truncation_that_the_store_refuses() {
    let mut pair = Pair::start("through");
    pair.here.run(APPEND);
    let refusal = Fault::new(Effect::AccessDenied).on(Op::Put);
    let refusal = pair.node.world.server.inject(refusal);
    let truncated = pair.answer("os.truncate('log', 2)");
    assert_eq!(pair.answer("os.fsync(log.fileno())"), "EACCES");
    drop(refusal);
    pair.here.run("log.write(b'+tail'); log.close()");
    assert_eq!(pair.node.object("d/log").unwrap(), b"ol+tail");
    assert_eq!(truncated, "ok");
}

#[test]
fn a_removal_that_discards_a_file_succeeds() {
    for mode in ["through", "back", "scratch"] {
        let mut pair = Pair::start(mode);
        pair.here.run(APPEND);
        pair.there.run(RENAME);
        pair.here.run("os.remove('log'); log.close()");
        pair.await_contents(&["old"]);
    }
}

#[test]
fn an_emptied_file_does_not_wait_for_its_own_dirty_copy() {
    let mut pair = Pair::start("back");
    // Open dirty files rest for 15 s.
    pair.here.run(&format!(
        "{APPEND}; os.fsync(log.fileno()); log.truncate(0)"
    ));
    pair.there.run(RENAME);
    assert_eq!(pair.answer("os.rename('log', 'new')"), "ENOENT");
    assert_eq!(pair.answer("log.write(b'again'); log.close()"), "ESTALE");
    pair.await_contents(&["again", "old"]);
}

#[test]
fn emptied_files_do_not_wait_for_the_dirty_copies_of_each_other() {
    let mut pair = Pair::start("back");
    pair.here
        .run("files = [open(name, 'ab', 0) for name in 'ab']");
    pair.here
        .run("for file in files: file.write(b'first'); os.fsync(file.fileno()); file.truncate(0)");
    pair.here.run("os.rename('../d', '../e')");
    pair.here
        .run("for file in files: file.write(b'second'); file.close()");
    for key in ["e/a", "e/b"] {
        pair.node.await_object(key, b"second");
    }
}

#[test]
fn the_conflict_of_an_emptied_file_does_not_fail_the_rename_of_its_directory() {
    let mut pair = Pair::start("back");
    pair.here.run(&format!(
        "{APPEND}; os.fsync(log.fileno()); log.truncate(0)"
    ));
    pair.there.run(RENAME);
    pair.there.run("os.rename('../d', '../e')");
    assert_eq!(pair.answer("log.write(b'again'); log.close()"), "ESTALE");
    pair.dirs = pair.dirs.map(|at| at.with_file_name("e"));
    pair.await_contents(&["again", "old"]);
}
