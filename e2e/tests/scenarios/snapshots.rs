//! With `readers=snapshot`, a reader in a writable mount keeps the version that it has opened.

use crate::{node::program::Program, store::Store};

#[test]
fn a_reader_keeps_its_version_and_the_next_one_gets_the_latest() {
    for store in Store::all() {
        store.put("f", b"one");
        let _local = store.mount_with(&["--option", "readers=snapshot"]);
        let mut program = Program::start(&store.world.mount_point());
        program.run("read = lambda name: open(name, 'rb').read(); reader = open('f', 'rb')");
        program.run("with open('f', 'r+b') as file: file.write(b'two!')");
        program.run("assert (reader.read(), read('f')) == (b'one', b'two!')");
        store.assert_has("f", "two!");
        program.run("with open('f', 'ab') as file: file.write(b'?')");
        program.run("os.truncate('f', 2); assert read('f') == b'tw'");
        program.run("write('tmp', b'three'); os.rename('tmp', 'f'); assert read('f') == b'three'");
        store.assert_has("f", "three");
        program.end();
    }
}
