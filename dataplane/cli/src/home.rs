//! `~` and `$HOME` at the start of paths that no shell has expanded: in files, and after `=`.

use std::{
    env,
    path::{Path, PathBuf},
};

/// A path that exists as it is written keeps its meaning, because it may be a cache with dirty files.
pub(crate) fn expand(path: &Path) -> PathBuf {
    let mut prefixes = ["~", "$HOME", "${HOME}"].into_iter();
    let below = prefixes.find_map(|prefix| path.strip_prefix(prefix).ok());
    match below.zip(env::home_dir()) {
        Some((below, home)) if !path.exists() => home.iter().chain(below).collect(),
        _ => path.to_owned(),
    }
}
