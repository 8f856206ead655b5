//! Programs write while the under store or the masters are unreachable for longer than any request waits: `make outages`.

use super::{
    program::Program, scratch::volumes, write_back::RECOVERY, writing::writable_volume, *,
};
use crate::{
    store::Store,
    write_faults::fail_to_write,
    writing::{BACK, THROUGH, await_closed},
};
use forebay_testkit::s3::{Effect, Fault, S3Server};
use rustix::io::Errno;
use std::{env, io::Write as _};
use tokio::net::TcpSocket;

/// Pause between two files.
const PAUSE: Duration = Duration::from_secs(10);
/// A dirty file is retried at least once a minute.
const CATCH_UP: Duration = Duration::from_mins(2);

/// Writes numbered files until the outage is over, and returns their names.
fn write_for_a_while(store: &Store) -> Vec<String> {
    let seconds = env::var("OUTAGE_SECONDS").map_or(600, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut written = Vec::new();
    while Instant::now() < end {
        let name = format!("new-{}", written.len());
        if store.options == BACK {
            let mut file = fs::File::create(store.world.at(&name)).unwrap();
            file.write_all(name.as_bytes()).unwrap();
            file.sync_all().unwrap();
        } else {
            assert_eq!(fail_to_write(&store.world, &name, &name), Errno::IO);
        }
        assert_eq!(fs::read(store.world.at("old")).unwrap(), b"cached");
        written.push(name);
        thread::park_timeout(PAUSE);
    }
    written
}

/// `hangs`: the store accepts connections and never answers. Otherwise it refuses them.
fn outlast_the_store(options: [&'static str; 4], hangs: bool) {
    let [mut store, _] = Store::both(options);
    store.put("old", b"cached");
    let local = store.mount();
    assert_eq!(fs::read(store.world.at("old")).unwrap(), b"cached");
    let address = store.world.server.address();
    let world = &mut store.world;
    let start = |address, world: &World| {
        S3Server::start_at(
            address,
            world.store.clone(),
            Some(world.credentials.clone()),
        )
    };
    let held = hangs.then(|| world.server.inject(Fault::new(Effect::Hold)));
    let _reserved = (!hangs).then(|| {
        world.server = start((address.ip(), 0).into(), world).unwrap();
        // Bound but not listening, so that no other test gets the port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        eventually("the port is free", PATIENCE, || {
            socket.bind(address).is_ok()
        });
        socket
    });
    let written = write_for_a_while(&store);
    assert_eq!(store.keys(), ["old"]);
    let problems = store.world.fs(&["problems"], "");
    // An upload without an answer fails only after all its retries have timed out.
    assert!(hangs || problems.contains("/new-0"), "{problems}");

    drop(held);
    if !hangs {
        store.world.server = start(address, &store.world).unwrap();
    }
    if options == THROUGH {
        store.world.fs(&["retry"], "");
    }
    eventually("the store has all files", CATCH_UP, || {
        store.keys().len() == written.len() + 1
    });
    for name in &written {
        store.assert_has(name, name);
    }
    assert!(local.stop().unwrap().success());
}

#[test]
#[ignore = "needs ten minutes: make outages"]
fn writing_back_outlasts_a_store_that_refuses_connections() {
    outlast_the_store(BACK, false);
}

#[test]
#[ignore = "needs ten minutes: make outages"]
fn writing_back_outlasts_a_store_that_hangs() {
    outlast_the_store(BACK, true);
}

#[test]
#[ignore = "needs ten minutes: make outages"]
fn writing_through_fails_without_the_store_and_keeps_the_files() {
    outlast_the_store(THROUGH, false);
}

#[test]
#[ignore = "needs ten minutes: make outages"]
fn writing_through_fails_while_the_store_hangs_and_keeps_the_files() {
    outlast_the_store(THROUGH, true);
}

fn outlast_the_masters(mode: &str) {
    let mut node = Node::in_cluster(1, 2);
    node.await_workers();
    let at = match mode {
        "scratch" => volumes::<1>(&node)[0].clone(),
        mode => writable_volume(&node, mode),
    };
    let [mut closing, mut opening] = [(); 2].map(|()| Program::start(&at));
    opening.run("write('old', b'acknowledged')");
    await_closed(&at.join("old"));
    // A late report of that change would make the FUSE host forget the name. Its successor gets none.
    node.replace_host(false);
    opening.run("assert open('old').read() == 'acknowledged'");
    closing.run("file = open('new', 'wb', 0); file.write(b'new')");

    node.playground.kill(node.first_master()).unwrap();
    opening.run("assert open('old').read() == 'acknowledged'");
    opening.send("open('old', 'wb')");
    closing.send("file.close()");
    assert_eq!(opening.answer().as_deref(), Some("EIO"));
    let closed = if mode == "back" { "ok" } else { "EIO" };
    assert_eq!(closing.answer().as_deref(), Some(closed));

    node.playground.restart(node.first_master()).unwrap();
    eventually("writing works again", RECOVERY, || {
        opening.send("write('later', b'later')");
        opening.answer().as_deref() == Some("ok")
    });
    opening.run("assert open('old').read() == 'acknowledged'");
    if mode == "back" {
        node.await_object("new", b"new");
    }
}

#[test]
#[ignore = "needs two minutes: make outages"]
fn a_node_without_masters_fails_writers_and_loses_nothing() {
    thread::scope(|scope| {
        for mode in ["through", "back", "scratch"] {
            let thread = thread::Builder::new().name(mode.to_owned());
            thread
                .spawn_scoped(scope, || outlast_the_masters(mode))
                .unwrap();
        }
    });
}
