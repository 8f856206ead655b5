//! What the operator and the CSI driver ask for the volumes of a StorageClass.

use super::{writing::writable_volume, *};
use forebay_proto::v1::{SetGroupRequest, VolumeJob, volume_job::Kind};
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use std::os::unix::fs::MetadataExt as _;

impl Node {
    fn run_job(&self, kind: Kind, path: &str, source: &str) -> Result<(), tonic::Status> {
        let job = VolumeJob {
            kind: kind.into(),
            volume: "v".into(),
            path: path.into(),
            source: source.into(),
        };
        while !self
            .runtime
            .block_on(self.master.admin().run_volume_job(job.clone()))?
            .into_inner()
            .done
        {}
        Ok(())
    }
}

#[test]
fn a_clone_is_copied_by_the_store_and_shares_the_cache() {
    let node = Node::start();
    let files = [
        ("empty", 0),
        ("dir/small", 1000),
        ("dir/deep/large", 17 << 20),
    ];
    let files = files.map(|(name, size)| (name, node.world.put(&format!("y/{name}"), size, size)));
    let read = |dir: PathBuf| {
        for (name, content) in &files {
            assert_same(&dir.join(name), content);
        }
    };
    node.mount_well("/ns/y", "y");
    read(node.attach(&node.volume("2", "/ns/y")).unwrap());
    let at = writable_volume(&node, "through");

    let before = node.world.server.stats();
    node.run_job(Kind::RequireEmpty, "/ns/x/team/a", "")
        .unwrap();
    let refusal = node.world.server.inject(
        Fault::new(Effect::NoSuchBucket)
            .on(Op::Put)
            .below("x/team/a/dir/deep"),
    );
    node.run_job(Kind::Copy, "/ns/x/team/a", "/ns/y")
        .unwrap_err();
    refusal.lift();
    eventually("the copy continues", PATIENCE, || {
        node.run_job(Kind::Copy, "/ns/x/team/a", "/ns/y").is_ok()
    });
    node.run_job(Kind::Copy, "/ns/x/team/ab", "/ns/x/team/a")
        .unwrap();
    read(at.join("team/a"));
    read(at.join("team/ab"));
    assert_eq!((node.world.server.stats() - before).bytes, 0);

    node.run_job(Kind::RequireEmpty, "/ns/x/team/a", "")
        .unwrap_err();
    node.run_job(Kind::Copy, "/ns/x/team/c", "/ns/x")
        .unwrap_err();
    node.run_job(Kind::Copy, "/ns/x/team/c", "/ns/y/typo")
        .unwrap_err();
    for protected in ["/ns/x", "/ns/y/dir"] {
        node.run_job(Kind::Delete, protected, "").unwrap_err();
    }
    node.world.put("x/team/a/unknown/file", 1, 1);
    node.run_job(Kind::Delete, "/ns/x/team/a", "").unwrap();
    let keys = ["a/", "a/unknown/file", "a/dir/small", "ab/dir/small"];
    assert_eq!(
        keys.map(|key| node
            .world
            .store
            .open(BUCKET, &format!("x/team/{key}"))
            .is_ok()),
        [false, false, false, true]
    );
}

#[test]
fn only_the_store_says_that_a_directory_is_empty() {
    let node = Node::start();
    node.world.put("x/team/other/file", 1, 1);
    let at = writable_volume(&node, "through");
    fs::read_dir(at.join("team")).unwrap().count();
    let check = |name: &str| {
        let checked = node.run_job(Kind::RequireEmpty, &format!("/ns/x/team/{name}"), "");
        checked.map_err(|status| status.message().to_owned())
    };
    // The masters have just listed their parent.
    node.world.put("x/team/new/file", 1, 1);
    node.world.put("x/team/file", 1, 1);
    assert!(check("new").unwrap_err().contains("has files"));
    assert!(check("file").unwrap_err().contains("is a file"));
    check("absent").unwrap();

    node.world.put("x/team/refused/file", 1, 1);
    let _denied = node.world.server.inject(Fault::new(Effect::AccessDenied));
    check("refused").unwrap_err();
}

#[test]
fn a_clone_from_another_store_passes_through_the_leader() {
    let node = Node::start();
    let source = node.world.dir.path().join("source");
    let bytes = crate::writing::noise(1, 33 << 20);
    fs::create_dir(&source).unwrap();
    fs::write(source.join("large"), &bytes).unwrap();
    let uri = format!("file://{}", source.display());
    let spec = MountSpec {
        path: "/ns/y/in".into(),
        uri,
        options: [].into(),
        sync: SyncPolicy::Never,
        credentials: None,
    };
    node.runtime.block_on(node.master.mount(&spec)).unwrap();
    let at = writable_volume(&node, "through");
    node.run_job(Kind::Copy, "/ns/x/a", "/ns/y").unwrap();
    assert!(fs::read(at.join("a/in/large")).unwrap() == bytes);
}

#[test]
fn the_group_of_a_volume_outlives_its_fuse_host() {
    let mut node = Node::start();
    node.world.put("x/file", 1, 1);
    node.world.put("x/other", 1, 1);
    let at = writable_volume(&node, "through");
    let access = |name| {
        fs::metadata(at.join(name))
            .map(|file| (file.gid(), file.mode() & 0o777))
            .unwrap()
    };
    let request = SetGroupRequest {
        id: "1".into(),
        group: 50,
    };
    node.runtime
        .block_on(node.host.clone().set_group(request))
        .unwrap();
    assert_eq!(access("file"), (50, 0o664));
    node.replace_host(true);
    assert_eq!(access("other"), (50, 0o664));
}
