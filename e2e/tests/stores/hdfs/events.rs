//! The program in the Hadoop jar posts the events of a NameNode to the webhook of `forebay local`.

use super::{eventually, mount, start};
use forebay_testkit::{hdfs::Jvm, port, process::Forebay};
use std::{fs, path::Path};
use tempfile::TempDir;
use walkdir::WalkDir;

const PROGRAM: &str = "io.forebay.hadoop.events.HdfsEvents";
const TOKEN: &str = "the-token-of-the-test";

/// Each file with its content; `None` if the tree changes meanwhile.
fn files(root: &Path) -> Option<String> {
    let mut files = Vec::new();
    for entry in WalkDir::new(root).sort_by_file_name() {
        let entry = entry.ok()?;
        if entry.file_type().is_file() {
            let name = entry.path().strip_prefix(root).ok()?.display();
            files.push(format!("{name}={}", fs::read_to_string(entry.path()).ok()?));
        }
    }
    Some(files.join(" "))
}

#[test]
#[ignore = "needs Hadoop and the jar"]
fn changes_show_without_listings() {
    let hdfs = start(&[("dfs.permissions.enabled", "true")]);
    let dir = TempDir::new().unwrap();
    let webhook = port::reserve().unwrap();
    let content = dir.path().join("content");
    fs::write(&content, "ab").unwrap();
    let change = |line: &str| {
        hdfs.dfs(&line.replace("AB", content.to_str().unwrap()))
            .unwrap()
    };
    change("-mkdir -p /db/table/a");
    let uri = format!("hdfs://{}/db/table", hdfs.address);
    let url = format!("http://{webhook}/");
    let serve = || {
        let command = Forebay::new("local")
            .unwrap()
            .env("FOREBAY_WEBHOOK_TOKEN", TOKEN);
        let command = command.args([
            "--option=events=webhook",
            "--option=sync=12h",
            "--option=strict=off",
        ]);
        mount(
            command.arg(format!("--webhook-listen={webhook}")),
            &dir,
            &uri,
        )
    };
    let program = |arguments: &[&str]| {
        let mut command = hdfs.java(PROGRAM).unwrap();
        command.args(arguments).env("FOREBAY_WEBHOOK_TOKEN", TOKEN);
        command
    };
    let local = serve();
    let root = local.mount_point.clone();
    let shows = |expected: &str| eventually(expected, || files(&root).as_deref() == Some(expected));
    shows("");
    change("-put AB /db/table/a/f");
    assert_eq!(files(&root).unwrap(), "", "nothing has reported it yet");

    let mut follower = Jvm::start(&mut program(&[&uri, &url]), "following").unwrap();
    shows("a/f=ab");
    for (line, expected) in [
        ("-appendToFile AB /db/table/a/f", "a/f=abab"),
        ("-truncate 0 /db/table/a/f", "a/f="),
        ("-put AB /db/table/a/ü\"%41+", "a/f= a/ü\"%41+=ab"),
        ("-mv /db/table/a /db/table/b", "b/f= b/ü\"%41+=ab"),
        ("-mv /db/table/b/f /db", "b/ü\"%41+=ab"),
        ("-rm -r /db/table/b", ""),
    ] {
        change(line);
        shows(expected);
    }

    drop(local);
    follower.wait_for("retrying").unwrap();
    let _local = serve();
    shows("");
    change("-mv /db/f /db/table");
    shows("f=");

    for (more, variable, expected) in [
        (
            None,
            Some(("FOREBAY_WEBHOOK_TOKEN", "the-token-of-another-test")),
            "status 401",
        ),
        (
            None,
            Some(("FOREBAY_WEBHOOK_TOKEN", "")),
            "must have a token",
        ),
        (None, Some(("HADOOP_USER_NAME", "ann")), "as the superuser"),
        (Some("--token-file=none"), None, "cannot read --token-file"),
        (Some("--ca-file=core-site.xml"), None, "certificates in PEM"),
        (Some("--ca-file"), None, "usage:"),
    ] {
        let output = program(&[&uri, &url])
            .args(more)
            .envs(variable)
            .output()
            .unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        let last = errors.lines().last().unwrap_or_default();
        assert!(
            !output.status.success() && last.contains(expected),
            "{errors}"
        );
    }
}
