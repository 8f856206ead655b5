//! Keys of object stores that are no paths (`docs/internals/metadata.md`).

use crate::{Name, NameError};

/// What a key, or a part of one, is to a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyForm {
    Path,
    /// It has an empty name, as in `a//b`, or one that is too long. Gateways pass it to the store.
    Odd,
    /// It has `.`, `..` or a NUL, with which it could leave the prefix of its mount.
    Refused(NameError),
}

impl KeyForm {
    /// A final `/` counts as the end of a directory's name.
    pub fn of(key: &[u8]) -> KeyForm {
        let mut form = KeyForm::Path;
        for name in key.split_inclusive(|byte| *byte == b'/') {
            match name.strip_suffix(b"/").unwrap_or(name) {
                b"." | b".." => return KeyForm::Refused(NameError::Dots),
                name if name.contains(&0) => return KeyForm::Refused(NameError::BadByte),
                name if name.is_empty() || name.len() > Name::MAX => form = KeyForm::Odd,
                _ => {}
            }
        }
        form
    }

    /// The form of an absolute path.
    pub fn of_path(path: &[u8]) -> KeyForm {
        KeyForm::of(path.strip_prefix(b"/").unwrap_or(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_could_leave_its_prefix_is_refused_even_if_it_is_odd() {
        let long = "n".repeat(256);
        for (key, form) in [
            ("", KeyForm::Path),
            ("a/b/", KeyForm::Path),
            (&long[1..], KeyForm::Path),
            (&long, KeyForm::Odd),
            ("/a", KeyForm::Odd),
            ("a//", KeyForm::Odd),
            ("a//../b", KeyForm::Refused(NameError::Dots)),
            (&format!("{long}\0"), KeyForm::Refused(NameError::BadByte)),
        ] {
            assert_eq!(KeyForm::of(key.as_bytes()), form, "{key}");
        }
    }
}
