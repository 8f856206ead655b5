//! `forebay fs ahead`: names the files that a program will read next.

use super::file_list;
use crate::{args::AheadArgs, failure::Failure};
use forebay_fuse::read_ahead;
use forebay_types::text::shown;
use std::{fs::File, io, os::unix::ffi::OsStrExt as _};

pub(crate) fn run(args: &AheadArgs) -> Result<(), Failure> {
    let place = args.dir.display();
    let dir = File::open(&args.dir).map_err(|error| Failure::run(format!("{place}: {error}")))?;
    let mut named = 0;
    let mut missed = 0;
    let mut first_missed = None;
    let mut request = |paths: &[Vec<u8>]| {
        let missing = read_ahead(&dir, paths).map_err(|error| match error.raw_os_error() {
            Some(NOT_SUPPORTED) => Failure::usage(format!(
                "{place} is not a directory of a Forebay mount: use one inside a mount"
            )),
            _ => Failure::run(format!("{place}: {error}")),
        })?;
        named += paths.len();
        missed += missing.len();
        if first_missed.is_none() {
            first_missed = missing.first().map(|path| shown(path));
        }
        Ok(())
    };
    if args.files.is_empty() {
        file_list::read(io::stdin(), request)?;
    } else {
        let files = args.files.iter().map(|file| file.as_bytes().to_vec());
        request(&files.collect::<Vec<_>>())?;
    }
    if let Some(first) = first_missed {
        eprintln!(
            "forebay: warning: {missed} of {named} files not found, the first is \"{first}\": \
             write paths relative to {place}, without blanks or quotes around them"
        );
    }
    Ok(())
}

/// `ENOTTY`: the file system does not know the request.
const NOT_SUPPORTED: i32 = 25;
