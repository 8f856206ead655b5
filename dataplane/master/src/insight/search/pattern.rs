//! A glob that rejects most names quickly. Pure.

use forebay_namespace::error::{Error, Result};
use forebay_types::Code;
use globset::{GlobBuilder, GlobMatcher};
use memchr::memmem::Finder;
use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

/// Bytes of the longest glob.
const MAX_GLOB: usize = 256;

pub(super) struct Pattern<'a> {
    /// Text that every match contains, the longest first. Looking for it costs a fraction of the glob.
    literals: Vec<Finder<'a>>,
    glob: GlobMatcher,
}

impl Pattern<'_> {
    pub(super) fn new(text: &str, ignores_case: bool) -> Result<Pattern<'_>> {
        let invalid = |text| Error::new(Code::InvalidArgument, text);
        if text.len() > MAX_GLOB {
            return Err(invalid(format!(
                "the glob has more than {MAX_GLOB} bytes: shorten it"
            )));
        }
        let glob = GlobBuilder::new(text)
            .case_insensitive(ignores_case)
            .build();
        let glob = glob.map_err(|error| invalid(format!("invalid glob: {}", error.kind())))?;
        let mut literals = literals(text);
        literals.retain(|it| !(ignores_case && it.contains(|c: char| c.is_ascii_alphabetic())));
        Ok(Pattern {
            literals: literals.into_iter().map(Finder::new).collect(),
            glob: glob.compile_matcher(),
        })
    }

    pub(super) fn matches(&self, name: &[u8]) -> bool {
        self.literals.iter().all(|it| it.find(name).is_some())
            && self.glob.is_match(OsStr::from_bytes(name))
    }
}

/// The text between wildcards, before the first and after the last class, choice or escape.
fn literals(glob: &str) -> Vec<&str> {
    let mut parts = glob.split(['[', ']', '{', '}', '\\']);
    let plain = [parts.next(), parts.next_back()].into_iter().flatten();
    // A slash may belong to the wildcard `**/`.
    let mut literals: Vec<_> = plain
        .flat_map(|part| part.split(['*', '?', '/']))
        .filter(|it| !it.is_empty())
        .collect();
    literals.sort_by_key(|it| std::cmp::Reverse(it.len()));
    literals
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn only_text_that_every_match_has_is_required() {
        assert_eq!(literals("part-*.parquet"), [".parquet", "part-"]);
        assert_eq!(literals("img[0-9]{small,large}.jpg"), [".jpg", "img"]);
        assert!(literals("{a,b}*").is_empty());
    }

    proptest! {
        #[test]
        fn it_matches_what_the_glob_matches(
            text in r"([aé*?,!/\\\[\]{}]|\*|\*\*/|\{a,é\}|\[!a\]|\[\]a\]){1,5}",
            names in prop::collection::vec(r"[aAé*,\]]{1,4}", 200),
            ignores_case: bool,
        ) {
            if let Ok(pattern) = Pattern::new(&text, ignores_case) {
                for name in names {
                    prop_assert_eq!(pattern.matches(name.as_bytes()), pattern.glob.is_match(&name), "{}", name);
                }
            }
        }
    }
}
