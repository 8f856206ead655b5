//! Moves beside the ordinary path: links, shares, two addresses of one place, writers, and records that are wrong.

use super::{
    Cluster, PATIENCE, THROUGH,
    policy::{DELETE, MIGRATE},
};
use crate::world::{BUCKET, eventually};
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::PathBuf,
    thread,
    time::UNIX_EPOCH,
};

const TIER: &str = "move_to=secondary";

impl Cluster {
    /// A directory with files that hold their own names, and links such as `latest>v3`.
    fn directory(&self, name: &str, entries: &str) -> PathBuf {
        let top = self.dir.path().join(name);
        fs::create_dir_all(&top).unwrap();
        for entry in entries.split_whitespace() {
            let (name, target) = entry.split_once('>').unwrap_or((entry, ""));
            fs::create_dir_all(top.join(name).parent().unwrap()).unwrap();
            if target.is_empty() {
                fs::write(top.join(name), name).unwrap();
            } else {
                symlink(target, top.join(name)).unwrap();
            }
        }
        top
    }

    fn mount_directory(&self, name: &str, entries: &str, more: &[&str]) -> PathBuf {
        let (top, options): (_, Vec<_>) = (
            self.directory(name, entries),
            [THROUGH]
                .iter()
                .chain(more)
                .map(|it| (*it).to_owned())
                .collect(),
        );
        self.mount_uri(name, format!("file://{}", top.display()), &options)
            .unwrap();
        top
    }
}

#[test]
fn tiering_leaves_links_and_what_they_lead_to() {
    let cluster = Cluster::start(1);
    let cold = cluster.directory("cold", "archive/f");
    let hot = cluster.mount_directory(
        "hot",
        "plain blob v3/f model>blob latest>v3 archive>../cold/archive",
        &[
            &format!("secondary=file://{}", cold.display()),
            TIER,
            DELETE,
        ],
    );
    cluster.fs("move /hot");
    assert_eq!(
        ["plain", "model", "latest/f", "archive/f"].map(|name| hot.join(name).exists()),
        [false, true, true, true]
    );
    assert!(cold.join("plain").exists());
}

#[test]
fn mv_takes_links_away_and_no_bytes_behind_them() {
    let cluster = Cluster::start(1);
    let shared = cluster.directory("shared", "f");
    let old = cluster.mount_directory("old", "only/f d/blob d/model>blob d/data>../../shared", &[]);
    let new = cluster.mount_directory("new", "only/f>../../old/only/f", &[]);
    cluster.refuses("mv /old/only /new/", "is a link");
    cluster.refuses("mv /old/d/data/f /new/", "leads out");
    assert_eq!(cluster.fs("mv /old/d /new/")["files"], 3);
    assert!(shared.join("f").exists() && old.join("only/f").exists() && !old.join("d").exists());
    assert_eq!(
        ["d/model", "d/data/f"].map(|name| fs::read_to_string(new.join(name)).unwrap()),
        ["d/blob", "f"]
    );
    symlink("only", cluster.at("old/latest")).unwrap();
    forebay_testkit::process::Forebay::new("fs")
        .unwrap()
        .arg("mv")
        .arg(cluster.at("old/latest"))
        .arg(cluster.at("new/last"))
        .output()
        .unwrap();
    assert_eq!(fs::read(new.join("last.rclonelink")).unwrap(), b"only");
    assert!(old.join("only/f").exists());
}

#[test]
fn a_share_that_is_unmounted_during_a_move_gets_no_source_deleted() {
    unmount_during("mv /old/d/sub/f /share/", "");
    unmount_during("mv --merge /old/d /share", "sub");
}

fn unmount_during(words: &str, below: &str) {
    let cluster = Cluster::start(1);
    // A bare mount point need not be empty.
    let point = cluster.directory("share", "sub/left-over").join(below);
    // The hardest case: the file system stays the same.
    mount_bind(cluster.directory("disk", ""), &point).unwrap();
    cluster.mount_directory("share", "", &[]);
    cluster.old.put("d/sub/f", "only");
    cluster.mount("old", &[&cluster.old], &[THROUGH]).unwrap();
    let held = cluster
        .old
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Get));
    thread::scope(|scope| {
        scope.spawn(|| {
            held.wait_for_hits(1, PATIENCE);
            unmount(&point, UnmountFlags::DETACH).unwrap();
            held.lift();
        });
        cluster.refuses(words, "another file system");
    });
    assert_eq!(cluster.old.keys(), ["d/sub/f"]);
}

#[test]
fn a_place_inside_another_is_found_under_any_address() {
    let cluster = Cluster::start(1);
    cluster.old.put("d/f", "new");
    cluster.old.put("d/old/f", "old");
    let alias = format!(
        "endpoint={}",
        cluster
            .old
            .server
            .endpoint
            .replace("127.0.0.1", "localhost")
    );
    cluster.mount("a", &[&cluster.old], &[THROUGH]).unwrap();
    cluster
        .mount("b", &[&cluster.old], &[THROUGH, &alias])
        .unwrap();
    cluster
        .mount(
            "m",
            &[&cluster.old, &cluster.old],
            &[
                THROUGH,
                &alias,
                &format!("secondary=s3://{BUCKET}/d/old"),
                TIER,
                DELETE,
            ],
        )
        .unwrap();
    for words in [
        "mv --merge /a/d /b/d/old",
        "cp --merge /a/d /b/d/old",
        "mv --merge /a/d/old /b/d",
        "move /m",
    ] {
        cluster.refuses(words, "contain each other");
    }
    assert_eq!(
        ["d/f", "d/old/f"].map(|key| cluster.old.get(key).unwrap()),
        [b"new", b"old"]
    );
}

#[test]
fn a_write_survives_the_slow_deletion_of_a_move_or_rename() {
    let cluster = Cluster::start(1);
    for name in ["moved", "renamed"] {
        cluster.old.put(name, "old");
    }
    cluster.mount("old", &[&cluster.old], &[THROUGH]).unwrap();
    cluster.mount("new", &[&cluster.new], &[THROUGH]).unwrap();
    for (name, target) in [("moved", "/new/f"), ("renamed", "/old/f")] {
        let held = cluster
            .old
            .server
            .inject(Fault::new(Effect::Hold).on(Op::Delete).below(name));
        thread::scope(|scope| {
            let mv = cluster.command(&format!("mv /old/{name} {target}"));
            let path = cluster.at("old").join(name);
            scope.spawn(move || mv.output().unwrap());
            assert!(held.wait_for_hits(1, PATIENCE));
            scope.spawn(move || fs::write(path, name));
            eventually("it is uploaded", PATIENCE, || {
                cluster.old.get(name) == Some(name.into())
            });
            held.lift();
        });
        assert!(
            cluster
                .old
                .keys()
                .iter()
                .any(|key| cluster.old.get(key) == Some(name.into())),
            "{name}"
        );
    }
}

#[test]
fn reports_rest_on_the_stores() {
    let cluster = Cluster::start(1);
    cluster.old.put("f", "only");
    let empty = cluster.mount(
        "m",
        &[&cluster.new, &cluster.old],
        &[THROUGH, MIGRATE, "move_older_than="],
    );
    assert!(empty.unwrap_err().contains("move_older_than is empty"));
    cluster.mount_both(&[THROUGH, MIGRATE]);
    cluster.fs("move /m");
    cluster.new.objects.delete(BUCKET, "f").unwrap();
    assert_eq!(cluster.fs("move --dry-run /m")["files_left"], 1);
    cluster.fs("move /m");
    assert_eq!(cluster.new.keys(), ["f"]);

    let top = cluster.mount_directory("d", "v1 v2", &[]);
    for name in ["v1", "v2"] {
        File::open(top.join(name))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
    }
    assert_eq!(
        [(); 2].map(|()| cluster.fs("cp /d/v2 /d/v1")["files_skipped"].clone()),
        [0, 1]
    );
    assert_eq!(fs::read(top.join("v1")).unwrap(), b"v2");
    cluster.new.put("odd/a//b", "escaped");
    cluster.fs("sync /m");
    cluster.fs("cp /m/odd /d/");
    assert_eq!(fs::read(top.join("odd/a/@forebay@/b")).unwrap(), b"escaped");
}

#[test]
fn modes_stay_within_file_systems_and_are_reported_beyond() {
    let cluster = Cluster::start(1);
    let old = cluster.mount_directory("old", "d/key", &[]);
    let new = cluster.mount_directory("new", "", &[]);
    for (name, mode) in [("d", 0o700), ("d/key", 0o600)] {
        fs::set_permissions(old.join(name), Permissions::from_mode(mode)).unwrap();
    }
    File::open(old.join("d/key"))
        .unwrap()
        .set_modified(UNIX_EPOCH)
        .unwrap();
    cluster
        .mount("bucket", &[&cluster.new], &[THROUGH])
        .unwrap();
    for words in ["cp --dry-run /old/d /bucket/", "cp /old/d /bucket/"] {
        assert_eq!(cluster.fs(words)["dropped"]["mode"], 1);
    }
    cluster.fs("mv /old/d /new/");
    assert_eq!(new.join("d/key").metadata().unwrap().mtime(), 0);
    cluster.shows("new/d/key", "d/key");
    fs::write(cluster.at("new/d/key"), "edited").unwrap();
    assert_eq!(
        ["d", "d/key"].map(|name| new.join(name).metadata().unwrap().mode() & 0o777),
        [0o700, 0o600]
    );
}

#[test]
fn no_rename_destroys_what_a_link_leads_to() {
    let cluster = Cluster::start(1);
    let old = cluster.directory("old", "shared/f");
    cluster.mount_directory(
        "new",
        "shared>../old/shared",
        &[&format!("secondary=file://{}", old.display())],
    );
    cluster.refuses("mv /new/shared/f /new/shared/g", "through a link");
    let top = cluster.mount_directory("d", "f link>f sub/f latest>sub other/f", &[]);
    fs::hard_link(top.join("f"), top.join("hard")).unwrap();
    cluster.refuses("mv /d/link /d/f", "the same file");
    cluster.refuses("mv /d/latest /d/other/", "would break");
    cluster.fs("mv /d/hard /d/f");
    assert!(
        old.join("shared/f").exists() && top.join("link").exists() && !top.join("hard").exists()
    );
}

#[test]
fn no_copy_goes_through_a_link_onto_another_file() {
    let cluster = Cluster::start(1);
    let old = cluster.mount_directory("old", "d/a/f d/b/f d/broken>nowhere", &[]);
    cluster.mount_directory("new", "twice/b>a back/a>../../old/d/b", &[]);
    for words in [
        "mv --merge /old/d /new/twice",
        "cp --merge /old/d /new/back",
    ] {
        cluster.refuses(words, "another directory of this copy");
    }
    cluster.refuses("mv /old/d /new/d", "broken links");
    cluster.shows("new/d/b/f", "d/b/f");
    assert!(old.join("d/broken").is_symlink());

    let cold = cluster.directory("cold", "a/other b>a");
    let hot = cluster.mount_directory(
        "hot",
        "a/f b/f",
        &[
            &format!("secondary=file://{}", cold.display()),
            TIER,
            DELETE,
        ],
    );
    cluster.refuses("move /hot", "remove the link");
    assert_eq!(
        [cold.join("a/f"), hot.join("b/f")].map(|path| fs::read(path).unwrap()),
        [b"a/f", b"b/f"]
    );
}

#[test]
fn a_secondary_store_without_its_mark_does_not_count_as_empty() {
    let cluster = Cluster::start(1);
    let old = cluster.directory("old", "first both only");
    let new = cluster.mount_directory(
        "new",
        "both",
        &[&format!("secondary=file://{}", old.display())],
    );
    cluster.fs("rm /new/first");
    fs::rename(&old, old.with_file_name("unmounted")).unwrap();
    fs::create_dir(&old).unwrap();
    cluster.refuses("rm /new/both", "lost its mark");
    let alone = cluster.mount_uri(
        "new",
        format!("file://{}", new.display()),
        &[THROUGH.to_owned()],
    );
    assert!(alone.unwrap_err().contains("lost its mark"));
}

#[test]
fn nothing_is_deleted_through_a_link_within_the_store() {
    let cluster = Cluster::start(1);
    let top = cluster.mount_directory("d", "v3/f latest>v3", &[]);
    assert_eq!(
        fs::remove_dir_all(cluster.at("d/latest"))
            .unwrap_err()
            .kind(),
        std::io::ErrorKind::PermissionDenied
    );
    assert!(top.join("v3/f").exists());
    fs::remove_dir_all(cluster.at("d/v3")).unwrap();
}

#[test]
fn a_move_keeps_keys_that_are_no_paths() {
    let cluster = Cluster::start(1);
    let keys = ["a/./b", "c//d"];
    for key in keys {
        cluster.old.put(key, key);
    }
    cluster.mount_both(&[THROUGH, MIGRATE]);
    cluster.fs("move /m");
    assert_eq!(cluster.new.keys(), keys);
}
