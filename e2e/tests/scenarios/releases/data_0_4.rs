//! Data directories and backups of version 0.4, at feature level 2: with an era, a frozen mount, and the log of dirty files.

use super::features::{self, Release};

const RELEASE: Release = Release {
    name: "0.4",
    has_frozen_mounts: true,
};

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.4"]
fn record_local() {
    features::record_local(RELEASE);
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.4"]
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
