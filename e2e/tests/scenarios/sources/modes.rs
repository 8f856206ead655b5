//! The modes and owners of a directory store, in a mount of root that other users may enter.

use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_testkit::process::{Forebay, Local};
use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::{
        fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown, lchown, symlink},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
};

const ROOT: u32 = 0;
const ANN: u32 = 4001;
const BOB: u32 = 4002;

struct Share {
    local: Option<Local>,
    world: World,
}

impl Share {
    fn new() -> Share {
        let world = World::new();
        chmod(world.dir.path(), 0o755);
        let share = Share { local: None, world };
        share.directory("", 0o755, ROOT);
        share
    }

    fn mount(&mut self, options: &[&str]) {
        self.mount_uri(self.stored("").to_str().unwrap(), options);
    }

    fn mount_uri(&mut self, uri: &str, options: &[&str]) {
        self.stop();
        let command = Forebay::new("local")
            .unwrap()
            .args(["--allow-other", "--data-dir"])
            .arg(self.world.dir.path().join("cache"))
            .args(options.iter().flat_map(|option| ["-o", option]));
        self.local = Some(Local::start(command, &self.world.mount_point(), [uri]).unwrap());
    }

    /// Dirty files are uploaded first.
    fn stop(&mut self) {
        if let Some(local) = self.local.take() {
            assert!(local.stop().unwrap().success());
        }
    }

    fn stored(&self, path: &str) -> PathBuf {
        self.world.dir.path().join("share").join(path)
    }

    fn at(&self, path: &str) -> PathBuf {
        self.world.at(path)
    }

    fn directory(&self, path: &str, mode: u32, user: u32) {
        fs::create_dir_all(self.stored(path)).unwrap();
        give(&self.stored(path), mode, user);
    }

    fn file(&self, path: &str, mode: u32, user: u32) {
        fs::write(self.stored(path), "text").unwrap();
        give(&self.stored(path), mode, user);
    }

    /// Runs a script in the mount, as a user whose group has the same number.
    fn run(&self, user: u32, script: &str) -> bool {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("umask 022; cd \"$0\"; {script}")]);
        let output = shell.arg(self.at("")).uid(user).gid(user).output();
        output.unwrap().status.success()
    }

    fn reads(&self, user: u32, path: &str) -> bool {
        self.run(user, &format!("cat {path}"))
    }
}

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn give(path: &Path, mode: u32, user: u32) {
    chown(path, Some(user), Some(user)).expect("this test needs root");
    chmod(path, mode);
}

/// The mode, user and group.
fn access(path: &Path) -> String {
    let found = fs::metadata(path).unwrap();
    format!(
        "{:o} {} {}",
        found.mode() & 0o7777,
        found.uid(),
        found.gid()
    )
}

#[test]
fn a_mount_shows_and_enforces_the_modes_of_its_directory() {
    let mut share = Share::new();
    share.file("public", 0o755, ROOT);
    share.file("key", 0o600, ANN);
    share.directory("home", 0o700, ANN);
    share.file("home/notes", 0o644, ANN);
    share.mount(&[]);
    for private in ["key", "home/notes"] {
        assert!(
            !share.reads(BOB, private) && share.reads(ANN, private),
            "{private}"
        );
    }
    assert!(share.reads(BOB, "public"));
    for path in ["", "public", "key", "home", "home/notes"] {
        assert_eq!(
            access(&share.at(path)),
            access(&share.stored(path)),
            "{path}"
        );
    }
}

#[test]
fn a_private_top_directory_refuses_the_first_access() {
    let mut share = Share::new();
    share.file("file", 0o644, ROOT);
    share.directory("", 0o700, ANN);
    share.mount(&[]);
    assert!(!share.reads(BOB, "file") && share.reads(ANN, "file"));
}

#[test]
fn a_chmod_in_the_store_reaches_the_mount() {
    for follow in ["sync=100ms", "events=inotify"] {
        let mut share = Share::new();
        share.directory("found", 0o755, ROOT);
        share.file("file", 0o644, ROOT);
        share.mount(&["write=through", follow]);
        assert!(share.run(ROOT, "ls -l; mkdir made; chmod 750 made"));
        for (mode, user) in [(0o700, ANN), (0o755, BOB)] {
            for path in ["found", "made", "file"] {
                give(&share.stored(path), mode, user);
                eventually(&format!("{path} has {mode:o}"), PATIENCE, || {
                    access(&share.at(path)) == access(&share.stored(path))
                });
            }
        }
    }
}

#[test]
fn a_link_opens_nothing_that_its_way_denies() {
    let mut share = Share::new();
    for (dir, mode) in [
        ("../closed", 0o700),
        ("../team", 0o750),
        ("../open", 0o755),
        ("inner", 0o700),
    ] {
        share.directory(&format!("{dir}/below"), 0o755, ROOT);
        share.file(&format!("{dir}/below/file"), 0o644, ROOT);
        share.directory(dir, mode, ANN);
        let name = dir.trim_start_matches("../");
        symlink(format!("{dir}/below"), share.stored(&format!("to-{name}"))).unwrap();
        symlink(
            format!("{dir}/below/file"),
            share.stored(&format!("{name}-file")),
        )
        .unwrap();
    }
    share.file("inner/own", 0o600, BOB);
    symlink("inner/own", share.stored("own")).unwrap();
    // With the second, each name is looked up by itself.
    for sync in ["sync=1h", "sync=always"] {
        share.mount(&[sync]);
        assert!(!share.reads(BOB, "own"));
        for name in ["closed", "team", "open", "inner"] {
            for path in [format!("to-{name}/file"), format!("{name}-file")] {
                assert_eq!(share.reads(BOB, &path), name == "open", "{path}");
                assert!(share.reads(ROOT, &path), "{path}");
            }
        }
        assert!(share.reads(ANN, "team-file") && share.reads(ANN, "to-team/file"));
    }
}

#[test]
fn new_files_and_directories_get_their_modes_and_owners() {
    for write in ["write=through", "write=back"] {
        let mut share = Share::new();
        share.directory("", 0o777, ROOT);
        share.directory("team", 0o2777, BOB);
        share.file("old", 0o640, ANN);
        share.mount(&[write]);
        let script =
            "sed -i s/t/T/ old; echo > team/file; mkdir team/dir; echo > script; chmod 750 script
            umask 077; mkdir dir; echo > dir/small; head -c 40M /dev/zero > large";
        assert!(share.run(ANN, script), "{write}");
        share.stop();
        for (path, expected) in [
            ("old", "640 4001 4001"),
            ("team/file", "644 4001 4002"),
            ("team/dir", "2755 4001 4002"),
            ("script", "750 4001 4001"),
            ("dir", "700 4001 4001"),
            ("dir/small", "600 4001 4001"),
            ("large", "600 4001 4001"),
        ] {
            assert_eq!(access(&share.stored(path)), expected, "{write}: {path}");
        }
    }
}

#[test]
fn an_unfinished_upload_is_private() {
    let mut share = Share::new();
    share.mount(&["write=through"]);
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create(true)
        .mode(0o600)
        .open(share.at("key"))
        .unwrap();
    file.write_all(&vec![1; 64 << 20]).unwrap();
    let upload = || fs::read_dir(share.stored("")).unwrap().next();
    eventually("the upload starts", PATIENCE, || upload().is_some());
    assert_eq!(access(&upload().unwrap().unwrap().path()), "600 0 0");
}

#[test]
fn chmod_reaches_the_store_and_disturbs_no_writer() {
    for write in ["write=through", "write=back"] {
        let mut share = Share::new();
        for name in ["before", "after", "closed"] {
            share.file(name, 0o644, ROOT);
        }
        share.directory("dir", 0o755, ROOT);
        share.mount(&[write]);
        let serial = fs::metadata(share.at("closed")).unwrap().ino();
        let script =
            "exec 3>> before 4>> after; echo more >&4; chmod 600 before after closed; echo more >&3
            chown 4001:4002 closed dir; chmod 711 dir .";
        assert!(share.run(ROOT, script), "{write}");
        assert_eq!(fs::read(share.at("closed")).unwrap(), b"text");
        assert_eq!(fs::metadata(share.at("closed")).unwrap().ino(), serial);
        share.stop();
        assert_eq!(
            super::names(&share.stored("")),
            ["after", "before", "closed", "dir"]
        );
        for name in ["before", "after"] {
            assert_eq!(fs::read(share.stored(name)).unwrap(), b"textmore\n");
            assert_eq!(access(&share.stored(name)), "600 0 0", "{write}: {name}");
        }
        assert_eq!(access(&share.stored("closed")), "600 4001 4002");
        assert_eq!(access(&share.stored("dir")), "711 4001 4002");
        assert_eq!(access(&share.stored("")), "711 0 0");
    }
}

#[test]
fn options_win_and_an_edit_opens_up_nothing_in_the_store() {
    let mut share = Share::new();
    share.directory("home", 0o700, ANN);
    for name in ["home/appended", "home/edited"] {
        share.file(name, 0o600, ANN);
    }
    share.mount(&[
        "write=through",
        "file_mode=0644",
        "dir_mode=0755",
        "uid=4002",
    ]);
    assert_eq!(access(&share.at("home")), "755 4002 4001");
    assert_eq!(access(&share.at("home/edited")), "644 4002 4001");
    assert!(share.run(BOB, "echo >> home/appended; sed -i s/t/T/ home/edited"));
    for name in ["home/appended", "home/edited"] {
        assert_eq!(access(&share.stored(name)), "600 4001 4001", "{name}");
    }
}

#[test]
fn all_pods_read_a_claim_and_their_private_files_stay_private_in_it() {
    let mut share = Share::new();
    share.directory("home", 0o700, ANN);
    share.file("home/found", 0o640, ANN);
    let claim = format!("claim_path={}", share.stored("").display());
    share.mount_uri("pvc://nfs/", &["write=through", &claim]);
    assert!(share.reads(BOB, "home/found"));
    assert!(share.run(
        ROOT,
        "sed -i s/t/T/ home/found; echo > late; chmod 600 late; umask 077; echo > key"
    ));
    assert_eq!(access(&share.stored("home/found")), "640 4001 4001");
    for name in ["key", "late"] {
        assert_eq!(access(&share.stored(name)), "600 0 0", "{name}");
    }
}

#[test]
fn nothing_is_changed_through_the_link_of_a_user_to_another_user() {
    let mut share = Share::new();
    share.directory("dir/below", 0o755, ANN);
    share.directory("dir", 0o755, ANN);
    share.directory("../other/below", 0o755, BOB);
    share.mount(&["write=through", "sync=1h"]);
    assert!(share.run(ANN, "ls -lR dir"));
    // The mount still shows the directory.
    fs::remove_dir_all(share.stored("dir")).unwrap();
    symlink("../other", share.stored("dir")).unwrap();
    lchown(share.stored("dir"), Some(ANN), None).unwrap();
    let scripts = [
        "chmod 777 dir/below",
        "mkdir dir/new",
        "echo text | dd of=dir/file conv=fsync",
    ];
    for script in scripts {
        assert!(!share.run(ANN, script), "{script}");
    }
    assert_eq!(super::names(&share.stored("../other")), ["below"]);
    assert_eq!(access(&share.stored("../other/below")), "755 4002 4002");

    lchown(share.stored("dir"), Some(ROOT), None).unwrap();
    for script in scripts {
        assert!(share.run(ANN, script), "with a link of root: {script}");
    }
}

#[test]
fn a_private_file_in_a_directory_does_not_need_its_cache() {
    let mut share = Share::new();
    share.mount(&["write=through"]);
    assert!(share.run(ROOT, "umask 077; echo > key"));
    share.stop();
    let remove = Forebay::new("cache").unwrap().arg("rm");
    remove
        .arg(share.world.dir.path().join("cache"))
        .output()
        .unwrap();
    share.mount(&[]);
    assert!(!share.reads(BOB, "key"));
}

#[test]
fn a_private_file_of_a_bucket_stays_private_when_it_is_replaced_or_copied_to_a_directory() {
    let world = World::new();
    let share = world.dir.path().join("share");
    fs::create_dir(&share).unwrap();
    let uris = [format!("b=s3://{BUCKET}"), format!("d={}", share.display())];
    let uris = uris.each_ref().map(String::as_str);
    let _local = world.local_of("1GiB", &["--option", "write=through"], &uris);
    let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
    for (name, size) in [("small", 1), ("large", 17 << 20)] {
        let file = world.at("b").join(name);
        fs::write(&file, "old").unwrap();
        chmod(&file, 0o600);
        world.put(name, 1, size);
        world.fs(&["sync"], "b");
        eventually("the mount shows the new version", PATIENCE, || {
            fs::metadata(&file).is_ok_and(|found| found.len() == size)
        });
        assert_eq!(mode(&file), 0o600);
        world.fs(&["cp", file.to_str().unwrap()], &format!("d/{name}"));
        assert_eq!(mode(&share.join(name)), 0o600);
    }
}
