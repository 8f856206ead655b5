//! The FUSE host and the keeper are replaced under readers.

use super::*;
use forebay_testkit::{
    proc::thread_states,
    s3::{Effect, Fault, Op},
};

/// Does `work` again and again until `end`; returns how often, or the first error.
fn again(
    end: &AtomicBool,
    mut work: impl FnMut(u64) -> std::io::Result<()>,
) -> std::io::Result<u64> {
    let mut times = 0;
    while !end.load(Ordering::Relaxed) {
        work(times)?;
        times += 1;
    }
    Ok(times)
}

#[test]
fn keeper_and_fuse_host_are_replaced_together_under_a_reader() {
    let mut node = Node::start();
    let file = node.world.put("set/file", 1, 100_000);
    node.mount_well("/ns/set", "set");
    let at = node.attach(&node.volume("1", "/ns/set")).unwrap();
    let end = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            again(&end, |_| {
                let bytes = fs::read(at.join("file"))?;
                assert_eq!(bytes, file.bytes(0..file.size()).unwrap());
                Ok(())
            })
        });
        for keeper_first in [true, false] {
            let (keeper, host) = (&node.keeper, &node.process);
            let [first, second] = if keeper_first {
                [keeper, host]
            } else {
                [host, keeper]
            };
            first.signal(Signal::TERM);
            second.signal(Signal::TERM);
            node.replace_both();
        }
        // The FUSE host has gone when the keeper is stopped.
        assert!(node.process.terminate().unwrap().success());
        node.keeper.signal(Signal::TERM);
        node.process = start_host(node.world.dir.path());
        assert!(node.keeper.wait(PATIENCE).unwrap().success());
        node.keeper = start_keeper(node.world.dir.path());
        end.store(true, Ordering::Relaxed);
        assert!(reader.join().unwrap().unwrap() > 0);
    });
    assert_same(&at.join("file"), &file);
}

#[test]
fn without_successors_the_fuse_host_serves_to_the_last_volume() {
    let mut node = Node::start();
    let file = node.world.put("set/file", 1, 100_000);
    node.mount_well("/ns/set", "set");
    let at = node.attach(&node.volume("1", "/ns/set")).unwrap();
    node.process.signal(Signal::TERM);
    node.keeper.signal(Signal::TERM);
    assert!(node.keeper.wait(PATIENCE).unwrap().success());
    assert_same(&at.join("file"), &file);
    assert!(node.process.wait(Duration::ZERO).is_err());
    node.detach("1");
    assert!(node.process.wait(PATIENCE).unwrap().success());
}

#[test]
fn a_fuse_host_is_replaced_under_its_readers() {
    let mut node = Node::start();
    let warm = node.world.put("set/warm", 1, 8 << 20);
    let small: Vec<_> = (0..64)
        .map(|n| node.world.put(&format!("set/dir/f{n:02}"), 10 + n, 20_000))
        .collect();
    let cold: Vec<_> = (0..8)
        .map(|n| node.world.put(&format!("set/cold{n}"), 100 + n, 48 << 20))
        .collect();
    node.mount_well("/ns/set", "set");
    let at = node.attach(&node.volume("1", "/ns/set")).unwrap();
    assert_same(&at.join("warm"), &warm);
    // Whole by now: the kernel reads it without us.
    let through = fs::File::open(at.join("warm")).unwrap();
    let listing = fs::read_dir(&at).unwrap();
    let end = AtomicBool::new(false);
    let (end, at, warm, small, cold) = (&end, &at, &warm, &small, &cold);
    let piece = |content: &Content, offset: u64| content.bytes(offset..offset + 4096).unwrap();
    thread::scope(|scope| {
        let passthrough = scope.spawn(|| {
            again(end, |n| {
                let offset = n * 4096 % (8 << 20);
                let mut bytes = vec![0; 4096];
                through.read_exact_at(&mut bytes, offset)?;
                assert_eq!(bytes, piece(warm, offset));
                Ok(())
            })
        });
        let streaming = scope.spawn(|| {
            again(end, |n| {
                let (file, which) = (&cold[n as usize % 8], n % 8);
                let open = fs::File::open(at.join(format!("cold{which}")))?;
                let mut bytes = vec![0; 1 << 20];
                for offset in (0..file.size()).step_by(1 << 20) {
                    open.read_exact_at(&mut bytes, offset)?;
                    assert_eq!(bytes, file.bytes(offset..offset + (1 << 20)).unwrap());
                }
                Ok(())
            })
        });
        let opening = scope.spawn(|| {
            again(end, |n| {
                let which = n as usize % 64;
                let bytes = fs::read(at.join(format!("dir/f{which:02}")))?;
                assert_eq!(bytes, small[which].bytes(0..20_000).unwrap());
                if which == 0 {
                    assert_eq!(fs::read_dir(at.join("dir"))?.count(), 64);
                }
                Ok(())
            })
        });
        for kill in [true, false, true, false] {
            thread::sleep(Duration::from_millis(300));
            node.replace_host(kill);
        }
        // What is open keeps its mode, whoever opens it again.
        assert_same(&at.join("warm"), warm);
        end.store(true, Ordering::Relaxed);
        for reader in [passthrough, streaming, opening] {
            let times = reader.join().unwrap().unwrap();
            assert!(times > 0);
        }
    });
    assert_eq!(listing.count(), 10);
    drop(through);
    assert_same(&at.join("warm"), warm);
    assert_eq!(node.volumes(), [("1".to_owned(), String::new())]);
    node.detach("1");
    assert!(names(at).is_empty());
}

#[test]
fn who_waits_for_masters_is_answered_by_the_successor_of_the_fuse_host() {
    let mut node = Node::start();
    let content = node.world.put("x/file", 1, 100_000);
    node.mount_well("/ns/x", "x");
    let at = node.attach(&node.volume("1", "/ns/x")).unwrap();
    let master = node.first_master().clone();
    node.playground.signal(&master, Signal::STOP).unwrap();
    let (tell, told) = mpsc::channel();
    let file = at.join("file");
    let reader = thread::spawn(move || {
        tell.send(rustix::thread::gettid()).unwrap();
        fs::read(file)
    });
    let reads = told.recv().unwrap().as_raw_nonzero();
    let call = format!("/proc/self/task/{reads}/syscall");
    eventually("it waits for the file to be opened", PATIENCE, || {
        let call = fs::read_to_string(&call).unwrap_or_default();
        // openat of x86-64 and arm64.
        ["257 ", "56 "]
            .iter()
            .any(|number| call.starts_with(number))
    });
    node.replace_host(false);
    // Nobody may think that nobody serves the mount, and unmount it, all the while that it is taken over.
    for _ in 0..20 {
        let volumes = node.volumes();
        assert!(volumes.iter().any(|(id, _)| id == "1"), "{volumes:?}");
        thread::sleep(Duration::from_millis(100));
    }
    node.playground.signal(&master, Signal::CONT).unwrap();
    let bytes = reader.join().unwrap().unwrap();
    assert_eq!(bytes, content.bytes(0..content.size()).unwrap());
    eventually("all is well", PATIENCE, || {
        node.volumes() == [("1".to_owned(), String::new())]
    });
    node.detach("1");
}

#[test]
fn a_fuse_host_can_be_killed_while_an_invalidation_waits_for_a_lookup() {
    let mut node = Node::start();
    // In a long directory, names are looked up one by one.
    for n in 0..20_000 {
        node.world.put_bytes(&format!("x/{n}"), b"");
    }
    node.world.put_bytes("x/slow", b"content");
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, "through")
        .unwrap();
    let at = node.attach(&node.volume("1", "/ns/x")).unwrap();
    let lookup = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Head).below("x/slow"));
    let reader = thread::spawn(move || fs::read(at.join("slow")));
    assert!(lookup.wait_for_hits(1, PATIENCE));
    let master = node.master.addresses().to_string();
    Forebay::new("fs")
        .unwrap()
        .args(["--master", &master, "mkdir", "/ns/x/new"])
        .output()
        .unwrap();
    eventually("the keeper waits for the directory", PATIENCE, || {
        thread_states(node.keeper.pid()).contains(&'D')
    });
    node.replace_host(true);
    lookup.lift();
    assert_eq!(reader.join().unwrap().unwrap(), b"content");
}
