//! Copies and moves, also after changes that the cluster has not seen.

use super::{Gateway, client::Request, noise};
use crate::{
    store::Store,
    world::{BUCKET, World, eventually},
};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::time::Duration;

impl Gateway {
    pub(super) fn copy<'a>(&'a self, from: &str, to: &str) -> Request<'a> {
        self.request("PUT", to).header("x-amz-copy-source", from)
    }
}

#[test]
fn a_bucket_copies_objects_and_parts_by_itself() {
    let gateway = Gateway::on_bucket(&[]);
    let content = noise(1, 6 << 20);
    gateway.store.put("box/a", &content);
    let reads = gateway
        .store
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get));
    gateway.copy("box/a", "box/b").send().ok();
    let id = gateway.start_upload("box/c");
    let part = gateway
        .copy("box/a", "box/c")
        .query(&[("uploadId", &id), ("partNumber", "1")]);
    let part = part
        .header(
            "x-amz-copy-source-range",
            format!("bytes=0-{}", content.len() - 1),
        )
        .send()
        .ok();
    gateway
        .complete("box/c", &id, &[(1, &part.all("ETag")[0])])
        .ok();
    assert_eq!(reads.hits(), 0);
    gateway.store.assert_has("box/b", &content);
    gateway.store.assert_has("box/c", &content);
}

#[test]
fn a_bucket_of_two_letters_is_a_source() {
    let gateway = Gateway::with_objects(&[("db/a b", b"content")], &[]);
    for (from, to) in [("db/a%20b", "db/one"), ("/db/a+b", "db/two")] {
        gateway.copy(from, to).send().ok();
        gateway.store.assert_has(to, b"content");
    }
    let missing = gateway.copy("no/a", "db/three").send();
    assert_eq!(missing.outcome(), "404 NoSuchBucket");
}

#[test]
fn a_worker_makes_conditional_copies_of_any_size() {
    for gateway in Gateway::both(&[]) {
        for (size, to) in [(0, "box/empty"), (17 << 20, "box/large")] {
            let content = noise(2, size);
            gateway.store.put("box/a", &content);
            let copy = || {
                gateway
                    .copy("box/a", to)
                    .header("if-none-match", "*")
                    .send()
                    .outcome()
            };
            assert_eq!([copy(), copy()], ["200", "412 PreconditionFailed"]);
            gateway.store.assert_has(to, &content);
        }
    }
}

#[test]
fn changes_go_by_what_the_store_has_now() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/a", b"old").ok();
        assert_eq!(gateway.list("box", &[]), ["a"]);
        for key in ["box/a", "box/new/source", "box/other/victim"] {
            gateway.store.put(key, b"newer");
        }
        assert_eq!(gateway.get("box/a").body, b"old");
        gateway.copy("box/a", "box/b").send().ok();
        gateway.delete("box/a").ok();
        gateway.copy("box/new/source", "box/c").send().ok();
        gateway.delete("box/other/victim").ok();
        for key in ["box/b", "box/c"] {
            gateway.store.assert_has(key, b"newer");
        }
        assert_eq!(
            ["box/a", "box/other/victim"].map(|key| gateway.store.get(key)),
            [None, None]
        );
    }
}

#[test]
fn parts_that_were_cut_to_an_outdated_size_are_refused() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/a", b"old").ok();
        gateway.store.put("box/a", b"new and longer");
        gateway
            .request("GET", "box/a")
            .query(&[("tagging", "")])
            .send()
            .ok();
        let id = gateway.start_upload("box/b");
        let part = gateway
            .copy("box/a", "box/b")
            .query(&[("uploadId", &id), ("partNumber", "1")]);
        assert_eq!(
            part.header("x-amz-copy-source-range", "bytes=0-2")
                .send()
                .outcome(),
            "412 PreconditionFailed"
        );
        assert_eq!(gateway.get("box/a").body, b"new and longer");
    }
}

#[test]
fn a_download_of_outdated_bytes_is_not_followed_by_the_deletion_of_the_new_ones() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/a", b"old").ok();
        gateway.store.put("box/a", b"newer");
        let stored = jiff::Timestamp::now().as_second();
        eventually(
            "it is a later second for the store",
            Duration::from_secs(5),
            || jiff::Timestamp::now().as_second() > stored,
        );
        assert_eq!(gateway.get("box/a").body, b"old");
        assert_eq!(gateway.delete("box/a").outcome(), "409 OperationAborted");
        assert_eq!(gateway.get("box/a").body, b"newer");
        gateway.delete("box/a").ok();
        assert_eq!(gateway.store.get("box/a"), None);
    }
}

#[test]
fn a_download_of_outdated_bytes_is_not_uploaded_over_the_new_ones() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/a", b"old").ok();
        gateway.store.put("box/a", b"old, new");
        assert_eq!(gateway.get("box/a").body, b"old");
        let edited = gateway.put("box/a", b"old, mine");
        assert_eq!(edited.outcome(), "409 OperationAborted");
        assert_eq!(gateway.get("box/a").body, b"old, new");
        gateway.put("box/a", b"old, new, mine").ok();
    }
}

#[test]
fn a_long_copy_is_answered_early_and_a_failed_one_never_ends_well() {
    let gateway = Gateway::on_bucket(&[]);
    for key in ["box/kept", "box/gone"] {
        gateway.put(key, key.as_bytes()).ok();
    }
    let slow = gateway
        .store
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("box/copy"));
    let [mut good, mut bad] = ["kept", "gone"].map(|name| {
        gateway
            .copy(&format!("box/{name}"), &format!("box/copy-{name}"))
            .start()
    });
    let heads = (good.head().ok(), bad.head().ok());
    gateway.delete("box/gone").ok();
    slow.lift();
    assert_eq!(good.finish(heads.0).ok().all("ETag").len(), 1);
    assert_eq!(bad.finish(heads.1).status, 0);
    gateway.store.assert_has("box/copy-kept", b"box/kept");
}

#[test]
fn a_plus_in_the_source_is_a_blank_unless_there_is_no_such_object() {
    let gateway = Gateway::with_objects(
        &[
            ("box/a b", b"blank"),
            ("box/a+b", b"plus"),
            ("box/c+d", b"only"),
        ],
        &[],
    );
    for (source, expected) in [
        ("box/a+b", "blank"),
        ("box/a%2Bb", "plus"),
        ("box/c+d", "only"),
    ] {
        gateway.copy(source, "box/copy").send().ok();
        gateway.store.assert_has("box/copy", expected);
    }
}

#[test]
fn headers_that_a_client_has_not_got_are_not_replaced() {
    let gateway = Gateway::with_objects(&[("box/a", b"data")], &[]);
    assert_eq!(gateway.list("box", &[]), ["a"]);
    let fault = gateway
        .store
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Head));
    gateway.request("HEAD", "box/a").send().ok();
    fault.lift();
    let copy = || {
        gateway
            .copy("box/a", "box/b")
            .header("x-amz-metadata-directive", "REPLACE")
            .send()
            .outcome()
    };
    assert_eq!([copy(), copy()], ["412 PreconditionFailed", "200"]);
}

#[test]
fn a_copy_to_another_name_of_its_source_is_refused() {
    let aliased = format!("{BUCKET}=s3://{BUCKET}/box");
    let gateway = Gateway::with_objects(&[("box/a", b"data")], &[&aliased]);
    let names = [
        "box/a".to_owned(),
        format!("{BUCKET}/a"),
        format!("{BUCKET}/box/a"),
    ];
    for [from, to] in [[0, 1], [1, 2], [2, 0]].map(|pair| pair.map(|at| &names[at])) {
        assert_eq!(gateway.get(from).body, b"data");
        let part = gateway
            .copy(from, to)
            .query(&[("uploadId", &gateway.start_upload(to)), ("partNumber", "1")]);
        assert_eq!(
            [gateway.copy(from, to), part].map(|it| it.send().outcome()),
            ["400 InvalidRequest"; 2]
        );
    }
    assert_eq!(
        gateway.put(&format!("{BUCKET}/box/box/b"), b"").outcome(),
        "400 InvalidArgument"
    );
}

#[test]
fn a_copy_is_not_repeated_over_a_later_write() {
    let gateway = Gateway::with_objects(&[("box/a", b"copy")], &[]);
    assert_eq!(gateway.list("box", &[]), ["a"]);
    let confirming = gateway
        .store
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Head).below("box/b"));
    let mut copy = gateway.copy("box/a", "box/b").start();
    assert!(confirming.wait_for_hits(1, Duration::from_secs(30)));
    gateway.store.assert_has("box/b", "copy");
    gateway.store.put("box/b", b"later");
    confirming.lift();
    copy.response().ok();
    gateway.store.assert_has("box/b", "later");
    assert_eq!(gateway.get("box/b").body, b"later");
}

#[test]
fn a_copy_to_its_source_under_another_address_is_refused() {
    let store = Store {
        world: World::new(),
        is_directory: false,
        options: super::OPTIONS,
    };
    for key in ["box/a", "box/sub/a"] {
        store.put(key, b"data");
    }
    let mount_point = store.world.mount_point();
    let mut gateway = Gateway::start(store, &[mount_point.to_str().unwrap()]);
    let world = &gateway.store.world;
    let endpoint = format!(
        "--option=endpoint={}",
        world.server.endpoint.replace("127.0.0.1", "localhost")
    );
    world
        .fs_at_master(&[
            "mount",
            "/twin",
            &format!("s3://{BUCKET}/box"),
            &endpoint,
            "--option=write=through",
            "--option=region=us-east-1",
        ])
        .output()
        .unwrap();
    crate::world::eventually(
        "the gateway knows the mount",
        std::time::Duration::from_mins(1),
        || gateway.copy("box/a", "twin/sub/a").send().outcome() == "200",
    );
    assert_eq!(
        gateway.copy("box/a", "twin/a").send().outcome(),
        "400 InvalidRequest"
    );
    gateway.process.terminate().unwrap();
}
