//! The requests of a program that names many files.
//!
//! They are ioctls on a directory, since these also work in mounts that are read-only, and in pods.

use forebay_types::WorkerId;
use forebay_vfs::FileHomes;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};
use std::{fs::File, io, os::fd::AsFd};
use xxhash_rust::xxh3::xxh3_64;

/// Size of the argument in bytes: paths relative to the directory, each followed by a NUL byte.
const SIZE: usize = 8192;

/// Loads the files: `_IOW('F', 1, char[8192])`.
pub(super) const AHEAD: Opcode = opcode::write::<[u8; SIZE]>(b'F', 1);
/// Asks for their homes: `_IOWR('F', 2, char[8192])`.
pub(super) const HOMES: Opcode = opcode::read_write::<[u8; SIZE]>(b'F', 2);
/// The most files whose homes fit into the argument.
pub(super) const MAX_LOCATED: usize = (SIZE / size_of::<u64>() - 2) / 2;

pub(super) fn paths_in(argument: &[u8]) -> Vec<Vec<u8>> {
    let paths = argument.split(|byte| *byte == 0);
    let paths = paths.filter(|path| !path.is_empty());
    paths.map(<[u8]>::to_vec).collect()
}

/// What replaces the argument of [`HOMES`]: the worker of this node, a hash of the zone to which the homes are limited, and
/// then two workers for each file. 0 stands for none.
pub(super) fn numbers_of(found: &FileHomes) -> impl Iterator<Item = u64> {
    let number = |worker: &Option<WorkerId>| worker.map_or(0, |id| id.0);
    let zone = found
        .zone
        .as_ref()
        .map_or(0, |name| xxh3_64(name.as_bytes()));
    let homes = found.homes.iter().flatten().map(number);
    [number(&found.own), zone].into_iter().chain(homes)
}

/// Has files cached that will be read soon. `paths` are relative to the open directory `dir`. Returns those that lead to
/// no file.
pub fn read_ahead<'a>(dir: &File, mut paths: &'a [Vec<u8>]) -> io::Result<Vec<&'a [u8]>> {
    let mut missing = Vec::new();
    while !paths.is_empty() {
        let mut argument = Vec::with_capacity(SIZE);
        let mut count = 0;
        for path in paths.iter().take(MAX_LOCATED) {
            // An empty path would get no answer.
            let path = if path.is_empty() { b"." } else { &path[..] };
            if argument.len() + path.len() >= SIZE {
                break;
            }
            argument.extend_from_slice(path);
            argument.push(0);
            count += 1;
        }
        if count == 0 {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        call::<AHEAD>(dir, &argument)?;
        // The mount has just looked the files up, and only files have homes.
        let answer = call::<HOMES>(dir, &argument)?;
        let homes = answer.as_chunks::<{ 2 * size_of::<u64>() }>().0[1..].iter();
        for (path, homes) in paths[..count].iter().zip(homes) {
            if homes.iter().all(|byte| *byte == 0) {
                missing.push(&path[..]);
            }
        }
        paths = &paths[count..];
    }
    Ok(missing)
}

/// Returns the argument as the mount has left it.
#[expect(unsafe_code, reason = "an ioctl of our own")]
fn call<const OPCODE: Opcode>(dir: &File, paths: &[u8]) -> io::Result<[u8; SIZE]> {
    let mut argument = [0; SIZE];
    argument[..paths.len()].copy_from_slice(paths);
    // SAFETY: the kernel touches only the argument, whose size is part of both opcodes.
    unsafe { ioctl(dir.as_fd(), Updater::<OPCODE, _>::new(&mut argument)) }?;
    Ok(argument)
}
