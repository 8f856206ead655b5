//! What training jobs do to a mount, as system calls. `node::training` has what needs two nodes.

use crate::{
    node::program::Program,
    world::{BUCKET, World, assert_same, eventually, read_range},
};
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    thread,
    time::{Duration, UNIX_EPOCH},
};

const MIB: u64 = 1 << 20;
const LARGE: u64 = (6 << 30) + 1;
const PATIENCE: Duration = Duration::from_mins(1);

fn size(world: &World, key: &str) -> Option<u64> {
    Some(world.store.open(BUCKET, key).ok()?.meta.size)
}

#[test]
fn a_large_model_is_renamed_linked_and_copied_inside_the_store() {
    let world = World::new();
    world.put("tmp/model.tmp", 1, LARGE);
    let _local = world.local("64MiB", &["-o", "write=through", "-o", "links=copy"]);
    fs::rename(world.at("tmp/model.tmp"), world.at("tmp/model")).unwrap();
    fs::hard_link(world.at("tmp/model"), world.at("last")).unwrap();
    world
        .fs_at_master(&["cp", "/last", "/best"])
        .output()
        .unwrap();
    fs::rename(world.at("tmp"), world.at("step")).unwrap();
    File::open(world.at("step")).unwrap().sync_all().unwrap();
    assert_eq!(
        ["step/model", "last", "best"].map(|key| size(&world, key)),
        [Some(LARGE); 3]
    );
    assert_eq!(
        ["tmp/model", "tmp/model.tmp"].map(|key| size(&world, key)),
        [None; 2]
    );
    assert_eq!(world.server.stats().bytes, 0);
}

#[test]
fn a_kill_during_a_large_rename_leaves_the_source_and_no_parts() {
    let world = World::new();
    world.put("tmp", 1, LARGE);
    let mut local = world.local("64MiB", &["-o", "write=through"]);
    let slow = world
        .server
        .inject(Fault::new(Effect::Delay(Duration::from_secs(1))).on(Op::Put));
    thread::scope(|scope| {
        scope.spawn(|| fs::rename(world.at("tmp"), world.at("model")).unwrap_err());
        assert!(slow.wait_for_hits(5, PATIENCE));
        local.process.kill();
    });
    drop(local);
    slow.lift();
    assert_eq!(world.server.incomplete_uploads(), 1);
    let _local = world.local("64MiB", &["-o", "write=through"]);
    eventually("the parts are gone", PATIENCE, || {
        world.server.incomplete_uploads() == 0
    });
    assert_eq!(
        ["tmp", "model"].map(|key| size(&world, key)),
        [Some(LARGE), None]
    );
}

#[test]
fn an_open_file_is_renamed_without_the_store() {
    let world = World::new();
    let local = world.local("64MiB", &["-o", "write=back"]);
    let refusal = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    let mut file = File::create_new(world.at("tmp")).unwrap();
    file.write_all(b"wei").unwrap();
    fs::rename(world.at("tmp"), world.at("model")).unwrap();
    refusal.lift();
    file.write_all(b"ghts").unwrap();
    drop(file);
    assert!(local.stop().unwrap().success());
    assert_eq!(
        ["tmp", "model"].map(|key| world.stored(key)),
        [None, Some(b"weights".into())]
    );
}

#[test]
fn a_read_only_mount_resolves_links_and_lists_them() {
    for (option, listed) in [("symlinks=files", "link.rclonelink"), ("sync=auto", "link")] {
        let world = World::new();
        world.put_bytes("blob", b"{}");
        world.put_bytes("d/link.rclonelink", b"../blob");
        let _local = world.local("64MiB", &["-o", option]);
        let names: Vec<_> = fs::read_dir(world.at("d"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect();
        assert_eq!(names, [listed]);
        assert_eq!(fs::read(world.at("d/link")).unwrap(), b"{}");
        assert!(!world.at("d/new").exists());
        world.put_bytes("d/new.rclonelink", b"link");
        world.fs(&["sync"], "d");
        eventually(
            "the kernel forgets the absence",
            Duration::from_secs(10),
            || world.at("d/new").exists(),
        );
    }
}

#[test]
fn a_mapped_read_waits_for_a_store_that_asks_to_slow_down() {
    let world = World::new();
    let content = world.put("tokens", 1, 64 * MIB);
    // Without a budget, the worker gives up at once.
    let _local = world.local("64MiB", &["-o", "retry_budget=0"]);
    let [mut trainer, mut killed] = [(); 2].map(|()| Program::start(&world.mount_point()));
    let slow = world
        .server
        .inject(Fault::new(Effect::SlowDown).on(Op::Get));
    let expected = content.bytes(9 * MIB..9 * MIB + 1).unwrap()[0];
    trainer.send(&format!("import mmap; f = open('tokens'); assert mmap.mmap(f.fileno(), 0, prot=1)[9 << 20] == {expected}"));
    killed.send("open('tokens', 'rb').read()");
    eventually("it is reported", PATIENCE, || {
        world.fs(&["problems"], "").contains("asks to slow down")
    });
    assert!(slow.wait_for_hits(slow.hits() + 4, PATIENCE));
    drop(killed);
    slow.lift();
    assert_eq!(trainer.answer().unwrap(), "ok");
    trainer.end();
}

#[test]
fn explicit_retries_end_a_throttled_read() {
    let world = World::new();
    world.put("tokens", 1, 64 * MIB);
    let _local = world.local("64MiB", &["-o", "retries=1"]);
    let _slow = world
        .server
        .inject(Fault::new(Effect::SlowDown).on(Op::Get));
    assert_eq!(
        read_range(&world.at("tokens"), 9 * MIB, 1)
            .unwrap_err()
            .kind(),
        ErrorKind::ResourceBusy
    );
}

#[test]
fn samples_and_headers_fetch_little() {
    let world = World::new();
    world.put("tokens", 1, LARGE);
    world.put("m.safetensors", 2, 100 * MIB);
    let _local = world.local("1GiB", &[]);
    let mut trainer = Program::start(&world.mount_point());
    trainer.run("model = open('m.safetensors', 'rb'); model.read(16384)");
    trainer.run("import mmap; f = open('tokens'); tokens = mmap.mmap(f.fileno(), 0, prot=1)");
    // Equal steps would be a stride, which is read ahead.
    trainer.run("samples = [tokens[(201 << 19) + (n * (100 + n) << 20)] for n in range(20)]");
    assert_eq!(world.server.stats().bytes, (1 + 20) * MIB);
    trainer.run("model.seek(50 << 20); model.read(1)");
    eventually("the model is loaded", PATIENCE, || {
        world.server.stats().bytes == (100 + 20) * MIB
    });
    trainer.end();
}

#[test]
fn models_are_known_by_their_first_bytes() {
    let world = World::new();
    let safetensors = [&100_u64.to_le_bytes()[..], b"{\""].concat();
    for (name, start) in [("m.gguf", &b"GGUF\x03"[..]), ("blob", &safetensors)] {
        let mut content = start.to_vec();
        content.resize(100 * MIB as usize, 0);
        world.put_bytes(name, &content);
    }
    let _local = world.local("1GiB", &[]);
    let mut trainer = Program::start(&world.mount_point());
    trainer.run("gguf = open('m.gguf', 'rb'); gguf.read(4); gguf.seek(9 << 20); gguf.read(1)");
    assert_eq!(world.server.stats().bytes, 2 * MIB);
    trainer.run("blob = open('blob', 'rb'); blob.read(8); blob.seek(50 << 20); blob.read(1)");
    eventually("the blob is loaded", PATIENCE, || {
        world.server.stats().bytes >= 102 * MIB
    });
    assert_eq!(
        world.server.stats().bytes,
        102 * MIB,
        "the vocabulary loads no model"
    );
    trainer.run("gguf.seek(50 << 20); gguf.read(1)");
    eventually("the model is loaded", PATIENCE, || {
        world.server.stats().bytes == 200 * MIB
    });
    trainer.end();
}

#[test]
fn a_file_beyond_the_cache_is_read_ahead() {
    let world = World::new();
    let content = world.put("corpus", 1, 256 * MIB);
    let _local = world.local("32MiB", &[]);
    assert_same(&world.at("corpus"), &content);
    let stats = world.server.stats();
    assert!(stats.get <= 128, "{stats:?}");
}

#[test]
fn the_time_of_a_directory_outlasts_uploads_after_a_restart() {
    let world = World::new();
    let mut local = world.local("64MiB", &["-o", "write=back"]);
    fs::create_dir(world.at("d")).unwrap();
    let refusal = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    fs::write(world.at("d/f"), "late").unwrap();
    File::open(world.at("d"))
        .unwrap()
        .set_modified(UNIX_EPOCH)
        .unwrap();
    local.process.kill();
    drop(local);
    refusal.lift();
    assert!(
        world
            .local("64MiB", &["-o", "write=back"])
            .stop()
            .unwrap()
            .success()
    );
    assert_eq!(world.stored("d/f").unwrap(), b"late");
    let _local = world.local("64MiB", &["-o", "write=back"]);
    assert_eq!(
        world.at("d").metadata().unwrap().modified().unwrap(),
        UNIX_EPOCH
    );
}

#[test]
fn a_lookup_waits_for_a_store_that_asks_to_slow_down() {
    let world = World::new();
    world.put_bytes("d/f", b"sample");
    let _local = world.local("64MiB", &["-o", "retry_budget=0"]);
    assert!(world.at("d").exists());
    let slow = world.server.inject(Fault::new(Effect::SlowDown));
    let (path, (done, answer)) = (world.at("d/f"), std::sync::mpsc::channel());
    thread::spawn(move || done.send(fs::read(path)));
    // Any call to the masters is repeated for a minute.
    answer.recv_timeout(Duration::from_secs(70)).unwrap_err();
    slow.lift();
    assert_eq!(answer.recv().unwrap().unwrap(), b"sample");
}
