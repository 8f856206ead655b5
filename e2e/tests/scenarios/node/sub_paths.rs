//! A volume that shows a directory of a Dataset, while another program empties that prefix and fills it again.

use super::{writing::volume_at, *};
use std::{io::ErrorKind, os::unix::fs::MetadataExt as _};

impl Node {
    /// Mounts the prefix `x`, which is revalidated at each use.
    fn mount_fresh(&self, write: &str) {
        let mut spec = self.spec("/ns/x", "x", &self.world.credentials.secret_key, write, &[]);
        spec.sync = SyncPolicy::Always;
        self.runtime.block_on(self.master.mount(&spec)).unwrap();
    }
}

#[test]
fn the_root_of_a_volume_is_empty_while_its_prefix_is_and_then_shows_the_new_files() {
    let mut node = Node::start();
    node.world.put("x/other", 1, 1);
    node.world.put_bytes("x/tables/sales/old", b"old");
    node.mount_fresh("off");
    let at = node
        .attach(&node.volume("1", "/ns/x/tables/sales"))
        .unwrap();
    assert_eq!(names(&at), ["old"]);
    for round in ["first", "second"] {
        node.world.store.delete_all(BUCKET, "x/tables/").unwrap();
        eventually("the volume is empty", PATIENCE, || names(&at).is_empty());
        assert!(fs::metadata(&at).unwrap().is_dir());
        assert_eq!(
            fs::read(at.join(round)).unwrap_err().kind(),
            ErrorKind::NotFound
        );
        node.replace_host(true);
        assert!(names(&at).is_empty());
        node.world
            .put_bytes(&format!("x/tables/sales/{round}"), round.as_bytes());
        eventually("the new file shows", PATIENCE, || names(&at) == [round]);
        assert_eq!(fs::read_to_string(at.join(round)).unwrap(), round);
    }
    for wrong in ["/ns/x/typo", "/ns/x/other"] {
        let refusal = node.attach(&node.volume("2", wrong)).unwrap_err();
        assert!(
            refusal.message().contains("subPath does not exist"),
            "{refusal}"
        );
    }
}

#[test]
fn a_writable_volume_creates_its_root_whenever_that_is_missing() {
    let node = Node::start();
    node.world.put("x/other", 1, 1);
    node.mount_fresh("through");
    let volume = Volume {
        path: "/ns/x/team/home".to_owned(),
        ..volume_at(&node, 0)
    };
    let at = node.attach(&volume).unwrap();
    assert_eq!(fs::metadata(&at).unwrap().mode() & 0o777, 0o777);
    fs::write(at.join("before"), "1").unwrap();
    node.world.store.delete_all(BUCKET, "x/team/").unwrap();
    eventually("the volume is empty", PATIENCE, || names(&at).is_empty());
    fs::write(at.join("after"), "2").unwrap();
    assert_eq!(node.world.stored("x/team/home/after").unwrap(), b"2");
    assert_eq!(names(&at), ["after"]);
}

#[test]
fn a_listing_of_a_missing_root_asks_the_store() {
    let node = Node::start();
    node.world.put("x/other", 1, 1);
    node.world.put_bytes("x/out/old", b"old");
    let mut spec = node.spec("/ns/x", "x", &node.world.credentials.secret_key, "off", &[]);
    spec.sync = SyncPolicy::Auto;
    node.runtime.block_on(node.master.mount(&spec)).unwrap();
    let whole = node.attach(&node.volume("1", "/ns/x")).unwrap();
    let part = node.attach(&node.volume("2", "/ns/x/out")).unwrap();
    node.world.delete("x/out/");
    assert_eq!(names(&whole), ["other"]);
    assert!(names(&part).is_empty());
    node.world.put_bytes("x/out/new", b"new");
    assert_eq!(names(&part), ["new"]);
}
