//! Repositories of a hub on loopback, whose large files come from another address.

use super::{assert_refused, mount, names, report};
use crate::world::{World, assert_same};
use forebay_testkit::{
    hub::Hub,
    process::{Forebay, Local},
    s3::{Content, synthetic},
};
use forebay_types::Code;
use forebay_ufs::{Depth, UnderStore};
use futures::TryStreamExt as _;
use std::{fs, sync::Arc};

const REPOSITORY: &str = "models/org/model";
const TOKEN: &str = "hf_not_a_secret";
const SMALL: [&str; 5] = ["a", "b", "c", "config.json", "d e/50% ü+#.txt"];
const SIZE: u64 = 20 << 20;

struct Scene {
    world: World,
    hub: Hub,
}

impl Scene {
    fn new() -> Scene {
        Scene {
            world: World::new(),
            hub: Hub::start("127.0.0.1", "127.0.0.2").unwrap(),
        }
    }

    /// A commit whose weights depend on `seed`.
    fn push(&self, repository: &str, seed: u64) -> (String, Content) {
        let (dir, weights) = (
            self.world.dir.path().join(format!("commit-{seed}")),
            synthetic(seed, SIZE),
        );
        fs::create_dir_all(dir.join("d e")).unwrap();
        for name in SMALL {
            fs::write(dir.join(name), name).unwrap();
        }
        fs::write(dir.join("weights"), weights.bytes(0..SIZE).unwrap()).unwrap();
        (self.hub.push(repository, &dir).unwrap(), weights)
    }

    fn start(&self, more: &[&str], uri: &str) -> Local {
        self.world.start(
            Forebay::new("local")
                .unwrap()
                .env("HF_ENDPOINT", &self.hub.endpoint)
                .env("HF_TOKEN", TOKEN),
            "1GiB",
            more,
            &[uri],
        )
    }

    fn store(&self, more: &[(&str, &str)]) -> Arc<dyn UnderStore> {
        let options = [
            &[("endpoint", &*self.hub.endpoint), ("anonymous", "true")],
            more,
        ]
        .concat();
        forebay_ufs::open(
            "hf://org/model",
            &options
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        )
        .unwrap()
    }

    fn count(&self, name: &str) -> u64 {
        self.hub.count(name).unwrap()
    }
}

#[test]
fn a_branch_keeps_its_commit_until_it_is_frozen_anew() {
    let scene = &Scene::new();
    let Scene { world, hub } = scene;
    let (first, old) = scene.push(REPOSITORY, 1);
    hub.set(REPOSITORY, "gated", TOKEN).unwrap();
    scene.start(&[], "hf://org/model").stop().unwrap();
    let (second, new) = scene.push(REPOSITORY, 2);
    let small = SMALL.concat().len() as u64;
    for (more, commit, weights, sent) in [
        (&[][..], first, old, SIZE + small),
        (&["--option", "frozen=v2"], second, new, 2 * SIZE + small),
    ] {
        let local = scene.start(more, "hf://org/model");
        assert_eq!(report(world, "/")["commit"], commit);
        assert_eq!(
            names(&world.mount_point()),
            ["a", "b", "c", "config.json", "d e", "weights"]
        );
        assert_same(&world.at("weights"), &weights);
        for name in SMALL {
            assert_eq!(fs::read_to_string(world.at(name)).unwrap(), name);
        }
        assert_eq!((scene.count("bytes"), scene.count("leaked")), (sent, 0));
        assert!(!local.process.stderr().contains(TOKEN));
        local.stop().unwrap();
    }
}

#[test]
fn mistakes_are_refused_when_they_are_mounted() {
    let scene = &Scene::new();
    let Scene { world, hub } = scene;
    scene.push("datasets/org/new", 1);
    hub.set("datasets/org/old", "moved", "org/new").unwrap();
    hub.set("datasets/org/new", "private", TOKEN).unwrap();
    let _local = scene.start(&[], "d=hf://datasets/org/old@main/d e");
    assert_eq!(
        fs::read_to_string(world.at("d/50% ü+#.txt")).unwrap(),
        SMALL[4]
    );
    scene.push(REPOSITORY, 1);
    hub.set(REPOSITORY, "gated", "another").unwrap();
    for (uri, options, reason) in [
        ("hf://org/model", &[][..], "is gated"),
        ("hf://org/typo", &[], "no such repository"),
        ("hf://gpt2", &[], "hf://ORG/MODEL"),
        ("hf://datasets/org/new@dev", &[], "no such branch"),
        ("hf://datasets/org/new/x", &[], "no such directory"),
        ("hf://datasets/org/new", &["anonymous=true"], "is private"),
        ("hf://datasets/org/new", &["write=back"], "unknown option"),
    ] {
        assert_refused(mount(world, "/m", uri, options), reason);
    }
}

#[tokio::test]
async fn reads_outlast_broken_bodies_expired_urls_and_rate_limits() {
    let scene = Scene::new();
    let weights = scene.push(REPOSITORY, 1).1;
    let store = scene.store(&[]);
    let version = store.stat(b"weights").await.unwrap().fingerprint;
    for (controls, resolves) in [
        (&[][..], 1),
        (&["cut"], 1),
        (&["expire"], 2),
        (&["expire", "limit?seconds=2"], 4),
    ] {
        for control in controls {
            scene.hub.control(control).unwrap();
        }
        let body = store.read(b"weights", 7..SIZE, &version).await.unwrap();
        assert!(
            body.bytes.try_collect::<Vec<_>>().await.unwrap().concat()
                == weights.bytes(7..SIZE).unwrap()
        );
        assert_eq!(scene.count("resolves"), resolves, "{controls:?}");
    }
    scene.hub.control("limit?seconds=300").unwrap();
    for _ in 0..3 {
        assert_eq!(store.alive().await.unwrap_err().code, Code::Busy);
    }
    assert_eq!(scene.count("limited"), 2);
}

#[tokio::test]
async fn no_bytes_come_from_a_forbidden_host_or_another_commit() {
    let scene = Scene::new();
    scene.push(REPOSITORY, 1);
    let store = scene.store(&[("networks", "127.0.0.1/32")]);
    let version = store.stat(b"weights").await.unwrap().fingerprint;
    let refusal = store.read(b"weights", 0..9, &version).await.err().unwrap();
    assert!(forebay_types::error::chain(&refusal).contains("allowedEndpoints"));
    assert_eq!(scene.count("cdn"), 0);
    scene.push(REPOSITORY, 2);
    assert_eq!(
        scene
            .store(&[])
            .read(b"weights", 0..9, &version)
            .await
            .err()
            .unwrap()
            .code,
        Code::Stale
    );
}

#[tokio::test]
async fn the_ranges_of_a_file_share_one_resolve_and_directories_one_listing() {
    let scene = Scene::new();
    let weights = scene.push(REPOSITORY, 1).1;
    let store = scene.store(&[]);
    let version = store.stat(b"weights").await.unwrap().fingerprint;
    let read = async |start: u64| {
        let body = store.read(b"weights", start..start + 9, &version).await;
        let bytes = body.unwrap().bytes.try_collect::<Vec<_>>().await.unwrap();
        assert!(bytes.concat() == weights.bytes(start..start + 9).unwrap());
    };
    futures::future::join_all((0..10).map(|number| read(number << 20))).await;
    assert_eq!((scene.count("resolves"), scene.count("expired")), (1, 0));

    let before = scene.count("api");
    for (prefix, names) in [("", 6), ("d e/", 1), ("none/", 0), ("", 6)] {
        let pages = store.list(prefix.as_bytes(), Depth::Directory);
        let pages: Vec<_> = pages.try_collect().await.unwrap();
        let found = pages.iter().map(|it| it.objects.len() + it.prefixes.len());
        assert_eq!(found.sum::<usize>(), names, "{prefix}");
    }
    store.stat(SMALL[4].as_bytes()).await.unwrap();
    assert_eq!(
        scene.count("api") - before,
        3,
        "seven entries, three in a page"
    );
}

#[test]
fn a_renewed_login_is_used_and_a_cached_commit_starts_without_the_hub() {
    let scene = Scene::new();
    let weights = scene.push(REPOSITORY, 1).1;
    let Scene { world, hub } = scene;
    let saved = world.dir.path().join("token");
    let endpoint = hub.endpoint.clone();
    let start = || {
        let local = Forebay::new("local").unwrap().env("HF_ENDPOINT", &endpoint);
        let local = local.env("HF_TOKEN_PATH", saved.to_str().unwrap());
        world.start(local, "1GiB", &[], &["hf://org/model"])
    };
    let log_in = |token| {
        hub.set(REPOSITORY, "private", token).unwrap();
        fs::write(&saved, token).unwrap();
    };
    log_in("hf_old");
    let local = start();
    assert_eq!(fs::read_to_string(world.at("a")).unwrap(), "a");
    log_in("hf_new");
    assert_same(&world.at("weights"), &weights);
    local.stop().unwrap();

    drop(hub);
    let _local = start();
    assert_same(&world.at("weights"), &weights);
}
