//! A cluster of the last release is upgraded process by process under load, and rolled back.

use super::*;
use crate::node::{
    deltas::{model, writer},
    writing::writable_volume,
};
use forebay_types::Level;

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn it_is_upgraded_and_rolled_back_in_both_orders() {
    let [old, new] = [Version::Old, Version::New].map(Version::program);
    let mut cluster = Cluster::under_load(&old);
    cluster.assert_works();
    for program in [&new, &old] {
        cluster.roll("master", program);
        cluster.roll("worker", program);
        cluster.roll_host(program);
        cluster.roll_keeper(program);
    }
    for program in [&new, &old] {
        cluster.roll_keeper(program);
        cluster.roll_host(program);
        cluster.roll("worker", program);
        cluster.roll("master", program);
    }
    let status = run(&cluster.masters(), "upgrade status");
    assert!(
        status.contains(&format!("feature level {} of", Level::FLOOR)),
        "{status}"
    );
    cluster.finish();
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn changes_reach_holder_and_store_in_each_mixture_of_versions() {
    let programs = [Version::Old, Version::New].map(Version::program);
    for mixture in 1..8_usize {
        let [host, origin, holder] = [0, 1, 2].map(|bit| &programs[(mixture >> bit) & 1]);
        let mut cluster = Cluster {
            node: Node::of(&programs[0], 1, 2, &[]),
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
        // A new FUSE host, or its new worker, writes through.
        let writes_back = [host, origin] == [&programs[0]; 2];
        let refusal = writes_back.then(|| node.refuse_uploads(""));
        let replicas = node.cache(1, "dirty");
        for change in [
            "put(0, 20 * M)",
            "put(20 * M, 4096)",
            "put(5, 9)",
            "both(os.ftruncate, 17 * M)",
        ] {
            program.run(&format!("{change}; both(os.fsync)"));
            let is_model = |name: &String| fs::read(replicas.join(name)).ok() == Some(model(node));
            let is_safe = if writes_back {
                names(&replicas).iter().any(is_model)
            } else {
                node.object("f") == Some(model(node))
            };
            assert!(is_safe, "mixture {mixture}: {change}");
        }
        drop(refusal);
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
