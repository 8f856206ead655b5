//! Entries of an fstab, through mount(8) and umount(8) in a mount namespace whose `/sbin` has the helpers.

use super::{Machine, stderr};
use forebay_testkit::process::forebay;
use std::{fs, os::unix::fs::symlink, process::Command};

#[test]
fn an_entry_is_mounted_once_and_umount_waits_for_its_files() {
    let machine = Machine::new();
    let world = &machine.world;
    world.put_bytes("a", b"content");
    fs::create_dir(machine.path("sbin")).unwrap();
    for name in ["mount.forebay", "mount.fuse.forebay", "umount.fuse.forebay"] {
        symlink(forebay().unwrap(), machine.path("sbin").join(name)).unwrap();
    }
    let keys = &world.credentials;
    let variables = format!(
        "# The bucket\nAWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY=\"{}\"\n",
        keys.access_key, keys.secret_key
    );
    fs::write(machine.path("keys"), variables).unwrap();
    for kind in ["forebay", "fuse.forebay"] {
        let entry = format!(
            "s3://data {} {kind} _netdev,nofail,x-systemd.automount,write=back,path_style,region=us-east-1,endpoint={},env_file={} 0 0\n",
            world.mount_point().display(),
            world.server.endpoint,
            machine.path("keys").display()
        );
        fs::write(machine.path("fstab"), entry).unwrap();
        let script = r#"set -e; mount --bind sbin /sbin
            mount -T fstab "$PWD/mnt"; mount -T fstab -a
            test "$(grep -c " $PWD/mnt " /proc/self/mounts)" = 1
            cp mnt/a "mnt/$0"; umount mnt"#;
        let output = Command::new("unshare")
            .args([
                "--user",
                "--map-root-user",
                "--mount",
                "sh",
                "-c",
                script,
                kind,
            ])
            .current_dir(world.dir.path())
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("XDG_CACHE_HOME", machine.path(".cache"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{kind}: {}", stderr(&output));
        assert_eq!(world.stored(kind).unwrap(), b"content");
        assert_eq!(machine.caches()[0]["in_use"], false);
    }
}
