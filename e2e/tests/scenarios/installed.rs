//! Forebay as users install it, outside the checkout: each installation reads a bucket.

use crate::world::{BUCKET, World, assert_same};
use forebay_testkit::process::{Forebay, Local};
use std::{
    env, fs,
    os::unix::net::UnixDatagram,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const UNIT: &str = "lib/systemd/system/forebay-local@.service";

/// What a command that must succeed prints.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

/// The file of `make package` whose name ends in `suffix`.
fn package(suffix: &str) -> PathBuf {
    let dir = env::var_os("PACKAGES").expect("run make test-package");
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let is_wanted = |name: &str| name.contains(env!("CARGO_PKG_VERSION")) && name.ends_with(suffix);
    let mut found = files.filter(|path| is_wanted(path.file_name().unwrap().to_str().unwrap()));
    found.next().unwrap()
}

fn assert_reads_a_bucket(world: &World, prefix: &Path) {
    let content = world.put("dir/file", 1, 3 << 20);
    let command = Forebay::at(&prefix.join("bin/forebay"), "local")
        .s3(&world.server.endpoint, Some(&world.credentials))
        .env("XDG_CACHE_HOME", world.dir.path().to_str().unwrap());
    let local = Local::start(command, &world.mount_point(), [format!("s3://{BUCKET}")]).unwrap();
    assert_same(&world.at("dir/file"), &content);
    assert!(local.stop().unwrap().success());
}

fn assert_is_complete(prefix: &Path) {
    for program in ["forebay", "forebay-operator", "forebay-csi"] {
        let program = prefix.join("bin").join(program);
        run(Command::new(&program).arg("--help"));
        let sections = run(Command::new("readelf").arg("--sections").arg(&program));
        assert!(!sections.contains(".symtab") && !sections.contains(".debug_info"));
    }
    for helper in ["mount.forebay", "mount.fuse.forebay", "umount.fuse.forebay"] {
        let help = run(Command::new(prefix.join("sbin").join(helper)).arg("--help"));
        assert!(help.contains("mount(8)"), "{help}");
    }
    let complete = "source \"$0\"; COMP_WORDS=(forebay loc) COMP_CWORD=1; _forebay forebay loc forebay; echo $COMPREPLY";
    let completions = prefix.join("share/bash-completion/completions/forebay");
    assert_eq!(
        run(Command::new("bash").args(["-c", complete]).arg(completions)),
        "local\n"
    );
    let page = run(Command::new("man")
        .arg("--manpath")
        .arg(prefix.join("share/man"))
        .arg("forebay-local"));
    assert!(page.contains("--data-dir"), "{page}");
}

/// Runs the unit's command with the example configuration, and listens as systemd does.
fn assert_the_unit_serves(world: &World, root: &Path) {
    let unit = fs::read_to_string(root.join("usr").join(UNIT)).unwrap();
    let unit = unit.replace("/usr/bin/", &format!("{}/usr/bin/", root.display()));
    let unit = unit.replace("/etc/forebay/", &format!("{}/etc/forebay/", root.display()));
    let instance = root.join("forebay-local@data.service");
    fs::write(&instance, &unit).unwrap();
    let mut verify = Command::new("systemd-analyze");
    let verified = verify
        .args(["verify", "--man=no"])
        .arg(&instance)
        .output()
        .unwrap();
    let findings = String::from_utf8_lossy(&verified.stderr);
    assert!(
        verified.status.success() && !findings.contains("forebay"),
        "{findings}"
    );

    let options = format!("{{ endpoint = {:?}, ", world.server.endpoint);
    let config = fs::read_to_string(root.join("usr/share/doc/forebay/example.toml")).unwrap();
    let config = config
        .replace("/mnt/data", world.mount_point().to_str().unwrap())
        .replace("BUCKET", BUCKET)
        .replace("{ ", &options);
    fs::write(root.join("etc/forebay/data.toml"), config).unwrap();
    let start = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="));
    let start = start.unwrap().replace("%i", "data");
    let words: Vec<_> = start.split(' ').collect();
    let socket = root.join("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    systemd
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    let content = world.put("served", 2, 1 << 20);
    let command = Forebay::at(Path::new(words[0]), words[1])
        .args(&words[2..])
        .env("AWS_ACCESS_KEY_ID", &world.credentials.access_key)
        .env("AWS_SECRET_ACCESS_KEY", &world.credentials.secret_key)
        .env("XDG_CACHE_HOME", root.to_str().unwrap())
        .env("NOTIFY_SOCKET", socket.to_str().unwrap());
    let local = Local::configured(command, &world.mount_point()).unwrap();
    let mut message = [0; 64];
    let length = systemd.recv(&mut message).unwrap();
    assert_eq!(message[..length].trim_ascii(), b"READY=1");
    assert_same(&world.at("served"), &content);
    assert!(local.stop().unwrap().success());
}

#[test]
#[ignore = "needs root and the packages: make test-package"]
fn the_debian_package_installs_and_reads_a_bucket() {
    let (world, deb) = (World::new(), package(".deb"));
    // This system can provide its dependencies; the root below has none of them.
    run(Command::new("apt-get")
        .args(["install", "--simulate"])
        .arg(&deb));
    let root = world.dir.path().join("root");
    fs::create_dir_all(root.join("var/lib/dpkg")).unwrap();
    let dpkg = || {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg("--root").arg(&root);
        dpkg.args([
            "--log=/dev/null",
            "--force-depends",
            "--force-script-chrootless",
        ]);
        // Container images leave out manuals.
        dpkg.arg("--path-include=*");
        dpkg
    };
    run(dpkg().arg("--install").arg(&deb));
    assert_is_complete(&root.join("usr"));
    assert_reads_a_bucket(&world, &root.join("usr"));
    assert_the_unit_serves(&world, &root);
    run(dpkg().args(["--remove", "forebay"]));
    assert!(!root.join("usr/bin/forebay").exists());
    assert!(root.join("etc/forebay/data.toml").exists());
}

#[test]
#[ignore = "needs the packages: make test-package"]
fn the_archive_unpacks_and_reads_a_bucket() {
    let world = World::new();
    let prefix = world.dir.path().join("local");
    fs::create_dir(&prefix).unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-xf").arg(package(".tar.gz"));
    run(tar.arg("--strip-components=1").arg("-C").arg(&prefix));
    assert_is_complete(&prefix);
    let unit = fs::read_to_string(prefix.join(UNIT)).unwrap();
    assert!(unit.contains("ExecStart=/usr/local/bin/forebay "));
    assert_reads_a_bucket(&world, &prefix);
}

#[test]
#[ignore = "needs an installation by Cargo: make test-cargo-install"]
fn what_cargo_installs_from_git_reads_a_bucket() {
    let prefix = env::var_os("INSTALLED").expect("run make test-cargo-install");
    assert_reads_a_bucket(&World::new(), Path::new(&prefix));
}
