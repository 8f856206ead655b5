//! What the conformance suite does not check about writing: mounts, races, faults and permissions.

#![expect(clippy::unwrap_used, reason = "the steps of a test")]

use super::{eventually, mount, start};
use crate::open;
use bytes::Bytes;
use forebay_testkit::{
    hdfs::Hdfs,
    process::{Forebay, Local},
    s3::synthetic,
};
use forebay_types::Code;
use forebay_ufs::{
    Depth, Leftovers, NewObject, PART_SIZE,
    Precondition::{Absent, Version},
    PropertiesFrom, UnderStore,
};
use futures::{TryStreamExt as _, future::join_all};
use std::{
    fs,
    io::{ErrorKind, Write as _},
    os::unix::fs::MetadataExt as _,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

#[test]
#[ignore = "needs Hadoop"]
fn programs_write_through_a_mount() {
    let hdfs = start(&[]);
    let large = synthetic(1, 5 * PART_SIZE + 7);
    let large = large.bytes(0..large.size()).unwrap();
    hdfs.dfs("-mkdir /through /back").unwrap();
    for mode in ["through", "back"] {
        let dir = TempDir::new().unwrap();
        let command = Forebay::new("local")
            .unwrap()
            .arg(format!("--option=write={mode}"));
        let local = mount(command, &dir, &format!("hdfs://{}/{mode}", hdfs.address));
        let at = |path: &str| local.mount_point.join(path);
        fs::create_dir_all(at("job/empty")).unwrap();
        fs::write(at("job/large"), &large).unwrap();
        for name in ["job/log", "job/new", "job/gone"] {
            fs::write(at(name), name).unwrap();
        }
        fs::rename(at("job/new"), at("job/log")).unwrap();
        let log = fs::File::options().append(true).open(at("job/log"));
        log.unwrap().write_all(b" and more").unwrap();
        fs::remove_file(at("job/gone")).unwrap();
        fs::remove_dir(at("job/empty")).unwrap();
        fs::rename(at("job"), at("done")).unwrap();
        let refused = fs::write(at("12:00"), "").unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidInput, "{refused}");
        assert!(local.stop().unwrap().success());

        // As Hadoop's own client sees it.
        let paths = hdfs.dfs(&format!("-ls -R -C /{mode}")).unwrap();
        assert_eq!(
            paths,
            format!("/{mode}/done\n/{mode}/done/large\n/{mode}/done/log\n")
        );
        hdfs.dfs(&format!("-get /{mode}/done {}", dir.path().display()))
            .unwrap();
        let fetched = |path| fs::read(dir.path().join(path)).unwrap();
        assert_eq!(fetched("done/log"), b"job/new and more");
        assert!(fetched("done/large") == large, "{mode}: the bytes differ");
    }
}

#[test]
#[ignore = "needs Hadoop"]
fn modes_and_owners_are_shown_and_written() {
    let hdfs = start(&[("dfs.permissions.enabled", "true")]);
    for line in [
        "-mkdir -p /data/home",
        "-touchz /data/key /data/pod",
        "-chmod 600 /data/key /data/pod",
        "-chmod 750 /data /data/home",
        "-chown daemon:daemon /data/key",
    ] {
        hdfs.dfs(line).unwrap();
    }
    let uri = format!("hdfs://{}/data", hdfs.address);
    let local = |option: &str, dir| {
        let command = Forebay::new("local").unwrap();
        mount(
            command.args(["-o", "write=through", "-o", option]),
            dir,
            &uri,
        )
    };
    let run = |local: &Local, script: &str| {
        let mut shell = Command::new("sh");
        let status = shell
            .args(["-ec", script])
            .current_dir(&local.mount_point)
            .status();
        assert!(status.unwrap().success(), "{script}");
    };
    let mode =
        |local: &Local, path| fs::metadata(local.mount_point.join(path)).unwrap().mode() & 0o7777;
    let dirs = [(); 2].map(|()| TempDir::new().unwrap());

    let machine = local("sync=100ms", &dirs[0]);
    assert_eq!(
        ["", "home", "key"].map(|path| mode(&machine, path)),
        [0o750, 0o750, 0o600]
    );
    run(&machine, "test $(stat -c %U:%G key) = daemon:daemon");
    run(
        &machine,
        "echo > key; sed -i 1d key; chmod 700 home; umask 077; mkdir dir; echo > small; head -c 20M /dev/zero > large",
    );
    // Pods see the defaults.
    let pod = local("networks=127.0.0.1", &dirs[1]);
    assert_eq!(["home", "pod"].map(|path| mode(&pod, path)), [0o755, 0o644]);
    run(&pod, "sed -i 1d pod");
    let stored =
        hdfs.dfs("-stat %n,%a /data/dir /data/home /data/key /data/large /data/pod /data/small");
    assert_eq!(
        stored.unwrap(),
        "dir,700\nhome,700\nkey,600\nlarge,600\npod,600\nsmall,600\n"
    );
    assert_eq!(
        hdfs.dfs("-stat %u:%g /data/key").unwrap(),
        "daemon:daemon\n"
    );

    // Of a new file, the first comparison takes no further permissions.
    let sync = Forebay::new("fs").unwrap().arg("sync");
    sync.arg(&machine.mount_point).output().unwrap();
    hdfs.dfs("-chmod 755 /data /data/home /data/small").unwrap();
    eventually("the mount follows", || {
        ["small", "home", ""].map(|path| mode(&machine, path)) == [0o755; 3]
    });
}

/// One test, because starting HDFS takes longer than all of these.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Hadoop"]
async fn writes_survive_races_and_faults() {
    let hdfs = start(&[("dfs.permissions.enabled", "true")]);
    hdfs.dfs("-mkdir /race /order /unfinished /kept /lost /full")
        .unwrap();
    one_of_many_clients_creates_a_file(&hdfs).await;
    parts_arrive_in_any_order(&hdfs).await;
    unfinished_uploads_are_hidden_and_deleted(&hdfs).await;
    a_replaced_file_keeps_its_properties(&hdfs).await;
    a_lost_response_is_no_conflict(&hdfs).await;
    refusals_have_their_codes(&hdfs).await;
}

fn store(hdfs: &Hdfs, path: &str, options: &[(&str, &str)]) -> Arc<dyn UnderStore> {
    open(&format!("hdfs://{}{path}", hdfs.address), options)
}

async fn one_of_many_clients_creates_a_file(hdfs: &Hdfs) {
    let puts = (0..8).map(async |client| {
        let store = store(hdfs, "/race", &[]);
        let content = client.to_string();
        let put =
            store
                .writer()
                .unwrap()
                .put(NewObject::new(b"f", content.clone().into(), &Absent));
        put.await.map(|_| content).map_err(|error| error.code)
    });
    let mut results = join_all(puts).await;
    results.retain(|result| *result != Err(Code::Stale));
    assert_eq!(results, [Ok(hdfs.dfs("-cat /race/f").unwrap())]);
    assert_eq!(hdfs.files("/race").unwrap(), ["/race/f"]);
}

async fn parts_arrive_in_any_order(hdfs: &Hdfs) {
    let store = store(hdfs, "/order", &[("connections", "1")]);
    let writer = store.writer().unwrap();
    let contents = [("a", PART_SIZE), ("b", PART_SIZE), ("c", 5)];
    let contents = contents.map(|(letter, size)| letter.repeat(size as usize));
    let upload = writer
        .create_upload(b"f", PropertiesFrom::Replaced)
        .await
        .unwrap();
    let mut parts = Vec::new();
    for number in [3, 2, 1] {
        let content = Bytes::from(contents[number as usize - 1].clone());
        parts.insert(
            0,
            writer
                .upload_part(&upload, number, content.into())
                .await
                .unwrap(),
        );
    }
    writer
        .complete_upload(&upload, &parts, Some(&Absent))
        .await
        .unwrap();
    assert!(hdfs.dfs("-cat /order/f").unwrap() == contents.concat());
    eventually("the parked parts are deleted", || {
        hdfs.files("/order").unwrap() == ["/order/f"]
    });
}

async fn unfinished_uploads_are_hidden_and_deleted(hdfs: &Hdfs) {
    let client = |write| store(hdfs, "/unfinished", &[("write", write)]);
    let first = client("through");
    let next = client("through");
    let writer = first.writer().unwrap();
    let mut uploads = Vec::new();
    for key in ["recorded", "abandoned", "directory/f", "slow"] {
        uploads.push(
            writer
                .create_upload(key.as_bytes(), PropertiesFrom::Replaced)
                .await
                .unwrap(),
        );
    }
    let path = |n: usize| format!("/unfinished/{}", uploads[n].id);
    hdfs.dfs(&format!(
        "-touch -m -t 20200101:000000 {} {}",
        path(1),
        path(3)
    ))
    .unwrap();
    writer
        .upload_part(&uploads[3], 1, Bytes::from("x").into())
        .await
        .unwrap();
    let list = async |store: &dyn UnderStore| {
        let pages: Vec<_> = store
            .list(b"", Depth::Recursive)
            .try_collect()
            .await
            .unwrap();
        assert_eq!(pages, []);
    };
    list(&*client("off")).await;
    assert_eq!(hdfs.files("/unfinished").unwrap().len(), 4);
    let hidden = next.stat(uploads[0].id.as_bytes()).await;
    assert_eq!(hidden.unwrap_err().code, Code::NotFound);

    // As the successor of a killed worker does.
    next.writer()
        .unwrap()
        .abort_upload(&uploads[0])
        .await
        .unwrap();
    next.writer()
        .unwrap()
        .remove_directory(b"directory/", Leftovers::Delete)
        .await
        .unwrap();
    list(&*next).await;
    assert_eq!(hdfs.files("/unfinished").unwrap(), [path(3)]);
    let dropped = writer
        .upload_part(&uploads[1], 1, Bytes::from("x").into())
        .await;
    assert_eq!(dropped.unwrap_err().code, Code::NotFound);
    drop(first);
    eventually("a closed store leaves nothing", || {
        hdfs.files("/unfinished").unwrap().is_empty()
    });
}

async fn a_replaced_file_keeps_its_properties(hdfs: &Hdfs) {
    for line in [
        "-Ddfs.replication=2 -Ddfs.blocksize=2m -touchz /kept/f",
        "-chown ann:sales /kept/f",
        "-setfacl --set user::rw-,user:bob:rw-,group::r--,mask::r--,other::--- /kept/f",
        "-setfacl -m default:user:eve:rwx /kept",
    ] {
        hdfs.dfs(line).unwrap();
    }
    let properties = || ["-getfacl /kept/f", "-stat %r,%o /kept/f"].map(|it| hdfs.dfs(it).unwrap());
    let before = properties();
    let store = store(hdfs, "/kept", &[]);
    let version = Version(store.stat(b"f").await.unwrap().fingerprint);
    store
        .writer()
        .unwrap()
        .put(NewObject::new(b"f", "new".into(), &version))
        .await
        .unwrap();
    assert_eq!(properties(), before);
}

async fn a_lost_response_is_no_conflict(hdfs: &Hdfs) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = open(
        &format!("hdfs://{}/lost", listener.local_addr().unwrap()),
        &[],
    );
    let namenode = hdfs.address;
    let lost = Arc::new(AtomicUsize::new(0));
    let count = lost.clone();
    let proxy = tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(namenode).await.unwrap();
            tokio::spawn(lose_renames(client, server, count.clone()));
        }
    });
    let writer = store.writer().unwrap();
    let first = writer
        .put(NewObject::new(b"a/f", "1".into(), &Absent))
        .await
        .unwrap();
    let second = writer
        .put(NewObject::new(b"a/f", "2".into(), &Version(first.content)))
        .await
        .unwrap();
    writer
        .rename(b"a/f", &second.content, b"a/g", &Absent)
        .await
        .unwrap();
    writer.rename_directory(b"a/", b"b/").await.unwrap();
    proxy.abort();
    assert_eq!(lost.load(SeqCst), 4);
    assert_eq!(hdfs.files("/lost").unwrap(), ["/lost/b/g"]);
}

/// Relays a connection, and closes it in place of the response to a rename.
async fn lose_renames(
    mut client: TcpStream,
    mut server: TcpStream,
    lost: Arc<AtomicUsize>,
) -> std::io::Result<()> {
    let mut request = vec![0; 1 << 16];
    let mut response = vec![0; 1 << 16];
    let mut has_renamed = false;
    loop {
        tokio::select! {
            Ok(n @ 1..) = client.read(&mut request) => {
                has_renamed |= request[..n].windows(7).any(|word| word == b"rename2");
                server.write_all(&request[..n]).await?;
            }
            Ok(n @ 1..) = server.read(&mut response) => {
                if has_renamed {
                    lost.fetch_add(1, SeqCst);
                    return Ok(());
                }
                client.write_all(&response[..n]).await?;
            }
            else => return Ok(()),
        }
    }
}

async fn refusals_have_their_codes(hdfs: &Hdfs) {
    let mut admin = hdfs.java("org.apache.hadoop.hdfs.tools.DFSAdmin").unwrap();
    crate::server::run(admin.args(["-setSpaceQuota", "1", "/full"])).unwrap();
    let stranger = &[("user", "stranger")][..];
    for (path, options, key, code) in [
        ("/full", &[][..], "f", Code::QuotaExceeded),
        ("/race", stranger, "g", Code::PermissionDenied),
        ("/race", &[], &"n".repeat(256), Code::NameTooLong),
        ("/race", &[], ".forebay-upload-1", Code::InvalidArgument),
        ("/", &[], "race", Code::Stale),
        // The directory of a mount is not created again.
        ("/missing", &[], "a/f", Code::Unavailable),
    ] {
        let store = store(hdfs, path, options);
        let put =
            store
                .writer()
                .unwrap()
                .put(NewObject::new(key.as_bytes(), Bytes::from("x"), &Absent));
        let error = put.await.unwrap_err();
        assert_eq!(
            (error.code, error.message.lines().count()),
            (code, 1),
            "{error}"
        );
    }
    let store = store(hdfs, "/", &[]);
    let writer = store.writer().unwrap();
    assert_eq!(
        writer
            .remove_directory(b"race/", Leftovers::Delete)
            .await
            .unwrap_err()
            .code,
        Code::NotEmpty
    );
    assert!(!writer.enforces_conditions().await.unwrap());
}
