//! Forebay as a mount tool: what a user of one machine types and reads.

mod caches;
mod figures;
mod fstab;
mod mistakes;
mod mounting;
mod paths;

use crate::{
    world::{BUCKET, World},
    writing::PATIENCE,
};
use forebay_testkit::{
    interrupt::Entered,
    process::{Forebay, detach, wait_for_end},
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{fs, path::PathBuf, process::Output};

/// A world with a home directory of its own. Mounts in the background end with it.
struct Machine {
    world: World,
    _entered: Entered,
}

impl Machine {
    fn new() -> Machine {
        let world = World::new();
        Machine {
            _entered: Entered::mount(&world.mount_point()),
            world,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.world.dir.path().join(name)
    }

    fn at_home(&self, command: Forebay) -> Forebay {
        let home = self.world.dir.path().to_str().unwrap();
        command
            .env("HOME", home)
            .env("XDG_CACHE_HOME", format!("{home}/.cache"))
    }

    fn forebay(&self, subcommand: &str) -> Forebay {
        self.at_home(Forebay::new(subcommand).unwrap())
    }

    /// `forebay mount` of the bucket.
    fn mount(&self, more: &[&str]) -> Forebay {
        self.at_home(self.world.with_store("mount"))
            .arg(self.world.mount_point())
            .arg(format!("s3://{BUCKET}"))
            .args(more)
    }

    fn umount(&self) -> Forebay {
        self.forebay("umount").arg(self.world.mount_point())
    }

    fn is_mounted(&self) -> bool {
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
        mounts.contains(&format!(" {} ", self.world.mount_point().display()))
    }

    fn caches(&self) -> Vec<Value> {
        let listed = self.forebay("cache").args(["list", "--json"]).output();
        listed
            .unwrap()
            .lines()
            .map(|line| line.parse().unwrap())
            .collect()
    }

    /// Kills the processes of its caches.
    fn kill(&self) {
        for cache in self.caches().iter().filter(|cache| cache["in_use"] == true) {
            let lock = format!("{}/lock", cache["data_dir"].as_str().unwrap());
            let pid: u32 = fs::read_to_string(lock).unwrap().trim().parse().unwrap();
            kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), Signal::KILL).unwrap();
            wait_for_end(pid, PATIENCE).unwrap();
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
        detach(&self.world.mount_point());
    }
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs a command that must fail with this code, and with one line that has these words.
#[track_caller]
fn refused(command: Forebay, code: i32, words: &str) {
    let output = command.run().unwrap();
    let said = stderr(&output);
    assert!(said.contains(words), "'{words}' is not in: {said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert_eq!(output.status.code(), Some(code), "{said}");
}
