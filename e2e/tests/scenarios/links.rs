//! Hard links and devices, which only scratch mounts have.

use crate::{store::Store, writing::THROUGH};
use rustix::{
    fs::{CWD, FileType, Mode, makedev, mknodat},
    io::Errno,
};
use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
};

#[test]
fn all_names_of_a_file_show_what_is_written_through_one() {
    let store = Store::scratch();
    let (mut local, at) = (store.mount(), |path: &str| store.world.at(path));
    let mut file = File::create(at("temporary")).unwrap();
    file.write_all(b"1").unwrap();
    for name in ["a", "b"] {
        fs::hard_link(at("temporary"), at(name)).unwrap();
    }
    fs::remove_file(at("temporary")).unwrap();
    file.write_all(b"2").unwrap();
    assert_eq!(file.metadata().unwrap().nlink(), 2);
    let mut second = File::options().append(true).open(at("b")).unwrap();
    second.write_all(b"3").unwrap();
    assert_eq!(fs::read(at("a")).unwrap(), b"123");
    drop((file, second));
    local.process.kill();

    let _local = store.mount();
    let [a, b] = ["a", "b"].map(|name| fs::metadata(at(name)).unwrap());
    assert_eq!((a.ino(), a.nlink()), (b.ino(), 2));
    assert_eq!(fs::read(at("b")).unwrap(), b"123");
    fs::write(at("b"), "new").unwrap();
    fs::remove_file(at("b")).unwrap();
    assert_eq!(fs::read(at("a")).unwrap(), b"new");
    assert_eq!(fs::read_dir(at("")).unwrap().count(), 1);
}

#[test]
fn a_device_keeps_its_number_and_cannot_be_opened() {
    let store = Store::scratch();
    let (_local, null) = (store.mount(), store.world.at("null"));
    let made = mknodat(
        CWD,
        &null,
        FileType::CharacterDevice,
        Mode::RWXU,
        makedev(1, 3),
    );
    if !rustix::process::geteuid().is_root() {
        return assert_eq!(made, Err(Errno::PERM));
    }
    made.unwrap();
    let found = fs::metadata(&null).unwrap();
    assert!(found.file_type().is_char_device() && found.rdev() == makedev(1, 3));
    assert_eq!(
        Errno::from_io_error(&File::open(null).unwrap_err()),
        Some(Errno::ACCESS)
    );
}

#[test]
fn an_under_store_has_no_hard_links() {
    let [store, _] = Store::both(THROUGH);
    store.put("a", b"1");
    let _local = store.mount();
    let refused = fs::hard_link(store.world.at("a"), store.world.at("b")).unwrap_err();
    assert_eq!(Errno::from_io_error(&refused), Some(Errno::PERM));
}
