//! Reading, writing and listing.

use super::{Gateway, OPTIONS, noise};
use crate::{
    store::Store,
    world::{BUCKET, eventually},
    writing::PATIENCE,
};
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use std::{fs, thread, time::Duration};

#[test]
fn what_was_written_is_read_from_the_cache_in_any_range() {
    for gateway in Gateway::both(&[]) {
        for size in [0, 5, 40_000, 21 << 20] {
            let path = format!("box/a b/ü+{size}");
            let content = noise(size, size);
            let put = gateway
                .request("PUT", &path)
                .header("content-type", "a/b")
                .header("x-amz-meta-by", "me");
            let etag = put.body(&content).send().ok().header("etag").to_owned();
            assert!(gateway.store.get(&path).unwrap() == content);
            let before = gateway.store_requests();
            let mut connection = gateway.connect();
            // One connection, so that files and bytes from memory follow each other.
            for (first, last) in [
                (0, size),
                (1, 3),
                (size / 3, size - size / 7),
                (size / 2, size * 2),
            ] {
                let range = first.min(size) as usize..(last + 1).min(size) as usize;
                let get = gateway
                    .request("GET", &path)
                    .header("range", format!("bytes={first}-{last}"));
                connection.write(get.head().as_bytes());
                let got = connection.response();
                if range.is_empty() {
                    assert_eq!(got.outcome(), "416 InvalidRange");
                    continue;
                }
                assert!(
                    got.status == 206 && got.body == content[range],
                    "{size}: {first}-{last}"
                );
            }
            let head = gateway.request("HEAD", &path).send().ok();
            let shown = ["etag", "content-type", "x-amz-meta-by"].map(|name| head.header(name));
            assert_eq!(shown, [&etag, "a/b", "me"]);
            assert!(gateway.get(&path).ok().body == content);
            assert_eq!(
                gateway
                    .request("GET", &path)
                    .header("if-none-match", &etag)
                    .send()
                    .status,
                304
            );
            assert_eq!(gateway.store_requests(), before);
        }
    }
}

#[test]
fn a_mount_and_the_gateway_see_each_other_at_once() {
    for store in Store::both(OPTIONS) {
        let mount_point = store.world.mount_point();
        let mut gateway = Gateway::start(store, &[mount_point.to_str().unwrap()]);
        for round in 0..30_u8 {
            fs::write(mount_point.join("box/file"), [round]).unwrap();
            assert_eq!(gateway.get("box/file").ok().body, [round]);
            gateway.put(&format!("box/{round}/x"), &[round]).ok();
            rustix::fs::getxattr(&mount_point, "user.forebay.current", &mut [0; 8]).unwrap();
            assert_eq!(
                fs::read(mount_point.join(format!("box/{round}/x"))).unwrap(),
                [round]
            );
        }
        assert!(gateway.process.terminate().unwrap().success());
        assert!(!gateway.process.stderr().contains(&gateway.secret));
    }
}

#[test]
fn directories_come_and_go_with_their_objects() {
    for gateway in Gateway::both(&[]) {
        gateway.put("box/a/b/c", b"c").ok();
        gateway.put("box/a-b", b"b").ok();
        gateway.put("box/empty/", b"").ok();
        assert_eq!(gateway.list("box", &[]), ["a-b", "a/b/c", "empty/"]);
        if !gateway.store.is_directory {
            assert_eq!(
                gateway.store.keys(),
                ["box/", "box/a-b", "box/a/b/c", "box/empty/"]
            );
            // The mount is also served under the name of its bucket.
            assert_eq!(gateway.get(&format!("{BUCKET}/box/a-b")).ok().body, b"b");
        }
        if gateway.store.is_directory {
            assert_eq!(
                gateway.put("box/a//b", b"x").outcome(),
                "400 InvalidArgument"
            );
            assert_eq!(gateway.get("box/a//b/c").outcome(), "404 NoSuchKey");
            gateway.delete("box/a//b/c").ok();
        }
        for (key, refusal) in [
            ("../x", "400 InvalidArgument"),
            ("d/", "400 InvalidArgument"),
            ("a", "400 InvalidRequest"),
            ("a-b/x", "400 InvalidRequest"),
        ] {
            let path = format!("box/{key}");
            assert_eq!(gateway.put(&path, b"x").outcome(), refusal, "{key}");
            assert_eq!(gateway.get(&path).outcome(), "404 NoSuchKey", "{key}");
            gateway.delete(&path).ok();
        }
        gateway.delete("box/a/").ok();
        assert_eq!(gateway.delete("box").outcome(), "409 BucketNotEmpty");
        assert_eq!(
            gateway.list("box", &[("delimiter", "/")]),
            ["a-b", "a/", "empty/"]
        );
        for key in ["a/b/c", "a-b", "empty/"] {
            gateway.delete(&format!("box/{key}")).ok();
        }
        assert!(gateway.list("box", &[]).is_empty());
        assert_eq!(gateway.store.keys(), ["box/"]);
        gateway.delete("box").ok();
        assert_eq!(gateway.get("box").outcome(), "404 NoSuchBucket");
        assert!(gateway.store.keys().is_empty());
    }
}

#[test]
fn deleting_what_is_listed_leaves_no_marker() {
    for store in Store::both(OPTIONS) {
        if !store.is_directory {
            store.put("box/foreign/", b"");
        }
        store.put("box/foreign/file", b"x");
        let gateway = Gateway::start(store, &[]);
        for key in ["d/", "d/e/f/", "d/e/f/file", "kept/", "kept/file"] {
            gateway.put(&format!("box/{key}"), b"").ok();
        }
        gateway.delete("box/kept/file").ok();
        let listed = gateway.list("box", &[]);
        assert_eq!(
            listed,
            ["d/", "d/e/f/", "d/e/f/file", "foreign/file", "kept/"]
        );
        assert_eq!(
            gateway.list("box", &[("prefix", "d/"), ("delimiter", "/")]),
            ["d/", "d/e/"]
        );
        let objects = listed
            .iter()
            .flat_map(|key| ["<Object><Key>", key, "</Key></Object>"]);
        let body = format!("<Delete>{}</Delete>", objects.collect::<String>());
        let delete = gateway.request("POST", "box").query(&[("delete", "")]);
        assert_eq!(
            delete
                .body(body.as_bytes())
                .send()
                .ok()
                .all("Deleted")
                .len(),
            5
        );
        assert!(gateway.list("box", &[]).is_empty());
        assert!(gateway.store.keys().iter().all(|key| key == "box/"));
    }
}

#[test]
fn listings_are_the_sorted_keys_of_the_store() {
    for store in Store::both(OPTIONS) {
        let name = |n: u32| {
            format!(
                "{}{}",
                ["p/", "p-", "p.q/", "p/r/", "q"][n as usize % 5],
                n * 7
            )
        };
        let mut keys: Vec<_> = (0..1_100).map(name).collect();
        keys.sort();
        for key in &keys {
            store.put(&format!("box/{key}"), b"");
        }
        let gateway = Gateway::start(store, &[]);
        let page = gateway
            .request("GET", "box")
            .query(&[("max-keys", "5000")])
            .send();
        assert_eq!(page.all("Key"), keys[..1_000]);
        for (prefix, after) in [
            ("", ""),
            ("p", "p.q/5"),
            ("p/", ""),
            ("p/r/1", "p/r/14"),
            ("p//", ""),
        ] {
            let expected = keys
                .iter()
                .filter(|key| key.starts_with(prefix) && key.as_str() > after);
            let query = [
                ("prefix", prefix),
                ("start-after", after),
                ("max-keys", "97"),
            ];
            assert_eq!(
                gateway.list("box", &query),
                expected.cloned().collect::<Vec<_>>(),
                "{query:?}"
            );
        }
    }
}

#[test]
fn simultaneous_changes_leave_what_the_store_has() {
    for gateway in Gateway::both(&[]) {
        let client = &gateway.client;
        for round in 0..12 {
            thread::scope(|scope| {
                for writer in 0..6 {
                    scope.spawn(move || {
                        client
                            .put("box/same", format!("{round} {writer}").as_bytes())
                            .ok();
                        // Each of these deletions may remove the directories of the others.
                        let own = format!("box/d/e/{writer}");
                        client.put(&own, b"x").ok();
                        assert_eq!(client.get(&own).ok().body, b"x");
                        client.delete(&own).ok();
                    });
                }
            });
            assert_eq!(
                Some(client.get("box/same").ok().body),
                gateway.store.get("box/same")
            );
            assert_eq!(client.list("box", &[]), ["same"]);
        }
    }
}

#[test]
fn a_condition_has_one_winner() {
    for gateway in Gateway::both(&[]) {
        let client = &gateway.client;
        // Equal bytes do not make a second winner.
        let race = |name: &str, value: &str, body: &[u8]| {
            let put = || {
                client
                    .request("PUT", "box/log/1")
                    .header(name, value)
                    .body(body)
                    .send()
            };
            let mut all = thread::scope(|scope| {
                [(); 8]
                    .map(|()| scope.spawn(put))
                    .map(|it| it.join().unwrap())
            });
            all.sort_by_key(|response| response.status);
            assert_eq!(
                all.each_ref().map(|it| it.status),
                [200, 412, 412, 412, 412, 412, 412, 412]
            );
            all[0].header("etag").to_owned()
        };
        let missing = client
            .request("PUT", "box/log/1")
            .header("if-match", "\"0\"")
            .send();
        assert_eq!(missing.outcome(), "404 NoSuchKey");
        let etag = race("if-none-match", "*", b"first");
        race("if-match", &etag, b"second");
        assert_eq!(client.get("box/log/1").body, b"second");

        // The loser reads what has won, also if that has bypassed the gateway.
        gateway.store.put("box/log/next/2", b"foreign");
        let put = client
            .request("PUT", "box/log/next/2")
            .header("if-none-match", "*");
        assert_eq!(put.send().outcome(), "412 PreconditionFailed");
        assert_eq!(client.get("box/log/next/2").ok().body, b"foreign");
    }
}

#[test]
fn a_repeated_request_is_no_conflict_with_itself() {
    let gateway = Gateway::on_bucket(&[]);
    let put = |id, (name, value): (&str, &str), body: &[u8]| {
        let request = gateway
            .request("PUT", "box/k")
            .header("amz-sdk-invocation-id", id);
        request.header(name, value).body(body).send()
    };
    let absent = ("if-none-match", "*");
    let etag = put("1", absent, b"a").ok().header("etag").to_owned();
    assert_eq!(
        [put("1", absent, b"a").status, put("2", absent, b"a").status],
        [200, 412]
    );
    let statuses = ["3", "3", "4"].map(|id| put(id, ("if-match", &etag), b"b").status);
    assert_eq!(statuses, [200, 200, 412]);
}

#[test]
fn a_store_that_ignores_conditions_gets_none() {
    let gateway = Gateway::on_bucket(&[]);
    let _fault = gateway
        .store
        .world
        .server
        .inject(Fault::new(Effect::IgnoredConditions));
    let put = gateway.request("PUT", "box/k").header("if-none-match", "*");
    assert_eq!(put.send().outcome(), "501 NotImplemented");
    assert_eq!(gateway.store.keys(), ["box/"]);
}

#[test]
fn parts_of_any_number_and_size_make_an_object() {
    for gateway in Gateway::both(&[]) {
        let large = noise(1, 17 << 20);
        let small = noise(2, 100);
        let path = "box/d/joined";
        let id = gateway.start_upload(path);
        let part = |number, body| {
            gateway
                .put_part(path, (&id, number), body)
                .ok()
                .header("etag")
                .to_owned()
        };
        let last = part(9, &small);
        let first = part(2, &large);
        assert_eq!(
            gateway.put_part("box/other", (&id, 1), b"x").outcome(),
            "404 NoSuchUpload"
        );
        assert_eq!(
            gateway
                .complete(path, &id, &[(9, &last), (2, &first)])
                .outcome(),
            "400 InvalidPartOrder"
        );
        // The S3 server of the tests lists no parts.
        if gateway.store.is_directory {
            let uploads = gateway
                .request("GET", "box")
                .query(&[("uploads", "")])
                .send()
                .ok();
            assert_eq!(
                [uploads.all("Key"), uploads.all("UploadId")],
                [["d/joined"], [&id]]
            );
            assert_eq!(
                gateway.complete(path, &id, &[(2, &last)]).outcome(),
                "400 InvalidPart"
            );
            let early = gateway.complete(path, &id, &[(1, &part(1, &small)), (2, &first)]);
            assert_eq!(early.outcome(), "400 EntityTooSmall");
        }
        assert!(gateway.list("box", &[]).is_empty());
        gateway.complete(path, &id, &[(2, &first), (9, &last)]).ok();
        let copy = gateway
            .request("PUT", "box/copy")
            .header("x-amz-copy-source", path);
        copy.send().ok();
        assert!(gateway.get("box/copy").ok().body == [large, small].concat());

        let id = gateway.start_upload(path);
        gateway
            .request("DELETE", path)
            .query(&[("uploadId", &id)])
            .send()
            .ok();
        assert_eq!(
            gateway.put_part(path, (&id, 1), b"x").outcome(),
            "404 NoSuchUpload"
        );
        assert!(
            gateway
                .store
                .keys()
                .iter()
                .all(|key| !key.contains("forebay"))
        );
    }
}

#[test]
fn a_reader_gets_one_version_or_a_short_response() {
    let ([store, _], size) = (Store::both(OPTIONS), 256 << 20);
    store.world.put("cold/early", 1, 100);
    let old = store.world.put("cold/late", 2, size);
    let gateway = Gateway::start(store, &[]);
    let world = &gateway.store.world;
    assert_eq!(gateway.list("cold", &[]), ["early", "late"]);

    world.put_bytes("cold/early", b"new");
    assert_eq!(gateway.get("cold/early").ok().body, b"new");

    gateway
        .request("GET", "cold/late")
        .header("range", "bytes=0-9999999")
        .send()
        .ok();
    world.put("cold/late", 3, size);
    let cut = gateway.get("cold/late").ok().body;
    assert!((cut.len() as u64) < size && cut == old.bytes(0..cut.len() as u64).unwrap());
    let start = gateway
        .request("GET", "cold/late")
        .header("range", "bytes=0-99");
    assert_eq!(start.send().ok().body, noise(3, 100));
}

#[test]
fn quotas_apply_and_a_refused_upload_leaves_the_object() {
    for gateway in Gateway::both(&["--option=quota=1MiB"]) {
        gateway.put("box/a", &noise(1, 700_000)).ok();
        assert_eq!(
            gateway.put("box/b", &noise(2, 700_000)).outcome(),
            "403 QuotaExceeded"
        );
        gateway.put("box/a", &noise(3, 800_000)).ok();
        if !gateway.store.is_directory {
            let _fault = gateway
                .store
                .world
                .server
                .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
            assert_eq!(gateway.put("box/a", b"x").outcome(), "403 AccessDenied");
        }
        assert!(gateway.get("box/a").ok().body == noise(3, 800_000));
    }
}

#[test]
fn an_object_that_is_listed_as_a_directory_while_it_is_deleted_leaves_nothing() {
    let gateway = Gateway::on_bucket(&[]);
    for key in ["box/d/", "box/d/file"] {
        gateway.put(key, b"").ok();
    }
    let world = &gateway.store.world;
    let held = world.server.inject(Fault::new(Effect::Hold).on(Op::Delete));
    let mut deletion = gateway.request("DELETE", "box/d/file").start();
    assert!(held.wait_for_hits(1, PATIENCE));
    // What MinIO shows for a moment. Deleting a marker lists its directory.
    world.store.delete(BUCKET, "box/d/file").unwrap();
    world.put_bytes("box/d/file/", b"");
    gateway.delete("box/d/").ok();
    world.store.delete(BUCKET, "box/d/file/").unwrap();
    drop(held);

    deletion.response().ok();
    assert_eq!(gateway.list("box", &[]), [""; 0]);
    assert_eq!(world.stored("box/d/"), None);
}

#[test]
fn a_cached_object_is_refused_once_the_store_denies_it() {
    let store = Store::bucket(["--option", "write=through", "--option", "sync=1s"]);
    store.put("box/private", b"secret");
    let gateway = Gateway::start(store, &[]);
    assert_eq!(gateway.get("box/private").body, b"secret");
    let denial = Fault::new(Effect::AccessDenied).on(Op::Get);
    let _denial = gateway
        .store
        .world
        .server
        .inject(denial.below("box/private"));
    eventually("the read is refused", Duration::from_mins(2), || {
        gateway.get("box/private").status == 403
    });
}
