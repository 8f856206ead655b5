use super::{AFTER_A_MINUTE, SOON, await_size, await_status, delete, put, status, tree};
use crate::world::{BUCKET, World};
use forebay_testkit::{
    port,
    process::Local,
    s3::{Effect, Fault, Op},
};
use serde_json::json;
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

const TOKEN: &str = "0123456789abcdef";
const BEARER: &str = "authorization: Bearer 0123456789abcdef";
const NO_CHANGES: &str = r#"{"changes": []}"#;

struct Hooked {
    local: Local,
    address: String,
}

impl Hooked {
    fn start(world: &World) -> Hooked {
        let address = port::reserve().unwrap().to_string();
        let file = world.dir.path().join("token");
        fs::write(&file, format!("{TOKEN}\n")).unwrap();
        let file = format!("--webhook-token-file={}", file.display());
        let local = world.local(
            "1GiB",
            &[
                "-oevents=webhook",
                "-ostrict=off",
                "--webhook-listen",
                &address,
                &file,
            ],
        );
        let hooked = Hooked { local, address };
        assert_eq!(status(&world.mount_point())["state"], "waiting");
        hooked.deliver(NO_CHANGES);
        hooked
    }

    /// Returns the status of the response.
    fn exchange(&self, request: &str, headers: &str, body: &str) -> u16 {
        let mut connection = TcpStream::connect(&self.address).unwrap();
        write!(
            connection,
            "{request} HTTP/1.1\r\nconnection: close\r\n{headers}\r\n\r\n{body}"
        )
        .unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        response[9..12].parse().unwrap()
    }

    fn send(&self, request: &str, header: &str, body: &str) -> u16 {
        self.exchange(
            request,
            &format!("{header}\r\ncontent-length: {}", body.len()),
            body,
        )
    }

    /// Returns when the events are applied.
    fn deliver(&self, body: &str) {
        assert_eq!(self.send("POST /", BEARER, body), 200);
        await_status(&self.local.mount_point, "backlog", 0, SOON);
    }
}

#[test]
fn the_webhook_needs_its_token_and_takes_one_mebibyte() {
    let world = World::new();
    let hook = Hooked::start(&world);
    let event = put(&world, "new", 1);
    let largest = NO_CHANGES.to_owned() + &" ".repeat((1 << 20) - NO_CHANGES.len());
    let too_large = format!("{largest} ");
    for (request, header, body, expected) in [
        ("POST /", "host: h", &*event, 401),
        ("POST /", &BEARER[..BEARER.len() - 1], &event, 401),
        ("POST /", "authorization: Basic eDp5", &event, 401),
        ("PUT /", BEARER, &event, 405),
        ("POST /other", BEARER, &event, 404),
        ("POST /", BEARER, "{", 400),
        ("POST /", BEARER, &too_large, 413),
        ("POST /", BEARER, &largest, 200),
        (
            "POST /",
            "authorization: Basic eDowMTIzNDU2Nzg5YWJjZGVm",
            NO_CHANGES,
            200,
        ),
    ] {
        assert_eq!(
            hook.send(request, header, body),
            expected,
            "{request}, {header}"
        );
    }
    let chunks = format!("{:x}\r\n{too_large}\r\n0\r\n\r\n", too_large.len());
    assert_eq!(
        hook.exchange(
            "POST /",
            &format!("{BEARER}\r\ntransfer-encoding: chunked"),
            &chunks
        ),
        413
    );
    let status = status(&world.mount_point());
    assert_eq!([&status["received"], &status["malformed"]], [0, 1]);
    assert!(!hook.local.process.stderr().contains(TOKEN));
}

#[test]
fn settings_that_cannot_work_are_refused_with_a_remedy() {
    let world = World::new();
    let listen = "--webhook-listen=127.0.0.1:0";
    for (arguments, remedy) in [
        (&["-oevents=webhook"][..], "add --webhook-listen"),
        (&["-oevents=webhook", listen], "set FOREBAY_WEBHOOK_TOKEN"),
        (
            &["-oevents=webhook", listen, "--webhook-token-file=/dev/null"],
            "openssl rand",
        ),
        (&[listen], "add --option events=webhook"),
        (
            &["-oevents=inotify"],
            "use sqs:QUEUE_URL, webhook or feed:PREFIX",
        ),
    ] {
        let command = world
            .with_store("local")
            .arg("--data-dir")
            .arg(world.dir.path().join("state"));
        let started = Local::start(
            command.args(arguments),
            &world.mount_point(),
            [format!("s3://{BUCKET}")],
        );
        let said = started.unwrap_err().to_string();
        assert!(said.contains(remedy), "{arguments:?}: {said}");
    }
}

#[test]
fn an_event_costs_only_the_requests_that_it_needs() {
    let world = World::new();
    let known = put(&world, "seen/known", 1);
    let hook = Hooked::start(&world);
    assert_eq!(tree(&world.mount_point()).len(), 2);
    hook.deliver(&put(&world, "unseen/a/b", 1));
    let heads_and_lists = |body: &str| {
        let before = world.server.stats();
        hook.deliver(body);
        let spent = world.server.stats() - before;
        (spent.head, spent.list)
    };
    assert_eq!(heads_and_lists(&known), (0, 0));
    assert_eq!(heads_and_lists(&put(&world, "unseen/a/c", 1)), (0, 0));
    assert_eq!(heads_and_lists(&put(&world, "seen/known", 2)), (1, 0));
    await_size(&world.at("seen/known"), Some(2));
    let many: Vec<_> = (0..20)
        .map(|n| put(&world, &format!("seen/{n}"), 1))
        .collect();
    assert_eq!(heads_and_lists(&format!("[{}]", many.join(","))), (0, 1));
    await_size(&world.at("seen/19"), Some(1));

    await_size(&world.at("unseen/a/c"), Some(1));
    hook.deliver(&delete(&world, "unseen/a/b"));
    hook.deliver(&delete(&world, "unseen/a/c"));
    await_size(&world.at("unseen"), None);
    put(&world, "seen/lost", 1);
    hook.deliver(r#"{"lost": true}"#);
    await_size(&world.at("seen/lost"), Some(1));
}

#[test]
fn a_name_appears_in_a_directory_that_was_too_long_to_list() {
    let world = World::new();
    for number in 0..1_100 {
        world.put_bytes(&format!("long/{number}"), b"x");
    }
    let hook = Hooked::start(&world);
    assert!(!world.at("long/_SUCCESS").exists());
    hook.deliver(&put(&world, "long/_SUCCESS", 1));
    await_size(&world.at("long/_SUCCESS"), Some(1));
}

#[test]
fn an_event_during_the_first_listing_is_not_lost() {
    let world = World::new();
    for number in 0..2_100 {
        world.put_bytes(&format!("long/{number}"), b"x");
    }
    let hook = Hooked::start(&world);
    let slow = Fault::new(Effect::Delay(Duration::from_secs(1)));
    let slow = world.server.inject(slow.on(Op::List).below("long/"));
    let long = world.at("long");
    let mut names = Vec::new();
    let reader = thread::spawn(|| fs::read_dir(long).unwrap().count());
    while !reader.is_finished() {
        if slow.wait_for_hits(slow.hits() + 1, Duration::from_millis(100)) {
            // It belongs into the first page, which the later requests follow.
            let name = format!("long/-{}", names.len());
            assert_eq!(hook.send("POST /", BEARER, &put(&world, &name, 1)), 200);
            names.push(name);
        }
    }
    slow.lift();
    assert!(reader.join().unwrap() >= 2_100 && !names.is_empty());
    for name in names {
        await_size(&world.at(&name), Some(1));
    }
}

#[test]
fn a_full_backlog_is_answered_with_503() {
    let world = World::new();
    let hook = Hooked::start(&world);
    assert!(tree(&world.mount_point()).is_empty());
    let held = world.server.inject(Fault::new(Effect::Hold).on(Op::List));
    let changes: Vec<_> = (0..10_000)
        .map(|n| json!({"path": n.to_string()}))
        .collect();
    let body = json!({"changes": changes}).to_string();
    assert_eq!(
        [(); 3].map(|()| hook.send("POST /", BEARER, &body)),
        [200, 200, 503]
    );
    held.lift();
    hook.deliver(NO_CHANGES);
    hook.deliver(&put(&world, "new", 1));
    await_size(&world.at("new"), Some(1));
    assert_eq!(tree(&world.mount_point()).len(), 1);
}

#[test]
fn a_change_that_only_a_listing_finds_is_reported() {
    let world = World::new();
    let hook = Hooked::start(&world);
    assert!(tree(&world.mount_point()).is_empty());
    let late = put(&world, "late/file", 1);
    put(&world, "missed", 1);
    world.fs(&["sync"], "");
    hook.deliver(&late);
    await_status(
        &world.mount_point(),
        "state",
        "missing_events",
        AFTER_A_MINUTE,
    );
    assert_eq!(status(&world.mount_point())["missed"], 1);
}
