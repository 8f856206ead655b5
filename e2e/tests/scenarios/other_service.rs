//! Two services have a bucket of the same name.

use crate::world::{BUCKET, World};
use forebay_testkit::{
    process::Local,
    s3::{Effect, Fault, Op},
};
use std::fs;

/// Mounts the bucket of `service` with the cache of `machine`.
fn mount(machine: &World, service: &World, is_option: bool) -> Local {
    let endpoint = format!("--option=endpoint={}", service.server.endpoint);
    let mut options = vec!["--option=write=back", "--option=sync=1h"];
    options.extend(is_option.then_some(endpoint.as_str()));
    let command = if is_option { machine } else { service }.with_store("local");
    machine.start(command, "1GiB", &options, &[&format!("s3://{BUCKET}")])
}

#[test]
fn neither_cached_nor_dirty_files_reach_the_other_service() {
    for is_option in [false, true] {
        let [production, staging] = [(); 2].map(|()| World::new());
        production.put_bytes("config", b"live");
        staging.put_bytes("config", b"test");
        let mut local = mount(&production, &production, is_option);
        assert_eq!(fs::read(production.at("config")).unwrap(), b"live");
        let held = Fault::new(Effect::Hold).on(Op::Put).below("customers");
        let _held = production.server.inject(held);
        fs::write(production.at("customers"), "private").unwrap();
        local.process.kill();
        drop(local);

        let _local = mount(&production, &staging, is_option);
        assert_eq!(fs::read(production.at("config")).unwrap(), b"test");
        assert!(!production.at("customers").exists());
        let refusal = production.fs_at_master(&["retry", "/"]).output();
        assert!(refusal.unwrap_err().to_string().contains("another service"));
        assert_eq!(staging.stored("customers"), None);
        production.fs(&["retry", "--force"], "");
        assert_eq!(staging.stored("customers").unwrap(), b"private");
    }
}
