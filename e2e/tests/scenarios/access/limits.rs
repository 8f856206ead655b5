//! A tenant at its limits, beside one that has none.

use super::{PATIENCE, Scene, node, tickets::mkdir};
use crate::world::eventually;
use forebay_client::Master;
use forebay_proto::v1::{self, insight_client::InsightClient};
use forebay_types::{Code, MountId, Principal};
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;

/// The mounts `/greedy/data` with these limits and `/modest/data` without, and a node that uses both.
fn tenants(limits: v1::Limits) -> (Scene, Master, [MountId; 2]) {
    let mut scene = Scene::new();
    scene.change_policy(|policy| {
        policy.limits = [
            ("*".into(), limits),
            ("modest".into(), v1::Limits::default()),
        ]
        .into();
    });
    let mounts = ["/greedy/data", "/modest/data"].map(|path| {
        scene.grant("n", path, true);
        scene.mount(path, &[]).unwrap()
    });
    let caller = scene.connect(node("n"));
    (scene, caller, mounts)
}

#[test]
fn a_tenant_that_fills_the_cache_evicts_only_its_own_files() {
    let (mut scene, caller, [greedy, modest]) = tenants(v1::Limits {
        cache: Some(8 * MIB),
        pinned: Some(2 * MIB),
        ..Default::default()
    });
    let kept = scene.world.put("modest/data/file", 0, 16 * MIB);
    // Twice the cache, and last a file that is larger than the limit.
    let sizes = [MIB; 64].into_iter().chain([20 * MIB]);
    let files: Vec<_> = (0..)
        .zip(sizes)
        .map(|(n, size)| scene.world.put(&format!("greedy/data/{n}"), n, size))
        .collect();
    let worker = scene.start_worker("n");
    let read = |path: &str| {
        scene
            .read(node("n"), &worker, &scene.open(&caller, path).unwrap())
            .unwrap()
    };
    read("/modest/data/file");
    for (n, content) in files.iter().enumerate() {
        assert!(read(&format!("/greedy/data/{n}")) == content.bytes(0..content.size()).unwrap());
    }
    let requests = scene.world.server.stats().requests();
    assert!(read("/modest/data/file") == kept.bytes(0..16 * MIB).unwrap());
    assert_eq!(
        scene.world.server.stats().requests(),
        requests,
        "it is still cached"
    );

    eventually(
        "new files of the tenant replace its old ones",
        PATIENCE,
        || {
            let requests = scene.world.server.stats().requests();
            for n in 0..6 {
                read(&format!("/greedy/data/{n}"));
            }
            scene.world.server.stats().requests() == requests
        },
    );
    let operator = scene.connect(Principal::Operator);
    let all = v1::PathRequest {
        path: "/greedy/data".into(),
        recursive: true,
    };
    scene
        .call(async || operator.admin().pin(all).await)
        .unwrap();
    eventually("the limits are reported", PATIENCE, || {
        for n in 6..16 {
            read(&format!("/greedy/data/{n}"));
        }
        let usage = scene.usage(greedy);
        usage.at_cache_limit && usage.at_pin_limit && usage.cached_bytes <= 8 * MIB
    });
    assert!(!scene.usage(modest).at_cache_limit);

    scene.change_policy(|policy| policy.limits.get_mut("*").unwrap().cache = Some(MIB));
    eventually("only the pinned files are left", PATIENCE, || {
        scene.usage(greedy).cached_bytes == 2 * MIB
    });
}

#[test]
fn a_tenant_gets_no_more_mounts_and_files_and_keeps_what_it_has() {
    let (mut scene, caller, [greedy, modest]) = tenants(v1::Limits {
        mounts: Some(1),
        files: Some(10),
        ..Default::default()
    });
    assert_eq!(scene.mount("/greedy/more", &[]), Err(Code::QuotaExceeded));
    assert_eq!(scene.mount("/greedy/data", &[("uid", "1")]), Ok(greedy));
    scene.mount("/modest/more", &[]).unwrap();
    for n in 0..10 {
        scene.world.put_bytes(&format!("greedy/data/{n}"), b"x");
    }
    scene.world.put_bytes("greedy/data/sub/file", b"x");
    let top = scene.resolve(&caller, "/greedy/data").unwrap();
    let listing = v1::ReadDirRequest {
        ino: top,
        ..Default::default()
    };
    scene
        .call(async || caller.metadata().read_dir(listing).await)
        .unwrap();
    assert_eq!(
        scene.resolve(&caller, "/greedy/data/sub/file"),
        Err(Code::QuotaExceeded)
    );
    assert_eq!(
        scene.apply(&caller, mkdir(top, "new")),
        Err(Code::QuotaExceeded)
    );
    scene.open(&caller, "/greedy/data/9").unwrap();
    assert!(scene.usage(greedy).at_file_limit && !scene.usage(modest).at_file_limit);

    scene.change_policy(|policy| policy.limits.clear());
    eventually("the file is found", PATIENCE, || {
        scene.resolve(&caller, "/greedy/data/sub/file").is_ok()
    });
}

#[test]
fn a_flood_of_one_tenant_does_not_delay_another_on_the_same_stream() {
    let (scene, caller, [greedy, modest]) = tenants(v1::Limits {
        requests: Some(100),
        ..Default::default()
    });
    let started = Instant::now();
    let answered = async |path: &'static str| {
        caller
            .calls()
            .resolve(v1::ResolveRequest {
                path: path.into(),
                ..Default::default()
            })
            .await
            .unwrap();
        started.elapsed()
    };
    let paths = ["/greedy/data"; 400].into_iter().chain(["/modest/data"]);
    let times = scene
        .runtime
        .block_on(futures::future::join_all(paths.map(answered)));
    assert!(started.elapsed() >= Duration::from_secs(3));
    let overtaken = times.iter().filter(|time| **time > times[400]).count();
    assert!(overtaken > 50, "{overtaken}");
    assert!(scene.usage(greedy).at_request_limit && !scene.usage(modest).at_request_limit);
}

#[test]
fn an_internal_endpoint_gets_no_request_unless_it_is_allowed() {
    let scene = Scene::new();
    assert_eq!(
        scene.mount("/a/b", &[("networks", "public,private")]),
        Err(Code::InvalidArgument)
    );
    assert_eq!(scene.world.server.stats().requests(), 0);
    scene
        .mount("/a/b", &[("networks", "public,127.0.0.0/8")])
        .unwrap();
}

#[test]
fn directories_count_as_files() {
    let (scene, caller, _) = tenants(v1::Limits {
        files: Some(3),
        ..Default::default()
    });
    let top = scene.resolve(&caller, "/greedy/data").unwrap();
    let created = ["a", "b", "c"].map(|name| scene.apply(&caller, mkdir(top, name)));
    assert_eq!(created, [Ok(()), Ok(()), Err(Code::QuotaExceeded)]);
}

/// The Dataset `/owner/homes` with a claim of each of the namespaces `a` and `b`, and a node that uses both.
fn claims(limits: v1::Limits) -> (Scene, Master, MountId) {
    let mut scene = Scene::new();
    scene.change_policy(|policy| policy.limits = [("*".into(), limits)].into());
    for claim in ["a/home", "b/home"] {
        scene
            .world
            .put_bytes(&format!("owner/homes/{claim}/notes"), b"mine");
        scene.add_ticket("n", &format!("/owner/homes/{claim}"), true);
    }
    let mount = scene.mount("/owner/homes", &[("quota", "a/home=1GiB,b/home=1GiB")]);
    let caller = scene.connect(node("n"));
    (scene, caller, mount.unwrap())
}

#[test]
fn the_files_of_a_claim_count_against_its_own_namespace() {
    let (scene, caller, homes) = claims(v1::Limits {
        files: Some(10),
        ..Default::default()
    });
    let [a, b] = ["a", "b"].map(|it| {
        scene
            .resolve(&caller, &format!("/owner/homes/{it}/home"))
            .unwrap()
    });
    eventually("the claims are known", PATIENCE, || {
        scene.resolve(&caller, "/owner/homes/b/home/notes").unwrap();
        scene.usage(homes).claims["/owner/homes/b/home"].files == 1
    });
    let mut names = (0..).map(|n: u32| &*n.to_string().leak());
    eventually("b reaches its limit", PATIENCE, || {
        scene.apply(&caller, mkdir(b, names.next().unwrap())) == Err(Code::QuotaExceeded)
    });
    assert_eq!(scene.apply(&caller, mkdir(a, "new")), Ok(()));
    let usage = scene.usage(homes);
    let reached = usage
        .claims
        .values()
        .chain([&usage])
        .map(|it| it.at_file_limit);
    assert_eq!(reached.collect::<Vec<_>>(), [false, true, false]);
}

#[test]
fn the_cached_files_of_a_claim_count_against_its_own_namespace() {
    let (mut scene, caller, homes) = claims(v1::Limits {
        cache: Some(8 * MIB),
        ..Default::default()
    });
    let paths = ["a/home/large".to_owned()]
        .into_iter()
        .chain((0..24).map(|n| format!("b/home/{n}")));
    let paths: Vec<_> = paths.map(|path| format!("/owner/homes/{path}")).collect();
    for (path, n) in paths.iter().zip(0..) {
        scene
            .world
            .put(&path[1..], n, if n == 0 { 6 * MIB } else { MIB });
    }
    let worker = scene.start_worker("n");
    for path in &paths {
        scene
            .read(node("n"), &worker, &scene.open(&caller, path).unwrap())
            .unwrap();
    }
    eventually("only b is at its limit", PATIENCE, || {
        let claims = scene.usage(homes).claims;
        let [a, b] = ["a", "b"].map(|it| &claims[&format!("/owner/homes/{it}/home")]);
        (a.cached_bytes, a.at_cache_limit, b.at_cache_limit) == (6 * MIB, false, true)
            && (MIB..=8 * MIB).contains(&b.cached_bytes)
    });
}

#[test]
fn the_requests_for_a_claim_count_against_its_own_namespace() {
    let (mut scene, caller, _) = claims(v1::Limits::default());
    scene.world.put("owner/homes/b/home/data/large", 1, MIB);
    let worker = scene.start_worker("n");
    let file = scene.open(&caller, "/owner/homes/b/home/data/large");
    scene.read(node("n"), &worker, &file.unwrap()).unwrap();
    let operator = scene.cluster.dialer(Principal::Operator).unwrap();
    eventually("only b has read", PATIENCE, || {
        let request = v1::DailyUsageRequest {
            paths: vec!["/owner".to_owned()],
            since_day: 0,
        };
        let usage = scene.call(async || {
            let mut client = InsightClient::new(operator.channel(&scene.cluster.master));
            client.daily_usage(request).await
        });
        let rows = usage.unwrap().into_inner().rows;
        let [dataset, a, b] = ["", "/a/home", "/b/home"].map(|it| {
            let own = rows
                .iter()
                .filter(|row| row.path == format!("/owner/homes{it}"));
            own.filter_map(|row| row.traffic).sum::<v1::Traffic>()
        });
        b.gets > 0 && b.lists > 0 && (dataset.gets, a.gets, a.lists) == (0, 0, 0)
    });
}
