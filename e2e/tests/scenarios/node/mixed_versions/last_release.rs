//! The last release runs beside this version.

use super::rolling;
use forebay_types::Level;

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn it_is_upgraded_and_rolled_back_in_both_orders() {
    rolling::in_both_orders("0.4", Level::V0_4);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn changes_reach_holder_and_store_in_each_mixture_of_versions() {
    rolling::write_in_each_mixture("0.4", "dirty");
}
