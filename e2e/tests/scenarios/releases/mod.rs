//! What releases have stored opens in this version, from the archives in `e2e/releases`.
//!
//! The ignored tests named `record_…` write those archives: `make fixtures RELEASE=0.2` runs them with the program of that
//! release.

pub(crate) mod archive;
mod bucket;
mod data_0_1;
mod data_0_2;
mod data_0_3;
mod data_0_4;
mod data_0_5;
mod features;
mod refused;
mod tree;

use crate::world::{BUCKET, World, eventually};
use forebay_testkit::{playground::Playground, process::Forebay};
use forebay_types::Level;
use rustix::process::Signal;
use std::{env, path::PathBuf, time::Duration};

const PATIENCE: Duration = Duration::from_secs(40);

/// The file in a world with the key that seals credentials.
const KEY: &str = "seal-key";

/// The program of a release, as `make release-0.N` has built it.
pub(crate) fn program(release: &str) -> PathBuf {
    let releases = env::var_os("RELEASES").expect("run this test with: make upgrades");
    PathBuf::from(releases).join(release).join("bin/forebay")
}

/// `forebay WORDS` for the cluster of `masters`.
pub(crate) fn command(masters: &str, words: &str) -> Forebay {
    let mut words = words.split(' ');
    let command = Forebay::new(words.next().unwrap()).unwrap();
    command.env("FOREBAY_MASTER", masters).args(words)
}

/// What that command prints; it must succeed.
pub(crate) fn run(masters: &str, words: &str) -> String {
    command(masters, words).output().unwrap()
}

/// The first leader raises the feature level to the floor, and `forebay local` to what `write=back` needs.
#[track_caller]
fn assert_level(masters: &str, level: Level) {
    let report = run(masters, "upgrade status");
    let raised = format!("feature level {level} of");
    assert!(report.contains(&raised), "{report}");
}

#[track_caller]
fn assert_stored(world: &World, key: &str, expected: &[u8]) {
    eventually(key, PATIENCE, || {
        world.stored(key).is_some_and(|found| found == expected)
    });
}

/// Ends all processes at one moment, so that none reacts to the end of another.
fn crash(playground: Playground) {
    for member in &playground.members {
        // It may have ended already.
        let _ = playground.signal(member, Signal::STOP);
    }
    for member in &playground.members {
        playground.kill(member).unwrap();
    }
    drop(playground);
}

/// A playground in a directory of the world, with the bucket at `/bucket`. Nothing is listed twice, so an empty bucket
/// does not remove what an archive has.
fn start_playground(world: &World, dir: &str, args: &str) -> Playground {
    let key = world.dir.path().join(KEY);
    let mut command = world.with_store("playground");
    if key.exists() {
        command = command.env("FOREBAY_SEAL_KEY", key.to_str().unwrap());
    }
    let command = command
        .arg(world.dir.path().join(dir))
        .arg(format!("/bucket=s3://{BUCKET}"));
    Playground::start(command.args(["-o", "sync=never"]).args(args.split(' '))).unwrap()
}

/// The address of the master of a `forebay local`.
pub(crate) fn local_master(world: &World) -> String {
    let mut master = [0; 4096];
    let length = rustix::fs::getxattr(world.mount_point(), "user.forebay.master", &mut master);
    String::from_utf8(master[..length.unwrap()].to_vec()).unwrap()
}
