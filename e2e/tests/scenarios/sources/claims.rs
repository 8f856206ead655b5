//! Directories of claims: links that lead out, and a share that hangs.

use super::names;
use crate::world::World;
use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{
    CopySource, Deletion, Depth, NewObject, Precondition, PropertiesFrom, UnderStore,
};
use futures::{TryStreamExt as _, future::join_all};
use rustix::{
    fs::{CWD, RenameFlags, renameat_with},
    process::Signal,
};
use std::{fs, os::unix::fs::symlink, path::Path, sync::Arc};

fn open(claim: &Path, directory: &str) -> forebay_ufs::Result<Arc<dyn UnderStore>> {
    forebay_ufs::open(
        &format!("pvc://claim/{directory}"),
        &[("claim_path".to_owned(), claim.display().to_string())].into(),
    )
}

/// A claim whose directory `own` has links to its neighbour `other`.
fn claim() -> tempfile::TempDir {
    let claim = tempfile::tempdir().unwrap();
    let at = |path| claim.path().join(path);
    for dir in ["own/dir", "other"] {
        fs::create_dir_all(at(dir)).unwrap();
    }
    for file in ["own/dir/file", "other/key"] {
        fs::write(at(file), "bytes").unwrap();
    }
    symlink(at("other/key"), at("own/absolute")).unwrap();
    for (link, target) in [
        ("own/dir/inside", "../dir/file"),
        ("own/relative", "../other/key"),
        ("own/out", "../other"),
    ] {
        symlink(target, at(link)).unwrap();
    }
    claim
}

#[tokio::test]
async fn nothing_leads_out_of_the_directory() {
    let claim = claim();
    let store = open(claim.path(), "own").unwrap();
    let pages: Vec<_> = store
        .list(b"", Depth::Recursive)
        .try_collect()
        .await
        .unwrap();
    let mut keys: Vec<_> = pages
        .into_iter()
        .flat_map(|page| page.objects)
        .map(|it| it.key)
        .collect();
    keys.sort();
    assert_eq!(keys, ["dir/file", "dir/inside"]);
    let (writer, neighbour) = (
        store.writer().unwrap(),
        open(claim.path(), "other").unwrap(),
    );
    let version = neighbour.stat(b"key").await.unwrap().fingerprint;
    for key in ["absolute", "relative", "out/key", "../other/key"].map(str::as_bytes) {
        assert_eq!(store.version(key).await.unwrap(), None);
        assert!(store.read(key, 0..5, &version).await.is_err());
        writer
            .copy(
                CopySource::Key(key, &Precondition::Absent),
                &version,
                b"copy",
            )
            .await
            .unwrap_err();
        writer
            .rename(key, &version, b"copy", &Precondition::Absent)
            .await
            .unwrap_err();
        writer
            .put(NewObject::new(
                key,
                Bytes::new(),
                &Precondition::Version(version.clone()),
            ))
            .await
            .unwrap_err();
        let _ = writer.delete(key, Deletion::Only(&version)).await;
    }
    writer.create_directory(b"out/new/").await.unwrap_err();
    writer
        .rename_directory(b"dir/", b"out/new/")
        .await
        .unwrap_err();
    assert_eq!(neighbour.version(b"key").await.unwrap(), Some(version));
    assert_eq!(names(&claim.path().join("other")), ["key"]);
    assert!(open(claim.path(), "own/../..").is_err());
    assert!(
        open(claim.path(), "own/out")
            .unwrap()
            .probe()
            .await
            .unwrap_err()
            .message
            .contains("symbolic link")
    );
    assert_eq!(
        open(&claim.path().join("unmounted"), "")
            .unwrap()
            .probe()
            .await
            .unwrap_err()
            .code,
        Code::Unavailable
    );
}

#[tokio::test]
async fn a_directory_that_is_swapped_with_a_link_leads_nowhere_either() {
    let claim = claim();
    let (store, own) = (open(claim.path(), "own").unwrap(), claim.path().join("own"));
    let version = open(claim.path(), "other")
        .unwrap()
        .stat(b"key")
        .await
        .unwrap()
        .fingerprint;
    let swapping = std::thread::spawn(move || {
        for _ in 0..100_000 {
            renameat_with(
                CWD,
                own.join("dir"),
                CWD,
                own.join("out"),
                RenameFlags::EXCHANGE,
            )
            .unwrap();
        }
    });
    while !swapping.is_finished() {
        assert!(store.read(b"dir/key", 0..5, &version).await.is_err());
        let _ = store
            .writer()
            .unwrap()
            .create_upload(b"dir/new", PropertiesFrom::Replaced)
            .await;
    }
    swapping.join().unwrap();
    assert_eq!(names(&claim.path().join("other")), ["key"]);
}

#[tokio::test]
async fn a_share_that_hangs_takes_no_threads_from_other_claims() {
    let (world, claim) = (World::new(), claim());
    let server = world.local("64MiB", &[]);
    server.process.signal(Signal::STOP);
    let stores: Vec<_> = (0..600)
        .map(|n| open(&world.mount_point(), &n.to_string()).unwrap())
        .collect();
    let answers = join_all(stores.iter().map(|store| store.probe())).await;
    let other = open(claim.path(), "own")
        .unwrap()
        .get_small(b"dir/file", 9)
        .await;
    server.process.signal(Signal::CONT);
    assert_eq!(answers[599].as_ref().unwrap_err().code, Code::Timeout);
    assert_eq!(other.unwrap().unwrap(), "bytes");
    open(&world.mount_point(), "")
        .unwrap()
        .probe()
        .await
        .unwrap();
}

#[test]
fn a_claim_keeps_its_directory_and_its_broken_links() {
    let world = World::new();
    let [one, other] = ["one", "other"].map(|name| world.dir.path().join(name));
    for dir in [&one, &other] {
        fs::create_dir(dir).unwrap();
    }
    fs::write(one.join("file"), "x").unwrap();
    symlink("nowhere", one.join("link")).unwrap();
    let _local = world.local_of_files("1GiB", &[], &["s=scratch:"]);
    let [first, second] = [one, other].map(|dir| {
        super::mount(
            &world,
            "/d",
            "pvc://c",
            &[&format!("claim_path={}", dir.display()), "write=through"],
        )
    });
    first.unwrap();
    super::assert_refused(second, "claim_path was");
    assert_eq!(
        fs::rename(world.at("d/file"), world.at("d/link"))
            .unwrap_err()
            .kind(),
        std::io::ErrorKind::PermissionDenied
    );
}
