//! Which answers about a directory must be those of the under store (decision 82). The masters decide, and clients keep such
//! answers out of their caches.

use crate::FileKind;

/// Files that point to the newest version of a table, besides those that start with `_`.
const MARKERS: [&[u8]; 3] = [b"version-hint.text", b"hoodie.properties", b"LATEST"];
/// The metadata files of Zarr's arrays and groups, which are markers in any directory.
pub const ARRAY_MARKERS: [&str; 5] = ["zarr.json", ".zarray", ".zattrs", ".zgroup", ".zmetadata"];
const COLUMNAR_SUFFIXES: [&[u8]; 3] = [b".parquet", b".orc", b".avro"];
/// The labels of the images or sounds beside it.
const LABELS: &[u8] = b"metadata.parquet";

/// What is strict in a directory. Each scope includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// All answers may be as old as the sync interval.
    #[default]
    Nothing,
    /// Listings, and the markers of arrays.
    Listings,
    /// Missing names.
    Absences,
    /// The markers of tables.
    Everything,
}

impl Scope {
    /// Whether the store must confirm what the metadata has under a name.
    pub fn covers(self, name: &[u8], found: Option<FileKind>) -> bool {
        match found {
            None => self >= Scope::Absences,
            Some(FileKind::File) if is_array_marker(name) => self >= Scope::Listings,
            Some(FileKind::File) => self == Scope::Everything && is_marker(name),
            Some(FileKind::Directory) => false,
        }
    }
}

/// The process that lists a directory. The leader lists ahead of its walk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Walker {
    /// 0: unknown.
    pub process: u64,
    /// It has opened a file since it listed a directory of a table.
    pub has_opened: bool,
    /// It opens the directory with `O_NOFOLLOW`, as `find` and `du` do.
    pub is_traversing: bool,
}

/// Whether a file of this name is one of [`ARRAY_MARKERS`].
pub fn is_array_marker(name: &[u8]) -> bool {
    ARRAY_MARKERS.iter().any(|marker| marker.as_bytes() == name)
}

/// Whether writers of tables replace a file of this name to announce a commit.
pub fn is_marker(name: &[u8]) -> bool {
    name.starts_with(b"_") || MARKERS.contains(&name) || is_array_marker(name)
}

/// Whether a file of this name has rows of a table.
pub fn is_columnar(name: &[u8]) -> bool {
    let has_suffix = |suffix: &&[u8]| {
        let start = name.len().saturating_sub(suffix.len());
        name[start..].eq_ignore_ascii_case(suffix)
    };
    name != LABELS && COLUMNAR_SUFFIXES.iter().any(has_suffix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absences_and_markers_need_the_store() {
        let file = Some(FileKind::File);
        for (name, found, covered_from) in [
            ("part-0.parquet", None, Some(Scope::Absences)),
            ("part-0.parquet", file, None),
            ("_SUCCESS", file, Some(Scope::Everything)),
            ("version-hint.text", file, Some(Scope::Everything)),
            ("zarr.json", file, Some(Scope::Listings)),
            ("zarr.json", None, Some(Scope::Absences)),
            ("_delta_log", Some(FileKind::Directory), None),
        ] {
            let mut scopes = [
                Scope::Nothing,
                Scope::Listings,
                Scope::Absences,
                Scope::Everything,
            ]
            .into_iter();
            let first = scopes.find(|scope| scope.covers(name.as_bytes(), found));
            assert_eq!(first, covered_from, "{name}");
        }
    }
}
