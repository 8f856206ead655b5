//! `forebay fs ahead`: names the files that a program will read next.

use crate::{args::AheadArgs, failure::Failure};
use forebay_fuse::read_ahead;
use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, Read as _},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

/// Lines of the standard input that are passed on together.
const LINES: usize = 256;
/// Bytes of a line: twice the longest path of Linux.
const MAX_LINE: u64 = 8 << 10;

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
    let mut input = io::stdin().lock();
    let mut lines = (1..).map_while(|number| line(&mut input, number).transpose());
    loop {
        let some: Vec<Vec<u8>> = lines.by_ref().take(LINES).collect::<Result<_, _>>()?;
        if some.is_empty() {
            return Ok(());
        }
        request(&mut some.iter().map(Vec::as_slice))?;
    }
}

/// Whether a path starts or ends with a blank that no file has.
fn has_stray_blank(dir: &Path, path: &[u8]) -> bool {
    let text = String::from_utf8_lossy(path);
    let name = text.trim();
    !name.is_empty() && name != text && !dir.join(OsStr::from_bytes(path)).exists()
}

/// The next path of a list, as any system saves it.
fn line(input: &mut impl BufRead, number: u64) -> Result<Option<Vec<u8>>, Failure> {
    let mut line = Vec::new();
    if input.take(MAX_LINE + 1).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    let refuse = |why| Err(Failure::usage(format!("line {number} of the list {why}")));
    if line.contains(&0) {
        return refuse("has a zero byte: give one path per line, in UTF-8 and not UTF-16");
    }
    if line.len() as u64 > MAX_LINE {
        return refuse("is longer than 8 KiB: give one path per line");
    }
    let path = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line);
    let path = path.strip_suffix(b"\n").unwrap_or(path);
    Ok(Some(path.strip_suffix(b"\r").unwrap_or(path).to_vec()))
}

/// `ENOTTY`: the file system does not know the request.
const NOT_SUPPORTED: i32 = 25;
