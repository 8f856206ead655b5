//! A cluster of release 0.3 or later is upgraded process by process under load, and rolled back.

use super::*;
use crate::node::{
    deltas::{model, writer},
    writing::writable_volume,
};
use forebay_types::Level;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// `level` is the feature level of the release.
pub(super) fn in_both_orders(release: &str, level: Level) {
    let old = program(release);
    let new = forebay().unwrap();
    let is_0_3 = level == Level::V0_3;
    let mut cluster = Cluster::under_load(&old);
    cluster.assert_works();
    for program in [&new, &old] {
        cluster.roll("master", program);
        roll_workers(&mut cluster, program, is_0_3 && *program == new);
        cluster.roll_host(program);
        cluster.roll_keeper(program);
    }
    for program in [&new, &old] {
        cluster.roll_keeper(program);
        cluster.roll_host(program);
        roll_workers(&mut cluster, program, is_0_3 && *program == old);
        cluster.roll("master", program);
    }
    let status = run(&cluster.masters(), "upgrade status");
    assert!(
        status.contains(&format!("feature level {level} of")),
        "{status}"
    );
    cluster.finish();
}

/// `dirty_dir` is where a tier has its dirty files at the feature level of the release.
pub(super) fn write_in_each_mixture(release: &str, dirty_dir: &str) {
    let programs = [program(release), forebay().unwrap()];
    for mixture in 1..8_usize {
        let [host, origin, holder] = [0, 1, 2].map(|bit| &programs[(mixture >> bit) & 1]);
        let mut cluster = Cluster {
            node: Node::of(&programs[0], 1, 2, &[]),
            replaced: BTreeMap::new(),
            loads: Vec::new(),
        };
        for (worker, program) in cluster.members("worker").iter().zip([origin, holder]) {
            cluster.stop(worker);
            cluster.launch(worker, program);
        }
        let node = &mut cluster.node;
        node.process.kill();
        node.process = daemon_of(host, "node", &node.world.dir.path().join("node.toml"));
        let mut program = writer(node, &writable_volume(node, "back"));
        node.await_workers();
        let (refusal, replicas) = (node.refuse_uploads(""), node.cache(1, dirty_dir));
        for change in [
            "put(0, 20 * M)",
            "put(20 * M, 4096)",
            "put(5, 9)",
            "both(os.ftruncate, 17 * M)",
        ] {
            program.run(&format!("{change}; both(os.fsync)"));
            let is_model = |name: &String| fs::read(replicas.join(name)).ok() == Some(model(node));
            assert!(
                names(&replicas).iter().any(is_model),
                "mixture {mixture}: {change}"
            );
        }
        refusal.lift();
        for line in [
            "both(os.close)",
            "fds = reopen(); put(17 * M, 1); both(os.close)",
        ] {
            program.run(line);
            node.await_clean();
            assert!(
                node.object("f") == Some(model(node)),
                "mixture {mixture}: {line}"
            );
        }
    }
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
