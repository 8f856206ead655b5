//! A cluster of the last release is upgraded process by process under load, and rolled back.

use super::*;

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn it_is_upgraded_and_rolled_back_in_both_orders() {
    let (old, new) = (program("0.3"), forebay().unwrap());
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
    assert!(run(&cluster.masters(), "upgrade status").contains("feature level 1 of"));
    cluster.finish();
}
