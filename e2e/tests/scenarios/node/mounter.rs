//! A FUSE host whose mounter is a process of its own, as on Kubernetes.

use super::{program::Program, *};
use forebay_testkit::proc::thread_states;

#[test]
fn a_hanging_mounter_delays_only_the_programs_that_close_what_they_wrote() {
    let mut node = Node::start();
    let dir = node.world.dir.path().to_owned();
    let (socket, staging) = (dir.join("mounter.sock"), dir.join("volumes"));
    let mounter = Forebay::new("mounter")
        .unwrap()
        .arg("--socket")
        .arg(&socket);
    let mut mounter = mounter.arg("--staging").arg(&staging).spawn().unwrap();
    assert!(mounter.line(PATIENCE).unwrap().starts_with("ready "));
    node.process.kill();
    let host = Forebay::new("node")
        .unwrap()
        .env("FOREBAY_MOUNTER", socket.to_str().unwrap());
    node.process = host
        .arg("--config")
        .arg(dir.join("node.toml"))
        .spawn()
        .unwrap();
    assert!(node.process.line(PATIENCE).unwrap().starts_with("ready "));

    let content = node.world.put("x/file", 1, 1000);
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, "through")
        .unwrap();
    let volume = Volume {
        writable: true,
        ..node.volume("1/mount", "/ns/x")
    };
    let at = node
        .attach(&Volume {
            id: "1".to_owned(),
            ..volume
        })
        .unwrap();
    let mut writers: Vec<_> = (0..8).map(|_| Program::start(&at)).collect();
    for (n, writer) in writers.iter_mut().enumerate() {
        writer.run(&format!("file = open('{n}', 'wb', 0); file.write(b'x')"));
    }

    mounter.signal(Signal::STOP);
    eventually("no thread of the mounter runs", PATIENCE, || {
        thread_states(mounter.pid())
            .iter()
            .all(|state| *state == 'T')
    });
    for writer in &mut writers {
        writer.send("file.close()");
        let waits_in = format!("/proc/{}/wchan", writer.pid());
        eventually("close waits", PATIENCE, || {
            fs::read_to_string(&waits_in).is_ok_and(|function| function.contains("request"))
        });
    }
    assert_same(&at.join("file"), &content);
    assert!(writers.iter().all(|writer| writer.try_answer().is_none()));

    mounter.signal(Signal::CONT);
    for writer in writers {
        writer.answer().unwrap();
        writer.end();
    }
    node.detach("1");
}
