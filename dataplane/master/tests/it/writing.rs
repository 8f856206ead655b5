//! Operations in a mount with `write=through` change the under store, too.

use crate::fixture::Cluster;
use forebay_client::{LockSession, Master, Session};
use forebay_proto::{convert::code_of, operation::operation_to_wire, v1};
use forebay_rpc::Dialer;
use forebay_types::{Access, Code, Ino, Level, Name, Op, RequestId, SessionId};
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
    let request = v1::MountRequest {
        mount: Some(mount),
        before: None,
    };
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

fn rename(parent: Ino, text: &str, new_text: &str) -> Op {
    Op::Rename {
        parent,
        name: name(text),
        new_parent: parent,
        new_name: name(new_text),
        no_replace: true,
    }
}

async fn session(cluster: &Cluster) -> Session {
    let master = Master::new(&Dialer::new(), cluster.address());
    Session::open(&master, "test").await.unwrap()
}

async fn file_at(cluster: &Cluster, path: &str) -> v1::FileRef {
    let request = v1::OpenFileRequest {
        ino: cluster.resolve(path).await.unwrap().ino,
        ..v1::OpenFileRequest::default()
    };
    cluster.calls().open_file(request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_reference_leads_to_the_renamed_file_and_not_to_a_later_one() {
    let (cluster, store) = writable().await;
    fs::create_dir(store.join("d")).unwrap();
    fs::write(store.join("d/x"), "x").unwrap();
    cluster.sync("/w").await.unwrap();
    let session = session(&cluster).await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    for (from, to, below) in [("a", "c", ""), ("d", "e", "/x")] {
        let old = file_at(&cluster, &format!("/w/{from}{below}")).await;
        let applied = session.apply_with_directory(
            rename(w, from, to),
            forebay_client::session::Author::default(),
            &|| Ok(()),
        );
        let applied = applied.await.unwrap();
        let ino = applied.attr.map(|attr| attr.ino);
        assert_eq!(ino, below.is_empty().then_some(old.ino));
        assert_eq!(applied.rekeyed > 0, ino.is_none());
        let later = store.join(format!("{from}{below}"));
        fs::create_dir_all(later.parent().unwrap()).unwrap();
        fs::write(later, "later").unwrap();
        cluster.sync("/w").await.unwrap();
        let new = file_at(&cluster, &format!("/w/{to}{below}")).await;
        assert_eq!((new.ino, new.version), (old.ino, old.version));
        assert_eq!(new.key, format!("{to}{below}"));
        let answer = cluster.metadata().report_stale(old).await.unwrap();
        assert_eq!(answer.into_inner().moved, Some(new));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_a_mkdir_and_two_renames_gets_a_name() {
    let (cluster, store) = writable().await;
    for file in (0..20).flat_map(|round| [format!("a{round}"), format!("b{round}")]) {
        fs::write(store.join(&file), &file).unwrap();
    }
    cluster.sync("/w").await.unwrap();
    let session = session(&cluster).await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    for round in 0..20 {
        let target = round.to_string();
        let mkdir = Op::Mkdir {
            parent: w,
            name: name(&target),
            access: ACCESS,
        };
        let [a, b] = ["a", "b"].map(|file| rename(w, &format!("{file}{round}"), &target));
        let mut ops = [a, b, mkdir];
        ops.rotate_left(round % 3);
        let results = futures::future::join_all(ops.map(|op| session.apply(op))).await;
        let errors = results.into_iter().filter_map(Result::err);
        let codes: Vec<_> = errors.map(|error| error.code).collect();
        assert_eq!(codes, [Code::AlreadyExists; 2]);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_reaches_the_index_of_catching_up_and_flags_own_changes() {
    let (cluster, _store) = writable().await;
    let own = session(&cluster).await;
    let other = session(&cluster).await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    let request = v1::WatchRequest {
        session: own.id().0,
        level: Level::HIGHEST.0,
    };
    let stream = cluster.metadata().watch(request).await;
    let mut stream = stream.unwrap().into_inner();
    let catch_up = async || {
        let session = own.id().0;
        let answer = cluster.calls().catch_up(v1::CatchUpRequest {
            session,
            confirmed: Vec::new(),
        });
        answer.await.unwrap().index
    };
    let mut message = stream.message().await.unwrap().unwrap();
    assert_eq!(message.level, Level::HIGHEST.0);
    assert_eq!(message.reported, catch_up().await);
    for (session, is_unwatched) in [(&own, false), (&other, true)] {
        let request = v1::CatchUpRequest {
            session: session.id().0,
            confirmed: Vec::new(),
        };
        let answer = cluster.calls().catch_up(request).await.unwrap();
        assert_eq!(answer.is_unwatched, is_unwatched);
    }
    own.apply(remove(w, "a")).await.unwrap();
    other.apply(remove(w, "b")).await.unwrap();
    let index = catch_up().await;
    let mut entries = Vec::new();
    while message.reported < index {
        message = stream.message().await.unwrap().unwrap();
        entries.extend(
            message
                .entries
                .drain(..)
                .map(|entry| (entry.name, entry.own)),
        );
    }
    assert_eq!(entries, [("a".into(), true), ("b".into(), false)]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claimed_name_is_refused_before_the_store_changes() {
    let (cluster, store) = writable().await;
    let session = session(&cluster).await;
    let w = Ino(cluster.resolve("/w").await.unwrap().ino);
    let locks = LockSession::new(Master::new(&Dialer::new(), cluster.address()), 1);
    locks.claim(w, &name("c")).await.unwrap();
    let mkdir = Op::Mkdir {
        parent: w,
        name: name("c"),
        access: ACCESS,
    };
    for op in [mkdir, rename(w, "a", "c")] {
        let refused = session.apply(op).await.unwrap_err();
        assert_eq!(refused.code, Code::AlreadyExists);
        assert!(store.join("a").exists() && !store.join("c").exists());
    }
    locks.unclaim(w, &name("c")).await.unwrap();
    session.apply(rename(w, "a", "c")).await.unwrap();
    cluster.stop().await;
}
