//! Operations in a mount with `write=through` change the under store, too.

use crate::fixture::Cluster;
use forebay_client::{Master, Session};
use forebay_proto::{convert::code_of, operation::operation_to_wire, v1};
use forebay_rpc::Dialer;
use forebay_types::{Access, Code, Ino, Name, Op, RequestId, SessionId};
use std::{fs, path::PathBuf};

const ACCESS: Access = Access {
    mode: 0o750,
    uid: 3,
    gid: 4,
};

fn name(text: &str) -> Name {
    Name::new(text.to_owned()).unwrap()
}

fn remove(parent: Ino, text: &str) -> Op {
    Op::Remove {
        parent,
        name: name(text),
    }
}

/// A master with a directory at `/w`, and that directory.
async fn writable() -> (Cluster, PathBuf) {
    let cluster = Cluster::start(vec![]).await;
    let store = cluster.dir.path().join("store");
    fs::create_dir(&store).unwrap();
    for file in ["a", "b"] {
        fs::write(store.join(file), file).unwrap();
    }
    let mount = v1::Mount {
        path: "/w".to_owned(),
        uri: format!("file://{}", store.display()),
        sync: "never".to_owned(),
        options: [("write".to_owned(), "through".to_owned())].into(),
        ..v1::Mount::default()
    };
    let request = v1::MountRequest { mount: Some(mount) };
    cluster.admin().mount(request).await.unwrap();
    assert_eq!(cluster.names("/w").await, ["a", "b"]);
    (cluster, store)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_under_store_changes_with_the_tree() {
    let (cluster, store) = writable().await;
    let master = Master::new(&Dialer::new(), cluster.address());
    let session = Session::open(&master, "test").await.unwrap();
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    let mkdir = Op::Mkdir {
        parent: w,
        name: name("d"),
        access: ACCESS,
    };
    let d = session.apply_for_attr(mkdir).await.unwrap().ino;
    assert!(store.join("d").is_dir());
    let rename = |text: &str, new_text: &str, no_replace| Op::Rename {
        parent: w,
        name: name(text),
        new_parent: d,
        new_name: name(new_text),
        no_replace,
    };
    let moved = session.apply(rename("a", "a", true)).await.unwrap();
    assert_eq!(cluster.names("/w/d").await, ["a"]);
    assert_eq!(fs::read(store.join("d/a")).unwrap(), b"a");
    assert!(moved.is_some() && !store.join("a").exists());
    let refused = async |op| session.apply(op).await.unwrap_err().code;
    assert_eq!(refused(rename("b", "a", true)).await, Code::AlreadyExists);
    session.apply(rename("b", "a", false)).await.unwrap();
    assert_eq!(fs::read(store.join("d/a")).unwrap(), b"b");
    assert_eq!(
        refused(rename("d", "x", false)).await,
        Code::InvalidArgument
    );
    let remove_dir = || Op::RemoveDir {
        parent: w,
        name: name("d"),
    };
    assert_eq!(refused(remove_dir()).await, Code::NotEmpty);
    session.apply(remove(d, "a")).await.unwrap();
    // What others have stored meanwhile counts.
    fs::write(store.join("d/other"), "other").unwrap();
    assert_eq!(refused(remove_dir()).await, Code::NotEmpty);
    assert_eq!(cluster.names("/w/d").await, ["other"]);
    session.apply(remove(d, "other")).await.unwrap();
    session.apply(remove_dir()).await.unwrap();
    assert!(cluster.names("/w").await.is_empty());
    assert_eq!(fs::read_dir(&store).unwrap().count(), 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_sent_again_does_not_delete_what_came_after_it() {
    let (cluster, store) = writable().await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    let request = v1::OpenSessionRequest::default();
    let opened = cluster.metadata().open_session(request).await.unwrap();
    let id = |sequence| RequestId {
        session: SessionId(opened.get_ref().session),
        sequence,
        acknowledged: 0,
    };
    let calls = cluster.calls();
    let twice = tokio::join!(
        calls.apply(operation_to_wire(id(1), remove(w, "a"))),
        calls.apply(operation_to_wire(id(1), remove(w, "a")))
    );
    assert!(twice.0.is_ok() && twice.1.is_ok());
    assert!(!store.join("a").exists());
    fs::write(store.join("a"), "new").unwrap();
    cluster.sync("/w").await.unwrap();
    calls
        .apply(operation_to_wire(id(1), remove(w, "a")))
        .await
        .unwrap();
    assert_eq!(fs::read(store.join("a")).unwrap(), b"new");
    assert_eq!(cluster.names("/w").await, ["a", "b"]);
    // A file that was replaced is removed as it is.
    fs::write(store.join("b"), "replaced").unwrap();
    calls
        .apply(operation_to_wire(id(2), remove(w, "b")))
        .await
        .unwrap();
    assert_eq!(cluster.names("/w").await, ["a"]);
    let gone = calls
        .apply(operation_to_wire(id(3), remove(w, "b")))
        .await
        .unwrap_err();
    assert_eq!(code_of(&gone), Code::NotFound);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_accepts_what_the_last_one_has_done_in_the_store() {
    let (cluster, store) = writable().await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    let request = v1::OpenSessionRequest::default();
    let opened = cluster.metadata().open_session(request).await.unwrap();
    fs::rename(store.join("a"), store.join("c")).unwrap();
    fs::remove_file(store.join("b")).unwrap();
    fs::create_dir(store.join("d")).unwrap();
    cluster.sync("/w").await.unwrap();
    let rename = Op::Rename {
        parent: w,
        name: name("a"),
        new_parent: w,
        new_name: name("c"),
        no_replace: false,
    };
    let mkdir = Op::Mkdir {
        parent: w,
        name: name("d"),
        access: ACCESS,
    };
    let calls = cluster.calls();
    let id = |sequence| RequestId {
        session: SessionId(opened.get_ref().session),
        sequence,
        acknowledged: 0,
    };
    let repeated = |id, op| v1::Operation {
        repeated: true,
        ..operation_to_wire(id, op)
    };
    // Two programs that create a lock must not both succeed.
    assert!(calls.apply(repeated(id(1), mkdir)).await.is_err());
    for (sequence, op) in (1..).zip([rename, remove(w, "b")]) {
        assert!(
            calls
                .apply(operation_to_wire(id(2 * sequence), op.clone()))
                .await
                .is_err()
        );
        // What was refused stays refused.
        assert!(
            calls
                .apply(repeated(id(2 * sequence), op.clone()))
                .await
                .is_err()
        );
        calls
            .apply(repeated(id(2 * sequence + 1), op))
            .await
            .unwrap();
    }
    assert_eq!(cluster.names("/w").await, ["c", "d"]);
    cluster.stop().await;
}
