//! What another node caches of a file that only workers have.

use super::{scratch::volumes_with, writing::volume_at, *};
use forebay_proto::v1::ReportRequest;

const QUOTA: (&str, &str) = ("quota", "1GiB,team/home=1GiB");
const SIZE: usize = 3 << 20;

fn assert_counted_against_the_claim(node: &Node, [here, there]: [PathBuf; 2]) {
    fs::create_dir_all(here.join("team/home")).unwrap();
    fs::write(here.join("team/home/model"), vec![7; SIZE]).unwrap();
    assert_eq!(fs::read(there.join("team/home/model")).unwrap().len(), SIZE);
    eventually("the claim has the copy", PATIENCE, || {
        let ask = async { node.master.admin().report(ReportRequest {}).await };
        let usage = node.runtime.block_on(ask).unwrap().into_inner().usage;
        let claim = usage.iter().find_map(|it| it.claims.get("/ns/x/team/home"));
        claim.is_some_and(|it| it.cached_bytes >= SIZE as u64)
    });
}

#[test]
fn a_copy_of_a_file_before_its_upload_counts_against_its_claim() {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, "back", &[QUOTA])
        .unwrap();
    node.await_workers();
    let _refusal = node.refuse_uploads("team/home/model");
    let volumes = [0, 1].map(|worker| node.attach(&volume_at(&node, worker)).unwrap());
    assert_counted_against_the_claim(&node, volumes);
}

#[test]
fn a_copy_of_a_scratch_file_counts_against_its_claim() {
    let node = Node::in_cluster(1, 2);
    assert_counted_against_the_claim(&node, volumes_with(&node, &[QUOTA]));
}
