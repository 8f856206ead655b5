//! `forebay fs ahead`: names the files that a program will read next.

use super::file_list;
use crate::{args::AheadArgs, failure::Failure};
use forebay_fuse::read_ahead;
use std::{ffi::OsStr, fs::File, io, os::unix::ffi::OsStrExt as _, path::Path};

pub(crate) fn run(args: &AheadArgs) -> Result<(), Failure> {
    let shown = args.dir.display();
    let dir = File::open(&args.dir).map_err(|error| Failure::run(format!("{shown}: {error}")))?;
    let mut has_warned = false;
    let mut request = |paths: &mut dyn Iterator<Item = &[u8]>| {
        let paths = paths.inspect(|path| {
            if !has_warned && has_stray_blank(&args.dir, path) {
                has_warned = true;
                eprintln!(
                    "forebay: warning: there is no file {:?}: remove the blanks around the names",
                    String::from_utf8_lossy(path)
                );
            }
        });
        read_ahead(&dir, paths).map_err(|error| match error.raw_os_error() {
            Some(NOT_SUPPORTED) => Failure::usage(format!(
                "{shown} is not a directory of a Forebay mount: use one inside a mount"
            )),
            _ => Failure::run(format!("{shown}: {error}")),
        })
    };
    if !args.files.is_empty() {
        return request(&mut args.files.iter().map(|file| file.as_bytes()));
    }
    file_list::read(io::stdin(), |paths| {
        request(&mut paths.iter().map(Vec::as_slice))
    })
}

/// Whether a path starts or ends with a blank that no file has.
fn has_stray_blank(dir: &Path, path: &[u8]) -> bool {
    let text = String::from_utf8_lossy(path);
    let name = text.trim();
    !name.is_empty() && name != text && !dir.join(OsStr::from_bytes(path)).exists()
}

/// `ENOTTY`: the file system does not know the request.
const NOT_SUPPORTED: i32 = 25;
