//! Scratch mounts, mounts at run time, and the stream of calls.

use crate::fixture::{Cluster, Stores, eventually};
use forebay_client::{Master, Session};
use forebay_proto::{convert::code_of, operation::operation_to_wire, v1};
use forebay_rpc::Dialer;
use forebay_types::{Access, Code, Ino, MountSpec, Name, Op, RequestId, SessionId};
use forebay_ufs::memory::{MemStore, Operation};
use futures::future::join_all;
use std::sync::Arc;

const ACCESS: Access = Access {
    mode: 0o640,
    uid: 3,
    gid: 4,
};

fn name(text: impl Into<String>) -> Name {
    Name::new(text.into()).unwrap()
}

fn create(parent: Ino, text: impl Into<String>) -> Op {
    Op::Create {
        parent,
        name: name(text),
        access: ACCESS,
    }
}

fn mkdir(parent: Ino, text: &str) -> Op {
    Op::Mkdir {
        parent,
        name: name(text),
        access: ACCESS,
    }
}

fn store() -> Arc<MemStore> {
    let store = MemStore::new();
    store.put("d/f", "x");
    Arc::new(store)
}

async fn mount(cluster: &Cluster, path: &str, uri: &str) -> Result<u32, Code> {
    let mount = v1::Mount {
        path: path.to_owned(),
        uri: uri.to_owned(),
        sync: "never".to_owned(),
        ..v1::Mount::default()
    };
    let request = v1::MountRequest {
        mount: Some(mount),
        before: None,
    };
    let answer = cluster.admin().mount(request).await;
    answer
        .map(|answer| answer.into_inner().id)
        .map_err(|status| code_of(&status))
}

async fn unmount(cluster: &Cluster, path: &str) -> Result<(), Code> {
    let path = path.to_owned();
    let answer = cluster
        .admin()
        .unmount(v1::UnmountRequest { path, force: false })
        .await;
    answer.map(drop).map_err(|status| code_of(&status))
}

/// A session of its own, and the inode of the scratch mount.
async fn session(cluster: &Cluster) -> (Session, Ino) {
    let master = Master::new(&Dialer::new(), cluster.address());
    let session = Session::open(&master, "test").await.unwrap();
    let top = cluster.resolve("/s").await.unwrap().ino;
    (session, Ino(top))
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_change_a_scratch_mount_and_nothing_else() {
    let cluster = Cluster::start(vec![("/ufs", "never", store())]).await;
    mount(&cluster, "/s", MountSpec::SCRATCH).await.unwrap();
    let (session, s) = session(&cluster).await;
    let d = session.apply_for_attr(mkdir(s, "d")).await.unwrap().ino;
    let creates = (0..300).map(|n| {
        let session = session.clone();
        async move { session.apply_for_attr(create(d, format!("{n:03}"))).await }
    });
    let made = join_all(creates).await;
    assert_eq!(cluster.names("/s/d").await.len(), 300);
    for (n, attr) in made.into_iter().enumerate() {
        let found = cluster.lookup(d.0, &format!("{n:03}")).await.unwrap();
        assert_eq!(found.attr.unwrap(), attr.unwrap().into());
        assert_eq!(found.lease_ms, 3_600_000);
    }
    let rename = Op::Rename {
        parent: d,
        name: name("000"),
        new_parent: s,
        new_name: name("000"),
        no_replace: true,
    };
    assert_eq!(session.apply(rename).await.unwrap(), None);
    let remove = Op::Remove {
        parent: d,
        name: name("001"),
    };
    assert_eq!(session.apply(remove).await.unwrap(), None);
    let refused = async |op| session.apply(op).await.unwrap_err().code;
    let remove_dir = Op::RemoveDir {
        parent: s,
        name: name("d"),
    };
    assert_eq!(refused(remove_dir).await, Code::NotEmpty);
    assert_eq!(cluster.names("/s").await, ["000", "d"]);
    let ufs = cluster.resolve("/ufs/d").await.unwrap().ino;
    assert_eq!(refused(create(Ino(ufs), "x")).await, Code::ReadOnly);
    assert_eq!(refused(mkdir(Ino::ROOT, "x")).await, Code::ReadOnly);
    // An empty file has no content, and there is nothing to compare with.
    let ino = cluster.resolve("/s/000").await.unwrap().ino;
    let open = cluster
        .calls()
        .open_file(v1::OpenFileRequest {
            ino,
            open: true,
            ..v1::OpenFileRequest::default()
        })
        .await;
    assert_eq!(open.unwrap().fingerprint, Some(v1::Fingerprint::default()));
    assert_eq!(cluster.sync("/s").await.unwrap().removed, 0);
    assert_eq!(cluster.names("/s").await, ["000", "d"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operation_sent_again_takes_effect_once() {
    let cluster = Cluster::start(vec![]).await;
    mount(&cluster, "/s", MountSpec::SCRATCH).await.unwrap();
    let s = Ino(cluster.resolve("/s").await.unwrap().ino);
    let request = v1::OpenSessionRequest::default();
    let opened = cluster.metadata().open_session(request).await.unwrap();
    let id = |sequence| RequestId {
        session: SessionId(opened.get_ref().session),
        sequence,
        acknowledged: 0,
    };
    let calls = cluster.calls();
    // In one message, and later.
    let twice = tokio::join!(
        calls.apply(operation_to_wire(id(1), create(s, "a"))),
        calls.apply(operation_to_wire(id(1), create(s, "a")))
    );
    let first = twice.0.unwrap();
    assert!(first.attr.is_some());
    assert_eq!(twice.1.unwrap(), first);
    assert_eq!(
        calls
            .apply(operation_to_wire(id(1), create(s, "a")))
            .await
            .unwrap(),
        first
    );
    let other = calls
        .apply(operation_to_wire(id(2), create(s, "a")))
        .await
        .unwrap_err();
    assert_eq!(code_of(&other), Code::AlreadyExists);
    let nobody = RequestId {
        session: SessionId(999),
        ..id(3)
    };
    let lost = calls
        .apply(operation_to_wire(nobody, create(s, "b")))
        .await
        .unwrap_err();
    assert_eq!(code_of(&lost), Code::Stale);
    assert_eq!(cluster.names("/s").await, ["a"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_goes_on_with_the_next_master() {
    let stores = || -> Stores { vec![("/ufs", "never", store())] };
    let cluster = Cluster::start(stores()).await;
    mount(&cluster, "/s", MountSpec::SCRATCH).await.unwrap();
    let (session, s) = session(&cluster).await;
    session.apply(create(s, "before")).await.unwrap();
    let cluster = Cluster::start_in(cluster.stop().await, stores()).await;
    session.apply(create(s, "after")).await.unwrap();
    assert_eq!(cluster.names("/s").await, ["after", "before"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mounts_made_by_a_call_outlive_restarts_and_configured_ones_follow_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("f"), "x").unwrap();
    let uri = format!("file://{}", dir.path().display());
    let stores = || -> Stores { vec![("/ufs", "never", store())] };
    let cluster = Cluster::start(stores()).await;
    let id = mount(&cluster, "/asked", &uri).await.unwrap();
    assert_eq!(mount(&cluster, "/asked", &uri).await, Ok(id));
    assert_eq!(cluster.names("/asked").await, ["f"]);
    assert_eq!(
        mount(&cluster, "/asked", MountSpec::SCRATCH).await,
        Err(Code::AlreadyExists)
    );
    assert_eq!(
        mount(&cluster, "a//b", MountSpec::SCRATCH).await,
        Err(Code::InvalidArgument)
    );
    assert_eq!(
        mount(&cluster, "/ufs", MountSpec::SCRATCH).await,
        Err(Code::InvalidArgument)
    );
    assert_eq!(
        unmount(&cluster, "/ufs").await,
        Err(Code::InvalidArgument),
        "it is configured"
    );
    let cluster = Cluster::start_in(cluster.stop().await, vec![]).await;
    assert_eq!(cluster.names("/").await, ["asked"]);
    assert_eq!(cluster.sync("/asked").await.unwrap().directories, 1);
    unmount(&cluster, "/asked").await.unwrap();
    assert_eq!(unmount(&cluster, "/asked").await, Err(Code::NotFound));
    assert!(cluster.names("/").await.is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_under_store_holds_up_only_those_who_ask_for_it() {
    let store = store();
    let cluster = Cluster::start(vec![("/ufs", "never", store.clone())]).await;
    let ufs = cluster.resolve("/ufs").await.unwrap().ino;
    store.stall(Operation::List);
    let calls = cluster.calls().clone();
    let request = v1::LookupRequest {
        parent: ufs,
        name: "d".into(),
        whole: false,
        strictly: false,
    };
    let slow = tokio::spawn(async move { calls.lookup(request).await });
    eventually("the listing", || async { store.requests().list > 0 }).await;
    let root = cluster
        .calls()
        .get_attr(v1::GetAttrRequest { ino: 1 })
        .await;
    assert_eq!(root.unwrap().attr.unwrap().ino, 1);
    assert!(!slow.is_finished());
    store.resume();
    assert!(slow.await.unwrap().unwrap().attr.is_some());
    cluster.stop().await;
}
