//! Release 0.3 runs beside this version.

use super::rolling;
use forebay_types::Level;

#[test]
#[ignore = "needs the releases: make upgrades"]
fn it_is_upgraded_and_rolled_back_in_both_orders() {
    rolling::in_both_orders("0.3", Level::V0_3);
}

#[test]
#[ignore = "needs the releases: make upgrades"]
fn changes_reach_holder_and_store_in_each_mixture_of_versions() {
    rolling::write_in_each_mixture("0.3", "pending");
}
