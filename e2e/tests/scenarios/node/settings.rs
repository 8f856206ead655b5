//! A change of a mount counts as done when the workers have it.

use super::{writing::volume_at, *};

#[test]
fn a_change_spreads_until_the_last_worker_has_it() {
    let node = Node::in_cluster(1, 2);
    let file = node.world.put("x/file", 1, 1000);
    node.mount_well("/ns/x", "x");
    let at = node.attach(&volume_at(&node, 0)).unwrap();
    assert_same(&at.join("file"), &file);
    let usage = || {
        node.runtime
            .block_on(node.master.report())
            .unwrap()
            .usage
            .remove(0)
    };
    eventually("the worker reports the mount", PATIENCE, || {
        usage().opens > 0
    });
    assert!(!usage().is_spreading);

    node.signal_worker(0, Signal::STOP);
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, "through")
        .unwrap();
    let was_spreading = usage().is_spreading;
    node.signal_worker(0, Signal::CONT);
    assert!(was_spreading);
    eventually("the workers have it", PATIENCE, || !usage().is_spreading);
    fs::write(at.join("new"), "no EROFS").unwrap();
}
