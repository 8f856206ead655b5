//! Writing while the disk of the cache fails. Needs loop devices; the tests say if they are skipped.

use crate::{
    store::Store,
    world::assert_same,
    writing::{BACK, THROUGH, noise},
};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
    mount::{UnmountFlags, unmount},
};
use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _},
    path::{Path, PathBuf},
    process::Command,
};

const MIB: u64 = 1 << 20;

/// The mount point of an image with ext4.
struct Disk(PathBuf);

fn run(command: &mut Command) -> Option<()> {
    let is_done = command.status().is_ok_and(|status| status.success());
    if !is_done {
        eprintln!("not tested: {command:?} has failed");
    }
    is_done.then_some(())
}

impl Disk {
    fn new(image: &Path, size: u64, at: PathBuf) -> Option<Disk> {
        File::create(image).unwrap().set_len(size).unwrap();
        run(Command::new("mkfs.ext4")
            .args(["-q", "-b4096", "-m0"])
            .arg(image))?;
        Disk::mount(image, at)
    }

    fn mount(image: &Path, at: PathBuf) -> Option<Disk> {
        fs::create_dir_all(&at).unwrap();
        // Only what is synced reaches the image soon.
        run(Command::new("mount")
            .arg("-oloop,commit=300")
            .args([image, &at]))?;
        Some(Disk(at))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

#[test]
fn cached_files_give_way_before_a_writer_gets_enospc() {
    for [store, _] in [THROUGH, BACK].map(Store::both) {
        let (world, dir) = (&store.world, store.world.dir.path());
        let Some(_disk) = Disk::new(&dir.join("image"), 128 * MIB, dir.join("cache")) else {
            return;
        };
        let cached: Vec<_> = (0..18)
            .map(|n| world.put(&format!("in/{n}"), n, 4 * MIB))
            .collect();
        let _local = world.local("90MiB", &store.options);
        let fill_cache = || {
            for (n, content) in cached.iter().enumerate() {
                assert_same(&world.at(&format!("in/{n}")), content);
            }
        };
        fill_cache();
        let bytes = noise(1, 80 << 20);
        fs::write(world.at("checkpoint"), &bytes).unwrap();
        store.assert_has("checkpoint", &bytes);

        fill_cache();
        let mut file = File::create(world.at("large")).unwrap();
        fallocate(&file, FallocateFlags::empty(), 0, 80 * MIB).unwrap();
        assert_eq!(
            fallocate(&file, FallocateFlags::empty(), 0, 999 * MIB),
            Err(Errno::NOSPC)
        );
        file.write_all(&bytes).unwrap();
        assert_eq!(
            file.write_all(&bytes).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
        file.sync_all().unwrap();
        let size = file.metadata().unwrap().len() as usize;
        drop(file);
        store.assert_has("large", &bytes.repeat(2)[..size]);
        fill_cache();
    }
}
