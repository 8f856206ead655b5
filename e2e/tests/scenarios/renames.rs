//! Exchanges, what renames keep, and the renames of directories that under stores follow in the background.

use crate::{
    one_cache::jobs,
    store::Store,
    world::{BUCKET, World, assert_same, eventually},
    writing::{BACK, PATIENCE, THROUGH},
};
use forebay_testkit::{
    playground::Playground,
    process::{Forebay, Local},
    s3::{Effect, Fault, Op},
};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::{
    fs::{self, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _},
    path::Path,
    process::Command,
    sync::{
        Barrier,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

/// More than a rename moves before it returns.
const FILES: usize = 1_100;

pub(crate) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

fn key(dir: &str, number: usize) -> String {
    format!("{dir}/{}/{number}", number % 4)
}

fn fill(store: &Store, dir: &str) {
    for number in 0..FILES {
        store.put(&key(dir, number), number.to_string().as_bytes());
    }
}

fn files_below(dir: &Path) -> usize {
    let entries = walkdir::WalkDir::new(dir).into_iter();
    entries
        .filter(|entry| entry.as_ref().unwrap().file_type().is_file())
        .count()
}

fn stored_below(store: &Store, dir: &str) -> usize {
    let keys = store.keys().into_iter();
    keys.filter(|key| key.starts_with(dir) && !key.ends_with('/'))
        .count()
}

fn report(store: &Store) -> String {
    let mut master = [0; 4096];
    let length = rustix::fs::getxattr(
        store.world.mount_point(),
        "user.forebay.master",
        &mut master,
    )
    .unwrap();
    let master = str::from_utf8(&master[..length]).unwrap();
    Forebay::new("report")
        .unwrap()
        .args(["--master", master])
        .output()
        .unwrap()
}

fn sync(dir: &Path) {
    File::open(dir).unwrap().sync_all().unwrap();
}

#[test]
fn programs_never_miss_a_name_that_is_exchanged() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        fs::create_dir(at("dir")).unwrap();
        fs::write(at("dir/inner"), "inner").unwrap();
        fs::write(at("file"), "file").unwrap();
        let mut open = File::create(at("open")).unwrap();
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    let found = ["file", "open"].map(|name| {
                        fs::metadata(at(name))
                            .map(drop)
                            .map_err(|error| error.kind())
                    });
                    assert!(!found.contains(&Err(io::ErrorKind::NotFound)), "{store}");
                }
            });
            let exchanged = (0..5).try_for_each(|_| exchange(&at("file"), &at("open")));
            is_done.store(true, Ordering::Relaxed);
            exchanged.unwrap();
        });
        exchange(&at("open"), &at("dir")).unwrap();
        open.write_all(b"written").unwrap();
        drop(open);
        for (key, content) in [
            ("file", "written"),
            ("dir", "file"),
            ("open/inner", "inner"),
        ] {
            store.assert_has(key, content);
        }
        let entries: Vec<_> = fs::read_dir(at("")).unwrap().collect();
        assert_eq!(entries.len(), 3, "{store}: {entries:?}");
    }
}

#[test]
fn an_exchange_that_the_store_refuses_is_undone() {
    let [store, _] = Store::both(THROUGH);
    store.put("a", b"a");
    store.put("b", b"b");
    let _local = store.mount();
    let world = &store.world;
    let _refusal = world.server.inject(
        Fault::new(Effect::AccessDenied)
            .on(Op::Put)
            .below("b")
            .times(1),
    );
    assert_eq!(
        exchange(&world.at("a"), &world.at("b")).unwrap_err().kind(),
        io::ErrorKind::PermissionDenied
    );
    assert_eq!(store.keys(), ["a", "b"]);
    store.assert_has("a", "a");
    store.assert_has("b", "b");
}

#[test]
fn fsync_of_a_directory_waits_for_its_rename_also_when_writing_back() {
    let [store, _] = Store::both(BACK);
    fill(&store, "old");
    let _local = store.mount();
    let world = &store.world;
    let hold = Fault::new(Effect::Hold).on(Op::Delete).below("old/0/0");
    let delete = world.server.inject(hold);
    fs::rename(world.at("old"), world.at("new")).unwrap();
    thread::scope(|scope| {
        let syncing = scope.spawn(|| {
            sync(&world.at("new"));
            stored_below(&store, "old/")
        });
        assert!(delete.wait_for_hits(1, PATIENCE));
        delete.lift();
        assert_eq!(syncing.join().unwrap(), 0);
    });
    assert_eq!(stored_below(&store, "new/"), FILES);
}

#[test]
fn a_large_directory_is_usable_while_the_bucket_follows() {
    let [store, _] = Store::both(THROUGH);
    fill(&store, "old");
    let large = store.world.put("old/large", 1, 96 << 20);
    let _local = store.mount();
    let world = &store.world;
    fs::set_permissions(world.at("old/0/0"), Permissions::from_mode(0o600)).unwrap();
    let reader = File::open(world.at("old/large")).unwrap();
    let hold = |op, key| {
        world
            .server
            .inject(Fault::new(Effect::Hold).on(op).below(key))
    };
    let copy = hold(Op::Put, "new/3/3");
    let delete = hold(Op::Delete, "old/0/0");
    fs::rename(world.at("old"), world.at("new")).unwrap();
    let check = |dir| {
        world.fs(&["sync"], "");
        assert!(!world.at("old").exists());
        assert_eq!(
            fs::read_dir(world.at(&format!("new/{dir}")))
                .unwrap()
                .count(),
            FILES / 4
        );
        assert_eq!(
            fs::read_to_string(world.at(&key("new", dir))).unwrap(),
            dir.to_string()
        );
    };
    assert!(copy.wait_for_hits(1, PATIENCE));
    check(1);
    assert!(
        report(&store).contains("renaming old/ to new/"),
        "{}",
        report(&store)
    );
    assert_eq!(stored_below(&store, "old/"), FILES + 1);
    thread::scope(|scope| {
        let waiting = [
            scope.spawn(|| fs::write(world.at("new/1/1"), "changed")),
            scope.spawn(|| fs::write(world.at("_SUCCESS"), "")),
            // The kernel locks the directory meanwhile.
            scope.spawn(|| File::open(world.at("new/0"))?.sync_all()),
        ];
        fs::write(world.at("elsewhere"), "goes on").unwrap();
        copy.lift();
        assert!(delete.wait_for_hits(1, PATIENCE));
        assert_eq!(stored_below(&store, "new/"), FILES + 1);
        check(2);
        assert!(
            report(&store).contains("of 1101 old objects deleted"),
            "{}",
            report(&store)
        );
        assert!(waiting.iter().all(|call| !call.is_finished()) && store.get("_SUCCESS").is_none());
        delete.lift();
        for call in waiting {
            call.join().unwrap().unwrap();
        }
    });
    check(3);
    assert!(
        !report(&store).contains("renaming")
            && !store.keys().iter().any(|key| key.starts_with("old"))
    );
    store.assert_has("new/1/1", "changed");
    world.fs(&["sync", "--recursive"], "");
    assert_eq!(
        fs::metadata(world.at("new/0/0")).unwrap().mode() & 0o777,
        0o600
    );
    // It was opened under the old key, and these bytes were not cached.
    let mut end = [0; 99];
    reader.read_exact_at(&mut end, large.size() - 99).unwrap();
    assert_eq!(
        end[..],
        large.bytes(large.size() - 99..large.size()).unwrap()
    );
    assert_same(&world.at("new/large"), &large);
}

#[test]
fn a_rename_goes_on_after_kills_and_refusals_and_loses_no_object() {
    let [store, _] = Store::both(THROUGH);
    fill(&store, "top/old");
    let mut local = store.mount();
    let world = &store.world;
    let inject = |effect, op, key| world.server.inject(Fault::new(effect).on(op).below(key));
    let copy = inject(Effect::Hold, Op::Put, "new/3/3");
    let refusal = inject(Effect::AccessDenied, Op::Delete, "top/old/3/");
    fs::rename(world.at("top/old"), world.at("new")).unwrap();
    assert!(copy.wait_for_hits(1, PATIENCE));
    local.process.kill();
    eventually("the held copy is dropped", PATIENCE, || {
        world.server.is_idle()
    });
    // Another program takes one of the new keys.
    store.put(&key("new", 0), b"X");
    copy.lift();

    let read_only = world
        .with_store("local")
        .arg("--data-dir")
        .arg(world.dir.path().join("state"));
    let refused = read_only
        .arg(world.dir.path().join("other"))
        .arg(format!("s3://{BUCKET}"));
    fs::create_dir(world.dir.path().join("other")).unwrap();
    let said = String::from_utf8(refused.run().unwrap().stderr).unwrap();
    assert!(said.contains("has not finished renaming"), "{said}");
    let odd = inject(Effect::InvalidRequest, Op::Put, "new/3/3");
    let mut local = store.mount();
    assert!(odd.wait_for_hits(1, PATIENCE));
    odd.lift();
    assert!(refusal.wait_for_hits(1, 3 * PATIENCE));
    eventually("the report has the reason", PATIENCE, || {
        report(&store).contains("RenameFailing")
    });
    let unmount = world.fs_at_master(&["unmount", "/"]).run().unwrap();
    let said = String::from_utf8(unmount.stderr).unwrap();
    assert!(said.contains("still following the rename"), "{said}");
    local.process.kill();
    refusal.lift();

    let _local = store.mount();
    sync(&world.at("new"));
    assert_eq!(
        (stored_below(&store, "new/"), stored_below(&store, "top/")),
        (FILES, 1)
    );
    store.assert_has(&key("new", 0), "X");
    store.assert_has(&key("top/old", 0), "0");
    assert_eq!(files_below(&world.at("new")), FILES);
    assert_eq!(fs::read_to_string(world.at(&key("new", 7))).unwrap(), "7");
}

#[test]
fn a_rename_that_cannot_end_is_undone_by_the_opposite_one() {
    let [store, _] = Store::both(THROUGH);
    fill(&store, "old");
    let _local = store.mount();
    let old = store.world.at("old");
    let new = store.world.at("new");
    let refusal = Fault::new(Effect::AccessDenied)
        .on(Op::Put)
        .below("new/3/999");
    let _refusal = store.world.server.inject(refusal);
    fs::rename(&old, &new).unwrap();
    // It waits until the failure is known.
    fs::rename(&new, &old).unwrap();
    assert_eq!(files_below(&old), FILES);
    assert!(!new.exists());
    assert_eq!(store.keys().iter().find(|key| key.starts_with("new")), None);
    assert_eq!(stored_below(&store, "old/"), FILES);
    assert_eq!(fs::read(old.join("1/1")).unwrap(), b"1");
    fs::write(old.join("more"), "more").unwrap();
    store.assert_has("old/more", "more");
}

#[test]
fn cancelling_the_job_of_a_rename_undoes_it() {
    let [store, _] = Store::both(THROUGH);
    fill(&store, "old");
    let _local = store.mount();
    let old = store.world.at("old");
    let new = store.world.at("new");
    let refusal = Fault::new(Effect::AccessDenied)
        .on(Op::Put)
        .below("new/3/999");
    let _refusal = store.world.server.inject(refusal);
    fs::rename(&old, &new).unwrap();
    let job = jobs::when(&store.world.mount_point(), "rename", "retrying");
    assert_eq!(job["subject"], "/old to /new");
    jobs::cancel(&store.world.mount_point(), &job);
    eventually("the name is back", PATIENCE, || {
        old.exists() && !new.exists()
    });
    assert_eq!(files_below(&old), FILES);
    assert_eq!(stored_below(&store, "old/"), FILES);
    assert_eq!(store.keys().iter().find(|key| key.starts_with("new")), None);
}

#[test]
fn a_stopped_mount_finishes_its_renames() {
    let [store, _] = Store::both(THROUGH);
    fill(&store, "old");
    let local = store.mount();
    fs::rename(store.world.at("old"), store.world.at("new")).unwrap();
    assert!(local.stop().unwrap().success());
    assert_eq!(
        (stored_below(&store, "new/"), stored_below(&store, "old/")),
        (FILES, 0)
    );
}

#[test]
fn a_known_large_directory_keeps_its_inodes_and_its_writers() {
    for store in Store::all() {
        fill(&store, "old");
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        assert_eq!(files_below(&at("old")), FILES);
        let working_directory = File::open(at("old/1")).unwrap();
        let mut log = File::create(at("old/2/log")).unwrap();
        log.write_all(b"before").unwrap();
        fs::rename(at("old"), at("new")).unwrap();
        log.write_all(b", after").unwrap();
        drop(log);
        // Waits until the old name is free in the under store, too.
        fs::create_dir(at("old")).unwrap();
        store.assert_has("new/2/log", "before, after");
        assert_eq!(
            (stored_below(&store, "new/"), stored_below(&store, "old/")),
            (FILES + 1, 0)
        );
        rustix::fs::unlinkat(&working_directory, "1", rustix::fs::AtFlags::empty()).unwrap();
        store.flush();
        assert_eq!(
            (store.get("new/1/1"), files_below(&at("new"))),
            (None, FILES),
            "{store}"
        );
        assert_eq!(fs::read_to_string(at(&key("new", 7))).unwrap(), "7");
    }
}

#[test]
fn a_working_directory_follows_its_rename() {
    for store in Store::all() {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        for (from, to, below) in [("run", "best", ""), ("job", "done", "/sub")] {
            let inside = at(&format!("{from}{below}"));
            fs::create_dir_all(&inside).unwrap();
            let script = r#"echo 1 > one && mv "$0" "$1" && echo 2 > two && cat one two"#;
            let mut shell = Command::new("sh");
            shell.args(["-c", script]).args([at(from), at(to)]);
            let output = shell.current_dir(inside).output().unwrap();
            assert_eq!(output.stdout, b"1\n2\n", "{store}: {output:?}");
            store.assert_has(&format!("{to}{below}/one"), "1\n");
            store.assert_has(&format!("{to}{below}/two"), "2\n");
            assert_eq!(stored_below(&store, from), 0, "{store}");
        }
    }
}

#[test]
fn nothing_is_fetched_again_after_a_rename() {
    let [store, _] = Store::both(THROUGH);
    let content = store.world.put("old/sub/part.tmp", 1, 4 << 20);
    let _local = store.mount();
    let world = &store.world;
    assert_same(&world.at("old/sub/part.tmp"), &content);
    let fetched = world.server.stats().bytes;
    let time = |path| fs::metadata(world.at(path)).unwrap().modified().unwrap();
    let modified = time("old/sub/part.tmp");
    for (from, to, file) in [
        ("old", "new", "new/sub/part.tmp"),
        ("new/sub/part.tmp", "part", "part"),
    ] {
        fs::rename(world.at(from), world.at(to)).unwrap();
        world.fs(&["sync"], "");
        assert_same(&world.at(file), &content);
        assert_eq!(world.server.stats().bytes, fetched, "{file}");
        assert_eq!(time(file), modified, "{file}");
    }
}

#[test]
fn a_reader_outlasts_the_moment_when_only_the_bucket_has_the_new_keys() {
    let [store, _] = Store::both(THROUGH);
    store.put("old/slow", b"slow");
    let _local = store.mount();
    let world = &store.world;
    // Beyond what is read ahead when it is opened.
    let large = world.put("old/large", 1, 96 << 20);
    let offset = 90 << 20;
    world.fs(&["sync"], "");
    let reader = File::open(world.at("old/large")).unwrap();
    let hold = Fault::new(Effect::Hold).on(Op::Delete).below("old/slow");
    let delete = world.server.inject(hold);
    thread::scope(|scope| {
        scope.spawn(|| fs::rename(world.at("old"), world.at("new")).unwrap());
        eventually("the old key is gone", PATIENCE, || {
            !store.keys().contains(&"old/large".to_owned())
        });
        let gets = world.server.stats().get;
        let read = scope.spawn(|| reader.read_exact_at(&mut [0; 4096], offset));
        eventually("the reader misses it", PATIENCE, || {
            world.server.stats().get > gets
        });
        delete.lift();
        read.join().unwrap().unwrap();
    });
    store.put("old/large", b"another object");
    assert_same(&world.at("new/large"), &large);
}

/// A FUSE host that can write, beside worker `number` of the playground in `cluster`.
fn writable_node(cluster: &Path, playground: &Playground, number: usize) -> Local {
    let master = playground.role("master").find_map(|m| m.address.clone());
    let at = cluster.join(format!("node{number}"));
    let config = at.with_extension("toml");
    let socket = format!("w{number}.sock");
    let text = format!(
        "mount_point = {:?}\nmaster = {:?}\nworker_socket = {:?}\nwritable = true\n",
        at.display(),
        master.unwrap(),
        cluster.join(socket).display()
    );
    fs::create_dir(&at).unwrap();
    fs::write(&config, text).unwrap();
    let command = Forebay::new("fuse").unwrap().arg("--config").arg(config);
    Local::configured(command, &at).unwrap()
}

#[test]
fn one_of_two_nodes_gets_a_name_although_the_store_ignores_conditions() {
    let world = World::new();
    let _careless = world.server.inject(Fault::new(Effect::IgnoredConditions));
    let cluster = world.dir.path().join("cluster");
    let command = world.with_store("playground").arg(&cluster);
    let command = command.arg(format!("s3://{BUCKET}")).args(THROUGH);
    let command = command.args(["--masters", "1", "--workers", "2", "--mounts", "0"]);
    let playground = Playground::start(command).unwrap();
    let _nodes = [0, 1].map(|number| writable_node(&cluster, &playground, number));
    for round in 0..100 {
        let start = Barrier::new(2);
        let target = format!("{round}.json");
        let at = |node: usize, name: &str| cluster.join(format!("node{node}/{name}"));
        let source = |node| format!("{round}.{node}");
        for node in [0, 1] {
            fs::write(at(node, &source(node)), source(node)).unwrap();
        }
        let commit = |node| {
            let from = at(node, &source(node));
            let to = at(node, &target);
            start.wait();
            renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)
        };
        let results = thread::scope(|scope| {
            let other = scope.spawn(|| commit(1));
            [commit(0), other.join().unwrap()]
        });
        let winner = usize::from(results[0].is_err());
        assert_eq!(
            (results[winner], results[1 - winner]),
            (Ok(()), Err(rustix::io::Errno::EXIST)),
            "round {round}"
        );
        assert_eq!(world.stored(&target), Some(source(winner).into_bytes()));
        assert!(world.stored(&source(1 - winner)).is_some());
    }
}
