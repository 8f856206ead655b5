//! Data directories and backups of version 0.5: at feature level 3, and at level 0, because an upgrade never raised it.

use super::{
    archive::{pack, revive},
    assert_level, assert_stored,
    data_0_2::local,
    features::{self, Release},
    local_master, run,
};
use crate::{
    node::{in_place::content, program::Program},
    write_faults::fail_to_write,
};
use forebay_testkit::s3::{Effect, Fault, Op};
use forebay_types::Level;
use std::fs;

const RELEASE: Release = Release {
    name: "0.5",
    has_frozen_mounts: true,
};

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.5"]
fn record_local() {
    features::record_local(RELEASE);
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.5"]
fn record_cluster() {
    features::record_cluster(RELEASE);
}

#[test]
fn a_killed_mount_keeps_its_data_and_finishes_its_move() {
    features::a_killed_mount_keeps_its_data_and_finishes_its_move(RELEASE);
}

#[test]
fn a_crashed_cluster_keeps_its_data_and_finishes_its_move() {
    features::a_crashed_cluster_keeps_its_data_and_finishes_its_move(RELEASE);
}

#[test]
fn a_restored_backup_keeps_its_metadata_and_finishes_its_move() {
    features::a_restored_backup_keeps_its_metadata_and_finishes_its_move(RELEASE);
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.5"]
fn record_level_0() {
    let world = revive("0.2", "local");
    let refuse = |effect, below| {
        world
            .server
            .inject(Fault::new(effect).on(Op::Put).below(below))
    };
    let _denied = refuse(Effect::AccessDenied, "through/");
    let _down = refuse(Effect::Hold, "back/");
    let mut local = local(&world);
    fail_to_write(&world, "through/later", "refused again");
    let mut program = Program::start(&world.mount_point());
    program.run("write('scratch/later', b'in no store')");
    program.run("write('back/later', b'not uploaded'); os.fsync(os.open('back/later', 0))");
    let status = run(&local_master(&world), "upgrade status");
    assert!(status.contains("feature level 0 of 3"), "{status}");
    local.process.kill();
    program.end();
    pack(&world, "level-0", &["state", "cache"]);
}

#[test]
fn dirty_unsent_and_scratch_files_at_level_0_are_whole_and_the_level_rises() {
    let world = revive("0.5", "level-0");
    let identity = fs::read_to_string(world.dir.path().join("state/master/forebay.json")).unwrap();
    assert!(identity.contains(r#""format":1"#), "{identity}");
    let local = local(&world);
    assert_level(&local_master(&world), Level::OUTBOX);
    assert_stored(&world, "back/dirty", b"closed, and not uploaded");
    assert_stored(&world, "back/later", b"not uploaded");
    assert!(fs::read(world.at("scratch/file")).unwrap() == content("ab"));
    assert_eq!(fs::read(world.at("scratch/later")).unwrap(), b"in no store");
    world.fs(&["retry"], "through");
    assert_stored(&world, "through/unsent", b"refused by the store");
    assert_stored(&world, "through/later", b"refused again");
    assert!(local.stop().unwrap().success());
}
