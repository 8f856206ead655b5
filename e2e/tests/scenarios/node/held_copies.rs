//! What another node caches of a file that the store does not have yet.

use super::{writing::volume_at, *};
use forebay_proto::v1::{AccessPolicy, ReportRequest};

const SIZE: usize = 3 << 20;

#[test]
fn a_copy_of_a_file_before_its_upload_counts_against_its_claim() {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    let quota = [("quota", "team/home=1GiB")];
    node.mount_with("/ns/x", "x", secret, "back", &quota)
        .unwrap();
    node.await_workers();
    let refusal = node.refuse_uploads("team/home/model");
    let [here, there] = [0, 1].map(|worker| node.attach(&volume_at(&node, worker)).unwrap());
    fs::create_dir_all(here.join("team/home")).unwrap();
    fs::write(here.join("team/home/model"), vec![7; SIZE]).unwrap();
    assert_eq!(fs::read(there.join("team/home/model")).unwrap().len(), SIZE);
    // Only a cluster with a policy reports claims.
    let admin = || node.master.admin();
    let set = async { admin().set_access_policy(AccessPolicy::default()).await };
    node.runtime.block_on(set).unwrap();
    eventually("the claim has the copy", PATIENCE, || {
        let ask = async { admin().report(ReportRequest {}).await };
        let usage = node.runtime.block_on(ask).unwrap().into_inner().usage;
        let claim = usage.iter().find_map(|it| it.claims.get("/ns/x/team/home"));
        claim.is_some_and(|it| it.cached_bytes >= SIZE as u64)
    });
    refusal.lift();
}
