//! A FUSE host declines a volume whose state it cannot read, and leaves that state as it is.

use super::{program::Program, writing::writable_volume, *};
use forebay_testkit::http::get;
use std::io::Write as _;

const REASON: &str = "an old FUSE host has opened its files for writing";

/// The memory file with the settings and node ids of the only volume.
fn nodes_file(keeper: &Running) -> PathBuf {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", keeper.pid())).unwrap();
    let is_it = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|to| to.to_string_lossy().contains("forebay-nodes"))
    };
    let mut paths = descriptors.flatten().map(|entry| entry.path());
    paths.find(is_it).unwrap()
}

/// The only TCP port on which a process listens.
fn listening_port(pid: u32) -> Option<u16> {
    const LISTEN: &str = "0A";
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let own: Vec<_> = descriptors
        .flat_map(|it| fs::read_link(it.path()))
        .collect();
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    sockets.lines().find_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let is_own = own.contains(&format!("socket:[{}]", fields[9]).into());
        let port = u16::from_str_radix(fields[1].split_once(':')?.1, 16).ok()?;
        (is_own && fields[3] == LISTEN).then_some(port)
    })
}

fn readiness(host: &Running) -> (String, String) {
    let port = listening_port(host.pid()).unwrap();
    get(&format!("127.0.0.1:{port}"), "/readyz").unwrap()
}

#[test]
fn the_running_host_serves_on_and_a_later_one_gets_the_open_file() {
    let mut node = Node::start();
    let mut program = Program::start(&writable_volume(&node, "through"));
    program.run("file = open('file', 'wb', 0); file.write(b'a')");
    // As if the host had left no settings.
    let nodes = nodes_file(&node.keeper);
    let settings = fs::read(&nodes).unwrap();
    let mut nodes = fs::File::create(nodes).unwrap();

    let config = node.world.dir.path().join("node.toml");
    let next = Forebay::new("node").unwrap().arg("--config").arg(config);
    let refusal = next.output().unwrap_err().to_string();
    assert!(refusal.contains(REASON), "{refusal}");
    program.run("file.write(b'b')");

    node.replace_host(true);
    eventually("the volume is declined", PATIENCE, || {
        node.process.stderr().contains(REASON) && node.volumes()[0].1.contains(REASON)
    });
    let (status, why) = readiness(&node.process);
    assert!(
        status.contains("503") && why.contains(REASON),
        "{status}: {why}"
    );

    nodes.write_all(&settings).unwrap();
    node.replace_host(true);
    program.run("file.write(b'c'); file.close()");
    assert_eq!(node.object("file").unwrap(), b"abc");
    assert!(readiness(&node.process).0.contains("200"));
}
