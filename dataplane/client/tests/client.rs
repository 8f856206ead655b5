//! The client against a master and workers in memory, over real gRPC.
#![allow(clippy::unwrap_used, reason = "tests and what supports them")]

#[path = "support/master.rs"]
#[expect(dead_code, reason = "shared with the tests of the FUSE host")]
mod master;
#[path = "support/worker.rs"]
mod worker;

use forebay_client::{
    LeaseEvent, LocalReader, ReadAhead, RemoteReader, SocketWorker,
    seqpacket::{Listener, MAX_PACKET, Socket},
};
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_types::{Code, ContentVersion, FileId, FileRef, Fingerprint, Ino, MountId};
use master::FakeMaster;
use prost::Message;
use std::{
    os::{fd::AsFd, unix::fs::FileExt},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use worker::{FakeWorker, bytes};

const MIB: u64 = 1 << 20;
const LEASE: Duration = Duration::from_mins(1);

struct Fixture {
    dir: tempfile::TempDir,
    master: FakeMaster,
}

fn fixture() -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let master = FakeMaster::start(&dir.path().join("master"), LEASE);
    Fixture { dir, master }
}

/// Waits until `holds`; the test's own time limit ends it otherwise.
async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait)
        .await
        .expect("it comes to hold");
}

fn file(ino: u64, size: u64) -> FileRef {
    FileRef::new(
        FileId {
            ino: Ino(ino),
            version: ContentVersion(1),
        },
        MountId(1),
        "k".into(),
        Fingerprint {
            size,
            ..Fingerprint::default()
        },
    )
}

fn readers(f: &Fixture, workers: usize) -> (RemoteReader, Vec<FakeWorker>) {
    let workers: Vec<FakeWorker> = (0..workers)
        .map(|i| FakeWorker::start(&f.dir.path().join(format!("w{i}"))))
        .collect();
    f.master
        .set_workers(workers.iter().zip(1..).map(|(w, id)| w.row(id)).collect());
    (
        RemoteReader::new(
            &Dialer::new(),
            f.master.address(),
            &ReadAhead::new(16 << 20),
        ),
        workers,
    )
}

#[tokio::test]
async fn a_sequential_reader_gets_the_right_bytes_with_few_requests() {
    let f = fixture();
    let (reader, workers) = readers(&f, 2);
    let file = file(3, 20 * MIB + 77);
    let mut at = 0;
    while at < file.size() {
        let got = reader.read(&file, at..at + 300_000).await.unwrap();
        let end = (at + 300_000).min(file.size());
        assert!(got == bytes(3, at..end), "at {at}");
        at = end;
    }
    let reads: u64 = workers
        .iter()
        .map(|w| w.conduct.reads.load(Ordering::Relaxed))
        .sum();
    let sent: u64 = workers
        .iter()
        .map(|w| w.conduct.sent.load(Ordering::Relaxed))
        .sum();
    assert!(reads < 25, "{reads}");
    assert!(sent < file.size() + 3 * MIB, "{sent}");
}

#[tokio::test]
async fn a_random_reader_fetches_what_it_asks_for() {
    let f = fixture();
    let (reader, workers) = readers(&f, 1);
    let file = file(4, 1 << 30);
    for i in 1..50u64 {
        let at = i * 7919 % 101 * 8 * MIB + 13;
        assert!(reader.read(&file, at..at + 4096).await.unwrap() == bytes(4, at..at + 4096));
    }
    assert_eq!(workers[0].conduct.sent.load(Ordering::Relaxed), 49 * 4096);
}

#[tokio::test]
async fn reads_share_a_stream_even_after_failures() {
    let f = fixture();
    let (reader, workers) = readers(&f, 1);
    let conduct = &workers[0].conduct;
    let calls_for = async |inos: std::ops::Range<u64>| {
        for ino in inos {
            let file = file(ino, 1_000 + ino);
            conduct.refuses.store(Code::Stale as u64, Ordering::Relaxed);
            let refusal = reader.read(&file, 5..6).await.unwrap_err();
            assert_eq!(refusal.code, Code::Stale);
            reader.forget(&file);
            conduct.refuses.store(0, Ordering::Relaxed);
            assert!(reader.read(&file, 7..MIB).await.unwrap() == bytes(ino, 7..file.size()));
        }
        conduct.calls.swap(0, Ordering::Relaxed)
    };
    assert_eq!(calls_for(1..51).await, 1);
    assert_eq!(calls_for(51..101).await, 0);
}

#[tokio::test]
async fn another_home_goes_on_where_one_breaks_off() {
    let f = fixture();
    let (reader, workers) = readers(&f, 3);
    for ino in 1..=6 {
        let file = file(ino, 5 * MIB);
        let failing = &workers[ino as usize % 3].conduct;
        failing.breaks_after.store(2 * MIB, Ordering::Relaxed);
        let dead = &workers[(ino as usize + 1) % 3].conduct;
        dead.refuses
            .store(Code::Unavailable as u64, Ordering::Relaxed);
        assert!(reader.read(&file, 0..5 * MIB).await.unwrap() == bytes(ino, 0..5 * MIB));
        failing.breaks_after.store(0, Ordering::Relaxed);
        dead.refuses.store(0, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn workers_that_hang_are_left_for_others() {
    let f = fixture();
    let (reader, workers) = readers(&f, 2);
    workers[0].conduct.hangs.store(true, Ordering::Relaxed);
    let reads = (1..=8).map(|ino| {
        let reader = &reader;
        let file = file(ino, 1000);
        async move { reader.read(&file, 0..1000).await.unwrap() == bytes(ino, 0..1000) }
    });
    let reads = futures::future::join_all(reads);
    // That of the node takes connections, and answers nothing.
    let path = f.dir.path().join("local");
    let _listener = Listener::bind(&path).unwrap();
    let remote = Arc::new(RemoteReader::new(
        &Dialer::new(),
        f.master.address(),
        &ReadAhead::new(MIB),
    ));
    let local = SocketWorker::expect(&path, remote, CancellationToken::new());
    let file = file(2, 6);
    let both = futures::future::join(reads, local.open(&file));
    let both = tokio::time::timeout(Duration::from_secs(20), both).await;
    let (same, opened) = both.unwrap();
    assert!(same.into_iter().all(|same| same));
    assert!(workers[0].conduct.reads.load(Ordering::Relaxed) > 0);
    assert_eq!(opened.unwrap_err().code, Code::Unavailable);
}

#[tokio::test]
async fn stale_content_is_told_at_once_and_no_worker_is_said() {
    let f = fixture();
    let (reader, workers) = readers(&f, 2);
    for worker in &workers {
        worker
            .conduct
            .refuses
            .store(Code::Stale as u64, Ordering::Relaxed);
    }
    let error = reader.read(&file(1, 10), 0..10).await.unwrap_err();
    assert_eq!(error.code, Code::Stale);
    let reads: u64 = workers
        .iter()
        .map(|w| w.conduct.reads.load(Ordering::Relaxed))
        .sum();
    assert_eq!(reads, 1);
    f.master.set_workers(Vec::new());
    let reader = RemoteReader::new(&Dialer::new(), f.master.address(), &ReadAhead::new(MIB));
    let error = reader.read(&file(1, 10), 0..10).await.unwrap_err();
    assert_eq!(error.code, Code::Unavailable);
    assert!(error.message.contains("no live worker"), "{error}");
}

/// A local worker's end of the socket that answers opens with a file and counts releases.
async fn serve_one(socket: Socket, leases: u64) -> Vec<u64> {
    let mut buffer = vec![0; MAX_PACKET];
    let mut released = Vec::new();
    let mut lease = leases;
    while let Ok(Some(packet)) = socket.recv(&mut buffer).await {
        let request = v1::LocalRequest::decode(&buffer[..packet.len]).unwrap();
        let mut answer = v1::LocalResponse {
            id: request.id,
            ..Default::default()
        };
        match request.call.unwrap() {
            v1::local_request::Call::Open(open) => {
                lease += 1;
                let content = tempfile::tempfile().unwrap();
                let ino = open.file.unwrap().ino;
                content
                    .write_all_at(format!("file {ino}").as_bytes(), 0)
                    .unwrap();
                (answer.lease, answer.whole) = (lease, ino % 2 == 0);
                socket
                    .send(&answer.encode_to_vec(), Some(content.as_fd()))
                    .await
                    .unwrap();
            }
            v1::local_request::Call::Ensure(ensure) if ensure.offset == 666 => return released,
            v1::local_request::Call::Ensure(ensure) => {
                answer.code = if ensure.offset == 13 {
                    Code::Stale as u32
                } else {
                    0
                };
                socket.send(&answer.encode_to_vec(), None).await.unwrap();
            }
            v1::local_request::Call::Release(lease) => released.push(lease),
            _ => {}
        }
    }
    released
}

#[tokio::test]
async fn descriptors_come_over_the_socket_and_a_restart_of_the_worker_voids_leases() {
    let f = fixture();
    let path = f.dir.path().join("local");
    let listener = Listener::bind(&path).unwrap();
    let remote = Arc::new(RemoteReader::new(
        &Dialer::new(),
        f.master.address(),
        &ReadAhead::new(MIB),
    ));
    let stop = CancellationToken::new();
    let worker = SocketWorker::connect(&path, remote, stop.clone())
        .await
        .unwrap();
    let mut events = worker.take_events().unwrap();
    assert_eq!(events.recv().await, Some(LeaseEvent::Connected));
    let server = tokio::spawn(serve_one(listener.accept().await, 100));

    let (two, three) = tokio::join!(async { worker.open(&file(2, 6)).await.unwrap() }, async {
        worker.open(&file(3, 6)).await.unwrap()
    },);
    assert!(two.whole && !three.whole);
    let mut text = [0; 6];
    two.file.read_exact_at(&mut text, 0).unwrap();
    assert_eq!(&text, b"file 2");
    worker.ensure(two.lease, 0..6).await.unwrap();
    assert_eq!(
        worker.ensure(two.lease, 13..14).await.unwrap_err().code,
        Code::Stale
    );
    worker.release(three.lease);

    // The worker dies in the middle of a call.
    let error = worker.ensure(two.lease, 666..667).await.unwrap_err();
    assert_eq!(error.code, Code::Unavailable);
    assert_eq!(server.await.unwrap().len(), 1);
    assert_eq!(events.recv().await, Some(LeaseEvent::Lost(two.lease)));

    let server = tokio::spawn(serve_one(listener.accept().await, 100));
    let mut again = None;
    until(async || {
        again = worker.open(&file(4, 6)).await.ok();
        again.is_some()
    })
    .await;
    assert_eq!(events.recv().await, Some(LeaseEvent::Connected));
    assert_ne!(
        again.unwrap().lease,
        two.lease,
        "the number is the same, the connection is not"
    );
    assert_eq!(
        worker.ensure(two.lease, 0..6).await.unwrap_err().code,
        Code::Unavailable
    );
    worker.release(two.lease);
    stop.cancel();
    drop(worker);
    assert!(server.await.unwrap().is_empty());
}
