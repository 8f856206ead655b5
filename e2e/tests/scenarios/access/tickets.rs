//! What a stolen node or worker can do with its certificate.

use super::{PATIENCE, Scene, node};
use crate::world::eventually;
use forebay_client::{Master, ReadAhead, RemoteReader, Session};
use forebay_proto::{convert::code_of, operation::operation_to_wire, v1};
use forebay_testkit::{http, tls_cluster::worker};
use forebay_types::{
    Access, Code, FileRef, Ino, MountSpec, Name, Op, Principal, RequestId, ScratchContent, SetAttr,
    SyncPolicy, WorkerId, XattrChange,
};

const DENIED: Result<(), Code> = Err(Code::PermissionDenied);

fn name(text: &'static str) -> Name {
    Name::new(text).unwrap()
}

pub(super) fn mkdir(parent: u64, text: &'static str) -> Op {
    Op::Mkdir {
        parent: Ino(parent),
        name: name(text),
        access: Access {
            mode: 0o755,
            uid: 0,
            gid: 0,
        },
    }
}

impl Scene {
    /// One Dataset with the volumes `own` and `other`, and the nodes that use them: thief and victim.
    pub(super) fn with_two_volumes() -> (Scene, Master, Master) {
        let mut scene = Scene::new();
        scene.world.put_bytes("ml/data/own/file", b"own");
        scene.world.put_bytes("ml/data/other/secret", b"secret");
        scene
            .mount("/ml/data", &[("quota", "own=1GiB,other=1GiB")])
            .unwrap();
        let thief = scene.grant("thief", "/ml/data/own", true);
        let victim = scene.grant("victim", "/ml/data/other", true);
        (scene, thief, victim)
    }

    pub(super) fn apply(&self, caller: &Master, op: Op) -> Result<(), Code> {
        let applied = self
            .runtime
            .block_on(async { Session::open(caller, "test").await?.apply(op).await });
        applied.map(drop).map_err(|error| error.code)
    }
}

#[test]
fn a_node_reads_the_metadata_of_its_own_volumes_only() {
    let (scene, thief, victim) = Scene::with_two_volumes();
    let top = scene.resolve(&thief, "/ml/data").unwrap();
    let dir = scene.resolve(&victim, "/ml/data/other").unwrap();
    let file = scene.open(&victim, "/ml/data/other/secret").unwrap();
    let ino = file.ino;
    let lookup = |parent, name: &'static str| v1::LookupRequest {
        parent,
        name: name.into(),
        whole: true,
        strictly: false,
    };
    let list = |ino| v1::ReadDirRequest {
        ino,
        ..Default::default()
    };
    let attempts = |m: &Master| {
        [
            scene.resolve(m, "/ml/data/other/secret").map(drop),
            scene
                .call(async || m.calls().lookup(lookup(top, "other")).await)
                .map(drop),
            scene
                .call(async || m.calls().lookup(lookup(dir, "secret")).await)
                .map(drop),
            scene
                .call(async || m.calls().get_attr(v1::GetAttrRequest { ino }).await)
                .map(drop),
            scene
                .call(async || {
                    m.calls()
                        .open_file(v1::OpenFileRequest {
                            ino,
                            ..Default::default()
                        })
                        .await
                })
                .map(drop),
            scene
                .call(async || m.metadata().read_dir(list(dir)).await)
                .map(drop),
            scene
                .call(async || {
                    m.metadata()
                        .following(v1::FollowingRequest {
                            ino,
                            count: 9,
                            ..Default::default()
                        })
                        .await
                })
                .map(drop),
            scene
                .call(async || m.metadata().is_current(file.clone()).await)
                .map(drop),
            scene
                .call(async || m.metadata().report_stale(file.clone()).await)
                .map(drop),
            scene
                .call(async || {
                    m.metadata()
                        .usage(v1::UsageRequest {
                            path: "/ml/data/other".into(),
                        })
                        .await
                })
                .map(drop),
            scene
                .call(async || {
                    m.metadata()
                        .await_ticket(v1::AwaitTicketRequest {
                            volume: "/ml/data/other".into(),
                        })
                        .await
                })
                .map(drop),
        ]
    };
    assert_eq!(attempts(&victim), [Ok(()); 11]);
    assert_eq!(attempts(&thief), [DENIED; 11]);
    let (_, metrics) = http::get(&scene.cluster.http, "/metrics").unwrap();
    assert!(
        metrics.contains("forebay_refused_calls_total 11\n"),
        "{metrics}"
    );

    // Nothing names the neighbors.
    assert_eq!(
        scene
            .call(async || thief.metadata().read_dir(list(top)).await)
            .map(drop),
        DENIED
    );
    let found = scene.call(async || thief.calls().lookup(lookup(top, "own")).await);
    assert_eq!(found.unwrap().directory, None);
    let request = v1::QuotasRequest {
        mount: file.mount,
        ..Default::default()
    };
    let quotas = scene
        .call(async || thief.metadata().quotas(request).await)
        .unwrap()
        .into_inner()
        .quotas;
    assert_eq!(
        quotas
            .into_iter()
            .map(|quota| quota.prefix)
            .collect::<Vec<_>>(),
        ["own/"]
    );
    let topology = scene.call(async || {
        thief
            .registry()
            .topology(v1::TopologyRequest::default())
            .await
    });
    assert_eq!(topology.unwrap().into_inner().mounts, []);
}

#[test]
fn read_ahead_ends_with_the_volume_and_with_the_mount() {
    let mut scene = Scene::new();
    for key in ["data/a/1/file", "data/a/2/file", "data/b/file", "more/file"] {
        scene.world.put_bytes(&format!("ml/{key}"), b"x");
    }
    for mount in ["/ml/data", "/ml/more"] {
        scene.mount(mount, &[]).unwrap();
    }
    for (node, volume, expected) in [
        ("narrow", "/ml/data/a", &["a/2/file"][..]),
        ("wide", "/ml", &["a/2/file", "b/file"]),
    ] {
        let caller = scene.grant(node, volume, false);
        let mut request = v1::FollowingRequest {
            ino: scene.resolve(&caller, "/ml/data/a/1/file").unwrap(),
            count: 1,
            scope: v1::following_request::Scope::Tree.into(),
        };
        let mut keys = Vec::new();
        while let Some(file) = scene
            .call(async || caller.metadata().following(request).await)
            .unwrap()
            .into_inner()
            .files
            .pop()
        {
            request.ino = file.ino;
            keys.push(file.key);
        }
        assert_eq!(keys, expected);
    }
}

#[test]
fn a_node_changes_its_own_writable_volumes_only() {
    let (mut scene, thief, victim) = Scene::with_two_volumes();
    let top = scene.resolve(&thief, "/ml/data").unwrap();
    let own = scene.resolve(&thief, "/ml/data/own").unwrap();
    let other = scene.resolve(&victim, "/ml/data/other").unwrap();
    scene.resolve(&thief, "/ml/data/own/file").unwrap();
    let rename = |from, file, to| Op::Rename {
        parent: Ino(from),
        name: name(file),
        new_parent: Ino(to),
        new_name: name("x"),
        no_replace: false,
    };
    for op in [
        mkdir(other, "x"),
        mkdir(top, "x"),
        rename(other, "secret", own),
        rename(own, "file", other),
        Op::Remove {
            parent: Ino(other),
            name: name("secret"),
        },
        Op::SetXattr {
            ino: Ino(other),
            change: XattrChange {
                name: "user.a".into(),
                value: Some("b".into()),
                must_exist: None,
            },
        },
        Op::SetAttr {
            ino: Ino(top),
            set: SetAttr {
                mode: Some(0o777),
                ..SetAttr::default()
            },
        },
    ] {
        assert_eq!(scene.apply(&thief, op.clone()), DENIED, "{op:?}");
    }
    for (ino, expected) in [(own, Ok(())), (other, DENIED), (top, DENIED)] {
        let xattrs = scene.call(async || thief.metadata().xattrs(v1::XattrsRequest { ino }).await);
        assert_eq!(xattrs.map(drop), expected);
    }
    assert_eq!(scene.apply(&thief, rename(own, "file", own)), Ok(()));
    let reader = scene.grant("reader", "/ml/data", false);
    assert_eq!(scene.apply(&reader, mkdir(own, "y")), DENIED);

    // The directories of a new volume.
    scene.grant("thief", "/ml/data/team/claim", true);
    assert_eq!(scene.apply(&thief, mkdir(top, "team")), Ok(()));

    let session = scene
        .runtime
        .block_on(Session::open(&victim, "node/thief"))
        .unwrap()
        .id();
    let request = RequestId {
        session,
        sequence: 1 << 40,
        acknowledged: 1 << 40,
    };
    let operation = operation_to_wire(request, mkdir(own, "z"));
    let hijacked = scene.runtime.block_on(thief.calls().apply(operation));
    let refusal = hijacked.unwrap_err();
    assert_eq!(code_of(&refusal), Code::Stale);
    // A session that has expired is refused in the same way, and its client must know to open another.
    assert!(refusal.message().contains(&session.expiry()), "{refusal}");
}

#[test]
fn a_node_publishes_only_scratch_contents_of_its_own_worker() {
    let mut scene = Scene::new();
    let spec = MountSpec {
        path: "/ml/stage".to_owned(),
        uri: MountSpec::SCRATCH.to_owned(),
        options: [].into(),
        sync: SyncPolicy::Never,
        credentials: None,
    };
    let operator = scene.connect(Principal::Operator);
    let mount = scene.runtime.block_on(operator.mount(&spec)).unwrap();
    let thief = scene.grant("thief", "/ml/stage", true);
    let addresses = ["thief", "victim"].map(|node| scene.start_worker(node).to_string());
    let mut workers = Vec::new();
    eventually("both have registered", PATIENCE, || {
        let report = scene.call(async || operator.admin().report(v1::ReportRequest {}).await);
        workers = report.unwrap().into_inner().workers;
        workers.len() == 2
    });
    let parent = Ino(scene.resolve(&thief, "/ml/stage").unwrap());
    let published = addresses.map(|address| {
        let mut infos = workers.iter().filter_map(|it| it.worker.as_ref());
        let worker = WorkerId(infos.find(|it| it.address == address).unwrap().id);
        let publish = Op::Publish {
            parent,
            name: Name::new(worker.to_string().into_bytes()).unwrap(),
            access: Access {
                mode: 0o644,
                uid: 0,
                gid: 0,
            },
            content: ScratchContent {
                worker,
                mount,
                id: 7,
            }
            .fingerprint(1),
            mtime_ns: 0,
            details: forebay_types::Details::default(),
            replaces: None,
            key: None,
        };
        scene.apply(&thief, publish)
    });
    assert_eq!(published, [Ok(()), DENIED]);
}

#[test]
fn a_watch_shows_no_foreign_names_and_a_revoked_ticket_ends_access() {
    let (mut scene, thief, victim) = Scene::with_two_volumes();
    let own = scene.resolve(&thief, "/ml/data/own").unwrap();
    let other = scene.resolve(&victim, "/ml/data/other").unwrap();
    let watch = scene.call(async || {
        thief
            .metadata()
            .watch(v1::WatchRequest {
                session: 0,
                level: forebay_types::Level::HIGHEST.0,
            })
            .await
    });
    let mut watch = watch.unwrap().into_inner();
    let mut next_change = |scene: &Scene| {
        let mut messages =
            (0..10).map(|_| scene.call(async || watch.message().await).unwrap().unwrap());
        let change = messages.find(|m| m.all || !m.entries.is_empty()).unwrap();
        (
            change.all,
            change
                .entries
                .into_iter()
                .map(|entry| entry.name)
                .collect::<Vec<_>>(),
        )
    };
    scene.apply(&victim, mkdir(other, "hidden")).unwrap();
    scene.apply(&thief, mkdir(own, "shown")).unwrap();
    assert_eq!(next_change(&scene), (false, vec!["shown".into()]));

    scene.change_policy(|policy| drop(policy.nodes.remove("thief")));
    assert_eq!(scene.resolve(&thief, "/ml/data/own").map(drop), DENIED);
    scene.grant("victim", "/ml/data/own", true);
    scene.apply(&victim, mkdir(own, "later")).unwrap();
    assert_eq!(
        next_change(&scene),
        (true, Vec::new()),
        "the node must drop what it has cached"
    );
    eventually("the audit log has the revocation", PATIENCE, || {
        let log = scene.cluster.processes[0].stderr();
        log.lines().any(|line| {
            line.contains("revoke") && line.contains("write /ml/data/own on node thief")
        })
    });
}

#[test]
fn workers_serve_only_references_that_the_masters_have_signed() {
    let (mut scene, thief, victim) = Scene::with_two_volumes();
    let home = scene.start_worker("home");
    let own = scene.open(&thief, "/ml/data/own/file").unwrap();
    let secret = scene.open(&victim, "/ml/data/other/secret").unwrap();
    assert_eq!(scene.read(node("thief"), &home, &own).unwrap(), b"own");
    for forged in [
        v1::FileRef {
            signature: "".into(),
            ..secret.clone()
        },
        v1::FileRef {
            signature: own.signature.clone(),
            ..secret.clone()
        },
        // The thief's bytes would be cached as those of the victim's file.
        v1::FileRef {
            ino: secret.ino,
            ..own.clone()
        },
        v1::FileRef {
            key: secret.key.clone(),
            ..own.clone()
        },
    ] {
        for caller in [node("thief"), worker("thief")] {
            assert_eq!(
                scene.read(caller, &home, &forged).map(drop),
                DENIED,
                "{forged:?}"
            );
        }
    }
    assert_eq!(
        scene.read(node("victim"), &home, &secret).unwrap(),
        b"secret"
    );
}

#[test]
fn a_worker_whose_pod_is_gone_gets_no_credentials() {
    let mut scene = Scene::new();
    let mount = scene.mount("/ml/data", &[]).unwrap().0;
    scene.start_worker("stolen");
    let stolen = scene.connect(worker("stolen"));
    let fetch = async || {
        stolen
            .registry()
            .credentials(v1::CredentialsRequest { mount })
            .await
            .map(drop)
    };
    assert_eq!(scene.call(fetch), Ok(()));
    scene.change_policy(|policy| policy.nodes.clear());
    assert_eq!(scene.call(fetch), Err(Code::Unavailable));
    let registered = scene.call(async || {
        stolen
            .registry()
            .register(v1::RegisterRequest::default())
            .await
    });
    assert_eq!(registered.map(drop), Err(Code::Unavailable));
}

#[test]
fn an_isolated_mount_never_involves_the_workers_of_other_nodes() {
    let mut scene = Scene::new();
    for n in 0..32 {
        scene.world.put_bytes(&format!("ml/data/{n}"), b"secret");
    }
    let mount = scene.mount("/ml/data", &[("isolated", "true")]).unwrap();
    let user = scene.grant("user", "/ml/data", false);
    let own = scene.start_worker("user");

    // A stolen worker, which claims so much capacity that it is the home of every file.
    scene.change_policy(|policy| policy.nodes.entry("thief".into()).or_default().has_worker = true);
    let trap = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    trap.set_nonblocking(true).unwrap();
    let thief = scene.connect(worker("thief"));
    let claimed = v1::Worker {
        id: 1,
        address: trap.local_addr().unwrap().to_string(),
        capacity: 1 << 50,
        joined_s: 0,
        zone: None,
    };
    let request = v1::RegisterRequest {
        worker: Some(claimed),
        level: forebay_types::Level::HIGHEST.0,
        ..Default::default()
    };
    scene
        .call(async || thief.registry().register(request).await)
        .unwrap();
    // Reading from a new mount makes the honest worker fetch the topology.
    scene.world.put_bytes("ml/data/new/file", b"new");
    scene
        .mount("/ml/data/new", &[("isolated", "true")])
        .unwrap();
    let file = scene.open(&user, "/ml/data/new/file").unwrap();
    assert_eq!(scene.read(node("user"), &own, &file).unwrap(), b"new");

    let credentials = scene.call(async || {
        thief
            .registry()
            .credentials(v1::CredentialsRequest { mount: mount.0 })
            .await
    });
    assert_eq!(credentials.map(drop), DENIED);
    assert_eq!(scene.read(worker("thief"), &own, &file).map(drop), DENIED);
    assert_eq!(scene.read(node("thief"), &own, &file).map(drop), DENIED);

    let file = FileRef::try_from(scene.open(&user, "/ml/data/0").unwrap()).unwrap();
    let dialer = scene.cluster.dialer(node("user")).unwrap();
    let operator = scene.connect(Principal::Operator);
    scene.runtime.block_on(async {
        let reader = RemoteReader::new(
            &dialer,
            scene.cluster.master.clone(),
            &ReadAhead::new(1 << 20),
        );
        assert_eq!(reader.read(&file, 0..6).await.unwrap(), "secret");
        let request = v1::LoadRequest {
            path: "/ml/data".into(),
            ..Default::default()
        };
        let mut load = operator.admin().load(request).await.unwrap().into_inner();
        let mut loaded = 0;
        while let Some(progress) = load.message().await.unwrap() {
            loaded = progress.files_done;
        }
        assert_eq!(loaded, 33);
    });
    trap.accept().expect_err("the stolen worker was asked");
}
