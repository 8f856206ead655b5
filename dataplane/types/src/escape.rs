//! Names for the parts of keys that a file system cannot show (`docs/internals/metadata.md`).
//!
//! | The key has | Its name | Example |
//! |---|---|---|
//! | an empty name, `.` or `..` | starts with the mark | `logs//b` is `logs/@forebay@/b` |
//! | a file beside a directory of its name | has the mark before its suffix | `a.csv` is `a@forebay@.csv` |
//! | a name that is too long, or has a NUL or a mark | has a hash in place of its middle | `aaa@forebay-HASH@a.csv` |
//!
//! The mark stands for nothing. Only a listing tells what a hash stands for.

use crate::Name;
use std::{borrow::Cow, ops::Range};
use xxhash_rust::xxh3::xxh3_64;

/// Stands for nothing.
pub const MARK: &str = "@forebay@";
/// What a hash follows. It has [`DIGITS`] hexadecimal digits, and ends with `@`.
const HASH_START: &str = "@forebay-";
const DIGITS: usize = 16;
/// Bytes that a name keeps before and after its hash.
const HEAD: usize = 160;
const TAIL: usize = 48;

/// What an escaped name stands for.
#[derive(Debug, PartialEq, Eq)]
pub enum Unescaped {
    Plain(Vec<u8>),
    /// The name that starts with `head` and has this [`hash`].
    Hashed {
        head: Vec<u8>,
        hash: u64,
    },
}

pub fn hash(name: &[u8]) -> u64 {
    xxh3_64(name)
}

fn rfind(text: &[u8], part: &str) -> Option<usize> {
    let mut windows = text.windows(part.len());
    windows.rposition(|window| window == part.as_bytes())
}

/// The place of a hash with its delimiters, and its value.
fn find_hash(text: &[u8]) -> Option<(Range<usize>, u64)> {
    (0..text.len()).find_map(|start| {
        let rest = text[start..].strip_prefix(HASH_START.as_bytes())?;
        let digits = rest.get(..=DIGITS)?.strip_suffix(b"@")?;
        let hash = u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
        Some((start..start + HASH_START.len() + DIGITS + 1, hash))
    })
}

/// Whether a name, or any name of a path, is escaped.
pub fn is_escaped(text: &[u8]) -> bool {
    text.contains(&b'@') && (rfind(text, MARK).is_some() || find_hash(text).is_some())
}

/// The name for one part of a key.
pub fn escape(name: &[u8]) -> Cow<'_, [u8]> {
    match name {
        b"" | b"." | b".." => [MARK.as_bytes(), name].concat().into(),
        _ if name.len() > Name::MAX || name.contains(&0) || is_escaped(name) => hashed(name).into(),
        _ => name.into(),
    }
}

fn hashed(name: &[u8]) -> Vec<u8> {
    let is_plain = |byte: &&u8| !b"@\0".contains(byte);
    // Stores and programs want UTF-8.
    let starts_character = |at: &usize| name.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let head = name.iter().take(HEAD).take_while(is_plain).count();
    let head = (0..=head).rfind(starts_character).unwrap_or(0);
    let tail = name[head..].iter().rev().take(TAIL).take_while(is_plain);
    let tail = (name.len() - tail.count()..name.len()).find(starts_character);
    let hash = format!("{HASH_START}{:0DIGITS$x}@", hash(name));
    let tail = &name[tail.unwrap_or(name.len())..];
    [&name[..head], hash.as_bytes(), tail].concat()
}

/// The name for a file whose own name is that of a directory.
pub fn beside_directory(name: &Name) -> Name {
    let name = name.as_bytes();
    let escaped = if name.len() + MARK.len() > Name::MAX {
        hashed(name)
    } else {
        let dot = name.iter().rposition(|byte| *byte == b'.');
        let (stem, suffix) = name.split_at(dot.filter(|at| *at > 0).unwrap_or(name.len()));
        [stem, MARK.as_bytes(), suffix].concat()
    };
    Name::new(escaped).expect("an escaped name is valid")
}

/// Reverses [`escape`] and [`beside_directory`].
pub fn unescape(name: &[u8]) -> Unescaped {
    let mut name = name.to_vec();
    while let Some(at) = rfind(&name, MARK) {
        name.drain(at..at + MARK.len());
    }
    match find_hash(&name) {
        Some((place, hash)) => Unescaped::Hashed {
            head: name[..place.start].to_vec(),
            hash,
        },
        None => Unescaped::Plain(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn ordinary_names_stay_and_others_keep_their_ends() {
        for name in ["a.csv", "me@forebay.io", "@forebay", "@forebay-1@", "..."] {
            assert_eq!(escape(name.as_bytes()), name.as_bytes());
        }
        let beside = |name: &'static str| beside_directory(&Name::new(name).unwrap()).to_string();
        assert_eq!(beside("a.tar.gz"), "a.tar@forebay@.gz");
        assert_eq!(beside(".git"), ".git@forebay@");
        let long = format!("city={}.parquet", "ü".repeat(200));
        let shown = String::from_utf8(escape(long.as_bytes()).into()).unwrap();
        assert!(shown.starts_with("city=üü") && shown.ends_with("üü.parquet"));
    }

    proptest! {
        #[test]
        fn each_part_of_a_key_gets_a_name_that_leads_back_to_it(
            parts in proptest::collection::vec("[.@a\\x00]|@forebay@?|@forebay-0{16}@|ü{50}|b{73}", 0..8),
        ) {
            let part = parts.concat().into_bytes();
            let name = Name::new(escape(&part).into_owned()).unwrap();
            let beside = beside_directory(&name);
            prop_assert!(beside != name && is_escaped(beside.as_bytes()));
            for name in [name, beside] {
                match unescape(name.as_bytes()) {
                    Unescaped::Plain(plain) => prop_assert_eq!(&plain, &part),
                    Unescaped::Hashed { head, hash: found } => {
                        prop_assert!(part.starts_with(&head) && found == hash(&part));
                    }
                }
            }
        }
    }
}
