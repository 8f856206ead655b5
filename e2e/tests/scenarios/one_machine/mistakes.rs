//! The help, and the advice for usual mistakes.

use super::{Machine, refused, stderr};
use forebay_testkit::process::forebay;
use std::{fs, io, os::unix::fs::symlink, process::Command};

#[test]
fn habits_from_other_tools_get_advice() {
    let machine = Machine::new();
    for (args, advice) in [
        (
            &["--region", "x"][..],
            "use --option region=VALUE (see 'forebay mount --help')",
        ),
        (
            &["--endpoint-url=http://127.0.0.1:1"],
            "use --option endpoint=URL",
        ),
        (&["--allow-delete"], "use --option write=through"),
        (&["-f"], "'forebay local' stays in the foreground"),
        (&["--datadir", "x"], "'--data-dir'"),
        (&["--nonsense"], "'--nonsense' found (see"),
        (&["-o", "allow_other"], "use --allow-other"),
        (
            &["-o", "url=http://127.0.0.1:1"],
            "use --option endpoint=URL",
        ),
        (&["-o", "region=x,write=back"], "repeat --option"),
        (&["-o", "write=yes"], "use off, through or back"),
        (
            &["-o", "endpoint=127.0.0.1:1"],
            "http:// or https:// is missing",
        ),
        (
            &["x=http://127.0.0.1:1/bucket"],
            "s3://BUCKET, and add --option endpoint=URL",
        ),
    ] {
        refused(machine.mount(args), 2, advice);
    }
    refused(
        machine.forebay("mount").args(["s3://data", "/mnt"]),
        2,
        "as in '/mnt s3://data'",
    );
    refused(machine.forebay("ls"), 2, "use 'forebay fs ls'");
    refused(machine.forebay("status"), 2, "use 'forebay report'");
}

#[test]
fn a_mistaken_endpoint_gets_advice() {
    let machine = Machine::new();
    let address = machine.world.server.address();
    let with_tls = format!("endpoint=https://{address}");
    refused(
        machine.mount(&["-o", &with_tls, "-o", "retries=0"]),
        1,
        "write it with http://",
    );
    let in_uri = format!("x=s3://{address}/data");
    refused(
        machine.mount(&[&in_uri]),
        2,
        "give the host in the option endpoint",
    );
}

#[test]
fn a_mount_point_is_refused_inside_its_store_and_around_its_cache() {
    let machine = Machine::new();
    let point = machine.world.mount_point();
    symlink(machine.path(""), machine.path("link")).unwrap();
    for store in ["mnt", "", "link"] {
        let mount = machine
            .forebay("mount")
            .arg(&point)
            .arg(machine.path(store));
        refused(mount, 2, "contains its own mount point");
    }
    refused(
        machine.mount(&["--data-dir", "~/mnt/state"]),
        2,
        "is inside the mount point",
    );
    assert_eq!(fs::read_dir(point).unwrap().count(), 0);
}

#[test]
fn a_configuration_file_takes_paths_as_a_shell_does() {
    let machine = Machine::new();
    fs::create_dir(machine.path("store")).unwrap();
    fs::write(machine.path("store/a"), "content").unwrap();
    let config = "mount_point = '~/mnt'\ndata_dir = '$HOME/state'\n[[mounts]]\npath = '/'\nuri = '~/store'\n";
    fs::write(machine.path("local.toml"), config).unwrap();
    machine
        .forebay("mount")
        .arg("--config")
        .arg(machine.path("local.toml"))
        .output()
        .unwrap();
    assert_eq!(fs::read(machine.world.at("a")).unwrap(), b"content");
    assert!(machine.path("state/master").is_dir());
}

#[test]
fn the_help_starts_with_mount_and_ends_with_internal_commands() {
    let machine = Machine::new();
    for flag in ["--help", "-h", "help"] {
        let help = machine.forebay(flag).output().unwrap();
        let titles: Vec<_> = help
            .lines()
            .filter(|line| line.ends_with("ommands:"))
            .collect();
        assert!(help.contains("Mount commands:\n  mount "), "{help}");
        assert_eq!(titles.first(), Some(&"Mount commands:"), "{help}");
        assert_eq!(titles.last(), Some(&"Internal commands:"), "{help}");
    }
}

#[test]
fn a_closed_pipe_is_silent() {
    let machine = Machine::new();
    machine.world.put_bytes("a", b"content\n");
    machine.mount(&[]).output().unwrap();
    for args in [
        "fs ls",
        "fs ls --json",
        "fs cat a",
        "fs find",
        "fs stat a",
        "report",
        "find",
        "usage --csv",
    ] {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let output = Command::new(forebay().unwrap())
            .args(args.split(' '))
            .current_dir(machine.world.mount_point())
            .stdout(writer)
            .output()
            .unwrap();
        assert_eq!(stderr(&output), "", "{args}");
    }
}
