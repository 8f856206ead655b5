//! A release before the last one does not run beside this version. Each side says so, and the old cluster serves on.

use super::*;
use forebay_types::Level;

const TOO_OLD: &str = "is older than Forebay 0.5: upgrade all processes to 0.5 first";
const TOO_LOW: &str = "the cluster has feature level 2, and this version needs 3";

fn older() -> PathBuf {
    program("0.4")
}

/// Starts a new FUSE host beside the running one. It must end with this reason.
fn assert_takeover_declined(cluster: &mut Cluster, reason: &str) {
    let config = cluster.node.world.dir.path().join("node.toml");
    let next = Forebay::new("node").unwrap().arg("--config").arg(config);
    let refusal = next.output().unwrap_err().to_string();
    assert!(refusal.contains(reason), "{refusal}");
    assert!(
        refusal.contains("the running FUSE host serves on"),
        "{refusal}"
    );
    cluster.assert_works();
}

#[test]
#[ignore = "needs release 0.4: make upgrades"]
fn new_processes_refuse_an_older_cluster_and_leave_it_as_it_is() {
    let mut cluster = Cluster::under_load(&older());
    cluster.assert_works();
    let listing = command(&cluster.masters(), "fs mkdir /ns/back/new").output();
    let refusal = listing.unwrap_err().to_string();
    assert!(refusal.contains(TOO_LOW), "{refusal}");
    assert_takeover_declined(&mut cluster, TOO_LOW);

    let worker = cluster.members("worker").remove(1);
    cluster.stop(&worker);
    let new = cluster.daemon(&worker, &forebay().unwrap());
    let refusal = new.output().unwrap_err().to_string();
    assert!(refusal.contains(TOO_LOW), "{refusal}");
    cluster.launch(&worker, &older());

    let master = cluster.members("master").remove(2);
    cluster.stop(&master);
    let playground = &cluster.node.playground;
    let new = playground.command(&master).unwrap();
    playground.spawn(&master, new).unwrap();
    eventually("the new master says why", RECOVERY, || {
        playground.log(&master).unwrap().contains(TOO_OLD)
    });
    cluster.assert_works();
    cluster.node.playground.kill(&master).unwrap();
    cluster.launch(&master, &older());
    cluster.roll("master", &older());
    cluster.finish();
}

#[test]
#[ignore = "needs release 0.4: make upgrades"]
fn an_older_host_takes_back_what_a_new_one_has_declined() {
    let mut cluster = Cluster::under_load(&older());
    cluster.assert_works();
    cluster.replace_host(Version::New, Signal::TERM);
    eventually("the new host declines", RECOVERY, || {
        cluster.node.process.stderr().contains(TOO_LOW)
    });
    cluster.roll_host(&older());
    cluster.finish();
}

#[test]
#[ignore = "needs release 0.4: make upgrades"]
fn an_older_cluster_passes_through_the_last_release() {
    let [last, new] = [Version::Old, Version::New].map(Version::program);
    let mut cluster = Cluster::under_load(&older());
    cluster.roll("master", &last);
    cluster.roll("worker", &last);
    cluster.roll_host(&last);
    // Nobody has raised the level.
    assert_takeover_declined(&mut cluster, TOO_LOW);

    cluster.roll("master", &new);
    let status = run(&cluster.masters(), "upgrade status");
    let raised = format!("feature level {} of", Level::FLOOR);
    assert!(status.contains(&raised), "{status}");
    cluster.roll("worker", &new);
    cluster.roll_host(&new);
    cluster.roll_keeper(&new);

    // An empty data directory does not stop an older worker, so the masters do.
    let worker = cluster.members("worker").remove(1);
    cluster.stop(&worker);
    let dir = cluster.node.world.dir.path().join("pg/worker-1");
    fs::remove_dir_all(dir).unwrap();
    let refusal = cluster.daemon(&worker, &older()).output().unwrap_err();
    assert!(refusal.to_string().contains(TOO_OLD), "{refusal}");
    cluster.launch(&worker, &new);
    cluster.finish();
}
