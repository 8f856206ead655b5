//! Single cases that few seeds draw.

use crate::{
    bugs::Bug,
    scenario::{COPY, MIGRATE, Stores, TIER},
    simulate,
    store::Profile,
    users::ACCESS,
    writer::{Mode, write},
};
use forebay_types::{Code, Details, Op, SyncPolicy};

/// Each of the files holds its own path, such as `p/a`.
fn stores(files: &str) -> Stores {
    let stores = Stores::new(Profile::Directory, Profile::Directory);
    for file in files.split(' ') {
        match file.split_once('/').unwrap() {
            ("p", key) => stores.p.set(key, file),
            ("s", key) => stores.s.set(key, file),
            (_, key) => stores.n.set(key, file),
        }
    }
    stores
}

fn shown(stores: &Stores) -> String {
    let files = stores
        .files()
        .into_iter()
        .map(|(path, version)| format!("{}={version}", path.split('-').next().unwrap()));
    files.collect::<Vec<_>>().join(" ")
}

#[test]
fn deletions_and_renames_leave_no_old_version() {
    simulate(0, async || {
        let stores = stores("p/a s/a p/b s/b s/c p/e s/only/z p/d/x s/d/x s/d/deep/y");
        let cluster = stores.cluster("one", ["secondary=s3://s", ""], SyncPolicy::Always);
        cluster.remove("/m/a").await.unwrap();
        for (from, to) in [("/m/b", "/m/only/b"), ("/m/c", "/m/e"), ("/m/d", "/m/n")] {
            cluster.rename(from, to).await.unwrap();
        }
        assert_eq!(
            shown(&stores),
            "/m/e=s/c /m/n/deep/y=s/d/deep/y /m/n/x=p/d/x /m/only/b=p/b /m/only/z=s/only/z"
        );
    });
}

#[test]
fn names_of_a_read_only_secondary_stay() {
    simulate(0, async || {
        let stores = stores("p/a s/a s/d/x");
        let cluster = stores.cluster(
            "one",
            ["secondary=s3://s secondary.write=off", ""],
            SyncPolicy::Always,
        );
        for refused in [
            cluster.remove("/m/a").await,
            cluster.rename("/m/a", "/m/b").await,
            cluster.rename("/m/d", "/m/e").await,
        ] {
            assert_eq!(refused.unwrap_err().code, Code::ReadOnly);
        }
        assert_eq!(shown(&stores), "/m/a=p/a /m/d/x=s/d/x");
    });
}

#[test]
fn a_rename_keeps_a_newer_version_of_the_old_store() {
    simulate(0, async || {
        let stores = stores("s/a");
        let cluster = stores.cluster("one", [COPY, ""], SyncPolicy::Always);
        cluster.run_policy("/m", false).await.unwrap();
        stores.s.set("a", "new");
        cluster.rename("/m/a", "/m/b").await.unwrap();
        assert_eq!(shown(&stores), "/m/a.conflict=new /m/b=s/a");
    });
}

#[test]
fn no_old_version_returns_after_tiering_a_rename_and_an_edit() {
    simulate(0, async || {
        let stores = stores("p/d/a");
        let options = format!("write=back {TIER}");
        let cluster = stores.cluster("one", [&options, ""], SyncPolicy::Always);
        cluster.run_policy("/m", false).await.unwrap();
        cluster.rename("/m/d", "/m/e").await.unwrap();
        write(&cluster, ("/m/e/a", "new"), Mode::Back, &mut None)
            .await
            .unwrap();
        cluster.run_policy("/m", false).await.unwrap();
        assert_eq!(shown(&stores), "/m/e/a=new");
    });
}

/// As after an upload whose publication was lost with its leader.
#[test]
fn a_tiered_file_of_a_renamed_directory_is_replaced_without_a_conflict() {
    let replace = |profile, is_renamed_at_once| {
        let shown = async || {
            let stores = Stores::new(profile, profile);
            stores.p.set("d/a", "old");
            let cluster = stores.cluster("one", [TIER, ""], SyncPolicy::Always);
            cluster.run_policy("/m", false).await.unwrap();
            if is_renamed_at_once {
                stores.p.unset("d/");
            }
            cluster.rename("/m/d", "/m/e").await.unwrap();
            stores.p.set("e/a", "new");
            cluster.run_policy("/m", false).await.unwrap();
            shown(&stores)
        };
        simulate(0, shown).0
    };
    for (profile, is_renamed_at_once) in [
        (Profile::Minio, false),
        (Profile::Directory, false),
        (Profile::Directory, true),
    ] {
        assert_eq!(replace(profile, is_renamed_at_once), "/m/e/a=new");
        let unrecorded =
            Bug::ReplacementsAreForgotten.during(|| replace(profile, is_renamed_at_once));
        assert_eq!(unrecorded, "/m/e/a=new /m/e/a.conflict=old");
    }
}

#[test]
fn a_secondary_store_belongs_to_one_primary_store_in_any_cluster() {
    simulate(0, async || {
        let stores = stores("p/a p/b n/a");
        stores
            .cluster("one", [TIER, ""], SyncPolicy::Always)
            .run_policy("/m", false)
            .await
            .unwrap();
        let other = stores.cluster("two", ["secondary=s3://s", TIER], SyncPolicy::Always);
        for refused in [
            other.run_policy("/n", false).await.map(drop),
            other.remove("/n/b").await,
        ] {
            assert!(
                refused
                    .unwrap_err()
                    .message
                    .contains("belongs to another primary store")
            );
        }
        other.remove("/m/b").await.unwrap();
        assert_eq!(shown(&stores), "/m/a=p/a /n/a=n/a");
    });
}

#[test]
fn a_lookup_finds_a_file_that_the_store_lacks() {
    simulate(0, async || {
        let stores = stores("p/d/a");
        let cluster = stores.cluster("one", ["write=back", ""], SyncPolicy::Always);
        let mut acknowledged = None;
        let read = async {
            let mount = cluster.meta().mounts()[0].0;
            while cluster.meta().outbox(mount, b"").unwrap().is_empty() {
                crate::chance::up_to(10).await;
            }
            assert_eq!(shown(&stores), "/m/d/a=p/d/a");
            cluster.read("/m/d/b").await
        };
        let both = futures::join!(
            write(&cluster, ("/m/d/b", "new"), Mode::Back, &mut acknowledged),
            read
        );
        assert_eq!(both, (Ok(()), Ok(Some("new".to_owned()))));
    });
}

#[test]
fn an_upload_into_a_removed_directory_fails_and_shows_at_once() {
    simulate(0, async || {
        let stores = stores("p/other");
        let cluster = stores.cluster("one", ["", ""], SyncPolicy::Never);
        cluster.mkdir("/m/d").await.unwrap();
        let ((parent, name), file) = (
            cluster.place("/m/d").await.unwrap(),
            cluster.place("/m/d/a").await.unwrap(),
        );
        cluster
            .apply(Op::RemoveDir { parent, name }, 0)
            .await
            .unwrap();
        stores.p.set("d/a", "late");
        let publish = Op::Publish {
            parent: file.0,
            name: file.1,
            access: ACCESS,
            content: stores.p.open().stat(b"d/a").await.unwrap().fingerprint,
            mtime_ns: 0,
            details: Details::default(),
            replaces: None,
            key: Some("d/a".into()),
        };
        assert_eq!(
            cluster.apply(publish, 0).await.unwrap_err().code,
            Code::NotFound
        );
        assert_eq!(cluster.read("/m/d/a").await, Ok(Some("late".to_owned())));
    });
}

#[test]
fn a_second_cluster_lists_all_names_during_a_migration() {
    for seed in 0..100 {
        simulate(seed, async || {
            let stores = stores("s/d/a s/d/b s/d/c");
            let _mover = stores.cluster("one", [MIGRATE, ""], SyncPolicy::Always);
            let other = stores.cluster("two", ["secondary=s3://s", ""], SyncPolicy::Always);
            while !stores.s.files().is_empty() {
                assert_eq!(other.list("/m/d/").await.unwrap().len(), 3, "seed {seed}");
            }
        });
    }
}

#[test]
fn a_directory_is_renamed_whole_while_another_cluster_waits_to_move() {
    for seed in 0..5 {
        simulate(seed, async || {
            let stores = Stores::new(Profile::Minio, Profile::Minio);
            for n in 0..100 {
                stores.p.set(&format!("d/{n}"), "v");
            }
            let cluster = stores.cluster("one", ["secondary=s3://s", ""], SyncPolicy::Always);
            cluster.remove("/m/d/0").await.unwrap();
            let wait = async {
                while !shown(&stores).contains("/m/e/") {
                    crate::chance::up_to(100).await;
                }
                stores.cluster("two", [TIER, ""], SyncPolicy::Always)
            };
            let (renamed, _mover) = futures::join!(cluster.rename("/m/d/", "/m/e/"), wait);
            assert_eq!(
                (renamed, shown(&stores).contains("/m/d/")),
                (Ok(()), false),
                "seed {seed}"
            );
        });
    }
}
