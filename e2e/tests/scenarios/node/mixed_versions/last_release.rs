//! A cluster of the last release is upgraded process by process under load, and rolled back.

use super::*;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn it_is_upgraded_and_rolled_back_in_both_orders() {
    let (old, new) = (program("0.3"), forebay().unwrap());
    let mut cluster = Cluster::under_load(&old);
    cluster.assert_works();
    for program in [&new, &old] {
        cluster.roll("master", program);
        roll_workers(&mut cluster, program, *program == new);
        cluster.roll_host(program);
        cluster.roll_keeper(program);
    }
    for program in [&new, &old] {
        cluster.roll_keeper(program);
        cluster.roll_host(program);
        roll_workers(&mut cluster, program, *program == old);
        cluster.roll("master", program);
    }
    assert!(run(&cluster.masters(), "upgrade status").contains("feature level 1 of"));
    cluster.finish();
}

/// A FUSE host of version 0.3 fails a call that it sends at the moment when its worker ends, so programs pause for that.
fn roll_workers(cluster: &mut Cluster, program: &std::path::Path, has_old_host: bool) {
    if !has_old_host {
        return cluster.roll("worker", program);
    }
    let signal = |cluster: &Cluster, signal| {
        for load in &cluster.loads {
            kill_process(Pid::from_child(load), signal).unwrap();
        }
    };
    for member in cluster.members("worker") {
        signal(cluster, Signal::STOP);
        for load in &cluster.loads {
            waitid(
                WaitId::Pid(Pid::from_child(load)),
                WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT,
            )
            .unwrap();
        }
        cluster.stop(&member);
        cluster.launch(&member, program);
        signal(cluster, Signal::CONT);
        cluster.assert_works();
    }
}
