//! Lock sessions, through their client.

use crate::fixture::{Stores, config, eventually, opener};
use forebay_ca::{Authority, Holder, LIFETIME};
use forebay_client::{Held, LockSession, Master as Client, Session};
use forebay_config::{MasterConfig, Peer};
use forebay_master::Master;
use forebay_proto::v1;
use forebay_rpc::{Certificate, Dialer, Identity, Transport};
use forebay_service::Shutdown;
use forebay_types::{
    Access, AccessPolicy, Address, Addresses, Code, Ino, Lock, LockFamily, LockKind, LockRange,
    LockedFile, MountId, MountSpec, Name, NodePolicy, Op, Principal, SyncPolicy, Ticket,
};
use forebay_ufs::memory::MemStore;
use futures::future::join_all;
use prometheus_client::registry::Registry;
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};
use tempfile::TempDir;

use LockKind::{Exclusive, Shared, Unlock};

/// Masters with a store at `/w` that has cluster locks and the file `old`.
struct Group {
    running: Vec<(Master, Shutdown)>,
    addresses: Addresses,
    client: Client,
    mount: MountId,
    /// The inode of `/w`.
    dir: Ino,
    _data: TempDir,
}

fn spec(path: &str, options: &[(&str, &str)]) -> MountSpec {
    let options = options.iter();
    let options = options.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    MountSpec {
        path: path.to_owned(),
        uri: "s3://bucket".to_owned(),
        options: options.collect(),
        sync: SyncPolicy::Never,
        credentials: None,
    }
}

fn name(text: &str) -> Name {
    Name::new(text.to_owned()).unwrap()
}

impl Group {
    async fn start(masters: u64, timeout_seconds: u64) -> Group {
        Group::over(&Dialer::new(), masters, timeout_seconds).await
    }

    async fn over(dialer: &Dialer, masters: u64, timeout_seconds: u64) -> Group {
        let data = tempfile::tempdir().unwrap();
        let store = MemStore::new();
        store.put("old", "x");
        let stores: Stores = vec![
            ("/w", "never", Arc::new(store)),
            ("/plain", "never", Arc::new(MemStore::new())),
        ];
        let peer = |id| Peer {
            id,
            address: Address::Unix(data.path().join(format!("{id}.sock"))),
        };
        let start = async |id: u64| {
            let (listen, peers) = match masters {
                1 => ("127.0.0.1:0".parse().unwrap(), Vec::new()),
                _ => (peer(id).address, (1..=masters).map(peer).collect()),
            };
            let config = MasterConfig {
                data_dir: data.path().join(id.to_string()),
                listen,
                id,
                peers,
                lock_timeout_seconds: Some(timeout_seconds),
                ..config(data.path(), &Vec::new())
            };
            let shutdown = Shutdown::new();
            let mut registry = Registry::default();
            let started =
                Master::start_with(config, opener(&stores), dialer, &mut registry, &shutdown);
            (started.await.unwrap(), shutdown)
        };
        let running = join_all((1..=masters).map(start)).await;
        let addresses = running.iter().map(|(master, _)| master.address().clone());
        let addresses = Addresses::new(addresses.collect()).unwrap();
        let client = Client::new(dialer, &addresses);
        let spec = spec("/w", &[("write", "back")]);
        let mount = client.mount(&spec).await.unwrap();
        Group {
            dir: resolve(&client, "/w").await,
            running,
            addresses,
            client,
            mount,
            _data: data,
        }
    }

    fn session(&self, id: u64) -> LockSession {
        LockSession::new(self.client.clone(), id)
    }

    fn lock(&self, kind: LockKind, byte: u64) -> Lock {
        Lock {
            owner: 1,
            family: LockFamily::Posix,
            file: LockedFile {
                dir: self.dir,
                name: name("old"),
                serial: Ino(77),
            },
            range: LockRange::new(byte, byte).unwrap(),
            kind,
            pid: 5,
        }
    }

    /// Whether the session gets the lock.
    async fn gets(&self, session: &LockSession, kind: LockKind, byte: u64) -> bool {
        let conflict = session.set_lock(self.lock(kind, byte)).await;
        conflict.unwrap().is_none()
    }

    async fn quorum(&self) -> v1::QuorumResponse {
        let request = v1::QuorumRequest { of_leader: true };
        let answer = self.client.admin().quorum(request).await;
        answer.unwrap().into_inner()
    }

    /// Returns when a session that falls silent now has expired, and its lock was released.
    async fn outlast_a_silent_session(&self) {
        assert!(self.gets(&self.session(98), Shared, 1_000).await);
        let next = self.session(99);
        eventually("the expiry", || self.gets(&next, Exclusive, 1_000)).await;
        next.close().await.unwrap();
    }

    async fn stop(self) {
        for (master, shutdown) in self.running {
            shutdown.finish().await;
            master.close().await;
        }
    }
}

async fn resolve(client: &Client, path: &'static str) -> Ino {
    let path = path.into();
    let ino = 0;
    let found = client
        .calls()
        .resolve(v1::ResolveRequest {
            path,
            ino,
            ..Default::default()
        })
        .await;
    Ino(found.unwrap().attr.unwrap().ino)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_sessions_gets_a_name_or_a_lock() {
    let group = Group::start(1, 30).await;
    let sessions: Vec<_> = (1..=8).map(|id| group.session(id)).collect();
    let old = name("old");
    let new = name("new");
    let unlisted = sessions[0].claim(group.dir, &old).await.unwrap_err();
    assert_eq!(unlisted.code, Code::AlreadyExists);
    for _ in 0..10 {
        let claims = join_all(sessions.iter().map(|s| s.claim(group.dir, &new))).await;
        let refused = claims.iter().filter_map(|claim| claim.as_ref().err());
        let codes: Vec<_> = refused.map(|error| error.code).collect();
        assert_eq!(codes, [Code::AlreadyExists; 7]);
        let locks = join_all(sessions.iter().map(|s| group.gets(s, Exclusive, 0))).await;
        assert_eq!(locks.iter().filter(|has| **has).count(), 1);
        for session in &sessions {
            session.unclaim(group.dir, &new).await.unwrap();
            assert!(group.gets(session, Unlock, 0).await);
        }
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_and_a_mkdir_never_both_succeed() {
    let group = Group::start(1, 30).await;
    let operations = Session::open(&group.client, "test").await.unwrap();
    let session = group.session(1);
    let parent = group.dir;
    for round in 0..50 {
        let name = name(&round.to_string());
        let access = Access {
            mode: 0o755,
            uid: 0,
            gid: 0,
        };
        let mkdir = operations.apply(Op::Mkdir {
            parent,
            name: name.clone(),
            access,
        });
        let (made, claimed) = tokio::join!(mkdir, session.claim(parent, &name));
        let errors = made.err().into_iter().chain(claimed.err());
        let codes: Vec<_> = errors.map(|error| error.code).collect();
        assert_eq!(codes, [Code::AlreadyExists], "round {round}");
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_and_repeated_requests_write_nothing_to_the_journal() {
    let group = Group::start(1, 30).await;
    let holder = group.session(1);
    let waiter = group.session(2);
    assert!(!holder.is_valid());
    assert!(group.gets(&holder, Exclusive, 3).await && holder.holds(0));
    let before = group.quorum().await.committed;
    for _ in 0..50 {
        assert!(group.gets(&holder, Exclusive, 3).await);
        assert!(!group.gets(&waiter, Shared, 3).await);
        assert!(group.gets(&waiter, Unlock, 3).await);
    }
    // The leader's housekeeping may add a few entries.
    assert!(group.quorum().await.committed < before + 10);
    let found = waiter.test_lock(group.lock(Shared, 3)).await.unwrap();
    let found = found.map(|held| (held.kind, held.range.first(), held.pid, held.is_local));
    assert_eq!(found, Some((Exclusive, 3, 5, false)));
    holder.close().await.unwrap();
    assert!(!holder.holds(0) && group.gets(&waiter, Shared, 3).await);
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_keeps_locks_on_their_nodes_but_not_claims() {
    let group = Group::start(1, 30).await;
    let plain = spec("/plain", &[("write", "through"), ("locks", "local")]);
    group.client.mount(&plain).await.unwrap();
    let session = group.session(1);
    let plain = resolve(&group.client, "/plain").await;
    let root = forebay_types::Ino::ROOT;
    for (dir, or_below, is_on) in [
        (group.dir, false, true),
        (plain, true, false),
        (root, false, false),
        (root, true, true),
    ] {
        let found = forebay_client::sharing(&group.client, dir, or_below).await;
        assert_eq!(found.unwrap().enabled, is_on, "{dir} {or_below}");
    }
    let mut lock = group.lock(Shared, 0);
    lock.file.dir = plain;
    let refused = session.set_lock(lock).await.unwrap_err();
    assert_eq!(refused.code, Code::Unsupported);
    session.claim(plain, &name("new")).await.unwrap();
    let nameless = group.session(0).resume().await.unwrap_err();
    assert_eq!(nameless.code, Code::InvalidArgument);
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_outlast_the_leader_and_the_client() {
    let mut group = Group::start(3, 30).await;
    let first = group.session(1);
    assert!(group.gets(&first, Exclusive, 0).await);
    first.claim(group.dir, &name("new")).await.unwrap();
    drop(first);
    let leader = group.quorum().await.leader;
    let (master, shutdown) = group.running.remove(leader as usize - 1);
    shutdown.finish().await;
    master.close().await;

    let successor = group.session(1);
    let other = group.session(2);
    assert!(!group.gets(&other, Shared, 0).await);
    let held = Held {
        locks: vec![group.lock(Exclusive, 0)],
        claims: vec![(group.dir, name("new"))],
    };
    assert_eq!(successor.resume().await.unwrap(), held);
    assert!(successor.is_valid() && group.gets(&successor, Unlock, 0).await);
    assert!(group.gets(&other, Shared, 0).await);
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_silent_session_loses_its_rows() {
    let group = Group::start(1, 3).await;
    let silent = group.session(1);
    let live = group.session(2);
    let next = group.session(3);
    assert!(group.gets(&live, Exclusive, 1).await);
    assert!(group.gets(&silent, Exclusive, 0).await);
    silent.claim(group.dir, &name("new")).await.unwrap();
    drop(silent);
    eventually("the expiry", || group.gets(&next, Exclusive, 0)).await;
    next.claim(group.dir, &name("new")).await.unwrap();
    assert_eq!(group.session(1).resume().await.unwrap(), Held::default());
    assert!(live.holds(0) && !group.gets(&next, Shared, 1).await);

    let close = v1::LockRequest {
        session: 2,
        sequence: u64::MAX,
        floor: 0,
        action: Some(v1::lock_request::Action::Close(v1::CloseLocks {})),
    };
    group.client.locks().call(close).await.unwrap();
    eventually("the client learns of its loss", async || live.epoch() == 1).await;
    assert!(group.gets(&live, Exclusive, 1).await);
    assert!(!live.holds(0) && live.holds(1));
    group.stop().await;
    eventually("the end of the lease", async || !live.is_valid()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_holder_waits_for_dirty_files_from_before_the_expiry() {
    let group = Group::start(1, 1).await;
    let mut registry = group.client.registry();
    let worker = Some(v1::Worker {
        id: 1,
        address: "127.0.0.1:1".to_owned(),
        capacity: 1,
        joined_s: 0,
        zone: None,
    });
    let request = v1::RegisterRequest {
        worker,
        level: forebay_types::Level::HIGHEST.0,
        ..v1::RegisterRequest::default()
    };
    registry.register(request).await.unwrap();
    let oldest_ns = Arc::new(AtomicI64::new(1));
    let mount = group.mount.0;
    let reported = oldest_ns.clone();
    let heartbeats = tokio::spawn(async move {
        let mut ticks = tokio::time::interval(std::time::Duration::from_millis(50));
        loop {
            let dirty = vec![v1::DirtyFiles {
                oldest_ns: reported.load(Ordering::Relaxed),
                ..v1::DirtyFiles::default()
            }];
            let mounts = vec![v1::MountCounters {
                mount,
                dirty,
                ..v1::MountCounters::default()
            }];
            let beat = v1::HeartbeatRequest {
                worker: 1,
                mounts,
                ..v1::HeartbeatRequest::default()
            };
            registry.heartbeat(beat).await.unwrap();
            ticks.tick().await;
        }
    });
    assert!(group.gets(&group.session(1), Exclusive, 0).await);
    let next = group.session(2);
    // A silent session expires once it is in the way.
    assert!(!group.gets(&next, Shared, 0).await);
    group.outlast_a_silent_session().await;
    group.outlast_a_silent_session().await;
    assert!(!group.gets(&next, Shared, 0).await);
    let returned = group.session(1);
    assert_eq!(returned.resume().await.unwrap(), Held::default());
    assert!(!group.gets(&returned, Exclusive, 0).await);

    // Files that others have written since do not count.
    oldest_ns.store(i64::MAX, Ordering::Relaxed);
    eventually("the release", || group.gets(&next, Shared, 0)).await;
    heartbeats.abort();
    group.stop().await;
}

fn dialer(authority: &Authority, principal: Principal) -> Dialer {
    let hosts = vec!["127.0.0.1".to_owned()];
    let holder = Holder { principal, hosts };
    let [chain, key] = authority.equip(&holder, LIFETIME).unwrap();
    let certificate = Certificate {
        chain,
        key,
        authorities: authority.certificate().to_owned(),
    };
    let identity = Identity::default();
    identity.show(&certificate).unwrap();
    Dialer::over(Transport::Tls(Arc::new(identity)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_needs_a_ticket_to_lock_and_none_to_unlock() {
    let authority = Authority::generate().unwrap();
    let cluster = "c".to_owned();
    let own = dialer(&authority, Principal::Master { cluster, id: 1 });
    let group = Group::over(&own, 1, 30).await;
    let grant = async |tickets: &[(&str, bool)]| {
        let mut policy = AccessPolicy::default();
        for (node, writable) in tickets {
            let tickets = vec![Ticket {
                volume: "v".to_owned(),
                path: "/w".to_owned(),
                writable: *writable,
            }];
            let rights = NodePolicy {
                has_worker: false,
                tickets,
            };
            policy.nodes.insert((*node).to_owned(), Arc::new(rights));
        }
        let mut admin = group.client.admin();
        let policy = v1::AccessPolicy::from(&policy);
        admin.set_access_policy(policy).await.unwrap();
    };
    grant(&[("writer", true), ("reader", false)]).await;
    let session = |node: &str, id| {
        let dialer = dialer(&authority, Principal::Node(node.to_owned()));
        LockSession::new(Client::new(&dialer, &group.addresses), id)
    };
    let yes = None;
    let no = Some(Code::PermissionDenied);
    for (node, id, expected) in [
        ("writer", 1, [yes, yes, yes, yes]),
        ("reader", 2, [no, no, yes, yes]),
        ("other", 3, [no, no, no, no]),
        ("reader", 1, [no, no, no, no]),
    ] {
        let session = session(node, id);
        let errors = [
            session.claim(group.dir, &name(node)).await.err(),
            session.set_lock(group.lock(Exclusive, id)).await.err(),
            session.set_lock(group.lock(Shared, 0)).await.err(),
            session.test_lock(group.lock(Exclusive, 0)).await.err(),
        ];
        let codes = errors.map(|error| error.map(|error| error.code));
        assert_eq!(codes, expected, "{node} {id}");
    }
    grant(&[]).await;
    let writer = session("writer", 1);
    assert!(group.gets(&writer, Unlock, 1).await);
    assert_eq!(writer.resume().await.unwrap().locks.len(), 1);
    group.stop().await;
}
