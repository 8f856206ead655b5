//! Running processes get damaged messages. They must neither panic nor give anything away.

use super::{PATIENCE, Scene, node, tickets::mkdir};
use forebay_client::{Session, seqpacket};
use forebay_fuzz::fuzz;
use forebay_proto::{
    operation::operation_to_wire,
    v1::{self, call::What, local_request::Call},
};
use forebay_testkit::tls_cluster::worker;
use forebay_types::{Code, Details, Fingerprint, Op, Principal, RequestId, XattrChange};
use prost::Message as _;
use std::time::Duration;

impl Scene {
    fn assert_unharmed(&self) {
        for process in &self.cluster.processes {
            let log = process.stderr();
            assert!(
                !log.contains("panic") && !log.contains("internal error"),
                "{log}"
            );
        }
        self.open(&self.connect(node("victim")), "/ml/data/other/secret")
            .unwrap();
    }
}

#[test]
fn fuzz_calls_of_a_node() {
    let (scene, thief, victim) = Scene::with_two_volumes();
    let secret = scene.resolve(&victim, "/ml/data/other/secret").unwrap();
    let dir = scene.resolve(&thief, "/ml/data/own").unwrap();
    let ino = scene.resolve(&thief, "/ml/data/own/file").unwrap();
    let session = scene
        .runtime
        .block_on(Session::open(&thief, ""))
        .unwrap()
        .id();
    let operation = |op| {
        What::Operation(Box::new(operation_to_wire(
            RequestId {
                session,
                sequence: 0,
                acknowledged: 0,
            },
            op,
        )))
    };
    let Op::Mkdir {
        parent,
        name,
        access,
    } = mkdir(dir, "d")
    else {
        unreachable!()
    };
    let content = Fingerprint {
        size: 1 << 51,
        mtime_ns: i64::MIN,
        etag: "e".into(),
    };
    let corpus = [
        What::Lookup(v1::LookupRequest {
            parent: dir,
            name: "secret".into(),
            whole: true,
            strictly: false,
        }),
        What::GetAttr(v1::GetAttrRequest { ino }),
        What::Resolve(v1::ResolveRequest {
            path: "/ml/data/own/../other/secret".into(),
            ..Default::default()
        }),
        What::OpenFile(Box::new(v1::OpenFileRequest {
            ino,
            open: true,
            ..Default::default()
        })),
        operation(mkdir(dir, "d")),
        operation(Op::Rename {
            parent,
            name: name.clone(),
            new_parent: parent,
            new_name: name.clone(),
            no_replace: false,
        }),
        operation(Op::RemoveDir {
            parent,
            name: name.clone(),
        }),
        operation(Op::Publish {
            parent,
            name,
            access,
            content,
            mtime_ns: i64::MAX,
            details: Details {
                serial: Some(parent),
                atime_ns: Some(i64::MIN),
                ..Details::default()
            },
            replaces: None,
            key: None,
        }),
        operation(Op::SetXattr {
            ino: parent,
            change: XattrChange {
                name: "user.a".into(),
                value: Some("b".into()),
                must_exist: Some(false),
            },
        }),
    ];
    let mut sequence = 0;
    fuzz(
        &corpus.map(|what| {
            v1::Call {
                id: 0,
                what: Some(what),
            }
            .encode_to_vec()
        }),
        |bytes| {
            let Ok(mut call) = v1::Call::decode(bytes) else {
                return;
            };
            // A number that was used before would only return the earlier outcome.
            if let Some(What::Operation(operation)) = &mut call.what
                && let Some(request) = &mut operation.request
            {
                sequence += 1;
                (request.sequence, request.acknowledged) = (sequence, sequence);
            }
            let batches = futures::stream::iter([v1::CallBatch { calls: vec![call] }]);
            let answer = scene.call(async || {
                let mut answers = thief.metadata().calls(batches).await?.into_inner();
                Ok((answers.message().await?, answers.message().await?))
            });
            assert!(!format!("{:?}", answer.unwrap()).contains(&format!("ino: {secret},")));
        },
    );
    scene.assert_unharmed();
}

#[test]
fn fuzz_tickets_and_registrations() {
    let (mut scene, thief, _) = Scene::with_two_volumes();
    let extreme = v1::Limits {
        requests: Some(u64::MAX),
        files: Some(u64::MAX),
        ..Default::default()
    };
    scene.change_policy(|policy| {
        policy.limits.insert("*".into(), extreme);
        policy.nodes.entry("thief".into()).or_default().has_worker = true;
    });
    let operator = scene.connect(Principal::Operator);
    let stolen = scene.connect(worker("thief"));
    let registration = v1::RegisterRequest {
        level: forebay_types::Level::HIGHEST.0,
        worker: Some(v1::Worker {
            id: 1,
            address: "127.0.0.1:1".into(),
            capacity: 1 << 60,
            joined_s: 0,
            zone: None,
        }),
        tiers: vec![
            v1::Tier {
                quota: 1 << 60,
                ..Default::default()
            };
            17
        ],
        mounts: vec![
            v1::MountCounters {
                mount: 1,
                opens: u64::MAX,
                ..Default::default()
            };
            2
        ],
        heartbeat_ms: u64::MAX,
        ..Default::default()
    };
    fuzz(
        &[scene.policy.encode_to_vec(), registration.encode_to_vec()],
        |bytes| {
            if let Ok(policy) = v1::AccessPolicy::decode(bytes) {
                scene
                    .call(async || operator.admin().set_access_policy(policy).await)
                    .unwrap();
                let _any = scene.resolve(&thief, "/ml/data/own/file");
            }
            if let Ok(request) = v1::RegisterRequest::decode(bytes) {
                let beat = v1::HeartbeatRequest {
                    worker: 1,
                    tiers: request.tiers.clone(),
                    mounts: request.mounts.clone(),
                    ..Default::default()
                };
                drop(scene.call(async || stolen.registry().register(request).await));
                drop(scene.call(async || stolen.registry().heartbeat(beat).await));
                scene
                    .call(async || operator.admin().report(v1::ReportRequest {}).await)
                    .unwrap();
            }
        },
    );
    scene.change_policy(|_| {});
    scene.assert_unharmed();
}

#[test]
fn fuzz_packets_to_a_worker() {
    let (mut scene, thief, _) = Scene::with_two_volumes();
    scene.start_worker("thief");
    let file = scene.open(&thief, "/ml/data/own/file").unwrap();
    let mount = file.mount;
    let key = file.key.clone();
    let packet = |call| {
        v1::LocalRequest {
            id: 1,
            call: Some(call),
        }
        .encode_to_vec()
    };
    let open = packet(Call::Open(v1::LocalOpen {
        may_stream: true,
        file: Some(file.clone()),
    }));
    let corpus = [
        open.clone(),
        packet(Call::Ensure(v1::LocalEnsure {
            verify: true,
            lease: 1,
            offset: 1,
            length: u64::MAX,
        })),
        packet(Call::Draft(mount)),
        packet(Call::Stream(v1::LocalStream {
            mount,
            key: key.clone(),
            start: 0,
            end: u64::MAX,
        })),
        packet(Call::Upload(v1::LocalUpload {
            mount,
            key,
            replaces: None,
            is_streamed: true,
            ..v1::LocalUpload::default()
        })),
        packet(Call::Adopt(file.clone())),
        packet(Call::LoadAhead(v1::LocalLoad {
            guess: u32::MAX,
            files: vec![file],
        })),
    ];
    let path = scene.world.dir.path().join("thief.sock");
    let content = tempfile::tempfile().unwrap();
    let mut buffer = vec![0; seqpacket::MAX_PACKET];
    let mut connection = None;
    fuzz(&corpus, |bytes| {
        scene.runtime.block_on(async {
            let socket =
                connection.get_or_insert_with(|| seqpacket::Socket::connect(&path).unwrap());
            let call = v1::LocalRequest::decode(bytes)
                .ok()
                .and_then(|request| request.call);
            socket
                .send(bytes, Some(std::os::fd::AsFd::as_fd(&content)))
                .await
                .unwrap();
            if !matches!(call, Some(Call::LoadAhead(_) | Call::Release(_))) {
                // It waits for long if a packet names a mount that it does not know yet.
                let response =
                    tokio::time::timeout(Duration::from_millis(5), socket.recv(&mut buffer)).await;
                // The worker closes a connection on which it cannot read a packet.
                if call.is_none() || !matches!(response, Ok(Ok(Some(_)))) {
                    connection = None;
                }
            }
        });
    });
    seqpacket::call(&path, &open, &mut buffer, PATIENCE).unwrap();
    scene.assert_unharmed();
}

#[test]
fn a_message_with_too_many_calls_is_refused_as_a_whole() {
    let scene = Scene::new();
    let thief = scene.connect(node("thief"));
    let batch = futures::stream::iter([v1::CallBatch {
        calls: vec![v1::Call::default(); 10_000],
    }]);
    let answer = scene.call(async || {
        thief
            .metadata()
            .calls(batch)
            .await?
            .into_inner()
            .message()
            .await
    });
    assert_eq!(answer.map(drop), Err(Code::InvalidArgument));
}
