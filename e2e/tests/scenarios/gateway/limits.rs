//! Requests beyond the limits, and bodies that are short or damaged.

use super::{
    Gateway,
    client::{Client, Connection, sha256},
    noise,
};
use crate::{world::eventually, writing::PATIENCE};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    io::Write as _,
    net::Shutdown,
    time::{Duration, Instant},
};

/// Starts a request whose body the gateway waits for.
fn hold(client: &Client, length: u64) -> Connection {
    let put = client
        .request("PUT", "box/held")
        .header("expect", "100-continue");
    let mut connection = put.header("content-length", length).start();
    assert_eq!(connection.head().status, 100);
    connection
}

#[test]
fn a_request_beyond_a_limit_is_refused_before_its_body() {
    let gateway = Gateway::on_bucket(&[]);
    // The gateway would ask for the body with `100 Continue`.
    let put = |key: &str| {
        gateway
            .request("PUT", &format!("box/{key}"))
            .header("expect", "100-continue")
            .header("content-length", 1)
    };
    let id = gateway.start_upload("box/k");
    let part = |number| put("k").query(&[("uploadId", &id), ("partNumber", number)]);
    let stranger = Client {
        secret: "wrong".to_owned(),
        ..gateway.client.clone()
    };
    let delete = |client| {
        Client::request(client, "POST", "box")
            .query(&[("delete", "")])
            .header("expect", "100-continue")
    };
    for (request, expected) in [
        (put("k").header("padding", "x".repeat(15 << 10)), "100"),
        (
            put("k").header("padding", "x".repeat(16 << 10)),
            "400 RequestHeaderSectionTooLarge",
        ),
        (put(&"abc/".repeat(257)), "400 KeyTooLongError"),
        (put("k").header("x-amz-meta-a", "x".repeat(2047)), "100"),
        (
            put("k").header("x-amz-meta-a", "x".repeat(2048)),
            "400 MetadataTooLarge",
        ),
        (put("k").header("content-length", 5_u64 << 30), "100"),
        (
            put("k").header("content-length", (5_u64 << 30) + 1),
            "400 EntityTooLarge",
        ),
        (
            put("k").header("x-amz-tagging", "a=b&a=c"),
            "400 InvalidTag",
        ),
        (
            put("k").header("x-amz-acl", "public-read"),
            "501 NotImplemented",
        ),
        (part("10000"), "100"),
        (part("10001"), "400 InvalidArgument"),
        (
            delete(&gateway.client).header("content-length", (2 << 20) + 1),
            "400 MaxMessageLengthExceeded",
        ),
        (
            delete(&stranger).header("content-length", 9),
            "403 SignatureDoesNotMatch",
        ),
        (
            gateway.request("GET", "box").query(&[("policy", "")]),
            "501 NotImplemented",
        ),
    ] {
        assert_eq!(request.send().outcome(), expected);
    }
    for (keys, expected) in [(1_000, "200"), (1_001, "400 MalformedXML")] {
        let body = format!(
            "<Delete>{}</Delete>",
            "<Object><Key>k</Key></Object>".repeat(keys)
        );
        let request = gateway.request("POST", "box").query(&[("delete", "")]);
        assert_eq!(request.body(body.as_bytes()).send().outcome(), expected);
    }
    // A client that does not wait gets the error, too, and no reset.
    assert_eq!(
        stranger.put("box/k", &noise(1, 20 << 20)).outcome(),
        "403 SignatureDoesNotMatch"
    );
}

#[test]
fn a_short_or_damaged_body_stores_nothing() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/k", b"old").ok();
        let put = || gateway.request("PUT", "box/k");
        let unsigned = || {
            put()
                .header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
                .body(b"123456789")
        };
        let chunked = |length: u64, body| {
            let request =
                put().header("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER");
            let request = request
                .header("x-amz-trailer", "x-amz-checksum-crc32")
                .header("content-encoding", "aws-chunked");
            request
                .header("x-amz-decoded-content-length", length)
                .body(body)
        };
        let whole = b"9\r\n123456789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n";
        for (request, expected) in [
            (
                unsigned().header("x-amz-content-sha256", sha256(b"other")),
                "400 XAmzContentSHA256Mismatch",
            ),
            (
                unsigned().header("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
                "400 BadDigest",
            ),
            (
                unsigned().header("x-amz-checksum-crc32", "AAAAAA=="),
                "400 BadDigest",
            ),
            (
                chunked(
                    9,
                    b"9\r\n123456780\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n",
                ),
                "400 BadDigest",
            ),
            (chunked(9, b"9\r\n123456789\r\n"), "400 IncompleteBody"),
            (chunked(10, whole), "400 IncompleteBody"),
            (chunked(8, whole), "400 IncompleteBody"),
        ] {
            assert_eq!(request.send().outcome(), expected);
        }
        let mut short = unsigned().header("content-length", 10).start();
        short.0.get_ref().shutdown(Shutdown::Write).unwrap();
        assert!(matches!(short.response().status, 0 | 400));
        assert_eq!(gateway.store.get("box/k").unwrap(), b"old");
        assert_eq!(gateway.get("box/k").body, b"old");

        chunked(9, whole).send().ok();
        let got = gateway.get("box/k");
        assert_eq!(
            (&got.body[..], got.header("content-encoding")),
            (&b"123456789"[..], "")
        );
    }
}

#[test]
fn clients_that_make_no_progress_are_disconnected() {
    let gateway = Gateway::on_bucket(&[]);
    gateway.put("box/large", &noise(1, 40 << 20)).ok();
    let mut reader = gateway.request("GET", "box/large").start();
    let head = reader.head().ok();
    let started = Instant::now();
    let mut slow_head = gateway.connect();
    let mut slow_body = hold(&gateway, 9);
    slow_head.write(b"GET / HTTP/1.1\r\n");
    assert_eq!(slow_head.head().status, 0);
    assert!((10..25).contains(&started.elapsed().as_secs()));
    // This one ends ten seconds after the time of the reader.
    let mut later = hold(&gateway, 9);
    assert_eq!(slow_body.response().outcome(), "400 RequestTimeout");
    assert!(started.elapsed() >= Duration::from_secs(30));
    assert_eq!(later.response().outcome(), "400 RequestTimeout");
    assert!(reader.finish(head).body.len() < 40 << 20);
    assert_eq!(gateway.list("box", &[]), ["large"]);
}

#[test]
fn too_many_requests_are_told_to_slow_down_and_surplus_connections_wait() {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.maximum;
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).unwrap();
    let gateway = Gateway::on_bucket(&[]);
    let outcome = || gateway.get("box").outcome();
    let held: Vec<_> = (0..512).map(|_| hold(&gateway, 9)).collect();
    assert_eq!(outcome(), "503 SlowDown");
    drop(held);
    eventually("the requests have ended", PATIENCE, || outcome() == "200");

    let gateway = Gateway::on_bucket(&["--memory=128MiB"]);
    let mut idle: Vec<_> = (0..4_200).map(|_| gateway.connect()).collect();
    assert_eq!(gateway.get("box").outcome(), "200");
    // It has got the place of an idle one.
    assert!(
        idle.iter_mut()
            .map(|it| it.0.get_mut())
            .any(|it| it.set_nonblocking(true).is_ok() && matches!(it.peek(&mut [0]), Ok(0)))
    );
}

#[test]
fn chunks_cannot_fill_the_memory() {
    // A signed chunk is held until its end, where the signature is checked.
    let chunk = format!("40000000;chunk-signature={:064}\r\n", 0);
    for (memory, expected) in [
        ("--memory=64MiB", "503 SlowDown"),
        ("--memory=512MiB", "400 InvalidRequest"),
    ] {
        let gateway = Gateway::on_bucket(&[memory]);
        let put = gateway
            .request("PUT", "box/k")
            .header("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD")
            .header("x-amz-decoded-content-length", 1 << 30);
        let mut connection = put
            .header("content-length", (1 << 30) + 99)
            .body(chunk.as_bytes())
            .start();
        let before = gateway.process.memory().unwrap().0;
        let piece = vec![0; 1 << 20];
        let sent = (0..400).take_while(|_| connection.0.get_mut().write_all(&piece).is_ok());
        assert!(sent.count() > 32);
        assert_eq!(connection.response().outcome(), expected);
        assert!(gateway.process.memory().unwrap().1 < before + (200 << 20));
        gateway.put("box/k", &noise(1, 70 << 20)).ok();
    }
}
