//! Names across nodes: one node gets a free one, and all see what others have done.

use super::{program::Program, writing::volume_at, *};

/// Programs in the volumes of two nodes, whose mount has these options.
pub(super) fn two_programs(node: &Node, mode: &str, options: &[(&str, &str)]) -> [Program; 2] {
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, mode, options)
        .unwrap();
    node.await_workers();
    [0, 1].map(|worker| Program::start(&node.attach(&volume_at(node, worker)).unwrap()))
}

pub(super) fn in_each_mode(check: impl Fn(&Node, [Program; 2])) {
    for mode in ["through", "back", "scratch"] {
        println!("{mode}");
        let node = Node::in_cluster(1, 2);
        check(&node, node.two_volumes(mode).map(|at| Program::start(&at)));
        node.await_clean();
    }
}

/// Runs a line in both programs at once, and returns their answers in order.
fn race(programs: &mut [Program; 2], line: &str) -> [String; 2] {
    for program in programs.iter_mut() {
        program.send(line);
    }
    let mut answers = programs.each_ref().map(|it| it.answer().unwrap());
    answers.sort();
    answers
}

#[test]
fn one_node_creates_a_name_exclusively() {
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        let mut programs = two_programs(&node, mode, &[]);
        for round in 0..20 {
            // The winner keeps it open, so only its claim is in the way.
            let create = format!("fd = os.open('{round}', os.O_CREAT | os.O_EXCL | os.O_WRONLY)");
            assert_eq!(race(&mut programs, &create), ["EEXIST", "ok"], "{mode}");
        }
        let [one, other] = &mut programs;
        one.run("fd = os.open('lock', os.O_CREAT | os.O_EXCL | os.O_WRONLY); os.remove('lock')");
        other.run("open('lock', 'x').close()");
        programs.into_iter().for_each(Program::end);
    }
}

#[test]
fn the_open_files_of_a_new_directory_stay_exclusive_also_under_the_next_fuse_host() {
    let mut node = Node::in_cluster(1, 2);
    let [mut one, mut other] = two_programs(&node, "back", &[]);
    for dir in ["kept", "replaced"] {
        one.run(&format!(
            "os.mkdir('{dir}'); files = [open(f'{dir}/{{n}}', 'x') for n in range(4)]"
        ));
        if dir == "replaced" {
            node.replace_host(true);
        }
        for taken in [
            format!("open('{dir}/3', 'x')"),
            format!("os.mkdir('{dir}/2')"),
        ] {
            other.send(&taken);
            assert_eq!(other.answer().unwrap(), "EEXIST", "{taken}");
        }
        other.run(&format!(
            "open('{dir}/free', 'x').close(); os.mkdir('{dir}/other')"
        ));
        one.run(&format!(
            "os.mkdir('{dir}/own'); [file.close() for file in files]"
        ));
    }
}

#[test]
fn a_stopped_worker_keeps_no_other_node_out_of_a_new_directory() {
    let node = Node::in_cluster(1, 2);
    let [mut one, mut other] = two_programs(&node, "back", &[]);
    let worker = node.worker(0).pid;
    one.send(&format!(
        "os.mkdir('d'); files = [open(f'd/{{n}}', 'x') for n in range(3)]; os.kill({worker}, {}); open('d/last', 'x')",
        Signal::STOP.as_raw()
    ));
    eventually("the worker is stopped", PATIENCE, || {
        fs::read_to_string(format!("/proc/{worker}/status"))
            .unwrap()
            .contains("State:\tT")
    });
    other.send("os.mkdir('d/other')");
    let answer = other.answer_within(PATIENCE);
    node.signal_worker(0, Signal::CONT);
    assert_eq!(answer.as_deref(), Some("ok"));
    assert_eq!(one.answer().as_deref(), Some("ok"));
}

#[test]
fn a_symbolic_link_competes_for_the_name_that_programs_see() {
    let node = Node::in_cluster(1, 2);
    let mut programs = two_programs(&node, "back", &[]);
    programs[0].run("file = open('open', 'x')");
    programs[1].send("os.symlink('target', 'open')");
    assert_eq!(programs[1].answer().unwrap(), "EEXIST");
    for round in 0..20 {
        let rival = if round % 2 == 0 {
            "os.mkdir"
        } else {
            "os.mknod"
        };
        programs[0].send(&format!("os.symlink('target', '{round}')"));
        programs[1].send(&format!("{rival}('{round}')"));
        let mut answers = programs.each_ref().map(|it| it.answer().unwrap());
        answers.sort();
        assert_eq!(answers, ["EEXIST", "ok"], "{rival}");
    }
}

#[test]
fn one_node_renames_a_dirty_file_to_a_free_name() {
    let node = Node::in_cluster(1, 2);
    let mut programs = two_programs(&node, "back", &[]);
    for round in 0..20 {
        for (number, program) in programs.iter_mut().enumerate() {
            program.run(&format!("own = b'tmp-{round}-{number}'; write(own, own)"));
            program.run("import ctypes; c = ctypes.CDLL(None, use_errno=True)");
        }
        let rename = format!(
            "if c.renameat2(-100, own, -100, b'{round}.json', 1): raise OSError(ctypes.get_errno(), '')"
        );
        assert_eq!(race(&mut programs, &rename), ["EEXIST", "ok"]);
    }
    node.await_clean();
    programs[0].run("os.getxattr('.', 'user.forebay.current'); names = os.listdir()");
    programs[0].run("assert len(names) == 40 and not any('conflict' in name for name in names)");
    programs.into_iter().for_each(Program::end);
}

#[test]
fn a_listing_after_catching_up_has_every_closed_file() {
    let node = Node::in_cluster(3, 2);
    let [mut writer, _] = two_programs(&node, "through", &[]);
    // Both steps are in one line, so that no time passes between them.
    writer.run("other = '../2/'");
    writer.run(
        "for n in map(str, range(60)): write(n, b'x'); write('last', n.encode()); \
         os.getxattr(other, 'user.forebay.current'); \
         assert n in os.listdir(other) and open(other + 'last').read() == n",
    );
    writer.end();
}

#[test]
fn leased_names_follow_changes_of_other_nodes() {
    let node = Node::in_cluster(1, 2);
    let [mut writer, mut reader] = two_programs(&node, "through", &[]);
    writer.run("os.mkdir('dir'); write('dir/file', b'1'); os.symlink('file', 'dir/link')");
    let current = "os.getxattr('.', 'user.forebay.current')";
    reader.run(&format!("{current}; assert open('dir/link').read() == '1'"));
    writer.run("write('dir/new', b'22'); os.rename('dir/new', 'dir/file'); os.remove('dir/link')");
    reader.run(&format!(
        "{current}; assert os.stat('dir/file').st_size == 2"
    ));
    reader.run("assert not os.path.lexists('dir/link') and open('dir/file').read() == '22'");
    writer.run("os.rename('dir', 'moved')");
    reader.run(&format!("{current}; assert not os.path.exists('dir/file')"));
    reader.run("assert open('moved/file').read() == '22'");
    writer.end();
    reader.end();
}
