//! Paths of the tree, and prefixes of keys. Pure.

use crate::error::{Error, Result};
use forebay_meta::DirState;
use forebay_types::{Code, Name};

pub fn join(mut directory: Vec<u8>, name: &[u8]) -> Vec<u8> {
    if !directory.ends_with(b"/") {
        directory.push(b'/');
    }
    directory.extend_from_slice(name);
    directory
}

/// The names in an absolute path; repeated and trailing slashes are ignored.
pub fn segments(path: &[u8]) -> Result<Vec<Name>> {
    let bad = |why: &str| {
        let shown = String::from_utf8_lossy(path);
        Error::new(
            Code::InvalidArgument,
            format!("invalid path '{shown}': {why}"),
        )
    };
    let rest = path
        .strip_prefix(b"/")
        .ok_or_else(|| bad("it must start with '/'"))?;
    rest.split(|b| *b == b'/')
        .filter(|segment| !segment.is_empty())
        .map(|segment| Name::new(segment.to_vec()).map_err(|e| bad(&e.to_string())))
        .collect()
}

/// The prefix of a directory with this name in `dir`.
pub(crate) fn prefix_in(dir: &DirState, name: &Name) -> Vec<u8> {
    [&dir.prefix, name.as_bytes(), b"/"].concat()
}
