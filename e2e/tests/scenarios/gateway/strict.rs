//! Strict metadata at a gateway, while another program writes to the bucket.

use super::Gateway;
use crate::{
    store::Store,
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::time::Duration;

impl Gateway {
    /// With the default options and these, on a bucket with a Delta table that the gateway has listed.
    fn on_table(options: &[&str]) -> Gateway {
        let store = Store {
            world: World::new(),
            is_directory: false,
            options: ["--option", "write=through", "--option", "write=through"],
        };
        store.put("box/t/_delta_log/0.json", b"0");
        store.put("box/t/day=1/a.parquet", b"a");
        let gateway = Gateway::start(store, options);
        gateway.list("box", &[]);
        gateway
    }

    /// The LISTs, the HEADs and the GETs that some work takes.
    fn cost(&self, work: impl FnOnce()) -> [u64; 3] {
        let before = self.store.world.server.stats();
        work();
        let sent = self.store.world.server.stats() - before;
        [sent.list, sent.head, sent.get]
    }

    fn delete_outside(&self, prefix: &str) {
        self.store.world.store.delete_all(BUCKET, prefix).unwrap();
    }

    fn head(&self, path: &str) -> u16 {
        self.request("HEAD", path).send().status
    }
}

#[test]
fn a_page_is_that_of_the_store_and_takes_one_request() {
    for options in [
        &[][..],
        &["--option", "sync=always"],
        &["--option", "sync=10m"],
    ] {
        let gateway = Gateway::on_table(options);
        gateway.store.put("box/t/_delta_log/1.json", b"1");
        gateway.store.put("box/t/day=1/b.parquet", b"b");
        gateway.store.put("box/t/day=2/hour=1/c.parquet", b"c");
        gateway.delete_outside("box/t/day=1/a");
        let cases: [(&[_], &[_]); 4] = [
            (
                &[
                    ("prefix", "t/_delta_log/"),
                    ("start-after", "t/_delta_log/0.json"),
                ],
                &["t/_delta_log/1.json"],
            ),
            (
                &[("prefix", "t/day"), ("delimiter", "/")],
                &["t/day=1/", "t/day=2/"],
            ),
            (
                &[("prefix", "t/day")],
                &["t/day=1/b.parquet", "t/day=2/hour=1/c.parquet"],
            ),
            (&[("prefix", "no/such/table/")], &[]),
        ];
        for (query, expected) in cases {
            let cost = gateway.cost(|| assert_eq!(gateway.list("box", query), expected));
            assert_eq!(cost, [1, 0, 0], "{options:?} {query:?}");
        }
    }
}

#[test]
fn a_listing_brings_the_new_bytes_of_a_replaced_file() {
    let gateway = Gateway::on_table(&[]);
    assert_eq!(gateway.get("box/t/day=1/a.parquet").ok().body, b"a");
    gateway.store.put("box/t/day=1/a.parquet", b"new");
    gateway.list("box", &[("prefix", "t/")]);
    assert_eq!(gateway.get("box/t/day=1/a.parquet").ok().body, b"new");
}

#[test]
fn a_missing_key_takes_one_request_and_a_known_one_none() {
    let gateway = Gateway::on_table(&[]);
    let path = "box/t/day=2/hour=1/c.parquet";
    assert_eq!(
        gateway.cost(|| assert_eq!(gateway.head(path), 404)),
        [0, 1, 0]
    );
    gateway.store.put(path, b"c");
    assert_eq!(gateway.get(path).ok().body, b"c");
    // As a known file, it has its new directories listed once.
    gateway.get(path).ok();
    assert_eq!(gateway.cost(|| drop(gateway.get(path).ok())), [0, 0, 0]);
}

#[test]
fn a_new_version_of_an_iceberg_table_has_its_directory_listed() {
    let gateway = Gateway::on_table(&[]);
    let path = |name: &str| format!("box/t/metadata/{name}");
    gateway.store.put(&path("1.metadata.json"), b"1");
    gateway.list("box", &[("prefix", "t/metadata/")]);
    // As a known file, it has its new directories listed once.
    gateway.get(&path("1.metadata.json")).ok();
    for name in ["2.metadata.json", "snap-2.avro", "other.avro"] {
        gateway.store.put(&path(name), b"2");
    }
    let [lists, ..] = gateway.cost(|| drop(gateway.get(&path("other.avro")).ok()));
    assert_eq!(lists, 0, "any other new name takes a HEAD");
    let server = &gateway.store.world.server;
    let before = server.stats().list;
    gateway.get(&path("2.metadata.json")).ok();
    eventually("the directory is listed", PATIENCE, || {
        server.stats().list == before + 1
    });
}

#[test]
fn a_marker_is_revalidated_with_one_request() {
    let gateway = Gateway::on_table(&["--option", "markers=**/CURRENT"]);
    for name in ["_last_checkpoint", "version-hint.text", "CURRENT"] {
        let path = format!("box/t/_delta_log/{name}");
        for version in [b"1", b"2"] {
            gateway.store.put(&path, version);
            assert_eq!(gateway.get(&path).ok().body, version, "{name}");
        }
        assert_eq!(
            gateway.cost(|| drop(gateway.get(&path).ok())),
            [0, 1, 0],
            "{name}"
        );
        gateway.delete_outside(&path);
        assert_eq!(gateway.head(&path), 404, "{name}");
    }
}

#[test]
fn with_sync_always_a_key_is_revalidated_without_its_parents() {
    let gateway = Gateway::on_table(&["--option", "sync=always"]);
    let read = || drop(gateway.get("box/t/day=1/a.parquet").ok());
    read();
    assert_eq!(gateway.cost(read), [0, 1, 0]);
}

#[test]
fn who_has_chosen_fewer_requests_keeps_that() {
    for option in ["strict=off", "sync=never"] {
        let gateway = Gateway::on_table(&["--option", option]);
        let cost = gateway.cost(|| {
            assert_eq!(gateway.list("box", &[]).len(), 2);
            assert_eq!(gateway.head("box/t/_delta_log/1.json"), 404);
        });
        assert_eq!(cost, [0, 0, 0], "{option}");
    }
}

#[test]
fn clients_that_wait_for_the_same_page_share_the_next_request() {
    let gateway = Gateway::on_table(&[]);
    let delay = Fault::new(Effect::Delay(Duration::from_secs(2))).on(Op::List);
    let _slow = gateway.store.world.server.inject(delay);
    let [lists, ..] = gateway.cost(|| {
        let request = gateway.request("GET", "box").query(&[("prefix", "t/")]);
        let waiting: Vec<_> = (0..32).map(|_| request.start()).collect();
        for mut connection in waiting {
            assert_eq!(connection.response().ok().all("Key").len(), 2);
        }
    });
    assert!(lists <= 3, "{lists} LISTs");
}

#[test]
fn without_the_store_a_writer_gets_no_listing_and_no_miss() {
    let gateway = Gateway::on_table(&["--option", "sync_timeout=1s"]);
    gateway.get("box/t/day=1/a.parquet").ok();
    let _down = gateway.store.world.server.inject(Fault::new(Effect::Hold));
    assert_eq!(gateway.get("box").status, 503);
    assert_eq!(gateway.head("box/t/_delta_log/1.json"), 503);
    assert_eq!(gateway.get("box/t/day=1/a.parquet").ok().body, b"a");
}

#[test]
fn keys_that_are_no_paths_go_to_the_store() {
    let gateway = Gateway::on_table(&[]);
    gateway.put("box/u/b", b"plain").ok();
    let long = format!("u/{}", "n".repeat(256));
    for key in ["u//b", &long] {
        let path = format!("box/{key}");
        gateway.put(&path, b"inside").ok();
        gateway.store.assert_has(&path, b"inside");
        assert_eq!(gateway.get(&path).ok().body, b"inside");
        gateway.store.put(&path, b"outside");
        assert_eq!(gateway.get(&path).ok().body, b"outside");
        let mut expected = ["u/b", key];
        expected.sort_unstable();
        assert_eq!(gateway.list("box", &[("prefix", "u/")]), expected);
        gateway.delete(&path).ok();
        assert_eq!(gateway.store.get(&path), None);
        assert_eq!(gateway.head(&path), 404);
    }
    gateway.store.assert_has("box/u/b", b"plain");
    assert_eq!(gateway.put("box/u//../../x", b"x").status, 400);
}

#[test]
fn a_file_beside_a_directory_of_its_name_is_listed_read_and_deleted() {
    let gateway = Gateway::on_table(&[]);
    let keys = ["d/report", "d/report-1", "d/report/notes"];
    for key in keys {
        gateway.store.put(&format!("box/{key}"), key.as_bytes());
    }
    assert_eq!(gateway.list("box", &[("prefix", "d/")]), keys);
    assert_eq!(gateway.get("box/d/report").ok().body, b"d/report");
    gateway.delete("box/d/report").ok();
    assert_eq!(gateway.list("box", &[("prefix", "d/")]), keys[1..]);
}

#[test]
fn a_key_with_a_mark_is_listed_read_and_deleted_as_it_is() {
    let gateway = Gateway::on_table(&[]);
    let keys = ["d/@forebay@/z", "d/q@forebay@.csv"];
    for key in keys {
        gateway.store.put(&format!("box/{key}"), key.as_bytes());
    }
    assert_eq!(gateway.list("box", &[("prefix", "d/")]), keys);
    for key in keys {
        let path = format!("box/{key}");
        assert_eq!(gateway.get(&path).ok().body, key.as_bytes());
        gateway.delete(&path).ok();
        assert_eq!(gateway.store.get(&path), None);
    }
}

#[test]
fn without_strict_pages_a_key_that_is_no_path_has_its_escaped_name() {
    let gateway = Gateway::on_table(&["--option", "strict=off", "--option", "sync=1ms"]);
    gateway.store.put("box/t//b", b"odd");
    let listed = gateway.list("box", &[("prefix", "t/@")]);
    assert_eq!(listed, ["t/@forebay@/b"]);
    assert_eq!(gateway.get("box/t/@forebay@/b").ok().body, b"odd");
}

#[test]
fn the_metadata_of_an_array_brings_its_new_chunks() {
    let gateway = Gateway::on_table(&[]);
    let paths = ["box/z/zarr.json", "box/z/c/0"];
    for version in [b"1", b"2"] {
        for path in paths {
            gateway.store.put(path, version);
        }
        for path in paths.iter().cycle().take(4) {
            assert_eq!(gateway.get(path).ok().body, version, "{path}");
        }
    }
}
