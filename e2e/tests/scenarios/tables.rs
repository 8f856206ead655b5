//! Strict metadata in a mount, while another program writes to the bucket.

use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_testkit::{
    process::Forebay,
    s3::{Backend as _, Effect, Fault, Op, Query, Stats},
};
use rustix::{
    fs::{CWD, RenameFlags, link, renameat_with},
    io::Errno,
};
use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};

pub(crate) fn with_objects(keys: impl IntoIterator<Item = impl AsRef<str>>) -> World {
    let world = World::new();
    for key in keys {
        world.put_bytes(key.as_ref(), b"old");
    }
    world
}

pub(crate) fn names(world: &World, dir: &str) -> Vec<String> {
    let entries = fs::read_dir(world.at(dir)).unwrap();
    let mut names: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// The paths of all files.
pub(crate) fn walk(world: &World, dir: &str) -> Vec<std::path::PathBuf> {
    let entries = walkdir::WalkDir::new(world.at(dir)).into_iter();
    let entries = entries.map(Result::unwrap);
    let files = entries.filter(|entry| entry.file_type().is_file());
    files.map(walkdir::DirEntry::into_path).collect()
}

pub(crate) fn cost(world: &World, work: impl FnOnce()) -> Stats {
    let before = world.server.stats();
    work();
    world.server.stats() - before
}

#[test]
fn a_commit_shows_at_once_in_a_table_of_each_format() {
    for (log, first) in [
        ("_delta_log", "0.json"),
        (".hoodie", "1.commit"),
        ("metadata", "00000-a.metadata.json"),
    ] {
        let world = with_objects([format!("db/t/{log}/{first}"), "db/t/data/a".to_owned()]);
        let _local = world.local("64MiB", &[]);
        walk(&world, "");
        assert!(!world.at("db/t/data/b").exists() && !world.at("db/u").exists());
        for key in [&format!("db/t/{log}/next"), "db/t/data/b", "db/u/c"] {
            world.put_bytes(key, b"new");
        }
        assert_eq!(names(&world, &format!("db/t/{log}")), [first, "next"]);
        for key in ["db/t/data/b", "db/u/c"] {
            assert_eq!(
                fs::read_to_string(world.at(key)).ok().as_deref(),
                Some("new"),
                "{log} {key}"
            );
        }
    }
}

#[test]
fn the_data_of_an_iceberg_table_becomes_strict_with_its_metadata() {
    // Too many for one recursive listing, which would show both directories at once.
    let files = (0..1_100).map(|number| format!("t/data/{number}"));
    let world = with_objects(files.chain(["t/metadata/v1.metadata.json".to_owned()]));
    let _local = world.local("64MiB", &[]);
    for dir in ["t", "t/data", "t/metadata"] {
        names(&world, dir);
    }
    world.put_bytes("t/data/new", b"new");
    assert!(world.at("t/data/new").exists());
}

#[test]
fn after_an_overwrite_a_listing_has_only_the_new_files_and_bytes() {
    let world = with_objects([
        "t/day=1/a.parquet",
        "t/day=1/b.parquet",
        "t/day=2/c.parquet",
    ]);
    let _local = world.local("64MiB", &[]);
    let rows = || -> Vec<_> {
        let files = walk(&world, "t").into_iter();
        files
            .map(|file| fs::read_to_string(file).unwrap())
            .collect()
    };
    assert_eq!(rows(), ["old"; 3]);
    world.delete("t/");
    for key in [
        "t/day=1/a.parquet",
        "t/day=1/d.parquet",
        "t/day=3/e.parquet",
    ] {
        world.put_bytes(key, b"newer");
    }
    assert_eq!(rows(), ["newer"; 3]);
    assert!(!world.at("t/day=1/b.parquet").exists());
}

#[test]
fn each_answer_takes_the_requests_of_a_client_without_a_cache() {
    let world = with_objects(["t/_delta_log/0.json", "t/_delta_log/_last_checkpoint"]);
    let _local = world.local("64MiB", &[]);
    for file in walk(&world, "") {
        fs::read(file).unwrap();
    }
    let read = |name: &str| {
        let sent = cost(&world, || {
            drop(fs::read(world.at("t/_delta_log").join(name)));
        });
        [sent.list, sent.head, sent.get]
    };
    assert_eq!(read("0.json"), [0, 0, 0]);
    assert_eq!(read("1.json"), [1, 1, 0]);
    assert_eq!(read("_last_checkpoint"), [0, 1, 0]);
    assert_eq!(
        cost(&world, || drop(names(&world, "t/_delta_log"))).requests(),
        1
    );
    world.put_bytes("t/_delta_log/_last_checkpoint", b"new");
    assert_eq!(
        fs::read(world.at("t/_delta_log/_last_checkpoint")).unwrap(),
        b"new"
    );
}

#[test]
fn images_checkpoints_and_programs_take_no_further_request() {
    let world = with_objects([
        "images/metadata.parquet",
        "images/cats/1.jpg",
        "labels/train.parquet",
        "labels/previews/1.jpg",
        "runs/epoch=3/model.pt",
        "site/torch/__init__.py",
        "site/torch/_utils.py",
    ]);
    let _local = world.local("64MiB", &[]);
    let dirs = ["images", "labels/previews", "runs", "site"];
    let files = dirs.map(|dir| walk(&world, dir)).concat();
    let epoch = || {
        for file in &files {
            fs::read(file).unwrap();
            assert!(!file.with_extension("so").exists());
        }
    };
    epoch();
    assert_eq!(cost(&world, epoch), Stats::default());
}

#[test]
fn strict_on_covers_any_directory() {
    let world = with_objects(["csv/a.csv"]);
    let _local = world.local("64MiB", &["--option", "strict=on"]);
    assert_eq!(names(&world, "csv"), ["a.csv"]);
    world.put_bytes("csv/b.csv", b"new");
    assert!(world.at("csv/b.csv").exists());
}

#[test]
fn a_walk_is_one_recursive_listing_and_the_next_one_another() {
    let world = with_objects((0..2_000).map(|day| format!("t/day={day:04}/a.parquet")));
    let _local = world.local("64MiB", &[]);
    walk(&world, "t");
    for (round, day) in [(1, "0001"), (2, "1500")] {
        world.put_bytes(&format!("t/day={day}/b.parquet"), b"new");
        let sent = cost(&world, || {
            assert_eq!(walk(&world, "t").len(), 2_000 + round);
        });
        assert!(sent.requests() <= 12, "{sent:?}");
    }
    for day in ["1999", "0700"] {
        world.put_bytes(&format!("t/day={day}/c.parquet"), b"new");
        assert_eq!(
            names(&world, &format!("t/day={day}")),
            ["a.parquet", "c.parquet"]
        );
    }
}

#[test]
fn the_next_query_of_a_process_gets_nothing_that_was_listed_ahead() {
    let world = with_objects((10..50).map(|day| format!("t/day={day}/a.parquet")));
    let _local = world.local("64MiB", &[]);
    fs::read(&walk(&world, "t")[0]).unwrap();
    for day in &names(&world, "t")[..10] {
        names(&world, &format!("t/{day}"));
    }
    fs::read(world.at("t/day=10/a.parquet")).unwrap();
    world.put_bytes("t/day=40/b.parquet", b"new");
    assert_eq!(names(&world, "t/day=40"), ["a.parquet", "b.parquet"]);
}

#[test]
fn programs_that_list_at_once_share_their_listings() {
    let world = with_objects((0..10_000).map(|shard| format!("shards/{shard:05}.parquet")));
    let _local = world.local("64MiB", &[]);
    names(&world, "shards");
    let delay = Fault::new(Effect::Delay(Duration::from_millis(200))).on(Op::List);
    let _slow = world.server.inject(delay);
    let sent = cost(&world, || {
        let start = |_| {
            let mut ls = Command::new("ls");
            ls.arg("-U").arg(world.at("shards")).stdout(Stdio::piped());
            ls.spawn().unwrap()
        };
        for ls in (0..64).map(start).collect::<Vec<_>>() {
            let listed = String::from_utf8(ls.wait_with_output().unwrap().stdout).unwrap();
            assert_eq!(listed.lines().count(), 10_000);
        }
    });
    // Alone, each of them sends ten.
    assert!(sent.list <= 50, "{sent:?}");
}

#[test]
fn a_missing_file_brings_its_replacement_in_any_directory() {
    let world = with_objects(["csv/a.csv", "csv/keep.csv"]);
    let _local = world.local("64MiB", &["--option", "strict=off"]);
    names(&world, "csv");
    world.delete("csv/a.csv");
    world.put_bytes("csv/b.csv", b"new");
    fs::read(world.at("csv/a.csv")).unwrap_err();
    rustix::fs::getxattr(world.mount_point(), "user.forebay.current", &mut [0; 64]).unwrap();
    assert_eq!(names(&world, "csv"), ["b.csv", "keep.csv"]);
}

#[test]
fn without_the_store_a_table_stays_readable() {
    let world = with_objects(["t/a.parquet"]);
    let _local = world.local("64MiB", &["--option", "sync_timeout=1s"]);
    fs::read(&walk(&world, "t")[0]).unwrap();
    let _down = world.server.inject(Fault::new(Effect::Hold));
    assert_eq!(names(&world, "t"), ["a.parquet"]);
    assert!(!fs::exists(world.at("t/b.parquet")).unwrap());
    assert_eq!(fs::read(world.at("t/a.parquet")).unwrap(), b"old");
}

#[test]
fn explain_says_whether_a_path_is_strict_and_why() {
    let world = with_objects(["t/_delta_log/0.json", "t/a.parquet", "images/1.jpg"]);
    world.put_bytes("images/CURRENT", b"1");
    let _local = world.local("64MiB", &["--option", "markers=*/CURRENT"]);
    for (path, verdict) in [
        ("images/CURRENT", "yes: the option markers names it"),
        ("t", "yes: it belongs to a table of Delta Lake"),
        ("t/a.parquet", "yes: it belongs to a table of Delta Lake"),
        ("images/1.jpg", "listings: no table was found here"),
    ] {
        let explain = Forebay::new("explain").unwrap().arg(world.at(path));
        let told = explain.output().unwrap();
        assert!(told.contains(verdict), "{told}");
    }
}

const DELTA: [&str; 2] = ["t/_delta_log/0.json", "t/day=1/old.parquet"];

fn keys(world: &World, prefix: &str) -> Vec<String> {
    let all = Query {
        prefix: prefix.to_owned(),
        delimiter: None,
        after: None,
        limit: 100,
    };
    let objects = world.store.list(BUCKET, &all).unwrap().objects;
    objects.into_iter().map(|(key, _)| key).collect()
}

/// The two ways to give a commit a name that must be free.
fn commit(world: &World, by_link: bool, name: &str) -> Result<(), Errno> {
    let [from, to] = [&format!("{name}#1"), name].map(|it| world.at(&format!("t/_delta_log/{it}")));
    fs::write(&from, "commit").unwrap();
    if by_link {
        return link(from, to);
    }
    renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)
}

#[test]
fn a_commit_reaches_the_store_after_the_data_of_its_table_and_waits_for_no_other() {
    for by_link in [true, false] {
        let world = with_objects(DELTA);
        let _local = world.local("64MiB", &["--option", "write=back"]);
        let hold = |key| Fault::new(Effect::Hold).on(Op::Put).below(key);
        let [other, data] = ["other", "t/day=1/"].map(|key| world.server.inject(hold(key)));
        for name in ["other", "t/day=1/new.parquet"] {
            fs::write(world.at(name), "rows").unwrap();
        }
        std::thread::scope(|scope| {
            let committing = scope.spawn(|| {
                commit(&world, by_link, "1.json").unwrap();
                (keys(&world, "t/day=1/n"), keys(&world, "t/_delta_log/1"))
            });
            assert!(data.wait_for_hits(1, PATIENCE));
            eventually("the commit is staged", PATIENCE, || {
                !keys(&world, "t/_delta_log/1").is_empty()
            });
            assert_eq!(keys(&world, "t/_delta_log/1"), ["t/_delta_log/1.json#1"]);
            data.lift();
            let (data, log) = committing.join().unwrap();
            assert_eq!(data, ["t/day=1/new.parquet"]);
            assert_eq!(log[0], "t/_delta_log/1.json");
        });
        other.lift();
    }
}

#[test]
fn the_store_decides_whether_the_name_of_a_commit_is_free() {
    for by_link in [true, false] {
        let world = with_objects(DELTA);
        let _local = world.local(
            "64MiB",
            &["--option", "write=back", "--option", "sync=never"],
        );
        walk(&world, "t");
        world.put_bytes("t/_delta_log/1.json", b"outside");
        assert_eq!(commit(&world, by_link, "1.json"), Err(Errno::EXIST));
        assert_eq!(
            fs::read(world.at("t/_delta_log/1.json")).unwrap(),
            b"outside"
        );
    }
}

#[test]
fn link_copies_only_in_tables_and_not_where_it_is_switched_off() {
    let world = with_objects(DELTA.into_iter().chain(["plain/file"]));
    let local = world.local("64MiB", &["--option", "write=through"]);
    assert_eq!(commit(&world, true, "1.json"), Ok(()));
    assert_eq!(
        link(world.at("plain/file"), world.at("plain/link")),
        Err(Errno::PERM)
    );
    drop(local);
    let world = with_objects(DELTA);
    let _local = world.local(
        "64MiB",
        &["--option", "write=through", "--option", "links=off"],
    );
    assert_eq!(commit(&world, true, "1.json"), Err(Errno::PERM));
}

#[test]
fn engines_skip_the_name_of_a_conflict_copy_in_a_table() {
    let world = with_objects(DELTA);
    let _local = world.local("64MiB", &["--option", "write=through"]);
    let mut file = fs::File::create(world.at(DELTA[1])).unwrap();
    std::io::Write::write_all(&mut file, b"mine").unwrap();
    world.put_bytes(DELTA[1], b"outside");
    assert_eq!(rustix::fs::fsync(&file), Err(Errno::STALE));
    drop(file);
    let [copy, winner] = names(&world, "t/day=1").try_into().unwrap();
    assert!(copy.starts_with("_old.parquet.conflict-"), "{copy}");
    let read = |name| fs::read(world.at(&format!("t/day=1/{name}"))).unwrap();
    assert_eq!([copy, winner].map(read), [&b"mine"[..], b"outside"]);
}

/// The store makes the copy, but answers with errors for longer than one attempt lasts.
#[test]
fn a_commit_is_not_told_that_its_own_copy_has_taken_the_name() {
    let world = with_objects(DELTA);
    let _local = world.local(
        "64MiB",
        &["--option", "write=through", "--option", "retries=0"],
    );
    let [from, to] = ["t/_delta_log/tmp", "t/_delta_log/1.json"];
    fs::write(world.at(from), "commit").unwrap();
    let outage = world
        .server
        .inject(Fault::new(Effect::InternalError).on(Op::Put));
    std::thread::scope(|scope| {
        let rename = || {
            renameat_with(
                CWD,
                world.at(from),
                CWD,
                world.at(to),
                RenameFlags::NOREPLACE,
            )
        };
        let committing = scope.spawn(rename);
        assert!(outage.wait_for_hits(1, PATIENCE));
        world.put_bytes(to, b"commit");
        outage.lift();
        assert_eq!(committing.join().unwrap(), Err(Errno::TIMEDOUT));
    });
}
