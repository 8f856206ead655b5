//! HDFS: a real NameNode and DataNode, without and with Kerberos.

mod events;
mod writing;

use super::{
    at_root, below_prefix,
    kerberos::{Kdc, PRINCIPAL},
    server::{escape, run, send},
};
use anyhow::Context as _;
use bytes::Bytes;
use forebay_testkit::{
    hdfs::Hdfs,
    process::{Forebay, Local},
};
use forebay_ufs::conformance::{self, Keys, Put};
use std::{
    env, fs,
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::Command,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

fn start(properties: &[(&str, &str)]) -> Hdfs {
    Hdfs::start(Ipv4Addr::LOCALHOST.into(), properties, None).expect("HDFS starts")
}

/// Servers and clients authenticate with Kerberos, and encrypt the data.
fn start_secure(kdc: &Kdc) -> anyhow::Result<Hdfs> {
    let keytab = &kdc.keytab().display().to_string();
    let properties = [
        ("hadoop.security.authentication", "kerberos"),
        ("dfs.namenode.kerberos.principal", PRINCIPAL),
        ("dfs.namenode.keytab.file", keytab),
        ("dfs.datanode.kerberos.principal", PRINCIPAL),
        ("dfs.datanode.keytab.file", keytab),
        ("dfs.block.access.token.enable", "true"),
        ("dfs.data.transfer.protection", "privacy"),
        // The DataNode would insist on HTTPS.
        ("ignore.secure.ports.for.testing", "true"),
    ];
    Hdfs::start(
        Ipv4Addr::LOCALHOST.into(),
        &properties,
        Some(&kdc.configuration()),
    )
}

/// Writes a file through WebHDFS, which names a DataNode to send the content to.
async fn upload(web: &str, key: &str, content: &[u8]) -> anyhow::Result<()> {
    let key = escape(key, "/");
    let target =
        format!("/webhdfs/v1/{key}?op=CREATE&overwrite=true&noredirect=true&user.name=test");
    let answer = send(web, "PUT", &target, "", &[]).await?;
    let (_, location) = answer.split_once("http://").context("no location")?;
    let (address, target) = location.split_once('/').context("no path")?;
    let target = target.split('"').next().unwrap_or_default();
    // The answer is UTF-8, and a request is ASCII.
    let target = escape(target, "/?&=%.:+~-_");
    let kind = "content-type: application/octet-stream\r\n";
    send(address, "PUT", &format!("/{target}"), kind, content).await?;
    Ok(())
}

/// Runs `forebay local` with its state and its mount point in `dir`.
fn mount(command: Forebay, dir: &TempDir, uri: &str) -> Local {
    let mount_point = dir.path().join("mnt");
    fs::create_dir_all(&mount_point).expect("the directory is writable");
    let command = command.arg("--data-dir").arg(dir.path().join("state"));
    Local::start(command, &mount_point, [uri]).expect("it mounts")
}

#[track_caller]
fn eventually(what: &str, is_done: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_mins(1);
    while !is_done() {
        assert!(Instant::now() < end, "not within a minute: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Hadoop"]
async fn hdfs_is_an_under_store() {
    let hdfs = start(&[]);
    let web = hdfs.web.to_string();
    let put: Put = Arc::new(move |key, content| {
        let (web, key) = (web.clone(), key.to_owned());
        Box::pin(async move { upload(&web, &key, &content).await.unwrap() })
    });
    at_root(&format!("hdfs://{}", hdfs.address), &[], put.clone()).await;
    let directory = "/webhdfs/v1/a/b?op=MKDIRS";
    let made = send(&hdfs.web.to_string(), "PUT", directory, "", &[]).await;
    made.unwrap();
    // Of two NameNodes, the first accepts connections and never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    let uri = format!("hdfs://{silent},{}", hdfs.address);
    let store = below_prefix(&uri, &[("request_timeout", "2s")], put.clone(), Keys::Paths).await;
    conformance::pieces_are_bounded(&*store).await;

    // And through a mount.
    put("table/day=1/part-0", Bytes::from_static(b"first")).await;
    let dir = TempDir::new().unwrap();
    let command = Forebay::new("local")
        .unwrap()
        .args(["--option", "sync=always"]);
    let uri = format!("hdfs://{}/table", hdfs.address);
    let local = mount(command, &dir, &uri);
    let part = local.mount_point.join("day=1/part-0");
    assert_eq!(fs::read_to_string(&part).unwrap(), "first");
    put("table/day=1/part-0", Bytes::from_static(b"second")).await;
    assert_eq!(fs::read_to_string(&part).unwrap(), "second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Hadoop and Kerberos"]
async fn hdfs_is_read_and_written_with_kerberos() {
    let kdc = Kdc::start().unwrap();
    let hdfs = start_secure(&kdc).unwrap();
    let web = &hdfs.web.to_string();
    upload(web, "table/part-0", b"first").await.unwrap();
    let uri = format!("hdfs://{}/table", hdfs.address);
    let dir = TempDir::new().unwrap();
    let tickets = dir.path().join("tickets");
    let tickets = tickets.to_str().unwrap();
    let command = |name| {
        let configuration = kdc.configuration();
        let command = Forebay::new(name).unwrap().env("KRB5CCNAME", tickets);
        command.env("KRB5_CONFIG", configuration.to_str().unwrap())
    };

    let refused = command("doctor").arg(&uri).run().unwrap().stdout;
    let refused = String::from_utf8(refused).unwrap();
    assert!(
        refused.contains("no valid Kerberos ticket") && refused.contains("run kinit"),
        "{refused}"
    );

    kdc.kinit(tickets).unwrap();
    let local = mount(command("local").arg("--option=write=through"), &dir, &uri);
    let mount_point = &local.mount_point;
    let names = fs::read_dir(mount_point).unwrap();
    let names: Vec<_> = names.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["part-0"]);
    let part = fs::read_to_string(mount_point.join("part-0"));
    assert_eq!(part.unwrap(), "first");
    fs::write(mount_point.join("part-1"), "second").unwrap();
    let mut cat = hdfs.java("org.apache.hadoop.fs.FsShell").unwrap();
    cat.env("KRB5CCNAME", tickets)
        .args(["-cat", "/table/part-1"]);
    assert_eq!(run(&mut cat).unwrap(), "second");
    the_image_can_authenticate(&kdc, &uri).unwrap();
}

/// The image has the library, and gets a ticket with nothing but what the operator gives to a pod.
fn the_image_can_authenticate(kdc: &Kdc, uri: &str) -> anyhow::Result<()> {
    let dir = TempDir::new()?;
    let (archive, root) = (dir.path().join("image.tar"), dir.path().join("root"));
    fs::create_dir(&root)?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/program-image.sh");
    let program = env::var("FOREBAY_BIN").context("run make test-stores")?;
    let mut make = Command::new(script);
    run(make.arg("image").arg(&archive).args([&program, "/usr/bin"]))?;
    let mut unpack = Command::new("tar");
    let unpack = unpack
        .current_dir(dir.path())
        .args(["-xf", "image.tar", "layer.tar"]);
    run(unpack)?;
    let mut unpack = Command::new("tar");
    run(unpack
        .arg("-C")
        .arg(&root)
        .arg("-xf")
        .arg(dir.path().join("layer.tar")))?;
    for (from, to) in [(kdc.keytab(), "keytab"), (kdc.configuration(), "krb5.conf")] {
        fs::copy(from, root.join(to))?;
    }
    let mut doctor = Command::new("chroot");
    let doctor = doctor.arg(&root).args(["/usr/bin/forebay", "doctor", uri]);
    let doctor = doctor
        .env("KRB5_CONFIG", "/krb5.conf")
        .env("KRB5_CLIENT_KTNAME", "/keytab")
        .env("KRB5CCNAME", "MEMORY:forebay");
    // Other checks may fail: there is no /dev/fuse.
    let found = String::from_utf8(doctor.output()?.stdout)?;
    let store = found
        .lines()
        .find(|line| line.contains(uri))
        .unwrap_or(&found);
    assert!(store.starts_with("ok"), "{found}");
    Ok(())
}
