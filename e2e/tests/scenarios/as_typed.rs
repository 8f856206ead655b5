//! Arguments and files as people type and save them, and the limits of a store as programs meet them.

use crate::{
    store::Store,
    world::{BUCKET, World, assert_same, eventually},
    writing::{PATIENCE, THROUGH},
};
use forebay_testkit::process::{Forebay, Local, forebay};
use rustix::io::Errno;
use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::Path,
    process::{Command, Output},
};

#[test]
fn options_apply_to_the_mounts_of_a_file_in_any_spelling() {
    let world = World::new();
    let content = world.put("train/file", 1, 1000);
    let dir = world.dir.path().display();
    let config = world.dir.path().join("local.toml");
    let text = format!(
        "\u{feff}mount_point = '{dir}/mnt'\r\ndata_dir = '{dir}/state'\r\n[[mounts]]\r\npath = '/'\r\nuri = 'S3A://{BUCKET}/train/*'\r\n\
         sync = '1h30m'\r\noptions = {{ pathStyle = true, retries = 3, request-timeout = '1min', endpoint = 'http://127.0.0.1:1' }}\r\n"
    );
    fs::write(&config, text).unwrap();
    let keys = world.dir.path().join("credentials");
    let id = &world.credentials.access_key;
    let secret = &world.credentials.secret_key;
    fs::write(
        &keys,
        format!("[default]\nAWS_ACCESS_KEY_ID = {id}\nAWS_SECRET_ACCESS_KEY={secret}\n"),
    )
    .unwrap();
    let local = Forebay::new("local")
        .unwrap()
        .env("AWS_SHARED_CREDENTIALS_FILE", keys.to_str().unwrap());
    let local = local
        .arg("--config")
        .arg(&config)
        .args(["--tier", &format!("ssd={dir}/cache:64MiB")]);
    let local = local.args([
        "-o",
        &format!("endpoint={}", world.server.endpoint),
        "-o",
        "write=Through",
    ]);
    let _local = Local::configured(local, &world.mount_point()).unwrap();
    assert_same(&world.at("file"), &content);
    fs::write(world.at("new"), "written").unwrap();
}

fn ahead(dir: &Path, list: &Path) -> Output {
    let mut command = Command::new(forebay().unwrap());
    command
        .args(["fs", "ahead"])
        .arg(dir)
        .stdin(File::open(list).unwrap())
        .output()
        .unwrap()
}

#[test]
fn a_list_may_come_from_windows_and_an_endless_input_is_refused() {
    let world = World::new();
    for name in ["a", "b"] {
        world.put(name, 1, 1000);
    }
    let _local = world.local("64MiB", &[]);
    let list = world.dir.path().join("list");
    fs::write(&list, "\u{feff}a\r\n\r\nb\r").unwrap();
    assert!(ahead(&world.mount_point(), &list).status.success());
    eventually("both are loaded", PATIENCE, || {
        world.server.stats().get == 2
    });

    fs::write(&list, "x".repeat(1 << 20)).unwrap();
    let config = Forebay::new("local")
        .unwrap()
        .args(["--config", "/dev/zero"])
        .run()
        .unwrap();
    for (output, limit) in [
        (
            ahead(&world.mount_point(), &list),
            "line 1 of the list is longer than 8 KiB",
        ),
        (config, "larger than 16 MiB"),
    ] {
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(2) && said.contains(limit),
            "{said}"
        );
    }
}

#[test]
fn what_the_bucket_would_refuse_is_refused_at_once() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let errno = |error: std::io::Error| Errno::from_io_error(&error);
    let file = File::create(store.world.at("large")).unwrap();
    assert_eq!(
        file.set_len(49 << 40).map_err(errno),
        Err(Some(Errno::FBIG))
    );
    assert_eq!(
        file.write_at(b"x", 49 << 40).map_err(errno),
        Err(Some(Errno::FBIG))
    );
    drop(file);

    let name = "n".repeat(250);
    let deep = store.world.at(&[name.as_str(); 4].join("/"));
    fs::create_dir_all(&deep).unwrap();
    let too_long = deep.join(&name);
    for refused in [
        File::create(&too_long).map(drop),
        fs::create_dir(&too_long),
        fs::rename(store.world.at("large"), &too_long),
    ] {
        assert_eq!(refused.map_err(errno), Err(Some(Errno::NAMETOOLONG)));
    }
}

#[test]
fn the_doctor_warns_of_a_mistyped_prefix() {
    let world = World::new();
    world.put("train/cats/1", 1, 1000);
    for (prefix, verdict) in [("train", "ok"), ("trian", "warning")] {
        let uri = format!("s3://{BUCKET}/{prefix}");
        let doctor = Forebay::new("doctor").unwrap();
        let doctor = doctor.s3(&world.server.endpoint, Some(&world.credentials));
        let said = String::from_utf8(doctor.arg(&uri).run().unwrap().stdout).unwrap();
        let line = said.lines().find(|line| line.contains(&uri)).unwrap();
        assert!(line.starts_with(verdict), "{said}");
    }
}

#[test]
fn a_stray_blank_is_named() {
    let world = World::new();
    for name in ["a", "b "] {
        world.put(name, 1, 1000);
    }
    let _local = world.local("64MiB", &[]);
    let list = world.dir.path().join("list");
    // More names than one request to the mount holds.
    fs::write(&list, "b \n".repeat(600) + "a \n a\nc\na").unwrap();
    let said = ahead(&world.mount_point(), &list);
    assert!(said.status.success());
    assert_eq!(
        String::from_utf8(said.stderr).unwrap(),
        format!(
            "forebay: warning: 3 of 604 files not found, the first is \"a \": \
             write paths relative to {}, without blanks or quotes around them\n",
            world.mount_point().display()
        )
    );
    for (prefix, is_named) in [("train ", true), ("train/ ", true), ("train /", false)] {
        let doctor = Forebay::new("doctor").unwrap();
        let doctor = doctor.s3(&world.server.endpoint, Some(&world.credentials));
        let said = doctor.arg(format!("s3://{BUCKET}/{prefix}")).run().unwrap();
        let said = String::from_utf8(said.stderr).unwrap();
        assert_eq!(said.contains("the URI ends in a blank"), is_named, "{said}");
    }
}

#[test]
fn a_tier_is_refused_where_it_would_take_a_users_folder() {
    let world = World::new();
    let disk = world.dir.path().join("disk");
    let invoice = disk.join("pending/invoice.pdf");
    fs::create_dir_all(disk.join("pending")).unwrap();
    fs::write(&invoice, "mine").unwrap();
    fs::create_dir_all(world.mount_point()).unwrap();
    let command = world
        .with_store("local")
        .arg("--data-dir")
        .arg(world.dir.path().join("state"))
        .arg(format!("--tier=SSD={}:64MiB", disk.display()));
    let uri = format!("s3://{BUCKET}");
    let started = Local::start(command, &world.mount_point(), [uri]);
    let refusal = format!("{:#}", started.expect_err("the tier is refused"));
    assert!(
        refusal.contains("disk/pending was not created by Forebay"),
        "{refusal}"
    );
    assert_eq!(fs::read(invoice).unwrap(), b"mine");
}
