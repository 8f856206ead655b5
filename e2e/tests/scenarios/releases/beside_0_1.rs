//! Processes of version 0.1 and of this one refuse each other with a message.

use super::{PATIENCE, command, kill, masters, program};
use crate::world::{World, eventually};
use forebay_testkit::process::{Forebay, Member, Playground, forebay};
use std::{fs, path::Path};

const MESSAGE: &str = "runs Forebay 0.1, which cannot run beside later versions";

fn playground(world: &World, program: &Path, masters: &str) -> Playground {
    let command = Forebay::at(program, "playground").arg(world.dir.path().join("pg"));
    Playground::start(command.args(["--masters", masters, "/=scratch:"])).unwrap()
}

fn stop(member: &Member) {
    kill(member.pid);
    if let Some(mount_point) = &member.mount_point {
        forebay_testkit::process::detach(mount_point);
    }
}

/// Starts `program` in place of a stopped member.
fn replace(member: &Member, program: &Path) -> forebay_testkit::process::Running {
    Forebay::at(program, &member.role)
        .arg("--config")
        .arg(&member.config)
        .spawn()
        .unwrap()
}

#[test]
#[ignore = "needs the releases: make upgrades"]
fn clients_and_workers_of_one_version_are_refused_by_masters_of_the_other() {
    let (old, new) = (program("0.1"), forebay().unwrap());
    for (master, other) in [(&old, &new), (&new, &old)] {
        let world = World::new();
        let playground = playground(&world, master, "1");
        for role in ["fuse", "worker"] {
            let member = playground.role(role).next().unwrap();
            stop(member);
            if role == "worker" && *other == old {
                // It would refuse the format of this directory before it calls a master.
                fs::remove_dir_all(world.dir.path().join("pg/worker-0")).unwrap();
            }
            if role == "fuse" && *other == old {
                // It would refuse this setting, which it does not know.
                let config = fs::read_to_string(&member.config).unwrap();
                fs::write(&member.config, config.replace("writable = true\n", "")).unwrap();
            }
            let process = replace(member, other);
            let what = format!("{role} of {} says why", other.display());
            eventually(&what, PATIENCE, || {
                // The FUSE host of 0.1 finds out with its first call.
                let _ = member
                    .mount_point
                    .as_ref()
                    .map(|at| fs::metadata(at.join("name")));
                let is_logged_by_master = role == "fuse" && *other == old;
                if is_logged_by_master {
                    return fs::read_to_string(&playground.members[0].log)
                        .unwrap()
                        .contains(MESSAGE);
                }
                process.stderr().contains(MESSAGE)
            });
        }
        let listing = Forebay::at(other, "fs").args(["ls", "/", "--master", &masters(&playground)]);
        let refusal = listing.output().unwrap_err().to_string();
        assert!(refusal.contains(MESSAGE), "{refusal}");
    }
}

#[test]
#[ignore = "needs the releases: make upgrades"]
fn masters_of_both_versions_log_why_they_do_not_talk() {
    let world = World::new();
    let old = program("0.1");
    let playground = playground(&world, &old, "3");
    let members: Vec<_> = playground.role("master").collect();
    stop(members[2]);
    let mut upgraded = replace(members[2], &forebay().unwrap());
    eventually("both say why", PATIENCE, || {
        upgraded.stderr().contains(MESSAGE)
            && fs::read_to_string(&members[0].log)
                .unwrap()
                .contains(MESSAGE)
    });
    let own = members[2].address.as_ref().unwrap();
    assert!(command(own, "upgrade finish").output().is_err());
    upgraded.kill();

    // The migrated directory is not taken for a damaged one.
    let again = Forebay::at(&old, "master")
        .arg("--config")
        .arg(&members[2].config);
    let refusal = again.output().unwrap_err().to_string();
    assert!(refusal.contains("made by a newer Forebay"), "{refusal}");
}
