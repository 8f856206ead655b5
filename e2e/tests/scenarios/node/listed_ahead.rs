//! The metrics of directories that the leader lists ahead.

use super::*;
use forebay_testkit::http::{get, metric};

#[test]
fn a_directory_that_was_listed_ahead_counts_as_used_once_it_is_read() {
    let node = Node::start();
    for key in ["a/file", "b/unread/file", "b/read/file"] {
        node.world.put_bytes(&format!("x/{key}"), b"x");
    }
    node.mount_well("/ns/x", "x");
    let at = node.attach(&node.volume("v", "/ns/x")).unwrap();
    let master = node.playground.role("master").next().unwrap();
    let counts = || {
        let (_, metrics) = get(&master.http, "/metrics").unwrap();
        let count = |name| format!("forebay_master_{name}_total{{guess=\"siblings\"}}");
        ["ahead_listings", "ahead_used_listings"].map(|it| metric(&metrics, &count(it)) as u64)
    };
    for dir in ["a", "b"] {
        assert!(!at.join(dir).join("missing").exists());
    }
    assert_eq!(counts(), [2, 0]);
    assert_eq!(names(&at.join("b/read")), ["file"]);
    assert_eq!(counts(), [2, 1]);
}
