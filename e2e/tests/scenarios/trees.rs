//! Many files are removed with one call.

use crate::{node::program::Program, store::Store, world::eventually};
use std::time::Duration;

#[test]
fn only_the_named_files_of_the_directory_are_removed() {
    for store in Store::all() {
        for key in (0..100)
            .map(|n| format!("d/{n}"))
            .chain(["d/stays", "d/sub/f", "outside"].map(str::to_owned))
        {
            store.put(&key, b"x");
        }
        let _local = store.mount();
        let mut program = Program::start(&store.world.mount_point());
        program.run(r"unlink = lambda names: os.setxattr('d', 'user.forebay.unlink', ''.join(f'{name}\0' for name in names).encode())");
        program.send("unlink(['stays', '../outside'])");
        assert_eq!(program.answer().as_deref(), Some("ENOENT"));
        program.run(
            "write('d/new', b'x'); os.symlink('stays', 'd/link'); os.stat('d/7'); os.listdir('d')",
        );
        program.run("unlink([*range(100), 'new', 'link', 'sub', 'missing'])");
        program.run("assert (sorted(os.listdir('d')), os.listxattr('d')) == (['stays', 'sub'], []), os.listdir('d')");
        eventually(
            "the kernel forgets the names",
            Duration::from_secs(10),
            || !store.world.at("d/7").exists(),
        );
        store.flush();
        assert!(
            store
                .keys()
                .into_iter()
                .filter(|key| !key.ends_with('/'))
                .collect::<std::collections::BTreeSet<_>>()
                .into_iter()
                .eq(["d/stays", "d/sub/f", "outside"]),
            "{store}: {:?}",
            store.keys()
        );
        program.end();
    }
}
