//! Commands carry what stores and nodes have sent. One that cannot be applied would stop every master for good.

use forebay_kv::MemKv;
use forebay_meta::{Command, Entry, Meta, Proposal, UfsEntry, UfsKind};
use forebay_types::{
    Access, AccessPolicy, Details, Fingerprint, Ino, Limits, MountId, MountSpec, Name, NodePolicy,
    Op, RequestId, SessionId, SetAttr, SigningKey, SyncPolicy, TenantLimits, Ticket, XattrChange,
};
use std::sync::Arc;

fn journal() -> Vec<Proposal> {
    let name = |text: &'static str| Name::new(text).unwrap();
    let mount = |path: &str, uri: &str| Command::Mount {
        spec: MountSpec {
            path: path.into(),
            uri: uri.into(),
            options: [("write".into(), "through".into())].into(),
            sync: SyncPolicy::Never,
            credentials: None,
        },
        configured: false,
    };
    let store = Ino(3);
    let scratch = Ino(4);
    let access = Access {
        mode: 0o755,
        uid: 0,
        gid: 0,
    };
    let content = Fingerprint {
        size: 7,
        mtime_ns: 1,
        etag: "\"0123456789abcdef0123456789abcdef-2\"".into(),
    };
    let entries = vec![
        UfsEntry {
            name: name("d"),
            kind: UfsKind::Directory {
                mtime_ns: 1,
                access: None,
            },
        },
        UfsEntry {
            name: name("f"),
            kind: UfsKind::File {
                fingerprint: content.clone(),
                mtime_ns: 1,
                access: None,
            },
        },
    ];
    let node = NodePolicy {
        has_worker: true,
        tickets: vec![Ticket {
            volume: "v".into(),
            path: "/a".into(),
            writable: true,
        }],
    };
    let limits = TenantLimits(
        [(
            "*".into(),
            Limits {
                files: Some(9),
                mounts: Some(2),
                ..Limits::default()
            },
        )]
        .into(),
    );
    let commands = [
        Command::OpenSession { client: "c".into() },
        Command::UpdatePolicy {
            changes: AccessPolicy {
                nodes: [("n".into(), Arc::new(node))].into(),
                limits,
            },
            signing_key: SigningKey([1; 32]),
        },
        mount("/a", "s3://b"),
        mount("/s", MountSpec::SCRATCH),
        Command::FinishSync {
            dir: store,
            started_ns: 1,
            entries,
        },
        Command::Op(Op::Mkdir {
            parent: scratch,
            name: name("d"),
            access,
        }),
        Command::Op(Op::Create {
            parent: scratch,
            name: name("f"),
            access,
        }),
        Command::Op(Op::Rename {
            parent: scratch,
            name: name("f"),
            new_parent: Ino(7),
            new_name: name("g"),
            no_replace: false,
        }),
        Command::Op(Op::SetAttr {
            ino: Ino(8),
            set: SetAttr {
                mtime_ns: Some(1),
                ..SetAttr::default()
            },
        }),
        Command::Op(Op::Publish {
            parent: store,
            name: name("f"),
            access,
            content,
            mtime_ns: 1,
            details: Details::default(),
            replaces: None,
            key: None,
        }),
        Command::Op(Op::SetXattr {
            ino: Ino(8),
            change: XattrChange {
                name: "user.a".into(),
                value: Some("b".into()),
                must_exist: None,
            },
        }),
        Command::SetDetails {
            ino: Ino(8),
            details: Details {
                serial: Some(Ino(3)),
                ..Details::default()
            },
        },
        Command::SetPin {
            ino: Ino(5),
            pinned: true,
        },
        Command::RemoveEntries {
            parent: store,
            names: vec![name("d")],
        },
        Command::Unmount { mount: MountId(2) },
        Command::Reap {
            before_ns: 60,
            limit: 9,
        },
    ];
    let proposal = |(sequence, command): (u64, Command)| {
        let request = RequestId {
            session: SessionId(1),
            sequence,
            acknowledged: sequence,
        };
        Proposal {
            now_ns: 2,
            request: command.is_small().then_some(request),
            command,
        }
    };
    (0..).zip(commands).map(proposal).collect()
}

/// A request ends its own session, and an earlier one is repeated.
fn own_expiry() -> Vec<Proposal> {
    let open = Command::OpenSession { client: "c".into() };
    let expire = Command::ExpireSessions { unused_since_ns: 9 };
    let steps = [
        (None, &open),
        (Some(1), &open),
        (Some(2), &expire),
        (Some(1), &open),
    ];
    let request = |sequence| RequestId {
        session: SessionId(1),
        sequence,
        acknowledged: 0,
    };
    steps
        .map(|(sequence, command)| Proposal {
            now_ns: 2,
            request: sequence.map(request),
            command: command.clone(),
        })
        .into()
}

#[test]
fn fuzz_journals() {
    forebay_fuzz::fuzz(
        &[journal(), own_expiry()].map(|journal| postcard::to_vec(&journal).unwrap()),
        |bytes| {
            let Ok(journal) = postcard::from_bytes::<Vec<Proposal>>(bytes) else {
                return;
            };
            let kv = Arc::new(MemKv::new());
            let meta = Meta::open(kv.clone(), 1 << 16).unwrap();
            for (index, proposal) in (1..).zip(journal) {
                meta.apply(&[Entry {
                    index,
                    proposals: vec![proposal],
                }])
                .unwrap();
            }
            let reopened = Meta::open(kv, 1 << 16).unwrap();
            assert_eq!(reopened.policy(), meta.policy());
            for ino in (1..12).map(Ino) {
                reopened.last_path(ino).unwrap();
                reopened.read_dir(ino, None, 9).unwrap();
            }
        },
    );
}
