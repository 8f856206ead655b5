//! The Unix socket, with the client that FUSE hosts use.

use crate::support::{MIB, MOUNT, Rig, content, pread, put, until};
use forebay_client::{
    DraftRecord, Ensured, LeaseEvent, LocalReader, LocalWriter, ReadAhead, RemoteReader,
    SocketWorker, StreamEvent, Upload,
};
use forebay_proto::v1::{Attr, DraftRow};
use forebay_rpc::Dialer;
use forebay_types::{AccessChange, Address, Code, FileRef};
use forebay_ufs::memory::{MemStore, Operation};
use std::{
    os::unix::fs::{FileExt, PermissionsExt},
    sync::Arc,
};
use tokio_util::sync::CancellationToken;

async fn connect(path: &std::path::Path) -> (Arc<SocketWorker>, CancellationToken) {
    let nobody: Address = "127.0.0.1:1".parse().unwrap();
    let remote = Arc::new(RemoteReader::new(
        &Dialer::new(),
        &nobody,
        &ReadAhead::new(1 << 20),
    ));
    let token = CancellationToken::new();
    (
        SocketWorker::connect(path, remote, token.clone())
            .await
            .unwrap(),
        token,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_in_another_process_gets_descriptors_and_its_death_frees_its_leases() {
    let store = MemStore::new();
    let data = content(1, 3 * MIB);
    let file = put(&store, "a", data.clone()).await;
    let rig = Rig::new(Arc::new(store.clone()), 100 * MIB);
    let path = rig.dir.path().join("run/worker.sock");
    forebay_worker::api::socket::serve(&path, rig.engine.clone(), &rig.shutdown).unwrap();
    let mode = |p: &std::path::Path| std::fs::metadata(p).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));

    let (client, token) = connect(&path).await;
    let open = client.open(&file).await.unwrap();
    assert!(!open.whole);
    assert_eq!(
        client.ensure(open.lease, 0..3 * MIB).await.unwrap(),
        Ensured::Present
    );
    assert_eq!(pread(&open, 0..3 * MIB), data);
    let again = client.open(&file).await.unwrap();
    assert!(again.whole);
    client.release(again.lease);
    until("one lease is left", || rig.engine.leases() == 1).await;

    // Errors keep their code. A small file would be fetched by its open.
    let other = put(&store, "b", content(2, 3 * MIB)).await;
    let broken = client.open(&other).await.unwrap();
    store.fail(Operation::Read, Code::PermissionDenied, 1);
    let error = client.ensure(broken.lease, 0..1).await.unwrap_err();
    assert_eq!(error.code, Code::PermissionDenied);

    // A recall reaches the holder.
    let mut events = client.take_events().unwrap();
    assert_eq!(events.recv().await, Some(LeaseEvent::Connected));
    rig.engine.recall(&[file.id]);
    let recalled = LeaseEvent::Recalled(open.lease);
    assert_eq!(events.recv().await, Some(recalled));

    token.cancel();
    drop(client);
    until("the leases are free", || rig.engine.leases() == 0).await;
    // The descriptor outlives them.
    assert_eq!(
        pread(&open, MIB..MIB + 10),
        data.slice(MIB as usize..MIB as usize + 10)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_waits_share_a_connection_and_quick_calls_pass_slow_ones() {
    let store = MemStore::new();
    let slow = put(&store, "slow", content(1, MIB)).await;
    let quick = put(&store, "quick", content(2, MIB)).await;
    let rig = Rig::new(Arc::new(store.clone()), 100 * MIB);
    let path = rig.dir.path().join("s");
    forebay_worker::api::socket::serve(&path, rig.engine.clone(), &rig.shutdown).unwrap();
    let (client, _token) = connect(&path).await;
    let quick_open = client.open(&quick).await.unwrap();
    client.ensure(quick_open.lease, 0..MIB).await.unwrap();
    let slow_open = client.open(&slow).await.unwrap();
    store.stall(Operation::Read);
    let waits: Vec<_> = (0..50)
        .map(|n| {
            let client = client.clone();
            tokio::spawn(async move { client.ensure(slow_open.lease, n..n + 100).await })
        })
        .collect();
    until("the slow fill is under way", || store.reads().len() == 2).await;
    assert_eq!(
        client.ensure(quick_open.lease, 0..MIB).await.unwrap(),
        Ensured::Present
    );
    store.resume();
    for wait in waits {
        assert_eq!(wait.await.unwrap().unwrap(), Ensured::Present);
    }
    assert_eq!(store.reads().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_worker_hears_of_a_reopened_file_before_the_next_open() {
    let store = MemStore::new();
    let kept = put(&store, "kept", content(1, 3 * MIB)).await;
    let next = put(&store, "next", content(2, 3 * MIB)).await;
    let rig = Rig::new(Arc::new(store), 100 * MIB);
    let path = rig.dir.path().join("s");
    forebay_worker::api::socket::serve(&path, rig.engine.clone(), &rig.shutdown).unwrap();
    let (client, _token) = connect(&path).await;
    let open = client.open(&kept).await.unwrap();
    let before = rig.metrics.opens_partial.get();

    client.reuse(open.lease);
    client.open(&next).await.unwrap();
    assert_eq!(rig.metrics.opens_partial.get() - before, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_in_another_process_stores_content_and_caches_it() {
    let store = MemStore::new();
    let rig = Rig::new(Arc::new(store.clone()), 100 * MIB);
    let path = rig.dir.path().join("s");
    forebay_worker::api::socket::serve(&path, rig.engine.clone(), &rig.shutdown).unwrap();
    let (client, _token) = connect(&path).await;
    let written = Arc::new(client.create_draft(MOUNT).await.unwrap());
    let first = content(1, 20 * MIB);
    written.write_all_at(&first, 0).unwrap();
    let upload = |replaces| {
        let to = Upload {
            mount: MOUNT,
            key: "a".into(),
            replaces,
            is_streamed: false,
            is_exclusive: false,
            edits: None,
            access: AccessChange::default(),
        };
        client.upload(written.clone(), to)
    };
    let stored = upload(None).await.unwrap();
    // As after the end of a process that did not hear of its upload.
    assert_eq!(upload(None).await.unwrap(), stored);
    written.write_all_at(b"changed", 5).unwrap();
    assert_eq!(upload(None).await.unwrap_err().code, Code::Stale);
    let stored = upload(Some(stored)).await.unwrap();

    let file = FileRef {
        key: "a".into(),
        fingerprint: stored,
        ..put(&store, "other", content(2, MIB)).await
    };
    client.adopt(written.clone(), &file).await.unwrap();
    let open = client.open(&file).await.unwrap();
    assert!(open.whole && store.reads().len() <= 3);
    assert_eq!(pread(&open, 5..12), &b"changed"[..]);

    let record = DraftRecord::read(DraftRow {
        name: Some("lost".into()),
        attr: Some(Attr::default()),
        ..DraftRow::default()
    });
    let kept = client
        .rescue(written, record.unwrap(), String::new())
        .await
        .unwrap();
    assert_eq!(std::fs::metadata(kept).unwrap().len(), 20 * MIB);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_declines_the_rest_of_a_file_that_it_does_not_stream() {
    let rig = Rig::new(Arc::new(MemStore::new()), 100 * MIB);
    let path = rig.dir.path().join("run/worker.sock");
    forebay_worker::api::socket::serve(&path, rig.engine.clone(), &rig.shutdown).unwrap();
    let (client, _token) = connect(&path).await;
    let content = Arc::new(client.create_draft(MOUNT).await.unwrap());
    let announce = async |range| {
        let mount = MOUNT;
        let key = "a".into();
        let event = StreamEvent::Written { mount, key, range };
        client.stream(content.clone(), event).await.unwrap()
    };
    assert!(!announce(1..2).await);
    assert!(announce(0..1).await && announce(1..2).await);
}
