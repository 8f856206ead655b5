//! Content that must stay in memory.

use super::{Cluster, MIB, jobs};
use crate::world::{BUCKET, World};
use bytes::Bytes;
use forebay_proto::v1;
use forebay_testkit::{cache_nodes::Hardware, s3::Backend as _};
use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

const SECRET: &str = "confidential-content";
const NAME: &str = "confidential-name";

fn content(size: u64) -> Vec<u8> {
    SECRET.bytes().cycle().take(size as usize).collect()
}

/// The files with a text in them: below a directory, or among those that a process has open there, also deleted ones.
fn search(dir: &Path, pid: u32, text: &str) -> String {
    let open = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().flatten();
    let is_there = |fd: &PathBuf| fs::read_link(fd).is_ok_and(|it| it.starts_with(dir));
    let open = open.map(|fd| fd.path()).filter(is_there);
    let mut grep = Command::new("grep");
    grep.args(["-rlF", text]).arg(dir).args(open);
    String::from_utf8(grep.output().unwrap().stdout).unwrap()
}

/// Reads, loads, drains and writes more than the memory holds. Returns what the disks then have of it.
fn traces(options: &[&str]) -> String {
    let world = World::new();
    let key = |n| format!("set/{NAME}-{n}");
    for (n, size) in [(0, 40 * MIB), (1, 9 * MIB)]
        .into_iter()
        .chain((2..50).map(|n| (n, MIB)))
    {
        let object = Bytes::from(content(size)).into();
        world.store.put(BUCKET, &key(n), object).unwrap();
    }
    let tmpfs = tempfile::tempdir_in("/dev/shm").unwrap();
    let hardware = Hardware {
        memory: Some((tmpfs.path().to_owned(), 24 * MIB)),
        ..Hardware::disk(256 * MIB)
    };
    let cluster = Cluster::with(world, 2, &hardware, options);
    for n in 0..100 {
        let read = fs::read(cluster.at(n / 50, &key(n % 50))).unwrap();
        assert!(read == content(read.len() as u64) && read.len() as u64 >= MIB);
    }
    let spec = v1::WarmupSpec {
        path: "/set".into(),
        include: vec!["*-1".to_owned()],
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("set", "1", spec);
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    fs::write(cluster.at(0, &key(50)), content(6 * MIB)).unwrap();
    fs::write(cluster.at(0, &key(51)), content(40 * MIB)).unwrap();
    let mut draft = File::create(cluster.at(1, &key(52))).unwrap();
    draft.write_all(&content(6 * MIB)).unwrap();
    let drained = &cluster.cache.nodes[1].address;
    cluster.command("drain", &[drained]).run().unwrap();

    let node = &cluster.cache.nodes[1];
    assert_ne!(search(tmpfs.path(), node.worker.pid(), SECRET), "");
    let nodes = cluster.cache.nodes.iter();
    let searches = nodes.flat_map(|node| {
        [SECRET, NAME].map(|text| search(&node.dir.join("disk"), node.worker.pid(), text))
    });
    searches.collect()
}

#[test]
fn nothing_of_a_mount_in_memory_reaches_a_disk() {
    assert_eq!(traces(&["write=through", "cache_media=MEM"]), "");
}

#[test]
fn the_search_finds_what_other_mounts_leave() {
    assert_ne!(traces(&["write=through"]), "");
}
