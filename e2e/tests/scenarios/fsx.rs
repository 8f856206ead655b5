//! The file system exerciser fsx, in all modes.

use crate::store::Store;
use std::{env, fs, process::Command, thread};

/// The weights are those of operations that fsx leaves out by default; its others are 10. Without the minimum size,
/// fsx 0.3.2 calls `posix_fallocate` for 0 bytes once in 3.5 million operations, which fails on every file system.
const FSX: &str = "
[opsize]
min = 1
[weights]
posix_fallocate = 1
punch_hole = 1
copy_file_range = 1
sendfile = 1
close_open = 0.1
fsync = 0.1
";

/// Writes, truncates, maps and reads a file at random, and compares each read with what must be there: `make fsx`.
#[test]
#[ignore = "needs fsx"]
fn random_operations_on_a_file_find_no_wrong_byte() {
    // fsx 0.3.2 never unmaps what it has read, so the time of a run grows with the square of its length.
    const RUN: u64 = 2_000;
    let operations: u64 = env::var("OPS").map_or(100_000, |text| text.parse().unwrap());
    let stores: Vec<_> = Store::with_scratch().collect();
    let runs = operations.div_ceil(RUN * stores.len() as u64);
    let test = |store: Store| {
        let local = store.mount();
        let path = store.world.at("file");
        let config = store.world.dir.path().join("fsx.toml");
        fs::write(&config, FSX).unwrap();
        for _ in 0..runs {
            let seed: u32 = rand::random();
            let output = Command::new("fsx")
                .arg("-f")
                .arg(&config)
                .args(["-S", &seed.to_string(), "-N", &RUN.to_string(), "-P"])
                .args([store.world.dir.path(), &path])
                .output()
                .unwrap();
            // The reason comes first, and then the last operations.
            let errors = String::from_utf8_lossy(&output.stderr);
            let lines: Vec<_> = errors.lines().collect();
            let (first, rest) = lines.split_at(lines.len().min(12));
            let shown = [first, &rest[rest.len().saturating_sub(12)..]]
                .concat()
                .join("\n");
            assert!(output.status.success(), "{store}, seed {seed}:\n{shown}");
        }
        store.assert_has("file", fs::read(&path).unwrap());
        assert!(local.stop().unwrap().success());
    };
    thread::scope(|scope| {
        for store in stores {
            scope.spawn(move || test(store));
        }
    });
}
