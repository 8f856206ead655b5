//! The users and the checker of the simulation, with real processes and MinIO (`make soak`).

use super::{
    open,
    s3::{Credentials, minio},
};
use anyhow::{Context as _, Result};
use forebay_client::Master;
use forebay_rpc::Dialer;
use forebay_testkit::{
    history::{Action, Call, Files, History},
    playground::Playground,
    process::{Forebay, Local},
};
use forebay_types::{Addresses, MountSpec, SyncPolicy};
use forebay_ufs::{Depth, NewObject, Precondition, UnderStore};
use futures::TryStreamExt as _;
use rand::{random, random_range, random_ratio};
use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};
use tokio::runtime::Runtime;

const KEYS: [&str; 6] = ["/m/d/a", "/m/d/a", "/m/d/a", "/m/d/b", "/m/e/a", "/n/d/a"];
/// The write mode, and where the policy moves files.
const SETTINGS: [(&str, &str); 4] = [
    ("through", ""),
    ("back", ""),
    ("through", "secondary"),
    ("through", "primary"),
];
/// In a process of its own, because each child of the test would close the file, too.
const WRITE: &str = "import os, sys; f = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT); os.write(f, sys.argv[2].encode()); os.fsync(f); os.close(f)";

fn version() -> String {
    format!("{:016x}", random::<u64>())
}

fn fs_command(masters: &str, words: &[&str]) -> Result<String> {
    Forebay::new("fs")?
        .args(["--master", masters])
        .args(words)
        .output()
}

fn act(masters: &str, point: &Path, mode: &str, began: Instant) -> Option<Call> {
    let (path, other, start) = (
        KEYS[random_range(..KEYS.len())],
        KEYS[random_range(..KEYS.len())],
        began.elapsed(),
    );
    let at = |path: &str| point.join(path.trim_matches('/'));
    let (from, to) = if path[..5] != other[..5] && random() {
        (&path[..5], &other[..5])
    } else {
        (path, other)
    };
    let transfer =
        |verb| fs_command(masters, &[verb, "--merge", from, to.trim_end_matches('/')]).is_ok();
    let (action, is_done) = match random_range(0..10) {
        0 => (
            Action::Read {
                path: path.into(),
                version: Some(
                    fs::read_to_string(at(path))
                        .ok()
                        .filter(|it| !it.is_empty())?,
                ),
            },
            true,
        ),
        1 => (
            Action::Remove(path.into()),
            fs::remove_file(at(path)).is_ok(),
        ),
        2 if from != to => (Action::Copy(from.into(), to.into()), transfer("cp")),
        3..=7 if from != to => (
            Action::Move(from.into(), to.into()),
            if from[..2] == to[..2] {
                fs::rename(at(from), at(to)).is_ok()
            } else {
                transfer("mv")
            },
        ),
        _ => {
            let (version, _) = (version(), fs::create_dir(at(&path[..5])));
            let status = Command::new("python3")
                .args(["-ISc", WRITE])
                .arg(at(path))
                .arg(&version)
                .stderr(Stdio::null())
                .status();
            (
                Action::Write {
                    path: path.into(),
                    version,
                },
                status.is_ok_and(|status| status.success()),
            )
        }
    };
    let acknowledged = is_done.then(|| began.elapsed());
    // A dirty file may also be renamed and removed without the store.
    let is_stored =
        mode == "through" || matches!(&action, Action::Move(from, _) if from.ends_with('/'));
    Some(Call {
        action,
        start,
        acknowledged,
        stored: acknowledged.filter(|_| is_stored),
    })
}

/// What mounts have to show of the prefixes `s`, `p` and `n`, once a policy leaves that as it is for two looks.
async fn stored(bucket: &dyn UnderStore) -> Result<Files> {
    let mut last = None;
    loop {
        let mut files = Files::new();
        for (prefix, mount) in [("s/", "m"), ("p/", "m"), ("n/", "n")] {
            let pages: Vec<_> = bucket
                .list(prefix.as_bytes(), Depth::Recursive)
                .try_collect()
                .await?;
            for object in pages
                .into_iter()
                .flat_map(|page| page.objects)
                .filter(|it| it.fingerprint.size == 16)
            {
                if let Some(bytes) = bucket.get_small(&object.key, 16).await? {
                    files.insert(
                        format!("/{mount}/{}", object.key[2..].escape_ascii()),
                        bytes.escape_ascii().to_string(),
                    );
                }
            }
        }
        if last.replace(files.clone()).as_ref() == Some(&files) {
            return Ok(files);
        }
    }
}

fn soak(runtime: &Runtime, endpoint: &str, (mode, to): (&str, &str), time: Duration) -> Result<()> {
    let (dir, keys, uri) = (
        tempfile::tempdir()?,
        Credentials::of_process(),
        format!("s3://bucket/{}", version()),
    );
    let signed = |role| {
        Ok::<_, anyhow::Error>(
            Forebay::new(role)?
                .env("AWS_ACCESS_KEY_ID", &keys.access)
                .env("AWS_SECRET_ACCESS_KEY", &keys.secret),
        )
    };
    let playground = Playground::start(signed("playground")?.arg(dir.path().join("pg")).args([
        "--masters=3",
        "--workers=2",
        "--mounts=0",
        "--tier-size=1GiB",
        "/scratch=scratch:",
    ]))?;
    let masters = &playground.masters();
    let bucket = open(&uri, &[("endpoint", endpoint), ("region", "us-east-1")]);
    let policy = format!(
        "secondary={uri}/s secondary.endpoint={endpoint} move_to={to} move_delete_source_after=0s"
    );
    for (path, prefix, more) in [
        ("/m", "p", if to.is_empty() { "" } else { &policy }),
        ("/n", "n", ""),
    ] {
        let options = more
            .split(' ')
            .filter_map(|it| it.split_once('='))
            .chain([("endpoint", endpoint), ("write", mode)]);
        let spec = MountSpec {
            path: path.into(),
            uri: format!("{uri}/{prefix}"),
            options: options
                .map(|(key, value)| (key.into(), value.into()))
                .collect(),
            sync: SyncPolicy::Always,
            credentials: None,
        };
        let addresses = masters.parse::<Addresses>().ok().context("addresses")?;
        runtime.block_on(async { Master::new(&Dialer::new(), addresses).mount(&spec).await })?;
    }
    let mount = |node| {
        let [point, socket, file] = [
            format!("mount{node}"),
            format!("pg/w{node}.sock"),
            format!("fuse{node}.toml"),
        ]
        .map(|name| dir.path().join(name));
        fs::write(
            &file,
            toml::to_string(
                &serde_json::json!({"master": masters, "mount_point": point, "worker_socket": socket, "writable": true}),
            )?,
        )?;
        fs::create_dir(&point)?;
        Local::configured(Forebay::new("fuse")?.arg("--config").arg(file), &point)
    };
    let (nodes, began, mut rounds, mut done, mut kills) =
        ([mount(0)?, mount(1)?], Instant::now(), 0, 0, 0);
    while began.elapsed() < time {
        if to == "primary" && !runtime.block_on(stored(&*bucket))?.contains_key(KEYS[0]) {
            runtime.block_on(bucket.writer().context("writer")?.put(NewObject::new(
                b"s/d/a",
                version().into(),
                &Precondition::Absent,
            )))?;
        }
        let before = runtime.block_on(stored(&*bucket))?;
        let calls = thread::scope(|scope| {
            let users = [0, 1, 0].map(|node| {
                let point = &nodes[node].mount_point;
                scope.spawn(move || {
                    (0..3)
                        .filter_map(|_| act(masters, point, mode, began))
                        .collect::<Vec<_>>()
                })
            });
            scope.spawn(|| fs_command(masters, &["move", "/m"]));
            if random_ratio(1, 12) {
                let leader = playground.leader()?;
                playground.kill(leader)?;
                playground.spawn(leader, playground.command(leader)?)?;
                kills += 1;
            }
            anyhow::Ok(
                users
                    .into_iter()
                    .flat_map(|user| user.join().expect("it does not panic"))
                    .collect::<Vec<_>>(),
            )
        })?;
        // It waits for dirty files, and fails if one stays dirty.
        fs_command(masters, &["cp", "--dry-run", "--merge", "/m", "/n"])
            .with_context(|| format!("{calls:#?}"))?;
        (rounds, done) = (
            rounds + 1,
            done + calls
                .iter()
                .filter(|call| call.acknowledged.is_some())
                .count(),
        );
        let history = History {
            before,
            calls,
            after: runtime.block_on(stored(&*bucket))?,
            ..History::default()
        };
        history
            .check()
            .map_err(|why| anyhow::anyhow!("{why}: write={mode} move_to={to} {history:?}"))?;
        for path in history
            .after
            .keys()
            .filter(|path| path.contains(".conflict-"))
        {
            fs_command(masters, &["rm", path])?;
        }
    }
    println!(
        "write={mode} move_to={to}: {rounds} rounds, {done} calls succeeded, {kills} leaders killed"
    );
    anyhow::ensure!(done > 0, "no call has succeeded");
    Ok(())
}

#[test]
#[ignore = "make soak"]
fn changes_keep_the_rules_of_the_simulation() {
    let (runtime, seconds) = (
        Runtime::new().unwrap(),
        std::env::var("SOAK_SECONDS").map_or(60, |text| text.parse().unwrap()),
    );
    let bucket = runtime.block_on(minio(&[]));
    for setting in SETTINGS {
        soak(
            &runtime,
            &format!("http://{}", bucket.server.address),
            setting,
            Duration::from_secs(seconds) / SETTINGS.len() as u32,
        )
        .unwrap();
    }
}
