//! What objects have besides their bytes, and the odd requests of ordinary clients.

use super::{
    Gateway, OPTIONS,
    client::{Client, sha256},
    noise,
};
use crate::store::Store;
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    time::{Duration, UNIX_EPOCH},
};

#[test]
fn the_store_is_asked_for_headers_once_for_each_version_also_across_a_restart() {
    let mut gateway = Gateway::with_objects(&[("box/found", b"found")], &[]);
    gateway.put("box/own", b"own").ok();
    assert_eq!(gateway.list("box", &[]), ["found", "own"]);
    let heads = gateway.store.world.server.inject(
        Fault::new(Effect::Delay(Duration::ZERO))
            .on(Op::Head)
            .below("box/"),
    );
    for _ in 0..2 {
        for key in ["box/found", "box/own", "box/found"] {
            gateway.request("HEAD", key).send().ok();
        }
        gateway.process.terminate().unwrap();
        gateway = Gateway::start(gateway.store, &[]);
    }
    assert_eq!(heads.hits(), 1);
}

#[test]
fn cached_objects_are_served_although_the_store_gives_no_headers() {
    let at = tempfile::tempdir().unwrap();
    let mut gateway = Gateway::on_bucket(&[at.path().to_str().unwrap()]);
    fs::write(at.path().join("box/a"), "data").unwrap();
    fs::read(at.path().join("box/a")).unwrap();
    for effect in [Effect::AccessDenied, Effect::Hold] {
        let fault = gateway
            .store
            .world
            .server
            .inject(Fault::new(effect).on(Op::Head));
        assert_eq!(gateway.get("box/a").ok().body, b"data");
        assert!(fault.hits() > 0);
    }
    gateway.process.terminate().unwrap();
}

#[test]
fn an_edit_in_a_mount_drops_checksums_and_shows_the_time_of_its_upload() {
    for store in Store::both(OPTIONS) {
        let at = tempfile::tempdir().unwrap();
        let mut gateway = Gateway::start(store, &[at.path().to_str().unwrap()]);
        let path = at.path().join("box/a");
        let put = gateway
            .request("PUT", "box/a")
            .header("x-amz-meta-s3cmd-attrs", "md5:0")
            .header("x-amz-meta-by", "me");
        put.body(b"old").send().ok();
        assert_eq!(
            gateway.get("box/a").header("x-amz-meta-s3cmd-attrs"),
            "md5:0"
        );
        let mut file = File::options().append(true).open(&path).unwrap();
        let before = jiff::Timestamp::now().as_second();
        file.write_all(b"er").unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
        drop(file);
        let got = gateway.get("box/a");
        assert_eq!(
            (
                got.header("x-amz-meta-s3cmd-attrs"),
                got.header("x-amz-meta-by")
            ),
            ("", "me")
        );
        let listed: jiff::Timestamp = gateway.get("box").all("LastModified")[0].parse().unwrap();
        assert!(listed.as_second() >= before, "{listed}");
        assert_eq!(
            got.header("last-modified"),
            listed.strftime("%a, %d %b %Y %T GMT").to_string()
        );
        gateway.process.terminate().unwrap();
    }
}

#[test]
fn a_directory_store_keeps_tags_and_headers_through_copies_and_refuses_to_encrypt() {
    let store = Store::both(OPTIONS).into_iter().find(|it| it.is_directory);
    let gateway = Gateway::start(store.unwrap(), &[]);
    let tags = |method, key| {
        gateway
            .request(method, key)
            .query(&[("tagging", "")])
            .send()
            .ok()
            .all("Value")
    };
    gateway
        .request("PUT", "box/a")
        .header("x-amz-tagging", "k=a+b")
        .header("content-type", "text/csv")
        .send()
        .ok();
    gateway.copy("box/a", "box/b").send().ok();
    tags("DELETE", "box/a");
    assert_eq!(
        (tags("GET", "box/a").len(), tags("GET", "box/b")),
        (0, vec!["a b".to_owned()])
    );
    assert_eq!(gateway.get("box/b").header("content-type"), "text/csv");
    let secret = gateway
        .request("PUT", "box/c")
        .header("x-amz-server-side-encryption", "AES256");
    assert_eq!(
        (secret.send().outcome(), gateway.store.get("box/c")),
        ("501 NotImplemented".to_owned(), None)
    );
}

#[test]
fn odd_requests_are_taken_only_with_the_right_signature_and_body() {
    let store = Store::both(OPTIONS).into_iter().find(|it| it.is_directory);
    let gateway = Gateway::start(store.unwrap(), &[]);
    let stranger = Client {
        secret: "wrong".to_owned(),
        ..gateway.client.clone()
    };
    for region in ["anywhere", "US"] {
        let put = |client, body| {
            Client::request(client, "PUT", "box/a")
                .region(region)
                .header("expires", 0)
                .header("content-disposition", "é")
                .query(&[("x-amz-meta-for", region)])
                .body(body)
        };
        put(&gateway, b"right").send().ok();
        assert_eq!(
            put(&stranger, b"wrong").send().outcome(),
            "403 SignatureDoesNotMatch"
        );
        assert_eq!(
            put(&gateway, b"wrong")
                .header("x-amz-content-sha256", sha256(b"other"))
                .send()
                .outcome(),
            "400 XAmzContentSHA256Mismatch"
        );
        assert_eq!(
            stranger
                .request("GET", "box/a")
                .region(region)
                .send()
                .status,
            403
        );
        let got = gateway.request("GET", "box/a").region(region).send();
        assert_eq!(
            ["expires", "content-disposition", "x-amz-meta-for"].map(|name| got.header(name)),
            ["0", "é", region]
        );
        assert_eq!(got.body, b"right");
    }
    let large = gateway.request("PUT", "box/large").header("expires", 0);
    large.body(&vec![1; 3 << 20]).send().ok();
    let mut unsigned = gateway.connect();
    unsigned.write(b"PUT /box/a HTTP/1.1\r\nexpires: 0\r\ncontent-length: 0\r\n\r\n");
    assert_eq!(unsigned.response().status, 403);
}

#[test]
fn answers_have_what_clients_look_for() {
    let gateway = Gateway::on_bucket(&[]);
    let mut empty = gateway
        .request("PUT", "box/dir/empty")
        .header("expect", "100-continue")
        .start();
    assert_eq!([empty.head().status, empty.head().status], [100, 200]);
    assert_eq!(
        gateway
            .request("GET", "box/dir/empty")
            .header("range", "bytes=0-9")
            .send()
            .all("ActualObjectSize"),
        ["0"]
    );
    assert_eq!(gateway.request("HEAD", "box/dir/").send().status, 404);
    let etag = gateway
        .put("box/a", b"data")
        .header("etag")
        .replace('"', "");
    let head = gateway
        .request("HEAD", "box/a")
        .query(&[("partNumber", "1"), ("response-content-type", "a/b")])
        .send();
    assert_eq!(
        (head.header("content-range"), head.header("content-type")),
        ("bytes 0-3/4", "a/b")
    );
    let found = gateway
        .request("GET", "box/a")
        .query(&[("attributes", "")])
        .header("x-amz-object-attributes", "ETag,ObjectSize")
        .send();
    assert_eq!(
        [found.all("ETag"), found.all("ObjectSize")].concat(),
        [&etag, "4"]
    );
    gateway
        .request("GET", "box")
        .query(&[("versioning", "")])
        .send()
        .ok();
}

#[test]
fn a_reader_who_hangs_up_early_causes_few_fetches() {
    let mut gateway = Gateway::with_objects(&[("box/a", &noise(3, 128 << 20))], &[]);
    let mut reader = gateway
        .request("GET", "box/a")
        .header("range", "bytes=5000000-")
        .start();
    reader.head().ok();
    reader.0.read_exact(&mut [0; 4096]).unwrap();
    drop(reader);
    gateway.process.terminate().unwrap();
    let fetched = gateway.store.world.server.stats().bytes;
    assert!(fetched <= 24 << 20, "{fetched} bytes");
}
